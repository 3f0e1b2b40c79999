%% SPDX-License-Identifier: Apache-2.0
%% @doc Who takes part in an instance, and how it is.
%%
%% What is read here is what this node knows; only {@link join/2} and {@link await_import/1} ask
%% other nodes.
%% An instance that this node does not run raises `badarg'.
-module(holt_cluster).

-include("holt_badarg.hrl").

%% Who takes part
-export([members/1, members/2, set_members/2, join/2, leave/1, evict/2, await_ready/2]).
-export([beam_members/1, attributes/1, attributes/2, await_import/1]).
%% How it is
-export([peers/1, in_sync/1, info/0, info/1]).

-export_type([member/0, member_info/0, peer_info/0, refused/0, named/0, ready_options/0]).
-export_type([attributes/0, new_attributes/0]).

%% The name of an instance, and a node that runs it.
-type member() :: {Name :: atom(), node()}.

%% A member as it may be written: the pair; a node, which has an @, for the instance of the
%% same name there; another atom for an instance of that name on this node.
-type named() :: member() | node() | atom().

%% What a member of a supervisor says of itself.
-type attributes() :: #{weight := non_neg_integer(), labels := map()}.
-type new_attributes() ::
    #{weight => non_neg_integer(), labels => map()}
    | [{weight, non_neg_integer()} | {labels, map()}].

-type ready_options() ::
    #{
        %% So many members are present, this one included, and their names are found here.
        members => pos_integer(),
        %% A majority of the members is, and theirs are: of the list, or, where there is none,
        %% of those that are known.
        quorum => majority,
        %% For so many milliseconds nobody new has come, and the names of all that are present
        %% are found here.  Alone here says `settle_ms' of the instance, 1,000.
        settle => non_neg_integer(),
        %% How long to wait, in milliseconds: 5,000.
        timeout => timeout()
    }
    | [{members | quorum | settle | timeout, term()}].

%% How often what was refused, by kind, those that have occurred: `malformed', `too_large',
%% `too_deep', `unsupported', `stale', `version', `policy', `limit', `nomem'.
-type refused() :: #{Kind :: atom() => pos_integer()}.

%% One actor of a member: a member that was ended and started again is another one.
-type member_info() :: #{
    member := member(),
    %% 0: in the list, and never seen.
    actor := non_neg_integer(),
    %% `present': it is there.  `suspect': we have just lost it, and ask the others; nothing
    %% changes meanwhile.  `paused': the application holt is stopped there, and its names are
    %% hidden until it is back.  `absent': nobody who is connected to us reaches it, and its
    %% names are hidden.
    state := present | suspect | absent | paused,
    %% How we know.  `direct': we are connected to it.  `vouched': others are, who say so.
    contact := self | direct | vouched | none,
    %% The member that passes its names on to us, while it does.
    voucher := member() | undefined,
    %% For how long it has been absent, at least; else 0.
    absent_ms := non_neg_integer(),
    %% Its names are found here.  False for one that is back, until we have caught up with it.
    shown := boolean(),
    %% How many names it has, hidden or not.
    names := non_neg_integer(),
    %% The last of its changes that we hold.
    version := non_neg_integer()
}.

%% A member that we have been greeted by, over a link that we think is there.
-type peer_info() :: #{
    member := member(),
    %% `busy': its link takes no more for the moment.  `connecting': there is no session,
    %% because its replica process is missing.
    state := up | busy | connecting,
    %% How many of our changes it has not acknowledged; for how long the oldest of them has
    %% waited, in milliseconds, as far as the link goes back; and the bytes of keys and values in
    %% them, at most.
    lag := non_neg_integer(),
    lag_ms := non_neg_integer(),
    lag_bytes := non_neg_integer(),
    %% The last of our changes that it has acknowledged, and the last there is.
    acked := non_neg_integer(),
    version := non_neg_integer(),
    in_flight_bytes := non_neg_integer(),
    %% Version of the protocol that is spoken with it.
    protocol := pos_integer(),
    %% Its clock less ours, in milliseconds, when it said so last.
    clock_ms := integer(),
    %% It held what we hold now, when it said so last.
    in_sync := boolean(),
    %% Of what it sent.
    refused := refused()
}.

