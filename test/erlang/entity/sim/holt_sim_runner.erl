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

with_host({task, Name, #{} = Setting}, Copy) ->
    put({has_had_task, Copy}, true),
    {task, Name, Setting#{host := host(Copy)}};
with_host(Action, _Copy) ->
    Action.

host(Copy) ->
    case get({script_ends, node_of(Copy)}) of
        true -> none;
        undefined -> node_of(Copy)
    end.

id_of(#{call := Call}) ->
    {?MODULE, work, [Id]} = binary_to_term(Call),
    Id.

order(Copy, Number, {prepare, Name, Task, Source}) ->
    put({has_had_task, Copy}, true),
    IsEarly = holt_sim:now() < holt_sim:setting(faults_ms),
    IsSpent = holt_entity_tasks:is_spent(Task, excused(node_of(Copy), Source)),
    Report =
        case {host(Copy), IsEarly andalso chance(20)} of
            {none, _} -> {no_place, 2000};
            _ when IsSpent -> {no_place, 2000};
            {_, true} -> one_of([{no_place, 2000}, {undefined_function, {?MODULE, work, 1}}]);
            {Host, false} -> {ready, Host}
        end,
    report(one_of([0, 0, 300, 5000]), Copy, {task, {Name, Number}, Report});
order(Copy, Number, {run, Name, _Task, Source}) ->
    Ms = one_of(holt_sim:setting(task_ms)),
    holt_sim_marks:runs(Copy, Ms),
    holt_sim:note_work(Ms),
    case holt_sim:is_troubled(kill) of
        true -> at(Ms div 2, node_of(Copy), fun() -> holt_sim:inject(kill, node_of(Copy)) end);
        false -> ok
    end,
    case holt_sim:has_fault(linger) andalso chance(30) of
        true -> holt_sim:inject(linger, node_of(Copy));
        false -> ok
    end,
    %% A request meets the outcomes that end together with this one.
    IsMet = holt_sim:now() + Ms < holt_sim:setting(load_ms) andalso chance(5),
    IsMet andalso at(Ms + 1, world, fun holt_sim_client:act/0),
    Result = {returned, term_to_binary({ok, holt_sim:id()})},
    at(Ms, node_of(Copy), fun() ->
        Report =
            case chance(failure_rate(node_of(Copy))) of
                true -> failure({crashed, holt_sim:id()}, node_of(Copy), Source);
                false -> Result
            end,
        report(0, Copy, {task, {Name, Number}, Report})
    end);
order(_Copy, _Number, {dismiss, _Why}) ->
    ok.

failure_rate(Node) ->
    case get(leaving) of
        Node -> 80;
        _ -> 33
    end.

failure(Why, Node, Source) ->
    case get(leaving) of
        Node ->
            Excused = excused(Node, Source) + 1,
            put({excused, Node, Source}, Excused),
            {failed_in_stop, Why, Excused};
        _ ->
            {failed, Why}
    end.

excused(Node, Source) ->
    holt_sim:fetch({excused, Node, Source}, 0).

report(Ms, Copy, Event) ->
    Post = fun() -> holt_sim_entity:post(Copy, Event) end,
    [at(Ms + Later, node_of(Copy), Post) || Later <- [0 | [one_of([0, 1000, 9000]) || chance(30)]]].
