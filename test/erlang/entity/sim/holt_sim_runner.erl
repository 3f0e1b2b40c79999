%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator's tasks, in the place of holt_task_runner.  A runner ignores its dismissal and
%% repeats its reports, so these also come late and twice.
-module(holt_sim_runner).

-export([action/1, with_host/2, id_of/1, order/3]).

-import(holt_sim, [at/3, chance/1, one_of/1]).
-import(holt_sim_entity, [node_of/1]).

%% A task's id names the script of its outcome's handler.
action({Name, cancel}) -> {task, Name, cancel};
action({Name, Id}) -> {task, Name, {?MODULE, work, [Id]}, [{attempts, 1 + Id rem 3}]}.

with_host({task, Name, #{} = Setting}, Copy) -> {task, Name, Setting#{host := node_of(Copy)}};
with_host(Action, _Copy) -> Action.

id_of(#{call := Call}) ->
    {?MODULE, work, [Id]} = binary_to_term(Call),
    Id.

order(Copy, Number, {prepare, Name, _Task, _Source}) ->
    IsEarly = holt_sim:now() < holt_sim:setting(faults_ms),
    Report =
        case IsEarly andalso chance(20) of
            true -> one_of([no_place, {undefined_function, {?MODULE, work, 1}}]);
            false -> {ready, node_of(Copy)}
        end,
    report(one_of([0, 0, 300, 5000]), Copy, {task, {Name, Number}, Report});
order(Copy, Number, {run, Name, _Task, _Source}) ->
    Ms = one_of([0, 5, 300, 3000, 8000, 40000]),
    holt_sim:note_work(Ms),
    case holt_sim:is_troubled(kill) of
        true -> at(Ms div 2, node_of(Copy), fun() -> holt_sim:inject(kill, node_of(Copy)) end);
        false -> ok
    end,
    Result = {returned, term_to_binary({ok, holt_sim:id()})},
    Report = one_of([Result, Result, {failed, {crashed, holt_sim:id()}}]),
    report(Ms, Copy, {task, {Name, Number}, Report});
order(_Copy, _Number, {dismiss, _Why}) ->
    ok.

report(Ms, Copy, Event) ->
    Post = fun() -> holt_sim_entity:post(Copy, Event) end,
    [at(Ms + Later, node_of(Copy), Post) || Later <- [0 | [one_of([0, 1000, 9000]) || chance(30)]]].
