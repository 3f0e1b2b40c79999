%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Supervises the connector and one process for each discovery source.
-module(holt_discovery_sup).

-behaviour(supervisor).

-export([child_specs/1, start_link/1]).
-export([init/1]).

%% @doc Returns the children to add to the application's supervisor: none without sources.
-spec child_specs([holt_discovery_options:source()]) -> [supervisor:child_spec()].
child_specs([]) ->
    [];
child_specs(Sources) ->
    [#{id => ?MODULE, start => {?MODULE, start_link, [Sources]}, type => supervisor}].

-spec start_link([holt_discovery_options:source()]) -> supervisor:startlink_ret().
start_link(Sources) ->
    supervisor:start_link(?MODULE, Sources).

-spec init([holt_discovery_options:source()]) ->
    {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(Sources) ->
    Numbered = [{{N, Module}, Options} || {N, {Module, Options}} <- lists:enumerate(Sources)],
    Ids = [Id || {Id, _} <- Numbered],
    Connector = #{id => connector, start => {holt_discovery_connector, start_link, [Ids]}},
    Workers = [
        %% A source that is blocked in a lookup must not delay the shutdown.
        #{
            id => Id,
            start => {holt_discovery_source, start_link, [Id, Options]},
            shutdown => brutal_kill
        }
     || {Id, Options} <- Numbered
    ],
    {ok, {#{strategy => rest_for_one, intensity => 5, period => 10}, [Connector | Workers]}}.
