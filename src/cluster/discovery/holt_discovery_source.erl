%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs the callbacks of one discovery source and passes its results to the connector.
%%
%% A faulty source is reported and retried. It must not crash: repeated restarts would stop the
%% application, and with it the replication of every instance.
-module(holt_discovery_source).

-behaviour(gen_server).

-export([start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([id/0]).

-define(RETRY_MS, 1000).

-type id() :: {Position :: pos_integer(), module()}.
-type state() :: {id(), {options, map()} | {running, term()}}.

-spec start_link(id(), map()) -> gen_server:start_ret().
start_link(Id, Options) ->
    gen_server:start_link(?MODULE, {Id, {options, Options}}, []).

-spec init(state()) -> {ok, state()}.
init(State) ->
    _ = process_flag(trap_exit, true),
    ok = schedule(0),
    {ok, State}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unsupported}, state()}.
handle_call(_Request, _From, State) ->
    {reply, {error, unsupported}, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Request, State) ->
    {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(Message, {Id, Source}) ->
    try
        {noreply, {Id, run(Message, Id, Source)}}
    catch
        Class:Reason:Stack ->
            %% Without the arguments, which may hold credentials.
            Where = [{M, F, Location} || {M, F, _, Location} <- lists:sublist(Stack, 1)],
            ok = report(Id, {error, {Class, Reason, Where}}),
            _ = Message =:= {?MODULE, poll} andalso schedule(?RETRY_MS),
            {noreply, {Id, Source}}
    end.

-spec run(term(), id(), Source) -> Source when Source :: {options, map()} | {running, term()}.
run({?MODULE, poll}, {_, Module}, {options, Options}) ->
    {ok, State} = Module:init(Options),
    ok = schedule(0),
    {running, State};
run({?MODULE, poll}, {_, Module} = Id, {running, State}) ->
    {Result, NextMs, Next} = Module:poll(State),
    _ =
        erlang:function_exported(Module, packets, 1) andalso
            holt_discovery_connector:report(Id, {packets, #{} = Module:packets(Next)}),
    ok = schedule(NextMs),
    ok = report(Id, Result),
    {running, Next};
run(Message, {_, Module} = Id, {running, State}) ->
    {Result, Next} =
        case erlang:function_exported(Module, handle_info, 2) of
            true -> Module:handle_info(Message, State);
            false -> {unchanged, State}
        end,
    ok = report(Id, Result),
    {running, Next};
run(_Message, _Id, NotStarted) ->
    NotStarted.

-spec report(id(), term()) -> ok.
report(_Id, unchanged) ->
    ok;
report(Id, Result) ->
    case is_result(Result) of
        true -> holt_discovery_connector:report(Id, Result);
        false -> holt_discovery_connector:report(Id, {error, {bad_result, Result}})
    end.

-spec is_result(term()) -> boolean().
is_result({ok, [Node | Nodes]}) when is_atom(Node) ->
    lists:member($@, atom_to_list(Node)) andalso is_result({ok, Nodes});
is_result({error, _}) ->
    true;
is_result(Result) ->
    Result =:= {ok, []}.

-spec schedule(timeout()) -> ok.
schedule(infinity) ->
    ok;
schedule(Ms) ->
    _ = erlang:send_after(Ms, self(), {?MODULE, poll}),
    ok.
