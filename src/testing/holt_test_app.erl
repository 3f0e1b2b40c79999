%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The application that runs the `children' of {@link holt_test:start_cluster/2} on a node.
%%
%% Only an application's supervision tree is shut down in order when the node gets SIGTERM.
-module(holt_test_app).

-behaviour(application).
-behaviour(supervisor).

-export([launch/1]).
-export([start/2, stop/1, init/1]).

%% A peer that the test has frozen or cut off does not answer.
-define(PUBLISH_MS, 1000).

%% @doc Loads and starts the application with these children.  Returns when the peers know that its
%% boot has ended, so the test's first entities are placed on this node too.
-spec launch([supervisor:child_spec()]) -> ok | {error, term()}.
launch([]) ->
    ok;
launch(Children) ->
    Keys = [{mod, {?MODULE, Children}}, {applications, [kernel, stdlib, holt]}],
    ok = application:load({application, ?MODULE, Keys}),
    case application:start(?MODULE) of
        ok -> await_published(holt_deadline:new(?PUBLISH_MS));
        {error, Reason} -> {error, Reason}
    end.

-spec await_published(holt_deadline:deadline()) -> ok.
await_published(Deadline) ->
    Await = fun(#{supervisor := Sup} = Config) ->
        Try = fun() -> not holt_entity_host:lags_boot(Config) orelse again end,
        _ = holt_deadline:poll(Try, Deadline, false),
        holt_replica:barrier(Sup, holt_deadline:left(Deadline))
    end,
    lists:foreach(Await, holt_entity_config:hosted()).

%% @private
-spec start(application:start_type(), [supervisor:child_spec()]) -> {ok, pid()} | {error, term()}.
start(_Type, Children) ->
    case supervisor:start_link({local, ?MODULE}, ?MODULE, Children) of
        {ok, Pid} -> {ok, Pid};
        {error, Reason} -> {error, Reason}
    end.

%% @private
-spec stop(term()) -> ok.
stop(_State) ->
    ok.

%% @private
-spec init([supervisor:child_spec()]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(Children) ->
    {ok, {#{strategy => one_for_one, intensity => 3, period => 5}, Children}}.
