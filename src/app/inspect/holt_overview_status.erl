%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Joins what {@link holt_overview} has read with the answers of the nodes, into the result of
%% {@link holt_cluster:status/0}.
-module(holt_overview_status).

-export([new/1]).

%% A node may be in several states at once, one for each instance.  The first of these counts.
-define(STATES, [no_answer, up, holtd, indirect, suspect, stopped, lost, never_seen]).
-define(TASKS_MAX, 5).

-type instance() :: holt_overview:instance().
-type answers() :: holt_overview:answers().

-spec new(holt_overview:overview()) -> holt_cluster:status().
new(#{instances := Read, answers := Answers, readiness := Readiness, problems := Problems}) ->
    Instances = [instance(Instance, Answers) || Instance <- Read],
    Nodes = all_nodes(Instances, Readiness),
    Unknown = [no_answer(Node) || #{node := Node, state := no_answer} <- Nodes],
    #{node => node(), problems => Problems ++ Unknown, nodes => Nodes, instances => Instances}.

%% An empty list must not suggest that such a node is well.
-spec no_answer(node()) -> holt_cluster:problem().
no_answer(Node) ->
    #{
        kind => no_answer,
        subject => Node,
        node => Node,
        since => os:system_time(millisecond),
        message => <<"this node is connected, but does not answer; it may be frozen or overloaded">>
    }.

%%--------------------------------------------------------------------
%% Nodes

%% A node that is still starting is connected, but is not yet a member of anything.
-spec all_nodes([holt_cluster:instance_status()], #{node() => holt_remote:answer()}) ->
    [holt_cluster:node_status()].
all_nodes(Instances, Readiness) ->
    Members = [{N, S} || #{members := All} <- Instances, #{node := N, state := S} <- All],
    Others = [
        {Node, State}
     || {Node, Answer} <- maps:to_list(Readiness),
        not lists:keymember(Node, 1, Members),
        State <- state_of_other(Answer)
    ],
    All = Members ++ Others,
    [
        #{
            node => Node,
            state => hd([State || State <- ?STATES, lists:member({Node, State}, All)]),
            readiness => readiness(maps:get(Node, Readiness, not_asked))
        }
     || Node <- lists:usort([Node || {Node, _State} <- All])
    ].

%% A call fails on a node without this release of holt.
-spec state_of_other(holt_remote:answer()) -> [up | no_answer].
state_of_other({ok, _Readiness}) -> [up];
state_of_other({error, {failed, _}}) -> [];
state_of_other({error, _}) -> [no_answer].

-spec readiness(holt_remote:answer() | not_asked) -> holt_cluster:node_readiness().
readiness({ok, Readiness}) -> Readiness;
readiness(_NoAnswer) -> unknown.

%%--------------------------------------------------------------------
%% Instances

-spec instance(instance() | holt_overview:unreadable(), answers()) ->
    holt_cluster:instance_status().
instance(#{title := Title, kind := Kind, error := Reason}, _Answers) ->
    #{
        name => Title,
        kind => Kind,
        state => {unreadable, Reason},
        counts => #{},
        members => [],
        down => []
    };
instance(#{title := Title, kind := Kind, members := Members} = Instance, Answers) ->
    (maps:merge(maps:with([store], Instance), longest_tasks(Title, Answers)))#{
        name => Title,
        kind => Kind,
        state => instance_state(Instance),
        counts => maps:from_list(totals(Instance) ++ work(Instance, Answers)),
        members => [member(Member, Instance, Answers) || Member <- Members],
        down => down(Instance, Answers)
    }.

-spec instance_state(instance()) -> running | restarting | no_quorum.
instance_state(#{is_restarting := true}) -> restarting;
instance_state(#{has_quorum := false}) -> no_quorum;
instance_state(_Instance) -> running.

-spec totals(instance()) -> [{atom(), non_neg_integer()}].
totals(#{kind := Kind, totals := Totals, counts := Counts}) ->
    Sum = fun(State) -> lists:sum([N || {{_, Of}, N} <- maps:to_list(Counts), Of =:= State]) end,
    Totals ++ [{Column, Sum(State)} || {Column, State} <- columns(Kind)];
totals(#{totals := Totals}) ->
    Totals.

-spec columns(holt_cluster:kind()) -> [{Column :: atom(), running | down}].
columns(leased_singleton) -> [{running, running}];
columns(entity) -> [{active, running}, {down, down}];
columns(_Supervisor) -> [{running, running}, {down, down}].

-spec work(instance(), answers()) -> [{stuck_casts | stuck_alarms | tasks, non_neg_integer()}].
work(#{kind := entity, title := Type}, Answers) ->
    Sum = fun(Key) -> lists:sum([fact(Key, Node, Answers, 0) || Node <- maps:keys(Answers)]) end,
    Stuck = [{stuck_casts, Sum({stuck, Type, cast})}, {stuck_alarms, Sum({stuck, Type, alarm})}],
    case Sum({tasks, Type}) of
        0 -> Stuck;
        Tasks -> [{tasks, Tasks} | Stuck]
    end;
work(_Instance, _Answers) ->
    [].

-spec longest_tasks(Title :: term(), answers()) ->
    #{longest_tasks => [holt_cluster:running_task()]}.
longest_tasks(Title, Answers) ->
    Ranked = [
        {Since, Task}
     || Node <- maps:keys(Answers),
        #{since := Since} = Task <- fact({longest_tasks, Title}, Node, Answers, [])
    ],
    case lists:sublist(lists:sort(Ranked), ?TASKS_MAX) of
        [] -> #{};
        First -> #{longest_tasks => [Task || {_Since, Task} <- First]}
    end.

-spec fact(Key :: tuple(), node(), answers(), Default :: term()) -> term().
fact(Key, Node, Answers, Default) ->
    case Answers of
        #{Node := #{Key := Value}} -> Value;
        #{} -> Default
    end.

%%--------------------------------------------------------------------
%% Members

-spec member(holt_overview:member(), instance(), answers()) -> holt_cluster:member_status().
member(#{member := {Name, Node}} = Info, #{name := Own} = Instance, Answers) ->
    #{
        node => Node,
        state => member_state(Info, maps:get(Node, Answers, #{})),
        counts => member_counts(Info, Instance),
        notes => [{name, Name} || Name =/= Own] ++ notes(Info, Instance, Answers)
    }.

-spec member_state(holt_overview:member(), Answer :: term()) -> holt_cluster:node_state().
member_state(#{state := present, contact := vouched}, _Answer) ->
    indirect;
member_state(#{state := present, actor := Actor}, Answer) ->
    case {holt_actor:is_daemon(Actor), Answer} of
        {true, _} -> holtd;
        {false, #{}} -> up;
        {false, {error, _}} -> no_answer
    end;
member_state(#{state := absent, actor := 0}, _Answer) ->
    never_seen;
member_state(#{state := absent}, _Answer) ->
    lost;
member_state(#{state := paused}, _Answer) ->
    stopped;
member_state(#{state := suspect}, _Answer) ->
    suspect.

-spec member_counts(holt_overview:member(), instance()) -> holt_cluster:counts().
member_counts(#{member := Member}, #{kind := Kind, counts := Counts}) ->
    maps:from_list([{Column, maps:get({Member, Of}, Counts, 0)} || {Column, Of} <- columns(Kind)]);
member_counts(#{names := Count}, #{kind := registry}) ->
    #{names => Count};
member_counts(#{names := Count}, #{kind := groups}) ->
    #{memberships => Count};
member_counts(_Info, _Map) ->
    #{}.

-spec notes(holt_overview:member(), instance(), answers()) -> [holt_cluster:note()].
notes(#{state := present, member := {Name, Node}} = Info, #{title := Title}, Answers) ->
    #{lag_ms := LagMs, is_drained := IsDrained, shown := IsShown} = Info,
    IsCallOnly = holt_actor:is_call_only(map_get(actor, Info)),
    Starting = fact({starting, Name}, Node, Answers, 0),
    [catching_up || not IsShown] ++
        [{lag_ms, LagMs} || LagMs >= 1000] ++
        [call_only || IsCallOnly] ++
        [drained || IsDrained, not IsCallOnly] ++
        [{starting, Starting} || Starting > 0] ++
        [holds_lease || holds_lease(Title, Node, Answers)];
notes(#{state := absent, actor := Actor, absent_ms := Ms}, _Instance, _Answers) when Actor =/= 0 ->
    [{lost_ms, Ms}];
notes(_Info, _Instance, _Answers) ->
    [].

-spec holds_lease(Id :: term(), node(), answers()) -> boolean().
holds_lease(Id, Node, Answers) ->
    fact({lease, Id}, Node, Answers, none) =:= held.

%%--------------------------------------------------------------------
%% What is down

-spec down(instance(), answers()) -> [holt_cluster:down()].
down(#{kind := Kind, counts := Counts, title := Id} = Instance, Answers) when
    map_size(Counts) =:= 0, (Kind =:= singleton orelse Kind =:= leased_singleton)
->
    Holders = [Node || Node <- maps:keys(Answers), holds_lease(Id, Node, Answers)],
    Singleton = #{id => Id, node => undefined, state => not_started, cause => none},
    case {Instance, Kind, Holders} of
        {#{finished := #{reason := Reason} = Finish}, _, _} ->
            [Singleton#{state := finished, cause := {reason, shown(Reason, Finish)}}];
        {_, singleton, _} ->
            [Singleton];
        {_, leased_singleton, []} ->
            [Singleton#{state := no_lease}];
        {_, leased_singleton, [Node | _]} ->
            [Singleton#{node := Node}]
    end;
down(#{down := Down, name := Sup}, Answers) ->
    [without_arguments(child(Child, Answers), Sup) || Child <- Down];
down(_Instance, _Answers) ->
    [].

-spec child(holt_overview:down(), answers()) -> holt_cluster:down().
child(#{member := undefined} = Child, _Answers) ->
    (maps:with([id, start, state], Child))#{node => undefined, cause => none};
child(#{member := {Name, Node}, id := Id, state := Recorded} = Child, Answers) ->
    {State, Cause} =
        case {fact({child, Name, Id}, Node, Answers, unknown), Answers} of
            _ when Recorded =:= lost; Recorded =:= no_quorum -> {Recorded, none};
            {#{state := running}, _} -> {just_started, none};
            {#{reason := none}, _} -> {Recorded, none};
            {#{state := Own, reason := Reason}, _} -> {Own, {reason, shown(Reason, Child)}};
            {busy, _} -> {Recorded, start_not_returned};
            {unknown, #{Node := #{}}} -> {Recorded, none};
            {unknown, _} -> {Recorded, no_answer}
        end,
    Down = (maps:with([id, start], Child))#{node => Node, state => State, cause => Cause},
    case fact({names, Name, Id}, Node, Answers, []) of
        [] -> Down;
        Names -> Down#{names => Names}
    end.

-spec without_arguments(Down, Supervisor :: atom()) -> Down when Down :: holt_cluster:down().
without_arguments(#{cause := {reason, {name_taken, _}}} = Down, _Sup) ->
    Down;
without_arguments(#{cause := {reason, Reason}, id := Id} = Down, Sup) ->
    Down#{cause := {reason, holt_child_label:redact(Reason, Sup, Id)}};
without_arguments(Down, _Sup) ->
    Down.

%% Any part of an exit reason may quote the state, which `format_status' cannot be asked about once
%% the process has exited.  So only the kind of error is left of it.  holt builds `name_taken'.
-spec shown(Reason :: term(), #{has_secrets := boolean(), atom() => term()}) -> term().
shown({name_taken, {_Registry, _Key, _Holder}} = Reason, _Child) -> Reason;
shown(Reason, #{has_secrets := false}) -> Reason;
shown(Reason, #{has_secrets := true}) -> holt_exit_reason:kind(Reason).
