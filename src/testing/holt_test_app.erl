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

%% @doc Loads and starts the application with these children.
-spec launch([supervisor:child_spec()]) -> ok | {error, term()}.
launch([]) ->
    ok;
launch(Children) ->
    Keys = [{mod, {?MODULE, Children}}, {applications, [kernel, stdlib, holt]}],
    ok = application:load({application, ?MODULE, Keys}),
    application:start(?MODULE).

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
