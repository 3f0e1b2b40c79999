%% SPDX-License-Identifier: Apache-2.0
%% @doc The children of holt_independence_SUITE. All kinds have the same start function.
-module(holt_ct_neighbour).

-behaviour(gen_server).

-export([spec/3, start_link/3, spoil/1, alive/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-export_type([kind/0]).

%% A `failing' or `ignoring' child starts well until {@link spoil/1}. A `crashing' one exits soon
%% after each start. A `busy' one answers late, also when it is asked for its state. A `linked' one
%% links itself to the other linked children of its node.
-type kind() :: healthy | failing | ignoring | slow | crashing | linked | busy.

-define(SLOW_MS, 150).
-define(BUSY_MS, 400).

-spec spec(Sup :: atom(), {kind(), integer()}, permanent | transient) -> supervisor:child_spec().
spec(Sup, {Kind, _} = Id, Restart) ->
    #{id => Id, start => {?MODULE, start_link, [Sup, Id, Kind]}, restart => Restart}.

start_link(Sup, Id, Kind) ->
    gen_server:start_link(?MODULE, {Sup, Id, Kind}, []).

%% @doc From now on, the failing and ignoring children of `Sup' do not start on this node.
-spec spoil(Sup :: atom()) -> ok.
spoil(Sup) ->
    application:set_env(?MODULE, Sup, spoiled).

%% @doc Returns the processes on this node, whether holt knows them or not.
-spec alive(Sup :: atom()) -> [{Id :: term(), pid()}].
alive(Sup) ->
    [
        {Id, Pid}
     || Pid <- processes(),
        {dictionary, Entries} <- [process_info(Pid, dictionary)],
        {?MODULE, {Of, Id}} <- Entries,
        Of =:= Sup
    ].

init({Sup, Id, Kind}) ->
    case {Kind, application:get_env(?MODULE, Sup, fresh)} of
        {failing, spoiled} ->
            timer:sleep(20),
            {stop, {shutdown, no_row}};
        {ignoring, spoiled} ->
            timer:sleep(?SLOW_MS),
            ignore;
        _ ->
            _ = put(?MODULE, {Sup, Id}),
            ok = begin_as(Kind, Sup),
            {ok, {Kind, []}}
    end.

begin_as(slow, _Sup) ->
    _ = process_flag(trap_exit, true),
    timer:sleep(?SLOW_MS);
begin_as(crashing, _Sup) ->
    _ = erlang:send_after(30, self(), crash),
    ok;
begin_as(linked, Sup) ->
    lists:foreach(fun(Pid) -> catch link(Pid) end, [Pid || {{linked, _}, Pid} <- alive(Sup)]);
begin_as(_Kind, _Sup) ->
    ok.

handle_call(Request, _From, {busy, _} = State) ->
    timer:sleep(?BUSY_MS),
    answer(Request, State);
handle_call(Request, _From, State) ->
    answer(Request, State).

answer({add, Item}, {Kind, Items}) -> {reply, ok, {Kind, [Item | Items]}};
answer(items, {_, Items} = State) -> {reply, Items, State};
answer({holt, begin_handoff}, {_, Items} = State) -> {reply, {resume, Items}, State}.

handle_cast({holt, _EndOrResolve, Other}, {Kind, Items}) ->
    {noreply, {Kind, Other ++ Items}}.

handle_info({holt, die}, State) ->
    {stop, shutdown, State};
handle_info(crash, _State) ->
    exit(crash);
handle_info(_Message, State) ->
    {noreply, State}.

terminate(_Reason, {slow, _}) -> timer:sleep(?SLOW_MS);
terminate(_Reason, _State) -> ok.
