%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A supervisor's part in {@link holt_leave}: it gives its children to the other members.
%%
%% A member that is booting gets no children while a booted one takes them, and without active
%% redistribution it then stays empty.  In a rolling deploy it is often about to be ready.  So the
%% node first waits for such members, and its children serve meanwhile.  It does so before its tree
%% stops, where the wait would count against the `shutdown' in a child specification.
%%
%% The peers may stop too.  If all do, the children stay until the supervisor's turn, since later
%% children may call them while they stop.  For the same reason, a member that has left takes
%% children again if no other does.  The default instance has no turn in the tree, and always moves.
-module(holt_supervisor_leave).

-behaviour(holt_leave).

-include_lib("kernel/include/logger.hrl").

-export([await_boots/0, prepare_to_leave/1, leave/1, remaining/1]).

%% All supervisors of a node together wait so long for boots.
-define(BOOTS_MS, 5000).
-define(POLL_MS, 100).
-define(ASK_MS, 1000).

-type phases() :: [{node(), holt_phase:phase()}].

%% @doc Waits for the members that are booting, unless this node has done so already.
-spec await_boots() -> ok.
await_boots() ->
    IsFirst = holt_node_facts:put_new({?MODULE, boots, awaited}, true),
    Names = [Name || IsFirst, Name <- holt_admission:supervisors(), not is_singleton(Name)],
    _ = holt_parallel:map(fun await_boots/1, Names, ?BOOTS_MS),
    ok.

-spec await_boots(Name :: atom()) -> ok.
await_boots(Name) ->
    case booting(survey(Name)) of
        [] ->
            ok;
        [_ | _] ->
            ok = timer:sleep(?POLL_MS),
            await_boots(Name)
    end.

%% @doc Returns false if the children are to stay.
-spec prepare_to_leave(Name :: atom()) -> boolean().
prepare_to_leave(Name) ->
    ok = holt_mailbox:note_waiting([Pid || {_, _, Pid} <- holt_keepers:all(Name), is_pid(Pid)]),
    case is_default(Name) of
        true ->
            Moves = application:get_env(holt, drain_on_sigterm, true),
            _ = Moves andalso pass_over(Name, booting(survey(Name))),
            Moves;
        false ->
            Phases = survey(Name),
            _ = is_singleton(Name) orelse pass_over(Name, booting(Phases)),
            Phases =:= [] orelse not lists:all(fun is_going/1, Phases)
    end.

%% @doc Moves the children.  Those that no member takes run on until the supervisor's turn, unless
%% that has come or its `shutdown' limits their time.
-spec leave(Name :: atom()) -> ok.
leave(Name) ->
    case {holt_children:config(Name), holt_phase:has_had_turn(Name)} of
        {#{shutdown := infinity}, false} ->
            leave_before_turn(Name, is_default(Name));
        _Ends ->
            _OkOrNoTakers = holt_scheduler:hand_over(Name, stop),
            ok
    end.

-spec leave_before_turn(Name :: atom(), IsDefault :: boolean()) -> ok.
leave_before_turn(Name, true) ->
    _OkOrNoTakers = holt_scheduler:hand_over(Name, sigterm),
    ok;
leave_before_turn(Name, false) ->
    {_, Monitor} = spawn_monitor(fun() ->
        MayReturn = holt_attributes:takes_children(Name),
        _OkOrNoTakers = holt_scheduler:hand_over(Name, sigterm),
        MayReturn andalso holt_children:notify(Name, stand_by)
    end),
    await_moves(Name, Monitor).

%% Once the last peer has gone, a child that ends before the supervisor's turn starts here again,
%% and has to terminate twice.  So the tree then goes on to that turn, and waits there.
-spec await_moves(Name :: atom(), Monitor :: reference()) -> ok.
await_moves(Name, Monitor) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after ?POLL_MS ->
        case peers(Name) of
            [] -> ok;
            [_ | _] -> await_moves(Name, Monitor)
        end
    end.

-spec remaining(Name :: atom()) -> non_neg_integer().
remaining(Name) ->
    case holt_nif:children_count(Name) of
        {invalid, _Stopped} -> 0;
        {_Known, Here} -> Here
    end.

-spec is_default(Name :: atom()) -> boolean().
is_default(Name) ->
    Name =:= holt_parts:supervisor(holt_default).

%% The one child of a singleton's supervisor, which has an observer, leaves no member empty.
-spec is_singleton(Name :: atom()) -> boolean().
is_singleton(Name) ->
    is_map_key(observer, holt_children:config(Name)).

-spec is_going({node(), holt_phase:phase()}) -> boolean().
is_going({_Node, Phase}) ->
    Phase =:= leaving orelse Phase =:= left.

-spec booting(phases()) -> [node()].
booting(Phases) ->
    [Node || {Node, booting} <- Phases].

%% Asks the peers that take children, if there are any to give.  One that is suspect, or does not
%% answer, counts as serving.
-spec survey(Name :: atom()) -> phases().
survey(Name) ->
    Peers = [Peer || holt_keepers:has_any(Name), Peer <- peers(Name)],
    Alive = [Peer || {_, Node} = Peer <- Peers, holt_heartbeat:state(Node) =:= alive],
    Answers = maps:from_list(lists:zip(Alive, holt_peer_phases:ask(Alive, ?ASK_MS))),
    [{Node, phase(maps:get(Peer, Answers, not_asked))} || {_, Node} = Peer <- Peers].

-spec phase({ok, holt_phase:phase()} | {error, term()} | not_asked) -> holt_phase:phase().
phase({ok, Phase}) -> Phase;
phase(_NoAnswer) -> serving.

-spec peers(Name :: atom()) -> [holt_nif:member()].
peers(Name) ->
    [Peer || {_, Node} = Peer <- holt_placement:takers(Name), Node =/= node()].

%% If all peers are booting, they get the children.
-spec pass_over(Name :: atom(), Booting :: [node()]) -> ok.
pass_over(_Name, []) ->
    ok;
pass_over(Name, Nodes) ->
    #{redistribution := Redistribution} = holt_children:config(Name),
    StaysEmpty = Redistribution =/= active andalso length(peers(Name)) > length(Nodes),
    case StaysEmpty andalso holt_node_facts:put_new({?MODULE, Name}, has_logged) of
        true ->
            Rebalance = holt_syntax:hint(
                "holt_supervisor:rebalance(Name, run)", "Holt.Supervisor.rebalance(name, :run)"
            ),
            ?LOG_WARNING(
                "holt: supervisor ~ts gives no children to ~ts, which is still booting as this "
                "node stops; to spread them after that boot, call ~s",
                [holt_log:instance(Name), holt_error:show(Nodes, 10), Rebalance],
                holt_log:meta(Name, #{})
            );
        false ->
            ok
    end.
