%% SPDX-License-Identifier: Apache-2.0
%% @doc An entity that counts per client, and runs any function that a test sends it.
-module(holt_ct_entity).

-behaviour(holt_entity).

-export([init/1, handle_call/3, handle_cast/2, handle_info/2, handle_continue/2, handle_alarm/1]).
-export([handle_alarm/2, migrate/2, dump/1, load/1, terminate/2, after_save/1]).

init(refused) -> {stop, no_such_account};
init({crashes, in_init}) -> error(broken);
init({crashes, in_continue}) -> {ok, #{}, {continue, fun(_State) -> error(broken) end}};
init(alarmed) -> {ok, #{}, {alarm, 0}};
init(_Id) -> {ok, #{}}.

handle_call({add, Client}, _From, State) ->
    Next = add(Client, State),
    {reply, map_get(Client, Next), Next};
handle_call({alarm, When}, _From, State) ->
    {reply, ok, State, {alarm, When}};
handle_call({set, Key, Value}, _From, State) ->
    {reply, ok, State#{Key => Value}};
handle_call({sleep, Ms}, _From, State) ->
    {reply, timer:sleep(Ms), State};
handle_call(get, _From, State) ->
    {reply, State, State};
handle_call(Fun, From, State) when is_function(Fun) ->
    Fun(From, State).

handle_cast({add, Client}, State) -> {noreply, add(Client, State)};
handle_cast(Fun, State) when is_function(Fun) -> Fun(State).

handle_info(Fun, State) when is_function(Fun) -> Fun(State);
handle_info({holt_task, Name, Outcome}, #{on_task := Fun} = State) -> Fun(Name, Outcome, State);
handle_info(timeout, #{cache := Pid} = State) -> {noreply, State#{cache := Pid ! timeout}};
handle_info(Message, State) -> {noreply, add(Message, State)}.

handle_continue(stop, State) -> {stop, normal, State};
handle_continue(Fun, State) when is_function(Fun) -> Fun(State);
handle_continue(Term, State) -> {noreply, add(Term, State)}.

handle_alarm(#{poison := _}) -> error(poison);
handle_alarm(#{on_alarm := Fun} = State) -> Fun(State);
handle_alarm(State) -> {noreply, add(alarm, State)}.

%% The state lists the named alarms that have run, in their order.
handle_alarm(Name, State) ->
    Fired = State#{fired => maps:get(fired, State, []) ++ [Name]},
    case State of
        #{{on_alarm, Name} := Fun} -> Fun(Fired);
        #{} -> {noreply, Fired}
    end.

after_save(#{viewer := Pid} = State) -> Pid ! {shown, maps:remove(viewer, State)};
after_save(_State) -> ok.

migrate(Version, State) -> {ok, State#{migrated_from => Version}}.

dump(State) -> maps:remove(cache, State).

load(#{wants_cache := _} = State) -> State#{cache => fresh};
load(State) -> State.

terminate(Reason, #{cache := Pid}) when is_pid(Pid) -> Pid ! {terminated, Reason};
terminate(_Reason, _State) -> ok.

add(Key, State) -> maps:update_with(Key, fun(Count) -> Count + 1 end, 1, State).
