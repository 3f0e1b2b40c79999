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
%% is present finds the row.
-module(holt_store_lineage).

-export([new/1, new/2, next/2, step/2, verdict/1, lasting_verdict/1]).
-export([lineage/1, unmet/2, retry_ms/1]).

-export_type([state/0, lineage/0, verdict/0, work/0, event/0, answer/0, table/0]).

%% A node that waits for its store or its migration tries again sooner than one that only lacks
%% evidence.  Each look at hidden rows may be an error in the database's log.
-define(SOON_MS, 500).
-define(LATER_MS, 5000).

%% This is taken from the time of a lineage that has been called, which makes it negative.
-define(CALLED_MS, (1 bsl 50)).

%% The time is only an order.  A wrong clock can change which of two groups is refused.
-type lineage() :: {FoundedMs :: integer(), Founder :: term()}.
%% `failed': the store has given no answer, and the node has yet to pass.  `unfit': the table cannot
%% serve it.  `refused': the cluster has other rows.
-type verdict() :: pending | passed | {failed | unfit | refused, Reason :: term()}.
-type work() :: survey | {ask | compare, [node(), ...]} | found | promote | idle.
%% `none': the peer has no lineage, or one of the stores takes no probe.  `silent': no evidence yet.
-type answer() :: {same | other, lineage()} | none | silent.
-type table() :: ok | {failed | unfit, Reason :: term()}.
%% `connection': a node has connected or disconnected.  `forget': it has another lineage.
%% `doubt': a load has found the rows hidden.
-type event() ::
    {surveyed, table()}
    | {asked, [{node(), lineage() | none | silent}]}
    | {compared, [{node(), answer()}] | {error, Reason :: term()}}
    | found
    | called
    | promote
    | {connection | forget, node()}
    | doubt
    | retry.

-record(state, {
    %% The lineage to found if no peer has one.
    first :: lineage(),
    table = unknown :: table() | unknown,
    is_called = false :: boolean(),
    %% A doubt waits for `retry', so that loads which keep failing cannot put off other work.
    needs_survey = true :: boolean() | at_retry,
    own = new :: new | {passed, lineage()} | {refused, By :: node()},
    peers = #{} :: #{node() => lineage() | none | silent},
    %% The peers that are not compared again until `retry'.
    tried = [] :: [node()],
    met = [] :: [node()]
}).

-opaque state() :: #state{}.

-spec new(First :: lineage()) -> state().
new(First) ->
    #state{first = First}.

%% @doc Returns the state after a restart, which keeps only a refusal.
-spec new(First :: lineage(), Before :: verdict()) -> state().
new(First, {refused, {other_rows, Node}}) -> #state{first = First, own = {refused, Node}};
new(First, _NotRefused) -> new(First).

-spec verdict(state()) -> verdict().
verdict(#state{own = {refused, Node}}) -> {refused, {other_rows, Node}};
verdict(#state{table = {_FailedOrUnfit, _Reason} = Trouble}) -> Trouble;
verdict(#state{own = new}) -> pending;
verdict(#state{own = {passed, _}}) -> passed.

%% @doc Returns the refusal that outlasts a restart, or else `passed'.
-spec lasting_verdict(state()) -> verdict().
lasting_verdict(#state{own = {refused, Node}}) -> {refused, {other_rows, Node}};
lasting_verdict(_State) -> passed.

%% @doc Returns what this node answers its peers.
-spec lineage(state()) -> lineage() | none.
lineage(#state{own = {passed, Lineage}}) -> Lineage;
lineage(_NewOrRefused) -> none.

%% @doc Returns those of the nodes that have not had their say since they connected.  Requests wait
%% for that, but not for a retry.
-spec unmet([node()], state()) -> [node()].
unmet(Nodes, #state{met = Met} = State) ->
    case verdict(State) of
        passed -> Nodes -- Met;
        _NotServing -> []
    end.

%% @doc Returns the next work, given the connected nodes that may be members.
-spec next([node()], state()) -> work().
next(_Nodes, #state{needs_survey = true}) ->
    survey;
next(Nodes, #state{table = ok, peers = Peers, own = Own} = State) ->
    case {Nodes -- maps:keys(Peers), elders(State) -- State#state.tried} of
        {[_ | _] = Unasked, _} -> {ask, Unasked};
        {[], [_ | _] = Elders} -> {compare, Elders};
        {[], []} when Own =:= new -> found;
        {[], []} -> promote_or_idle(State)
    end;
next(_Nodes, _FailedOrUnfit) ->
    idle.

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
lacks_evidence(#state{peers = Peers} = State) ->
    elders(State) =/= [] orelse lists:member(silent, maps:values(Peers)).

%% @doc Returns after which time an idle state needs the event `retry'.
-spec retry_ms(state()) -> timeout().
retry_ms(#state{table = {unfit, {rows_hidden, _}}}) ->
    ?LATER_MS;
retry_ms(#state{table = {_FailedOrUnfit, _Reason}}) ->
    ?SOON_MS;
retry_ms(#state{needs_survey = at_retry}) ->
    ?SOON_MS;
retry_ms(State) ->
    case lacks_evidence(State) of
        true -> ?LATER_MS;
        false -> infinity
    end.

-spec elders(state()) -> [node()].
elders(#state{peers = Peers} = State) ->
    [Node || {Node, {_, _} = Lineage} <- maps:to_list(Peers), is_older(Lineage, State)].

-spec is_older(lineage(), state()) -> boolean().
is_older(Lineage, #state{own = {passed, Own}}) -> Lineage < Own;
is_older(_Lineage, _NewOrRefused) -> true.

-spec lineages(state()) -> [lineage()].
lineages(#state{peers = Peers}) ->
    [Lineage || {_, _} = Lineage <- maps:values(Peers)].

-spec step(event(), state()) -> state().
step(Event, Before) ->
    #state{peers = Peers, tried = Tried, met = Met} = State = event(Event, Before),
    Judged = maps:keys(Peers) -- (elders(State) -- Tried),
    State#state{met = lists:usort(Judged ++ Met)}.

-spec event(event(), state()) -> state().
%% Once a node has passed, an outage is for the health checks to judge.
event({surveyed, {failed, _}}, #state{own = {passed, _}} = State) ->
    State#state{needs_survey = false};
event({surveyed, Table}, State) ->
    State#state{table = Table, needs_survey = false};
event({asked, Answers}, #state{peers = Peers} = State) ->
    follow_promotion(State#state{peers = maps:merge(Peers, maps:from_list(Answers))});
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
event({connection, Node}, #state{met = Met} = State) ->
    event({forget, Node}, State#state{met = Met -- [Node]});
event({forget, Node}, #state{peers = Peers, tried = Tried} = State) ->
    State#state{peers = maps:remove(Node, Peers), tried = Tried -- [Node]};
event(doubt, #state{table = ok, needs_survey = false} = State) ->
    State#state{needs_survey = at_retry};
event(doubt, State) ->
    State;
event(retry, #state{table = Table, needs_survey = Need, peers = Peers} = State) ->
    Answered = maps:filter(fun(_Node, Said) -> Said =/= silent end, Peers),
    State#state{needs_survey = Need =/= false orelse Table =/= ok, peers = Answered, tried = []}.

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
