%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether this node has the cluster's rows of one entity type or singleton.
%% {@link holt_store_check} does the work that {@link next/2} returns.
%%
%% Equal options prove nothing, and neither does a stored identity, which a copy of the database has
%% too.  So a node writes a fresh row, and its peers look for that through their own connections
%% ({@link holt_store_probe}).
%%
%% Nodes that have been shown to share their rows have one <em>lineage</em>.  A new node compares
%% itself with every peer that has a lineage, and takes that over or is refused.  Without evidence
%% it founds a lineage, which is younger than all that it knows, and goes on comparing itself with
%% the older ones.  So of two groups that meet, only the younger can be refused, and a cluster keeps
%% its age through any number of deploys.
%%
%% A lineage whose entities have had a request counts as older than all others.  A stray node that
%% has merely booted first would otherwise take the place of the cluster that serves.
%%
%% A refusal outlasts the peer that has caused it.  It ends when a node of the oldest lineage that
%% is present finds the row, when the type of that peer has been moved to another store, or when
%% the user reopens this node's store.
%%
%% Maps merge, so they have no lineage to compare.  Between a map and a database,
%% {@link holt_store_mix} decides.
%%
%% A node is refused only if a peer reads from a primary and does not find the row.  So it passes if
%% it is alone, or if the table takes no such row.  It also passes after about 5 s if its peers
%% cannot read or do not answer, and then asks again until they do.
-module(holt_store_identity).

-export([new/3, next/2, step/2, verdict/1, lasting_verdict/1]).
-export([standing/1, phase/1, database_stance/2, is_paused/1, is_surveyed/2, unmet/2, retry_ms/1]).

-export_type([state/0, lineage/0, standing/0, verdict/0, work/0, event/0, answer/0, table/0]).

%% A node that waits for its store or its migration tries again sooner than one that only lacks
%% evidence.  Each look at hidden rows may be an error in the database's log.
-define(SOON_MS, 500).
-define(LATER_MS, 5000).

%% This is taken from the time of a lineage that has been called, which makes it negative.
-define(CALLED_MS, (1 bsl 50)).

%% The time is only an order.  A wrong clock can change which of two groups is refused.
-type lineage() :: {FoundedMs :: integer(), Founder :: term()}.
%% `failed': the store has given no answer, and the node has yet to pass.  `unfit': the table cannot
%% serve it.  `refused': the cluster's rows are elsewhere, or may be.
-type verdict() :: pending | passed | {failed | unfit | refused, Reason :: term()}.
-type work() :: survey | {ask | weigh | compare, [node()]} | found | promote | idle.
%% `none': the peer has no lineage, or one of the stores takes no probe.  `silent': no evidence yet.
-type answer() :: {same | other, lineage()} | none | silent.
%% `mixed': one of the two nodes has the map, and the other a database.
-type standing() :: lineage() | none | silent | mixed | closed().
-type closed() :: {closed, holt_copy_plan:refusal()}.
-type table() :: ok | {failed | unfit, Reason :: term()} | closed().
%% `connection': a node has connected or disconnected.  `forget': it has another lineage.
%% `doubt': a load has found the rows hidden.  `readmit': the user has chosen this node's store.
-type event() ::
    {surveyed, table()}
    | {asked, [{node(), standing()}]}
    | {weighed, holt_store_mix:rows(), [{node(), holt_store_mix:stance()}]}
    | {resurvey, Ticket :: pos_integer()}
    | {compared, [{node(), answer()}] | {error, Reason :: term()}}
    | found
    | called
    | promote
    | {connection | forget, node()}
    | doubt
    | readmit
    | retry.

