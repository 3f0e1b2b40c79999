%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about tasks: when an attempt may begin or be cut off, what uses one up, and which
%% outcome a handler gets.
%%
%% holt_sim_states sees to it that a task is stored with its state, and that one outcome is stored
%% once.  A run ends only when no row has a task left.
-module(holt_sim_tasks).

-export([event/2, effect/2, restores/2, handles/3, written/3, rests/1]).
-export([is_busy/1, has_begun/1, in_row/1, is_outcome_stored/2, script_halts/1]).

-import(holt_sim, [fetch/2, update/3]).
-import(holt_sim_entity, [node_of/1, unix_ms/1]).

-include("holt_sim.hrl").

%% The write of an outcome outlasts such an outage.
-define(OUTAGE_MS, 300000).
%% Outcomes run ahead of a call only if at most so many wait.
-define(FEW, 8).
%% A crash of the entity uses an attempt only after so many restarts.
-define(FREE_RESTARTS, 8).

%% What a copy should know of a task.
-record(known, {failures = 0, outcome = none, not_before = 0}).

in_row(#{schedule := Schedule}) ->
    holt_entity_schedule:tasks(Schedule).

ids(Copy) ->
    (holt_sim_states:of_copy(Copy))#state.tasks.

known(Copy, Id) ->
    fetch({task, Copy, Id}, #known{}).

%% Returns `{prepare | run, Id}' by the number of each runner.
runners(Copy) ->
    fetch({runners, Copy}, #{}).

is_busy(Copy) ->
    map_size(runners(Copy)) > 0 orelse has_begun(Copy).

%% An attempt whose write is under way may have no runner yet.
has_begun(Copy) ->
    IsReady = fun(Number) -> get({is_ready, Copy, Number}) =:= true end,
    is_running(Copy) orelse fetch({announced, Copy}, []) =/= [] orelse
        lists:any(IsReady, maps:keys(runners(Copy))).

is_running(Copy) ->
    lists:keymember(run, 1, maps:values(runners(Copy))).

%%--------------------------------------------------------------------
%% What uses up an attempt

restores(Copy, Row) ->
    put({loaded_tasks, Copy}, in_row(Row)),
    Restore = fun(Name, Task) -> restore(Copy, map_get(Name, ids(Copy)), Task) end,
    maps:foreach(Restore, in_row(Row)).

restore(Copy, Id, #{failures := Failures, stage := Stage, at := At}) ->
    put({has_own_work, Copy}, true),
    put({task, Copy, Id}, #known{failures = Failures, outcome = outcome(Stage)}),
    case Stage of
        {running, Node} -> holt_sim:is_alive(Node) orelse fails(Copy, Id, node_lost);
        waiting -> put({task, Copy, Id}, #known{failures = Failures, not_before = At});
        {finished, _} -> ok
    end.

outcome({finished, Outcome}) -> binary_to_term(Outcome);
outcome(_Stage) -> none.

fails(Copy, Id, Why) ->
    Failures = (known(Copy, Id))#known.failures + 1,
    Attempts = attempts(Id),
    Ms = map_get(poll_ms, holt_sim:setting(config)) bsl (Failures - 1),
    case Failures of
        Attempts -> put({task, Copy, Id}, #known{failures = Failures, outcome = {error, Why}});
        _ -> put({task, Copy, Id}, #known{failures = Failures, not_before = unix_ms(Copy) + Ms})
    end.

%% Such a failure uses no attempt.  But it counts towards the runs on its node, and their pauses.
%% So does one whose report came too late for its copy, which only the node's own count shows.
fails_in_stop(Copy, Id, OnNode) ->
    #known{failures = Failures} = Known = known(Copy, Id),
    erase({has_run, Copy, {Id, Failures}}),
    update({failures_in_stop, node_of(Copy), Id}, 0, fun(Count) -> max(Count + 1, OnNode) end),
    Ms = map_get(poll_ms, holt_sim:setting(config)) bsl (failed_runs(Copy, Id) - 1),
    case failed_runs(Copy, Id) < attempts(Id) of
        true -> put({task, Copy, Id}, Known#known{not_before = unix_ms(Copy) + Ms});
        false -> ok
    end.

failed_runs(Copy, Id) ->
    (known(Copy, Id))#known.failures + fetch({failures_in_stop, node_of(Copy), Id}, 0).

attempts(Id) ->
    {task, _, _, [{attempts, Attempts}]} = holt_sim_runner:action({any, Id}),
    Attempts.

event({task, {_Name, Number}, Report}, Copy) ->
    case {runners(Copy), Report} of
        {#{Number := {prepare, _}}, {ready, _Host}} ->
            put({is_ready, Copy, Number}, true);
        {#{Number := {run, Id}}, {failed, Why}} ->
            fails(Copy, Id, Why);
        {#{Number := {run, Id}}, {failed_in_stop, _Why, Excused}} ->
            fails_in_stop(Copy, Id, Excused);
        {#{Number := {run, Id}}, {returned, Outcome}} ->
            put({is_undelivered, Copy, Id}, true),
            put({task, Copy, Id}, (known(Copy, Id))#known{outcome = binary_to_term(Outcome)});
        _LateOrNoEnd ->
            ok
    end;
event({Part, _Ms}, Copy) when Part =:= part; Part =:= move ->
    update({parting_since, Copy}, holt_sim:id(), fun(First) -> First end);
event(_Other, _Copy) ->
    ok.

%% Returns the id of the task whose outcome a handler gets.
handles(Copy, Name, Outcome) ->
    ?ENSURE(is_map_key(Name, ids(Copy)), {outcome_of_no_task, Name}),
    Id = map_get(Name, ids(Copy)),
    ?ENSURE(Outcome =:= (known(Copy, Id))#known.outcome, {wrong_outcome, Id}),
    erase({is_undelivered, Copy, Id}),
    %% Whatever becomes of this handler, no other task is to run again.
    Others = [
        Other
     || {Other, Its} <- maps:to_list(ids(Copy)), get({is_undelivered, Copy, Its}) =:= true
    ],
    [?ENSURE(is_outcome_stored(Copy, Other), {outcome_at_risk, Other}) || Other <- Others],
    #{sandbox := IsSandbox} = holt_sim:setting(config),
    [
        ?ENSURE(IsSandbox orelse length(Others) < ?FEW, {call_behind_outcomes, Copy})
     || #request{origin = call} <- [holt_sim_turns:request(Copy)]
    ],
    Id.

%% Any copy would find the same outcome for the last attempt on a lost node.
is_outcome_stored(Copy, Name) ->
    Outcome = (known(Copy, map_get(Name, ids(Copy))))#known.outcome,
    case fetch({written_tasks, Copy}, get({loaded_tasks, Copy})) of
        #{Name := #{stage := {running, _}}} -> Outcome =:= {error, node_lost};
        #{Name := #{stage := Stage}} -> outcome(Stage) =:= Outcome;
        #{} -> false
    end.

script_halts(Node) ->
    Running = lists:filter(fun has_begun/1, holt_sim_entity:on(Node)),
    ?ENSURE(Running =:= [], {script_uses_attempt, Running}).

%%--------------------------------------------------------------------
%% Attempts

effect({task, Number, {dismiss, Why}}, Copy) ->
    case {runners(Copy), Why} of
        {#{Number := {run, _}}, interrupted} -> put({interrupted_ms, Copy}, holt_sim:now());
        {#{Number := {run, Id}}, cancelled} -> put({is_cancelled, Copy, Id}, true);
        _ -> ok
    end,
    put({runners, Copy}, maps:remove(Number, runners(Copy)));
effect({task, Number, {Step, Name, Task, Source}}, Copy) ->
    Id = holt_sim_runner:id_of(Task),
    Others = maps:remove(Number, runners(Copy)),
    ?ENSURE(maps:get(Name, ids(Copy), none) =:= Id, {cancelled_task_starts, Id}),
    ?ENSURE(not lists:keymember(Id, 2, maps:values(Others)), {two_attempts_at_once, Id}),
    ?ENSURE(lists:member(put({key_of, Id}, Source), [undefined, Source]), {other_request_id, Id}),
    ?ENSURE(lists:member(put({task_of, Source}, Id), [undefined, Id]), {shared_request_id, Id}),
    begins(Step, maps:get(Number, runners(Copy), none), Id, Copy),
    put({runners, Copy}, Others#{Number => {Step, Id}});
effect({store, #job{operation = {save, Data, _Due}, until = Until} = Job, _}, Copy) ->
    IsPatient = Until >= holt_sim:now() + ?OUTAGE_MS,
    [?ENSURE(IsPatient, {outcome_given_up, Copy}) || {request, {outcome, _}} <- [Job#job.author]],
    HasTasks = holt_sim:setting(tasks) > 0 andalso get({is_active, Copy}) =:= true,
    HasTasks andalso saves(in_row(holt_sim_states:row(Data)), Copy);
effect({reply, {_, Ref}, {error, delayed}}, Copy) ->
    {_, #request{origin = Origin}} = get({request, Ref}),
    ?ENSURE(Origin =/= call orelse not is_running(Copy), {call_waits_for_task, Copy});
%% After any of these answers the poller might not notice the copy's exit for a minute.
effect({reply, {_, Ref}, {ok, Answer, _}}, Copy) when
    Answer =:= done; element(1, Answer) =:= waiting; element(1, Answer) =:= later
->
    {_, #request{operation = Operation}} = get({request, Ref}),
    IsPoll = Operation =:= wake orelse Operation =:= tend,
    ?ENSURE(not IsPoll orelse map_size(runners(Copy)) =:= 0, {task_not_watched, Copy});
effect({emit, {alarm_paused, {task, Name}, _, _, _}}, Copy) ->
    erase({is_undelivered, Copy, maps:get(Name, ids(Copy), none)});
effect({emit, {task_failed, Name, {crashed, {entity_failed, _}} = Why, _}}, Copy) ->
    Id = map_get(Name, ids(Copy)),
    #{Name := #{delays := Delays} = Task} = fetch({written_tasks, Copy}, get({loaded_tasks, Copy})),
    ?ENSURE(Delays - maps:get(waits, Task, 0) >= ?FREE_RESTARTS, {restart_uses_attempt, Id}),
    fails(Copy, Id, Why);
effect({exit, Reason}, Copy) ->
    ?ENSURE(map_size(runners(Copy)) =:= 0, {task_outlives_entity, Copy}),
    case get({interrupted_ms, Copy}) of
        undefined -> ok;
        Ms -> ?ENSURE(holt_sim_replies:may_give_up(Reason, Ms, Copy), {task_cut_off, Copy})
    end,
    get({store_failed, Copy}) =:= true orelse has_left_all(Copy);
effect(_Other, _Copy) ->
    ok.

begins(prepare, _Runner, Id, Copy) ->
    #known{not_before = NotBefore, outcome = Outcome} = known(Copy, Id),
    HasSkew = lists:member(clock, holt_sim:setting(faults)),
    ?ENSURE(HasSkew orelse NotBefore =< unix_ms(Copy), {attempt_without_pause, Id}),
    ?ENSURE(Outcome =:= none, {finished_task_starts, Id}),
    ?ENSURE(get({parting_since, Copy}) =:= undefined, {task_starts_in_stop, Id});
begins(run, Runner, Id, Copy) ->
    #{concurrency := Places} = holt_sim:setting(config),
    Attempt = {Id, (known(Copy, Id))#known.failures},
    ?ENSURE(get({is_stored, Copy, Attempt}) =:= true, {attempt_before_save, Id}),
    ?ENSURE(put({has_run, Copy, Attempt}, true) =:= undefined, {attempt_runs_twice, Id}),
    ?ENSURE(failed_runs(Copy, Id) < attempts(Id), {task_repeats_in_stop, Id}),
    ?ENSURE(Places =:= infinity orelse Runner =:= {prepare, Id}, {task_without_place, Id}),
    ?ENSURE(Id < fetch({parting_since, Copy}, never), {task_starts_in_stop, Id}),
    update({announced, Copy}, [], fun(Ids) -> Ids -- [Id] end).

saves(Tasks, Copy) ->
    map_size(Tasks) > 0 andalso put({has_own_work, Copy}, true),
    Unstarted = [Id || {Id, _} = Its <- running(Tasks), get({has_run, Copy, Its}) =:= undefined],
    put({announced, Copy}, Unstarted).

running(Tasks) ->
    [
        {holt_sim_runner:id_of(Task), Failures}
     || #{stage := {running, _}, failures := Failures} = Task <- maps:values(Tasks)
    ].

%% The store has a row of this copy.  It has to become due, or its tasks could end with their node.
written(Copy, Row, Due) ->
    Tasks = in_row(Row),
    ?ENSURE(map_size(Tasks) =:= 0 orelse Due =/= none, {task_never_due, Copy}),
    [put({is_stored, Copy, Attempt}, true) || Attempt <- running(Tasks)],
    put({written_tasks, Copy}, Tasks).

%% A copy that could write leaves its outcomes and its count of failures, and no attempt open.
has_left_all(Copy) ->
    [
        begin
            ?ENSURE(Stage =/= {running, node_of(Copy)}, {stop_uses_attempt, Id}),
            ?ENSURE(Failures =:= (known(Copy, Id))#known.failures, {attempts_miscounted, Id}),
            ?ENSURE(outcome(Stage) =:= (known(Copy, Id))#known.outcome, {outcome_lost, Id})
        end
     || get({is_restored, Copy}) =:= true,
        {Name, Id} <- maps:to_list(ids(Copy)),
        #{Name := #{stage := Stage, failures := Failures}} <- [get({written_tasks, Copy})]
    ].

rests(Copy) ->
    Ids = maps:values(ids(Copy)),
    Cancelled = [Id || {_, Id} <- maps:values(runners(Copy))] -- Ids,
    ?ENSURE(Cancelled =:= [], {cancelled_task_runs, Cancelled}),
    [
        ?ENSURE(holt_sim_turns:is_armed(holt_sim:now(), Copy), {outcome_waits, Id})
     || not lists:member(clock, holt_sim:setting(faults)),
        Id <- Ids,
        get({is_undelivered, Copy, Id}) =:= true
    ],
    [?ENSURE(get({is_cancelled, Copy, Id}) =:= undefined, {task_cut_off, Id}) || Id <- Ids].
