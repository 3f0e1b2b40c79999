%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks a member after a netsplit if it cannot report that it has settled, as when a `holtd'
%% before 0.6.0 relays it.  Waits until the supervisors have decided between the copies of children,
%% and has that member remove the losers' names.
-module(holt_healing).

-export([clear/3]).
%% For other nodes
-export([clear_here/3, supervisors/0]).

%% Two supervisors may not list each other, although the registries of their nodes do.
-define(GREET_MS, 3000).

%% Calls a function on the node that has returned.
-type remote() :: holt_route:remote().
%% A supervisor of this node, and its peer on that one.
-type pair() :: {Sup :: atom(), Theirs :: atom()}.
%% A version of the member that has no names of losers.  `none': there is nothing to wait for.
-type cleared() :: {holt_nif:actor(), non_neg_integer()} | holt_nif:invalid() | none.

-spec supervisors() -> [atom()].
supervisors() ->
    holt_admission:supervisors().

%% @doc Removes the losers' names from a member of a registry.  Exits if a connection is lost or the
%% time is over.
-spec clear(Registry :: atom(), holt_nif:member(), holt_deadline:deadline()) -> cleared().
clear(Registry, {Peer, Node} = Member, Deadline) ->
    case holt_route:find(Node, Deadline) of
        false ->
            none;
        Remote ->
            Resolved = resolve_all(pairs(Node), Member, Remote, Deadline),
            Theirs = Remote(?MODULE, supervisors, []),
            ok = delegate(Theirs -- Resolved, admitted(Registry), Member, Deadline),
            Remote(holt_nif, version, [Peer])
    end.

