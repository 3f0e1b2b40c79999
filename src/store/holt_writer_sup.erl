%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Supervises the writers.  A writer starts with its first entity, and outlives the entity
%% types that share it.
-module(holt_writer_sup).

-behaviour(supervisor).

-export([child_spec/0, find/1]).
-export([start_link/0, init/1]).

-spec child_spec() -> supervisor:child_spec().
child_spec() ->
    #{id => ?MODULE, start => {?MODULE, start_link, []}, type => supervisor}.

%% @doc Returns the writer of a store, and starts it if necessary.
-spec find(holt_entity_store:store()) -> pid().
find(Store) ->
    Name = holt_entity_store:writer(Store),
    case whereis(Name) of
        undefined -> start(Name);
        Pid -> Pid
    end.

-spec start(Name :: atom()) -> pid().
start(Name) ->
    case supervisor:start_child(?MODULE, [Name]) of
        {ok, Pid} when is_pid(Pid) -> Pid;
        {error, {already_started, Pid}} -> Pid
    end.

%% @private
-spec start_link() -> supervisor:startlink_ret().
start_link() ->
    supervisor:start_link({local, ?MODULE}, ?MODULE, []).

%% @private
-spec init([]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init([]) ->
    Writer = #{id => holt_writer, start => {holt_writer, start_link, []}, restart => temporary},
    {ok, {#{strategy => simple_one_for_one}, [Writer]}}.
