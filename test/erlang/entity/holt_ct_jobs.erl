%% SPDX-License-Identifier: Apache-2.0
%% @doc An entity whose casts and alarms are slow jobs.  Each run is appended to a file before it
%% begins, so the record outlives a node that is killed.
%%
%% An id is `{cast | alarm, stateful | stateless, N}', and a job is a number.
-module(holt_ct_jobs).

-behaviour(holt_entity).

-export([init/1, handle_call/3, handle_cast/2, handle_alarm/1, handle_alarm/2]).
-export([env/2, hurry/0, submit/2, runs/1, waiting/0, memory/0]).

init(_Id) -> {ok, []}.

handle_call({schedule, [_Job], At}, _From, Done) ->
    {reply, ok, Done, {alarm, {at, At}}};
handle_call({schedule, Jobs, At}, _From, Done) ->
    {reply, ok, Done, [{alarm, Job, {at, At}} || Job <- Jobs]}.

handle_cast(Job, Done) -> work(Job, Done).

%% An id has the number of its first job.
handle_alarm(Done) -> work(element(3, holt_entity:id()), Done).
handle_alarm(Job, Done) -> work(Job, Done).

work(Job, Done) ->
    {ok, File} = application:get_env(?MODULE, file),
    {ok, Ms} = application:get_env(?MODULE, job_ms),
    Run = term_to_binary({Job, node(), os:system_time(millisecond)}),
    ok = file:write_file(File, <<(byte_size(Run)):16, Run/binary>>, [append, raw]),
    ok = timer:sleep(Ms),
    case holt_entity:id() of
        {_, stateful, _} -> {noreply, Done ++ [Job]};
        {_, stateless, _} -> {noreply, Done}
    end.

env(File, JobMs) ->
    {?MODULE, [{file, File}, {job_ms, JobMs}]}.

hurry() ->
    application:set_env(?MODULE, job_ms, 0).

submit({{cast, _, _} = Id, Jobs}, _At) ->
    lists:foreach(fun(Job) -> ok = holt_entity:cast(?MODULE, Id, Job) end, Jobs);
submit({{alarm, _, _} = Id, Jobs}, At) ->
    ok = holt_entity:call(?MODULE, Id, {schedule, Jobs, At}, 60000).

%% Returns `{Node, UnixMs}' for the runs of each job, in order.
runs(File) ->
    {ok, Log} = file:read_file(File),
    Runs = [binary_to_term(Run) || <<Size:16, Run:Size/binary>> <= Log],
    maps:groups_from_list(fun({Job, _, _}) -> Job end, fun({_, Node, Ms}) -> {Node, Ms} end, Runs).

%% Returns how many entities wait for a turn on this node.
waiting() ->
    holt_entity_metrics:get(holt_entity_config:find(?MODULE), entity_handler_queue).

memory() ->
    lists:foreach(fun garbage_collect/1, processes()),
    erlang:memory(total) - erlang:memory(code).