%% The longest wait that a timer of Erlang does.
-define(TIMEOUT_MS_MAX, 16#ffffffff).

-define(READY_MS, 5000).
-define(JOIN_MS, 5000).

%%--------------------------------------------------------------------
%% Who takes part

%% @doc The members, this node's own included.
%%
%% With `members => auto' those that are present: to which this node is connected, for which
%% others vouch, and, for the moment that it takes to ask them, those that were just lost.  With
%% a list, of `start_link', {@link set_members/2} or {@link join/2}, all that are in it, present
%% or not.
-spec members(Instance :: atom()) -> [member()].
members(Instance) ->
    case holt_nif:members(Instance) of
        {invalid, Cause} -> ?BADARG(Cause, [Instance]);
        Present -> lists:sort(holt_status:listed(Instance, Present))
    end.

%% @doc All members that this node knows, also those that are not here now.
%%
%% Absent ones are forgotten after `forget_after_ms', and those that are in the list never.
-spec members(Instance :: atom(), all) -> [member_info()].
members(Instance, all) ->
    ?ANSWER(holt_status:members(Instance), [Instance, all]);
members(Instance, Which) ->
    ?BADARG(not_all, [Instance, Which]).

%% @doc Returns the present members that can run processes, which leaves out `holtd'.
%%
%% `holt_ring:new(holt_cluster:beam_members(Instance))' is the ring that `holt ring' shows.
-spec beam_members(Instance :: atom()) -> [member()].
beam_members(Instance) ->
    case holt_nif:info(Instance) of
        {invalid, Cause} ->
            ?BADARG(Cause, [Instance]);
        #{actors := Actors} ->
            %% A daemon's actor is even: include/holt/member.h.
            lists:usort([
                Member
             || #{member := Member, actor := Actor, sight := Sight} <- Actors,
                Sight =/= absent,
                Actor rem 2 =:= 1
            ])
    end.

%% @doc Have these members and no others, this node's own among them or not.
%%
%% {@link members/1} says so when this returns.  All members that can be reached are told, and
%% those that cannot when they are again; of two lists that were set at the same time the later
%% one counts, everywhere.  A member that is not in the list keeps its own names, alone, and the
%% others lose sight of them.  `auto': whoever runs the instance, by the same name on any
%% connected node.
-spec set_members(Instance :: atom(), auto | [named()]) -> ok | {error, timeout | no_instance}.
set_members(Instance, Members) ->
    is_running(Instance) orelse ?BADARG(no_instance, [Instance, Members]),
    case Members =:= auto orelse holt_options:members(Instance, Members) of
        true -> set_in_parts(Instance, auto);
        {ok, List} -> set_in_parts(Instance, List);
        error -> ?BADARG(not_members, [Instance, Members])
    end.

-spec set_in_parts(atom(), auto | [member()]) -> ok | {error, timeout | no_instance}.
set_in_parts(Instance, Members) ->
    Set = fun(Part, Theirs) -> holt_replica:change_members(Part, {set, Theirs}) end,
    holt_parts:each(Instance, Members, Set).

%% @doc Make one of two instances, each with all its members: from now on they have one list,
%% and the same names.
%%
%% The other one may have another name, and be on this node or another one.  Where a member is
%% not in a list yet because there is none, those that are present now are taken for it.
%% Returns `{error, {excluded, Node}}' if `node_allow' or `node_deny' excludes either node.
-spec join(Instance :: atom(), Other :: named()) ->
    ok | {error, timeout | {no_instance | unreachable | excluded, node()}}.
join(Instance, Other) ->
    is_running(Instance) orelse ?BADARG(no_instance, [Instance, Other]),
    case holt_options:members(Instance, [Other]) of
        {ok, [{Instance, Node}]} when Node =:= node() -> ok;
        {ok, [Member]} -> join_admitted(Instance, Member);
        error -> ?BADARG(not_a_member, [Instance, Other])
    end.

-spec join_admitted(atom(), member()) ->
    ok | {error, timeout | {no_instance | unreachable | excluded, node()}}.
join_admitted(Instance, {_, Other} = Member) ->
    Excluded = [
        Node
     || {ok, Members} <- [holt_members:load(Instance)],
        Node <- [node(), Other],
        not holt_members:admits(Node, Members)
    ],
    case Excluded of
        [] -> holt_parts:each(Instance, [Member], fun(Part, [Peer]) -> join_member(Part, Peer) end);
        [First | _] -> {error, {excluded, First}}
    end.

-spec join_member(atom(), member()) ->
    ok | {error, timeout | {no_instance | unreachable, node()}}.
join_member(Instance, {_, Node} = Member) ->
    case holt_remote:call_member(Instance, Member, offer, ?JOIN_MS) of
        {ok, {List, Theirs}} ->
            case holt_replica:change_members(Instance, {join, [Member | List], Theirs}) of
                ok -> join_back(Instance, Member);
                {error, no_instance} -> {error, {no_instance, node()}};
                {error, timeout} -> {error, timeout}
            end;
        {ok, _} ->
            {error, {no_instance, Node}};
        {error, Reason} ->
            {error, Reason}
    end.

%% It would hear of it anyway; so it has when this returns.
-spec join_back(atom(), member()) ->
    ok | {error, timeout | {no_instance | unreachable, node()}}.
join_back(Instance, {_, Node} = Member) ->
    case holt_replica:offer(Instance) of
        {ok, {_, Ours}} ->
            case holt_remote:call_member(Instance, Member, {members, {merge, Ours}}, ?JOIN_MS) of
                {ok, ok} -> ok;
                {ok, _} -> {error, {no_instance, Node}};
                {error, Reason} -> {error, Reason}
            end;
        {error, no_instance} ->
            {error, {no_instance, node()}};
        {error, timeout} ->
            {error, timeout}
    end.

%% @doc Take part no more: this member goes on alone, with its own names, and the others lose
%% sight of them and forget it.
%%
%% Of a supervisor the children here go to the others before; it runs none then.  It is back after
%% {@link join/2} or {@link set_members/2} on this or another member.
-spec leave(Instance :: atom()) -> ok | {error, timeout | no_instance}.
leave(Instance) ->
    is_running(Instance) orelse ?BADARG(no_instance, [Instance]),
    holt_parts:each(Instance, [], fun(Part, []) -> leave_part(Part) end).

-spec leave_part(atom()) -> ok | {error, timeout | no_instance}.
leave_part(Instance) ->
    ok = holt_children:hand_over(Instance),
    ok = holt_causal:flush(Instance),
    Left = holt_replica:change_members(Instance, leave),
    %% For when it is back.
    ok = holt_attributes:restore(Instance),
    Left.

%% @doc Forget a member that is absent, now and not after `forget_after_ms': it no longer
%% counts where a majority is asked for.  A node stands for all members on it.
%%
%% If it comes back it is a member again.  Every node forgets the member's data for itself; its
%% vote is released on all connected nodes.
%%
%% `absent' evicts every absent member and voter. It restores the quorum after half or more of the
%% voters have crashed. If they are only partitioned, both sides then have a quorum.
-spec evict(Instance :: atom(), node() | member() | absent) -> ok | {error, present | not_found}.
evict(Instance, Which) ->
    Members =
        case {holt_nif:info(Instance), Which} of
            {{invalid, Cause}, _} -> ?BADARG(Cause, [Instance, Which]);
            {_, {Name, Node}} when is_atom(Name), is_atom(Node) -> [Which];
            {#{actors := Actors}, absent} ->
                Present = [M || #{member := M, sight := Sight} <- Actors, Sight =/= absent],
                [absent | lists:usort([M || #{member := M} <- Actors]) -- Present];
            {#{actors := Actors}, Node} when is_atom(Node) ->
                %% A voter that died before this member joined is not among the actors.
                Known = [Member || #{member := {_, At} = Member} <- Actors, At =:= Node],
                lists:usort([{Instance, Node} | Known]);
            _ -> ?BADARG(not_a_member, [Instance, Which])
        end,
    Answers = [holt_nif:evict(Instance, Member) || Member <- Members],
    _ = [
        evict(Part, hd([Which || is_atom(Which)] ++ holt_parts:members(Members -- [absent], Id)))
     || {Id, Part} <- holt_parts:all(Instance)
    ],
    ok = holt_meta:evict(Instance, Members -- [absent]),
    case {lists:member({error, present}, Answers), lists:member(ok, Answers)} of
        {true, _} -> {error, present};
        {false, true} -> ok;
        {false, false} -> {error, not_found}
    end.

%% @doc What the members of a supervisor that are present say of themselves.  One that is drained
%% weighs 0, and so does a daemon.
-spec attributes(Supervisor :: atom()) -> #{member() => attributes()}.
attributes(Supervisor) ->
    ?ANSWER(holt_attributes:all(Supervisor), [Supervisor]).

%% @doc Change what this member of a supervisor says of itself; what is not named stays.  It is in
%% force here when this returns, and on the others a message later.
%%
%% <ul>
%% <li>`weight' (1), from 0 to 4,294,967,295: its share of the children, beside those of the others.
%%     With 0 it gives away what it has; with more, one that was drained takes children again.</li>
%% <li>`labels' (`#{}'): a map of at most 1,000 bytes as `term_to_binary/1' has it, for a strategy
%%     to read: {@link holt_distribution}.</li>
%% </ul>
%%
%% Anything else raises `badarg', and so does an instance that is no supervisor.
-spec attributes(Supervisor :: atom(), new_attributes()) -> ok.
attributes(Supervisor, Attributes) ->
    ?ANSWER(holt_attributes:set(Supervisor, Attributes), [Supervisor, Attributes]).

%% @doc Wait until this member has found others, and holds their names.
%%
%% All that the options ask for has to be true at once; without any it is `settle'.  With
%% `members => 1' or when no other member is there, it is soon true: who wants more has to say
%% so.
-spec await_ready(Instance :: atom(), ready_options()) -> ok | {error, timeout | no_instance}.
await_ready(Instance, Options) ->
    is_running(Instance) orelse ?BADARG(no_instance, [Instance, Options]),
    case ready(Options) of
        {invalid, Cause} ->
            ?BADARG(Cause, [Instance, Options]);
        {Ready, TimeoutMs} ->
            Deadline = holt_deadline:new(TimeoutMs),
            holt_parts:each(Instance, [], fun(Part, []) ->
                holt_replica:await_ready(Part, Ready, holt_deadline:left(Deadline))
            end)
    end.

%% @doc Waits until this node has imported the map entries, registry metadata and child
%% specifications that connected nodes of holt 0.1.0 hold now, for all its instances.
%%
%% The import runs by itself.  Call this on an upgraded node before stopping the last old one: see
%% docs/guides/upgrading.md.  Without old nodes it returns `ok'.  `refused' lists the keys that
%% exceed the instance's size limits.
-spec await_import(timeout()) -> ok | {error, timeout | {refused, atom(), Keys :: [term()]}}.
await_import(Timeout) ->
    case holt_deadline:timeout_ms(Timeout) of
        error -> ?BADARG(not_a_timeout, [Timeout]);
        Ms -> holt_upgrade:await(Ms)
    end.

%%--------------------------------------------------------------------
%% How it is

%% @doc The other members that are linked to this one, and how far each has come.
-spec peers(Instance :: atom()) -> [peer_info()].
peers(Instance) ->
    ?ANSWER(holt_status:peers(Instance), [Instance]).

%% @doc Do all members hold the same names, as far as this node has heard?
%%
%% True when each peer has acknowledged all our changes, and held at its last word what we
%% hold now; with no peer it is true.  False while a peer is missing.  Members compare what
%% they hold every `vector_interval_ms', so after a change it takes about as long to become
%% true again.
-spec in_sync(Instance :: atom()) -> boolean().
in_sync(Instance) ->
    case holt_nif:in_sync(Instance) of
        {invalid, Cause} -> ?BADARG(Cause, [Instance]);
        InSync -> InSync
    end.

%% @doc Returns this node's name, holt's version, the local instances (including those that await
%% a restart), and the state of discovery: which source found which node, and why a connection
%% failed.
-spec info() ->
    #{
        node := node(),
        version := string(),
        instances := [atom()],
        discovery := holt_discovery:info()
    }.
info() ->
    _ = application:load(holt),
    {ok, Version} = application:get_key(holt, vsn),
    %% Callers iterate over this list and expect only the instances that they have started.
    Default = [holt_default | [Part || {_, Part} <- holt_parts:all(holt_default)]],
    Instances = [Instance || {Instance, _OrphanMs} <- holt_nif:instances()] -- Default,
    #{
        node => node(),
        version => Version,
        instances => lists:sort(Instances),
        discovery => holt_discovery:info()
    }.

%% @doc What this node's copy of an instance holds, in numbers.
%%
%% <ul>
%% <li>`member', `actor', `creation', `version': who we are, and our last change.</li>
%% <li>`count': names in sight. `memory_bytes': native memory of this copy.</li>
%% <li>`actors': the writers we know of. Copies with equal `actor' and `version' hold the
%%     same names and have the same `fingerprint'.</li>
%% <li>`peers': the links, those to nodes that have not answered included. `in_sync': see
%%     {@link in_sync/1}.</li>
%% <li>`refused': what others sent in a form that is not allowed, by kind.</li>
%% <li>`conflicts': names that processes of this node have lost. `mixed_rules': conflicts
%%     between members that have other rules for them.</li>
%% <li>`contests': names that a function of `conflict' has given to one of two, here;
%%     `contests_failed': and those for which it failed. `losers_killed': processes that had
%%     lost a name and did not end in `conflict_grace_ms'.</li>
%% <li>`asks': questions whether somebody reaches a member that we have lost. `probes':
%%     sent to find out for others. `vouches': that others gave us; `vouches_lapsed': and
%%     did not renew, or withdrew.</li>
%% <li>`forwarded', `forwarded_bytes': changes of others that were passed on to those who
%%     do not hear them. `flaps': members that came and went, and were made to wait before
%%     they were shown again.</li>
%% <li>`gaps', `duplicates': messages that came before their time, or again.</li>
%% <li>`repairs', `repairs_served', `stalls': copies asked for anew, copies given to
%%     others, and repairs given up, and begun again, because they did not get on.</li>
%% <li>`backwards': members that came back with less of their own names than was known
%%     here; all of theirs is fetched again.</li>
%% <li>`diverged': how often a peer told of an equal version with unequal names; a copy
%%     that differs from what its own member says is fetched again.</li>
%% <li>`kills', `ended', `adopted', `rounds', of a map: deprecated, always 0.</li>
%% <li>`stamps_refused', `stamps_capped': stamps of others beyond `clock_bound_ms', and
%%     our own that were held back to it.</li>
%% <li>`messages_sent', `bytes_sent' and the like: see {@link holt_metrics}.</li>
%% </ul>
-spec info(Instance :: atom()) -> #{atom() => term()}.
info(Instance) ->
    case holt_nif:info(Instance) of
        {invalid, Cause} -> ?BADARG(Cause, [Instance]);
        Info -> maps:merge(Info#{name => Instance}, holt_contest:counts(Instance))
    end.

%%--------------------------------------------------------------------
%% Internal

-spec is_running(term()) -> boolean().
is_running(Instance) ->
    is_atom(Instance) andalso holt_nif:is_open(Instance).

-spec ready(term()) ->
    {holt_waiters:ready(), holt_remote:timeout_ms()} | {invalid, holt_error:cause()}.
ready(Options) when is_map(Options) ->
    {Timeout, Ready} = maps:take(timeout, maps:merge(#{timeout => ?READY_MS}, Options)),
    Wrong = [Option || {Key, Value} = Option <- maps:to_list(Ready), not is_ready(Key, Value)],
    case {Wrong, holt_deadline:timeout_ms(Timeout)} of
        {[{Key, Value} | _], _} -> {invalid, {bad_ready_option, Key, Value}};
        {[], error} -> {invalid, {bad_ready_option, timeout, Timeout}};
        {[], Ms} when map_size(Ready) =:= 0 -> {#{settle => default}, Ms};
        {[], Ms} -> {Ready, Ms}
    end;
ready(Options) ->
    case holt_options:merge(Options, #{}) of
        {ok, Map} -> ready(Map);
        {error, _} -> {invalid, {bad_ready_option, Options}}
    end.

-spec is_ready(term(), term()) -> boolean().
is_ready(members, Count) -> is_integer(Count) andalso Count >= 1;
is_ready(quorum, Quorum) -> Quorum =:= majority;
is_ready(settle, Ms) -> is_integer(Ms) andalso Ms >= 0 andalso Ms =< ?TIMEOUT_MS_MAX;
is_ready(_, _) -> false.
