%% SPDX-License-Identifier: Apache-2.0
%% @doc Jobs that run once in the cluster, each on one of its nodes.
%%
%% A job is known by its name.  Its node dies, and another one goes on with it.
-module(jobs).

-behaviour(gen_server).

-export([child_spec/0, start/1, stop/1, where/1, all/0]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2]).

%% @doc For the supervisor of each node.
-spec child_spec() -> supervisor:child_spec().
child_spec() ->
    holt_supervisor:child_spec(#{name => ?MODULE}).

%% @doc Have a job run, on whatever node; once, however often and from wherever it is asked for.
-spec start(Name :: term()) -> {ok, pid()} | ignore | {error, term()}.
start(Name) ->
    holt_supervisor:find_or_start(?MODULE, #{id => Name, start => {?MODULE, start_link, [Name]}}).

-spec stop(Name :: term()) -> ok | {error, not_found}.
stop(Name) ->
    holt_supervisor:terminate_child(?MODULE, Name).

%% @doc On which node it runs, and who would be next.
-spec where(Name :: term()) -> {node(), Next :: [node()]}.
where(Name) ->
    #{member := {_, Node}, next := Next} = holt_supervisor:explain(?MODULE, Name),
    {Node, [Other || {_, Other} <- Next]}.

%% @doc Those that run now.
-spec all() -> [{Name :: term(), pid()}].
all() ->
    [{Name, Pid} || {Name, Pid, _, _} <- holt_supervisor:which_children(?MODULE), is_pid(Pid)].

%%--------------------------------------------------------------------
%% One job

%% @private
-spec start_link(Name :: term()) -> {ok, pid()}.
start_link(Name) ->
    gen_server:start_link(?MODULE, Name, []).

%% @private
-spec init(Name :: term()) -> {ok, Name :: term()}.
init(Name) ->
    {ok, Name}.

%% @private
-spec handle_call(name, gen_server:from(), term()) -> {reply, term(), term()}.
handle_call(name, _From, Name) ->
    {reply, Name, Name}.

%% @private
-spec handle_cast(term(), term()) -> {noreply, term()}.
handle_cast(_, Name) ->
    {noreply, Name}.
