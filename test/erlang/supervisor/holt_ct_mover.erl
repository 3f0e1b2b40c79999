%% SPDX-License-Identifier: Apache-2.0
%% @doc A counter that speaks all handoff vocabularies, and can be held at each step of a move.
-module(holt_ct_mover).

-behaviour(gen_server).

-export([start_link/1, start_link/2, start_bare/1, start_supervised/1, local_supervisor/0]).
-export([hold/1, await_held/0, release/0, alive/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% Options: name; via; reply, the answer to begin_handoff; stubborn; in_init and in_terminate, funs.
start_link(#{via := Via} = Options) ->
    start_link(Via, Options);
start_link(Options) ->
    gen_server:start_link(?MODULE, Options, []).

start_link(Via, Options) ->
    gen_server:start_link(Via, ?MODULE, Options, []).

start_bare(Options) ->
    {ok, Pid} = gen_server:start(?MODULE, Options, []),
    Pid.

start_supervised(Options) ->
    supervisor:start_child(movers, [Options]).

local_supervisor() ->
    Start = {supervisor, start_link, [{local, movers}, ?MODULE, supervisor]},
    #{id => movers, start => Start, type => supervisor}.

%% The next process of this node that reaches the step waits there for release/0.
hold(Step) ->
    application:set_env(?MODULE, hold, Step).

await_held() ->
    holt_ct:wait_until(fun() -> is_pid(whereis(held)) end, 30000).

release() ->
    _ = [Pid ! release || Pid <- [whereis(held)], is_pid(Pid)],
    ok.

step(Step) ->
    case application:get_env(?MODULE, hold) of
        {ok, Step} ->
            ok = application:unset_env(?MODULE, hold),
            true = register(held, self()),
            receive
                release -> unregister(held)
            end;
        _ ->
            true
    end.

%% The processes of this node, whether holt knows them or not.
alive() ->
    [
        {Name, Pid}
     || Pid <- processes(),
        {dictionary, Entries} <- [process_info(Pid, dictionary)],
        {?MODULE, Name} <- Entries
    ].

init(supervisor) ->
    Child = #{id => mover, start => {?MODULE, start_link, []}, restart => temporary},
    {ok, {#{strategy => simple_one_for_one}, [Child]}};
init(#{name := Name} = Options) ->
    put(?MODULE, Name),
    process_flag(trap_exit, true),
    step(init),
    _ = [Fun() || #{in_init := Fun} <- [Options]],
    {ok, Options#{count => 0, seen => []}}.

handle_call(increment, _From, #{count := Count} = State) ->
    {reply, Count + 1, State#{count := Count + 1}};
handle_call(Key, _From, State) when Key =:= count; Key =:= seen ->
    {reply, maps:get(Key, State), State};
handle_call({run, Fun}, _From, State) ->
    {reply, Fun(), State};
handle_call({_Tag, begin_handoff}, _From, #{reply := silence} = State) ->
    {noreply, State};
handle_call({_Tag, begin_handoff}, _From, #{reply := Reply} = State) when is_function(Reply) ->
    {reply, Reply(), State};
handle_call({_Tag, begin_handoff}, _From, #{count := Count} = State) ->
    step(begin_handoff),
    {reply, maps:get(reply, State, {resume, Count}), State};
handle_call({Tag, end_handoff, Count}, _From, State) ->
    {reply, ok, resume({call, Tag}, Count, State)}.

handle_cast({Tag, end_handoff, Count}, State) ->
    {noreply, resume({cast, Tag}, Count, State)};
handle_cast({_Tag, resolve_conflict, Other}, #{count := Count} = State) ->
    {noreply, State#{count := Count + Other}};
handle_cast(Message, State) ->
    handle_info(Message, State).

handle_info({_Tag, die}, #{stubborn := true}) ->
    timer:sleep(infinity);
handle_info({_Tag, die}, State) ->
    step(die),
    {stop, normal, State};
handle_info({_Module, begin_handoff, From, Ref}, #{count := Count} = State) ->
    From ! {Ref, handoff_state, Count},
    {noreply, State};
handle_info({Module, end_handoff, Count}, State) ->
    {noreply, resume({info, Module}, Count, State)};
handle_info(Message, #{seen := Seen} = State) ->
    {noreply, State#{seen := Seen ++ [Message]}}.

terminate(_Reason, #{count := Count} = State) ->
    [Fun(Count) || #{in_terminate := Fun} <- [State]].

resume(How, Count, #{seen := Seen} = State) ->
    step(end_handoff),
    true = is_integer(Count),
    State#{count := Count, seen := Seen ++ [How]}.