%% Returns the nodes on this side of the netsplit.
-spec admitted(Registry :: atom()) -> [node()].
admitted(Registry) ->
    Shown = [Actor || #{shown := true} = Actor <- holt_view:others(Registry)],
    [Node || Node <- holt_view:nodes(Shown), lists:member(Node, nodes())].

%% A node may run the registry without the supervisor.  It asks other nodes until one runs it.
-spec delegate(Supervisors :: [atom()], [node()], holt_nif:member(), Deadline) -> ok when
    Deadline :: holt_deadline:deadline().
delegate([_ | _] = Supervisors, [Node | Nodes], Member, Deadline) ->
    Ms = holt_deadline:left(Deadline),
    Resolved =
        try
            holt_remote:rpc(Node, ?MODULE, clear_here, [Supervisors, Member, Ms], Ms)
        catch
            exit:_NoConnection -> []
        end,
    delegate(Supervisors -- Resolved, Nodes, Member, Deadline);
delegate(_Supervisors, _Nodes, _Member, _Deadline) ->
    ok.

%% @doc Does the work for those of the member's supervisors that have a peer here, and returns them.
-spec clear_here(Supervisors :: [atom()], holt_nif:member(), Ms :: non_neg_integer()) -> [atom()].
clear_here(Supervisors, {_, Node} = Member, Ms) ->
    Deadline = holt_deadline:new(Ms),
    Pairs = [Pair || {_, Theirs} = Pair <- pairs(Node), lists:member(Theirs, Supervisors)],
    case Pairs =/= [] andalso holt_route:find(Node, Deadline) of
        false -> [];
        Remote -> resolve_all(Pairs, Member, Remote, Deadline)
    end.

-spec pairs(node()) -> [pair()].
pairs(Node) ->
    [
        {Sup, Theirs}
     || Sup <- supervisors(),
        {ok, Members} <- [holt_members:load(Sup)],
        {Theirs, _} <- holt_members:on_node(Node, Members)
    ].

-spec resolve_all([pair()], holt_nif:member(), remote(), holt_deadline:deadline()) -> [atom()].
resolve_all(Pairs, Member, Remote, Deadline) ->
    lists:foreach(fun(Pair) -> resolve(Pair, Member, Remote, Deadline) end, Pairs),
    [Theirs || {_, Theirs} <- Pairs].

%% An owner restores its claim in the step that applies a minority's takeover.  So every conflict is
%% decided once all members have the takeovers, and their answers have reached the minority.
-spec resolve(pair(), holt_nif:member(), remote(), holt_deadline:deadline()) -> ok.
resolve({Sup, Theirs}, {Peer, Node}, Remote, Deadline) ->
    case await_greeting(Sup, {Theirs, Node}, Remote) of
        true ->
            ok = await_writes(Sup, Node, Remote(holt_nif, version, [Theirs]), Deadline),
            ok = exchange(Sup, Deadline),
            ok = exchange(Sup, Deadline),
            remove_names(Remote, Theirs, Peer, Deadline);
        false ->
            ok
    end.

-spec remove_names(remote(), Supervisor :: atom(), Registry :: atom(), holt_deadline:deadline()) ->
    ok.
remove_names(Remote, Sup, Registry, Deadline) ->
    Try = fun() -> Remote(holt_losers, remove_names, [Sup, Registry]) orelse again end,
    case holt_deadline:poll(Try, Deadline, late) of
        true -> ok;
        late -> exit(timeout)
    end.

%% A member goes on taking children over until it sees their owners.  Returns whether it is a peer.
-spec await_greeting(Sup :: atom(), holt_nif:member(), remote()) -> boolean().
await_greeting(Sup, {Theirs, _} = Member, Remote) ->
    Try = fun() ->
        case {members(holt_nif:members(Sup)), members(Remote(holt_nif, members, [Theirs]))} of
            {_, []} -> false;
            {Here, There} -> (lists:member(Member, Here) andalso Here -- There =:= []) orelse again
        end
    end,
    case holt_deadline:poll(Try, holt_deadline:new(?GREET_MS), late) of
        late -> is_peer(Sup, Member, Remote);
        IsPeer -> IsPeer
    end.

%% A former peer that still lists this member is only slow, so the check has to be repeated.
-spec is_peer(Sup :: atom(), holt_nif:member(), remote()) -> boolean().
is_peer(Sup, {Theirs, _} = Member, Remote) ->
    Sights = [Sight || #{member := Of, sight := Sight} <- holt_view:all(Sup), Of =:= Member],
    case lists:usort(Sights) of
        [] -> false;
        [absent] -> is_listed({Sup, node()}, Theirs, Remote) andalso exit(timeout);
        _Present -> true
    end.

-spec is_listed(holt_nif:member(), Theirs :: atom(), remote()) -> boolean().
is_listed(Member, Theirs, Remote) ->
    case Remote(holt_members, load, [Theirs]) of
        {ok, Members} -> Remote(holt_members, is_member, [Member, Members]);
        error -> false
    end.

-spec members([holt_nif:member()] | holt_nif:invalid()) -> [holt_nif:member()].
members({invalid, _}) -> [];
members(Members) -> Members.

%% Waits until the peers have this member's records, and it has what they had written by then.
-spec exchange(Sup :: atom(), holt_deadline:deadline()) -> ok.
exchange(Sup, Deadline) ->
    _ = holt_nif:fence(Sup, false),
    case holt_replica:barrier(Sup, holt_deadline:left(Deadline)) of
        {error, timeout} ->
            exit(timeout);
        _ ->
            Await = fun(#{actor := Actor, member := {_, Node}, written := Seq}) ->
                await_writes(Sup, Node, {Actor, Seq}, Deadline)
            end,
            lists:foreach(Await, holt_view:others(Sup))
    end.

%% The last writes of a member that is lost may never arrive.
-spec await_writes(Sup :: atom(), node(), holt_peer_writes:version(), holt_deadline:deadline()) ->
    ok.
await_writes(Sup, Node, Version, Deadline) ->
    case holt_peer_writes:await(Sup, {maybe_peer, Node}, Version, Deadline) of
        Failed when Failed =:= late; Failed =:= orphaned -> exit(timeout);
        _ArrivedOrGone -> ok
    end.
