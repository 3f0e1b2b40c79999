%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Wakes the passive entities of one type whose alarms are due.  An active entity has a timer.
%%
%% Every `poll_ms' each node pages through the due alarms and wakes the ids that hash to it.  An
%% alarm stays in the store until its handler's result is saved, so a failed one is found again.
-module(holt_entity_alarms).

-export([start_link/1, init/1]).

-define(PAGE, 500).
-define(WORKERS_MAX, 32).
-define(WAKE, #{timeout => 5000, retry => false, confirm => false}).

-spec start_link(holt_entity_config:config()) -> {ok, pid()} | ignore.
start_link(#{name := Module} = Config) ->
    case erlang:function_exported(Module, handle_alarm, 1) of
        true -> {ok, proc_lib:spawn_link(?MODULE, init, [Config])};
        false -> ignore
    end.

%% @private
-spec init(holt_entity_config:config()) -> no_return().
init(Config) ->
    loop(ok, Config).

-spec loop(Before :: ok | {error, term()}, holt_entity_config:config()) -> no_return().
loop(Before, #{name := Name, poll_ms := Ms} = Config) ->
    ok = timer:sleep(Ms),
    Result = sweep(os:system_time(millisecond), {-1, <<>>}, Config),
    _ = [holt_entity_log:no_alarms(Name, Why) || Before =:= ok, {error, Why} <- [Result]],
    loop(Result, Config).

-spec sweep(integer(), After :: holt_store:alarm(), holt_entity_config:config()) ->
    ok | {error, term()}.
sweep(Now, After, #{store := Store, supervisor := Sup} = Config) ->
    case holt_entity_store:call(Store, due, [Now, After, ?PAGE]) of
        {ok, Alarms} ->
            Ids = [
                Id
             || {_, Key} <- Alarms,
                {ok, Id} <- [holt_entity_key:decode(Key)],
                holt_distribution:in_line(Sup, Id, []) =:= {ok, {Sup, node()}}
            ],
            ok = wake(Ids, 0, Config),
            case length(Alarms) < ?PAGE of
                true -> ok;
                false -> sweep(Now, lists:last(Alarms), Config)
            end;
        {error, Why} ->
            {error, Why}
    end.

-spec wake([term()], Running :: non_neg_integer(), holt_entity_config:config()) -> ok.
wake([], 0, _Config) ->
    ok;
wake([Id | Ids], Running, #{name := Name} = Config) when Running < ?WORKERS_MAX ->
    _ = spawn_opt(holt_target_entity, request, [Name, Id, wake, ?WAKE], [link, monitor]),
    wake(Ids, Running + 1, Config);
wake(Ids, Running, Config) ->
    receive
        {'DOWN', _, process, _, _} -> wake(Ids, Running - 1, Config)
    end.