-record(state, {
    %% The lineage to found if no peer has one.
    first :: lineage(),
    table = unknown :: table() | unknown,
    is_called = false :: boolean(),
    %% A doubt waits for `retry', so that loads which keep failing cannot put off other work.
    needs_survey = true :: boolean() | at_retry,
    own = new :: new | {passed, lineage()} | {refused, By :: node()},
    peers = #{} :: #{node() => standing()},
    %% The peers that are not compared again until `retry'.
    tried = [] :: [node()],
    met = [] :: [node()],
    ticket = 0 :: non_neg_integer(),

    side :: holt_store_mix:side(),
    phase = serving :: holt_store_mix:phase(),
    needs_weighing = false :: boolean(),
    %% The mixed peers whose stances the phase has taken into account.
    weighed = [] :: [node()]
}).

-opaque state() :: #state{}.

%% @doc Returns the first state.  A restart keeps only {@link lasting_verdict/1}.
-spec new(holt_store_mix:side(), First :: lineage(), Before :: verdict()) -> state().
new(Side, First, Before) ->
    State = #state{side = Side, first = First},
    case Before of
        {refused, {other_rows, Node}} -> State#state{own = {refused, Node}};
        {refused, {_OfMix, Node}} -> State#state{phase = {refused, Node}};
        _NotRefused -> State
    end.

