%% SPDX-License-Identifier: Apache-2.0
%% @doc The child of bench_stops. It can be slow to stop, refuse to start, or keep a call open.
-module(bench_neighbour).

-behaviour(gen_server).

-export([prepare/0, refuse/1, started/0, start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-export_type([trait/0]).

-type trait() :: plain | {terminate_ms | ignore_after, pos_integer()}.
-type state() :: {trait(), Polls :: [gen_server:from()]}.

-spec prepare() -> ok.
prepare() ->
    persistent_term:put(?MODULE, counters:new(1, [write_concurrency])).

%% @doc Makes every later start of this child fail on this node.
-spec refuse(Id :: term()) -> ok.
refuse(Id) ->
    application:set_env(?MODULE, refused, Id).

%% @doc Returns the number of children that have started on this node.
-spec started() -> non_neg_integer().
started() ->
    counters:get(persistent_term:get(?MODULE), 1).

-spec start_link(Id :: term(), trait()) -> gen_server:start_ret().
start_link(Id, Trait) ->
    gen_server:start_link({via, holt_registry, {bench, Id}}, ?MODULE, {Id, Trait}, []).

%% @private
-spec init({term(), trait()}) -> {ok, state()} | {stop, no_row} | ignore.
init({_Id, {ignore_after, Ms}}) ->
    timer:sleep(Ms),
    ignore;
init({Id, Trait}) ->
    case application:get_env(?MODULE, refused) of
        {ok, Id} ->
            {stop, no_row};
        _ ->
            _ = process_flag(trap_exit, Trait =/= plain),
            ok = counters:add(persistent_term:get(?MODULE), 1, 1),
            {ok, {Trait, []}}
    end.

%% @private
-spec handle_call(ping | poll | {holt, begin_handoff}, gen_server:from(), state()) ->
    {reply, term(), state()} | {noreply, state()}.
handle_call(ping, _From, State) -> {reply, pong, State};
handle_call(poll, From, {Trait, Polls}) -> {noreply, {Trait, [From | Polls]}};
handle_call({holt, begin_handoff}, _From, State) -> {reply, {resume, State}, State}.

%% @private
-spec handle_cast({holt, end_handoff | resolve_conflict, state()}, state()) -> {noreply, state()}.
handle_cast({holt, _, State}, _Initial) ->
    {noreply, State}.

%% @private
-spec handle_info(term(), state()) -> {stop, shutdown, state()} | {noreply, state()}.
handle_info({holt, die}, State) -> {stop, shutdown, State};
handle_info(_Message, State) -> {noreply, State}.

%% @private
-spec terminate(term(), state()) -> ok.
terminate(_Reason, {{terminate_ms, Ms}, _}) -> timer:sleep(Ms);
terminate(_Reason, _State) -> ok.
