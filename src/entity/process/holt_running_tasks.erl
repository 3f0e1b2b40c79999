%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Knows which tasks run on this node, and since when.
-module(holt_running_tasks).

%% For runners
-export([add/4, remove/1]).
%% For the node
-export([new_table/0, types/0, count/1, longest/2, all_places/1]).

-export_type([entry/0, task/0]).

-type config() :: holt_entity_config:config().
-opaque entry() :: {Type :: module(), SinceUnixMs :: integer(), Runner :: pid()}.
-type task() :: #{
    id := term(), name := term(), since := integer(), timeout := timeout(), worker := pid()
}.

-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set, {write_concurrency, true}]),
    ok.

%% @doc Enters the task of the calling runner.
-spec add(Type :: module(), {Id :: term(), Name :: term()}, timeout(), pid()) -> entry().
add(Type, {Id, Name}, Timeout, Worker) ->
    Since = os:system_time(millisecond),
    Entry = {Type, Since, self()},
    Task = #{id => Id, name => Name, since => Since, timeout => Timeout, worker => Worker},
    ok = write(insert, {Entry, Task}),
    Entry.

-spec remove(entry()) -> ok.
remove(Entry) ->
    write(delete, Entry).

%% A task may outlast the application.
-spec write(insert | delete, term()) -> ok.
write(Operation, Argument) ->
    try ets:Operation(?MODULE, Argument) of
        true -> ok
    catch
        error:badarg -> ok
    end.

%% @doc Returns the types that have tasks.
-spec types() -> [module()].
types() ->
    types(ets:first(?MODULE)).

%% An atom sorts after every time.
-spec types(entry() | '$end_of_table') -> [module()].
types('$end_of_table') -> [];
types({Type, _Since, _Runner}) -> [Type | types(ets:next(?MODULE, {Type, last, last}))].

%% @doc Returns the number of a type's tasks.  A runner that was killed has left its entry behind.
-spec count(Type :: module()) -> non_neg_integer().
count(Type) ->
    try ets:select(?MODULE, [{{{Type, '_', '$1'}, '_'}, [], ['$1']}]) of
        Runners -> length(lists:filter(fun erlang:is_process_alive/1, Runners))
    catch
        error:badarg -> 0
    end.

%% @doc Returns a type's tasks, the oldest first.
-spec longest(Type :: module(), Max :: non_neg_integer()) -> [task()].
longest(Type, Max) ->
    try
        from(ets:next(?MODULE, {Type, -1, none}), Type, Max)
    catch
        error:badarg -> []
    end.

-spec from(entry() | '$end_of_table', Type :: module(), Max :: non_neg_integer()) -> [task()].
from({Type, _Since, Runner} = Entry, Type, Max) when Max > 0 ->
    case is_process_alive(Runner) andalso ets:lookup(?MODULE, Entry) of
        [{_, Task}] ->
            [Task | from(ets:next(?MODULE, Entry), Type, Max - 1)];
        _EndedOrKilled ->
            true = ets:delete(?MODULE, Entry),
            from(ets:next(?MODULE, Entry), Type, Max)
    end;
from(_Beyond, _Type, _Max) ->
    [].

%% @doc Returns a type's tasks, the oldest first, if they hold all its places while others wait.
-spec all_places(config()) -> [task()].
all_places(#{concurrency := infinity}) ->
    [];
all_places(#{name := Type, concurrency := Places} = Config) ->
    HasQueue = holt_entity_metrics:get(Config, entity_task_queue) > 0,
    case HasQueue andalso longest(Type, Places) of
        Tasks when length(Tasks) =:= Places -> Tasks;
        _NoQueueOrFreePlace -> []
    end.