%% @doc A node beside the other kind of store is refused until it may serve.  It then has no weight,
%% so it starts no entity even in an outage, and no map waits for its copy.
-spec verdict(state()) -> verdict().
verdict(#state{table = {closed, Why}}) ->
    {refused, Why};
verdict(#state{table = {unfit, {stray_rows, _Kinds} = Why}}) ->
    {refused, Why};
verdict(#state{own = {refused, Node}}) ->
    {refused, {other_rows, Node}};
verdict(#state{phase = {_YieldedOrRefused, Node}, side = Side}) ->
    refusal(Side, Node);
verdict(#state{phase = Phase, table = Table}) when Phase =:= waiting; Phase =:= claiming ->
    case Table of
        {_FailedOrUnfit, Reason} -> {refused, Reason};
        _ -> {refused, not_checked}
    end;
verdict(#state{table = {_FailedOrUnfit, _Reason} = Trouble}) ->
    Trouble;
verdict(#state{own = new}) ->
    pending;
verdict(#state{own = {passed, _}}) ->
    passed.

%% @doc Returns the refusal that outlasts a restart, or else `passed'.
-spec lasting_verdict(state()) -> verdict().
lasting_verdict(#state{own = {refused, Node}}) -> {refused, {other_rows, Node}};
lasting_verdict(#state{phase = {refused, Node}, side = Side}) -> refusal(Side, Node);
lasting_verdict(_State) -> passed.

-spec refusal(holt_store_mix:side(), By :: node()) -> verdict().
refusal(database, Node) -> {refused, {peer_has_map, Node}};
refusal(map, Node) -> {refused, {peer_has_database, Node}}.

%% @doc Returns what this node answers the peers with its kind of store.
-spec standing(state()) -> lineage() | closed() | none.
standing(#state{table = {closed, Why}, side = Side}) when Side =:= map; Why =/= copying ->
    {closed, Why};
standing(#state{side = database, own = {passed, Lineage}, phase = Phase}) when is_atom(Phase) ->
    Lineage;
standing(_State) ->
    none.

-spec phase(state()) -> holt_store_mix:phase().
phase(#state{phase = serving, own = new, side = map}) -> waiting;
phase(#state{phase = Phase}) -> Phase.

%% @doc Returns what a node with a database answers one with the map.
-spec database_stance(Asker :: node(), state()) -> holt_store_mix:stance().
database_stance(_Asker, #state{table = {closed, incomplete}}) ->
    waits;
database_stance(_Asker, #state{table = {closed, _CopyingOrMoved}}) ->
    has_rows;
database_stance(Asker, #state{phase = Phase, weighed = Weighed, is_called = IsCalled}) ->
    case Phase =/= serving orelse lists:member(Asker, Weighed) of
        true -> holt_store_mix:database_stance(Phase, IsCalled);
        false -> silent
    end.

%% @doc Returns whether this node has served the type until a copy closed it.
-spec is_paused(state()) -> boolean().
is_paused(#state{table = {closed, Why}} = State) ->
    Why =/= incomplete andalso verdict(State#state{table = ok}) =:= passed;
is_paused(_State) ->
    false.

%% @doc Returns whether a survey has begun and ended since the event `resurvey' with this ticket.
-spec is_surveyed(Ticket :: pos_integer(), state()) -> boolean().
is_surveyed(Ticket, #state{ticket = Latest, needs_survey = Need}) ->
    Ticket =< Latest andalso Need =/= true.

%% @doc Returns those of the nodes that have not had their say since they connected.  Requests wait
%% for that, but not for a retry.  A node with a faulty table only finds out whether they have maps.
-spec unmet([node()], state()) -> [node()].
unmet(Nodes, #state{met = Met, peers = Peers} = State) ->
    case verdict(State) of
        passed -> Nodes -- Met;
        {Fault, _} when Fault =/= refused -> (Nodes -- Met) -- maps:keys(Peers);
        _PendingOrRefused -> []
    end.

%% @doc Returns the next work, given the connected nodes that may be members.  The peers are asked
%% first, since a database that is down must not hide their maps.
-spec next([node()], state()) -> work().
next(Nodes, #state{peers = Peers} = State) ->
    case {Nodes -- maps:keys(Peers), State} of
        {[_ | _] = Unasked, _} -> {ask, Unasked};
        {[], #state{needs_survey = true}} -> survey;
        {[], #state{table = {closed, _}}} -> idle;
        {[], #state{needs_weighing = true}} -> {weigh, mixed(State)};
        {[], #state{phase = Phase}} when Phase =/= serving, Phase =/= prevailing -> idle;
        {[], #state{table = ok}} -> next(State);
        {[], _FailedOrUnfit} -> idle
    end.

-spec next(state()) -> work().
next(#state{own = Own, tried = Tried} = State) ->
    case {elders(State) -- Tried, closed_maps(State)} of
        {[_ | _] = Elders, _} -> {compare, Elders};
        {[], []} when Own =:= new -> found;
        {[], _} -> promote_or_idle(State)
    end.

-spec mixed(state()) -> [node()].
mixed(#state{peers = Peers}) ->
    [Node || {Node, mixed} <- maps:to_list(Peers)].

-spec silent(state()) -> [node()].
silent(#state{peers = Peers}) ->
    [Node || {Node, silent} <- maps:to_list(Peers)].

%% Neither rows nor stances are announced, so they are read again for as long as they matter.
-spec is_contested(state()) -> boolean().
is_contested(#state{phase = prevailing}) -> false;
is_contested(#state{phase = serving} = State) -> mixed(State) =/= [];
is_contested(_NotServing) -> true.

%% The mark of these peers is yet to reach this node's map, and so are their states.
-spec closed_maps(state()) -> [node()].
closed_maps(#state{side = Side, peers = Peers}) ->
    [Node || Side =:= map, {Node, {closed, _}} <- maps:to_list(Peers)].

%% A node that has passed for lack of evidence must not overtake the peers that may yet refuse it.
-spec promote_or_idle(state()) -> promote | idle.
promote_or_idle(#state{is_called = true, own = {passed, {Ms, _}}} = State) when Ms >= 0 ->
    case lacks_evidence(State) of
        true -> idle;
        false -> promote
    end;
promote_or_idle(_State) ->
    idle.

-spec lacks_evidence(state()) -> boolean().
lacks_evidence(State) ->
    elders(State) =/= [] orelse silent(State) =/= [].

%% @doc Returns after which time an idle state needs the event `retry'.
-spec retry_ms(state()) -> timeout().
retry_ms(#state{table = {unfit, {rows_hidden, _}}}) ->
    ?LATER_MS;
retry_ms(#state{table = {_Trouble, _Reason}}) ->
    ?SOON_MS;
retry_ms(#state{needs_survey = at_retry}) ->
    ?SOON_MS;
retry_ms(State) ->
    case {is_contested(State) orelse closed_maps(State) =/= [], lacks_evidence(State)} of
        {true, _} -> ?SOON_MS;
        {false, true} -> ?LATER_MS;
        {false, false} -> infinity
    end.

-spec elders(state()) -> [node()].
elders(#state{peers = Peers} = State) ->
    [Node || {Node, {Ms, _} = Its} <- maps:to_list(Peers), is_integer(Ms), is_older(Its, State)].

-spec is_older(lineage(), state()) -> boolean().
is_older(Lineage, #state{own = {passed, Own}}) -> Lineage < Own;
is_older(_Lineage, _NewOrRefused) -> true.

-spec lineages(state()) -> [lineage()].
lineages(#state{peers = Peers}) ->
    [Lineage || {Ms, _} = Lineage <- maps:values(Peers), is_integer(Ms)].

-spec step(event(), state()) -> state().
step(Event, Before) ->
    #state{peers = Peers, tried = Tried, met = Met} = State = event(Event, Before),
    Unweighed = [Node || State#state.needs_weighing, Node <- mixed(State)],
    Judged = maps:keys(Peers) -- (Unweighed ++ (elders(State) -- Tried)),
    State#state{met = lists:usort(Judged ++ Met)}.

-spec event(event(), state()) -> state().
%% Once a node has passed, an outage is for the health checks to judge.
event({surveyed, {failed, _}}, #state{own = {passed, _}} = State) ->
    State#state{needs_survey = false};
event({surveyed, {failed, _}}, #state{table = {closed, _}} = State) ->
    State#state{needs_survey = false};
%% The type stays closed until the other side has been read again.
event({surveyed, Table}, #state{table = {closed, incomplete}, phase = serving} = State) ->
    event({surveyed, Table}, State#state{phase = waiting, needs_weighing = true});
event({surveyed, Table}, State) ->
    State#state{table = Table, needs_survey = false};
event({asked, Answers}, #state{peers = Peers} = State) ->
    Informed = State#state{peers = maps:merge(Peers, maps:from_list(Answers))},
    follow_promotion(lists:foldl(fun hear/2, Informed, Answers));
event({weighed, HasRows, Stances}, #state{side = Side, phase = Before} = State) ->
    Phase =
        case Side of
            database -> holt_store_mix:of_database(Before, HasRows, Stances);
            map -> holt_store_mix:of_map(Before, unless_silent(HasRows, State), Stances)
        end,
    Mixed = [Node || {Node, _Stance} <- Stances],
    State#state{
        phase = Phase,
        needs_weighing = Phase =/= Before andalso (Phase =:= waiting orelse Phase =:= claiming),
        weighed = [Node || not lists:keymember(silent, 2, Stances), Node <- Mixed],
        peers = maps:merge(State#state.peers, maps:from_keys(mixed(State) -- Mixed, none))
    };
event({resurvey, Ticket}, #state{ticket = Latest} = State) ->
    State#state{needs_survey = true, ticket = max(Ticket, Latest)};
event({compared, {error, Reason}}, #state{own = new} = State) ->
    State#state{table = {failed, Reason}};
event({compared, {error, _Reason}}, State) ->
    State#state{tried = elders(State)};
event({compared, Answers}, State) ->
    judge(Answers, lists:foldl(fun note/2, State, Answers));
event(found, #state{first = {FirstMs, Founder}} = State) ->
    Ms = lists:max([FirstMs | [OfPeer + 1 || {OfPeer, _} <- lineages(State)]]),
    State#state{own = {passed, {Ms, Founder}}};
event(called, State) ->
    State#state{is_called = true};
event(promote, #state{own = {passed, Lineage}} = State) ->
    State#state{own = {passed, promoted(Lineage)}};
event({connection, Node}, #state{met = Met, weighed = Weighed} = State) ->
    event({forget, Node}, State#state{met = Met -- [Node], weighed = Weighed -- [Node]});
event({forget, Node}, #state{peers = Peers, tried = Tried} = State) ->
    State#state{peers = maps:remove(Node, Peers), tried = Tried -- [Node]};
event(doubt, #state{table = ok, needs_survey = false} = State) ->
    State#state{needs_survey = at_retry};
event(doubt, State) ->
    State;
%% The node is judged like a new one, so a peer that still serves refuses it again.
event(readmit, #state{own = {refused, _}} = State) ->
    event(readmit, State#state{own = new, tried = []});
event(readmit, #state{phase = {refused, _}} = State) ->
    State#state{phase = waiting, needs_weighing = true};
event(readmit, State) ->
    State;
event(retry, #state{table = Table, needs_survey = Need, peers = Peers} = State) ->
    Closed = closed_maps(State),
    State#state{
        needs_survey = Need =/= false orelse Table =/= ok orelse Closed =/= [],
        needs_weighing = is_contested(State),
        peers = maps:without(Closed ++ silent(State), Peers),
        tried = []
    }.

%% A peer that has not said which kind of store it has may have the database.
-spec unless_silent(holt_store_mix:rows(), state()) -> holt_store_mix:rows().
unless_silent(HasStates, State) ->
    case silent(State) of
        [] -> HasStates;
        [_ | _] -> unknown
    end.

-spec hear({node(), standing()}, state()) -> state().
hear({_Node, mixed}, #state{phase = serving} = State) ->
    case State of
        #state{own = {passed, _}} -> State#state{needs_weighing = true};
        _NewOrRefused -> State#state{needs_weighing = true, phase = waiting}
    end;
hear({_Node, mixed}, State) ->
    State#state{needs_weighing = is_contested(State)};
%% This node's table may be the target of that move, and be incomplete by now.
hear({Node, {closed, moved}}, #state{own = {refused, Node}} = State) ->
    State#state{own = new, needs_survey = true};
hear({_Node, {closed, _}}, #state{side = map, table = ok} = State) ->
    State#state{own = new, needs_survey = true};
hear(_Answer, State) ->
    State.

-spec promoted(lineage()) -> lineage().
promoted({Ms, Founder}) ->
    {Ms - ?CALLED_MS, Founder}.

%% The nodes of one lineage need no second probe.
-spec follow_promotion(state()) -> state().
follow_promotion(#state{own = {passed, Own}} = State) ->
    case lists:member(promoted(Own), lineages(State)) of
        true -> event(promote, State);
        false -> State
    end;
follow_promotion(NewOrRefused) ->
    NewOrRefused.

%% The peer's lineage may have changed since it was asked.
-spec note({node(), answer()}, state()) -> state().
note({Node, Answer}, #state{peers = Peers, tried = Tried} = State) ->
    Noted =
        case Answer of
            {_Result, Lineage} -> Peers#{Node => Lineage};
            none -> Peers#{Node => none};
            silent -> Peers
        end,
    State#state{peers = Noted, tried = [Node | Tried]}.

%% The oldest lineage that has given evidence decides.  Its nodes can disagree in a switchover, and
%% then one that has found the row is enough.
-spec judge([{node(), answer()}], state()) -> state().
judge(Answers, State) ->
    case lists:sort([{Of, Node} || {Node, {_Result, Of}} <- Answers, is_older(Of, State)]) of
        [] ->
            State;
        [{Oldest, Node} | _] ->
            case lists:keymember({same, Oldest}, 2, Answers) of
                true -> adopt(Oldest, State);
                false -> refuse(Node, State)
            end
    end.

%% Each new verdict is logged, so a refusal names the same peer while that one is present.
-spec refuse(node(), state()) -> state().
refuse(Node, #state{own = Own, peers = Peers} = State) ->
    case Own of
        {refused, By} when map_get(By, Peers) =:= map_get(Node, Peers) -> State;
        _ -> State#state{own = {refused, Node}}
    end.

%% Another node on the wrong database may have passed for lack of evidence.
-spec adopt(lineage(), state()) -> state().
adopt(Lineage, #state{own = Own} = State) ->
    case {Own, lists:min(lineages(State))} of
        {{refused, _}, Oldest} when Oldest < Lineage -> State;
        _ -> State#state{own = {passed, Lineage}}
    end.
