%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Describes tasks that may hang, and keep others waiting.  They may also just be long, so this
%% is only logged, and is no problem in the status or the metrics.
-module(holt_task_problems).

-export([find/1]).

-type config() :: holt_entity_config:config().

-spec find(UnixMs :: integer()) -> [holt_problems:finding()].
find(Now) ->
    [
        finding(Config, Tasks, Now)
     || Type <- holt_running_tasks:types(),
        #{sandbox := false} = Config <- [holt_entity_config:find(Type)],
        [_ | _] = Tasks <- [holt_running_tasks:all_places(Config)],
        lists:all(fun(Task) -> may_hang(Task, Now, Config) end, Tasks)
    ].

-spec may_hang(holt_running_tasks:task(), UnixMs :: integer(), config()) -> boolean().
may_hang(#{since := Since, timeout := Timeout}, Now, #{rarely_read := #{warn_after_ms := Ms}}) ->
    Timeout =:= infinity andalso Now - Since >= Ms.

-spec finding(config(), [holt_running_tasks:task(), ...], UnixMs :: integer()) ->
    holt_problems:finding().
finding(#{name := Type} = Config, [#{id := Id, name := Name} = Oldest | _] = Tasks, Now) ->
    #{since := Since} = lists:last(Tasks),
    Waiting = holt_entity_metrics:get(Config, entity_task_queue),
    Stack = [
        [", and is at", holt_problem_text:stack(Frames)]
     || {current_stacktrace, Frames} <- [process_info(map_get(worker, Oldest), current_stacktrace)]
    ],
    #{
        key => {tasks_hung, Type},
        kind => tasks_hung,
        subject => Type,
        instance => Type,
        after_ms => 0,
        since => Since,
        is_only_logged => true,
        message => [
            ["the same tasks of ", holt_error:name(Type), " have held all its places for "],
            holt_problem_text:duration(Now - Since),
            io_lib:format(" (concurrency: ~b, waiting tasks: ~b)", [length(Tasks), Waiting]),
            "; if they hang, give them a timeout; the oldest is ",
            [holt_error:show(Name, 10), " of ", holt_problem_text:entity(Type, Id), Stack]
        ],
        ending => ["those tasks of ", holt_error:name(Type), " no longer keep others waiting"],
        metadata => #{id => Id, entity => Type, entity_id => Id, task => Name}
    }.
