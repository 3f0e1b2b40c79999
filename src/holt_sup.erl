%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The top supervisor.  It owns the tables of roots, of members, of subscriptions and of
%% what was logged, so that they are found again after a crash.
-module(holt_sup).

-behaviour(supervisor).

-export([start_link/0]).
-export([init/1]).

%% @doc Start the supervisor of the application.
-spec start_link() -> {ok, pid()} | {error, term()}.
start_link() ->
    case supervisor:start_link({local, ?MODULE}, ?MODULE, []) of
        {ok, Pid} -> {ok, Pid};
        {error, Reason} -> {error, Reason};
        ignore -> {error, ignore}
    end.

%% @private
-spec init([]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init([]) ->
    ok = holt_janitor:new_table(),
    ok = holt_members:new_table(),
    ok = holt_events_table:new(),
    ok = holt_log:new_table(),
    Janitor = #{id => holt_janitor, start => {holt_janitor, start_link, []}},
    Default = [holt_names:child_spec(All) || {ok, All} <- [holt_names_options:of_default()]],
    Children = [Janitor | holt_publisher:child_specs()] ++ Default,
    {ok, {#{strategy => one_for_one, intensity => 5, period => 10}, Children}}.
