%% SPDX-License-Identifier: Apache-2.0
%% @doc A named child whose argument can go stale, and a strategy that places it by a setting.
-module(holt_ct_stale).

-export([set/2, start_link/3, choose/2, has_quorum/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% @doc Sets how the starts with an argument behave, or with `{node, Argument}' where they run.
set(Key, Value) ->
    Put = fun(Node) -> erpc:call(Node, persistent_term, put, [{?MODULE, Key}, Value]) end,
    lists:foreach(Put, [node() | nodes()]).

setting(Key) -> persistent_term:get({?MODULE, Key}, none).

start_link(via, Key, Argument) ->
    gen_server:start_link({via, holt_registry, {names, Key}}, ?MODULE, {[], Argument}, []);
start_link(or_ignore, Key, Argument) ->
    case start_link(via, Key, Argument) of
        {error, {already_started, _}} -> ignore;
        Result -> Result
    end;
start_link(in_init, Keys, Argument) ->
    gen_server:start_link(?MODULE, {Keys, Argument}, []).

choose(#{start := {_, _, [_, _, Argument]}}, Members) ->
    Present = [Member || #{member := Member, state := present} <- Members],
    case lists:keyfind(setting({node, Argument}), 2, Present) of
        false -> {error, not_there};
        Member -> {ok, Member}
    end.

has_quorum(_Members) -> true.

init({Keys, Argument}) ->
    _ = [holt_registry:register_name({names, Key}, self()) || Key <- Keys],
    behave(setting(Argument), {Argument, []}).

behave(none, State) ->
    {ok, State};
behave(fails, _State) ->
    {stop, {shutdown, enoent}};
behave(ignores, _State) ->
    ignore;
behave(crashes, State) ->
    {ok, State, 0};
behave({asks, Pid}, State) ->
    Pid ! {starting, self()},
    receive
        {behave, How} -> behave(How, State)
    end.

handle_call(get, _From, State) -> {reply, State, State};
handle_call({put, Items}, _From, {Argument, _}) -> {reply, ok, {Argument, Items}};
handle_call({holt, begin_handoff}, _From, {_, Items} = State) -> {reply, {resume, Items}, State}.

handle_cast({holt, _EndOrResolve, More}, {Argument, Items}) -> {noreply, {Argument, Items ++ More}}.

handle_info({holt, die}, State) -> {stop, shutdown, State};
handle_info(timeout, State) -> {stop, {shutdown, crash}, State}.
