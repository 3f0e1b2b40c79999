%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Bounds the store operations that casts cause on this node.
%%
%% One process can cast to thousands of entities at once, and they would use up the application's
%% connections.  An operation never waits for an entity, so entities that cast to each other cannot
%% block this queue.
-module(holt_store_queue).

-behaviour(gen_server).

-export([for_cast/1, run/3]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).
%% For spawn
-export([perform/1]).

-define(RUNNING_MAX, 6).
%% An operation that takes longer may be waiting for a locked row, and gives up its place.
-define(SLOW_MS, 500).
%% In the dictionary of an entity that is handling a cast.
-define(IS_CAST, '$holt_store_queue').

-record(operation, {
    store :: term(),
    from :: gen_server:from(),
    function :: fun(() -> term()),
    ms :: pos_integer(),
    timer = none :: reference() | none,
    has_place = true :: boolean(),
    %% How many operations the store had finished when this one began.
    finished = 0 :: non_neg_integer()
}).

%% An entity has at most one operation, which bounds the queue.
-record(lane, {
    waiting = queue:new() :: queue:queue(#operation{}),
    places = ?RUNNING_MAX :: non_neg_integer(),
    finished = 0 :: non_neg_integer()
}).

-record(data, {
    lanes = #{} :: #{Store :: term() => #lane{}},
    running = #{} :: #{pid() => #operation{}}
}).

%% @doc Runs a function whose store operations go through the queue.
-spec for_cast(fun(() -> Result)) -> Result.
for_cast(Fun) ->
    _ = put(?IS_CAST, true),
    try
        Fun()
    after
        erase(?IS_CAST)
    end.

%% @doc Runs an operation as {@link holt_deadline:within/2} does.  The time in the queue does not
%% count, as long as the store answers.  Operations of the store `none' are never queued.
-spec run(Store :: term(), fun(() -> Result), pos_integer()) -> {ok, Result} | timeout.
run(Store, Fun, Ms) ->
    case Store =/= none andalso get(?IS_CAST) of
        true -> gen_server:call(?MODULE, {run, Store, Fun, Ms}, infinity);
        _ -> holt_deadline:within(Fun, Ms)
    end.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    _ = process_flag(trap_exit, true),
    {ok, #data{}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) ->
    {noreply, #data{}} | {reply, {error, unsupported}, #data{}}.
handle_call({run, Store, Fun, Ms}, From, #data{lanes = Lanes} = Data) ->
    Operation = #operation{store = Store, from = From, function = Fun, ms = Ms},
    #lane{waiting = Waiting} = Lane = maps:get(Store, Lanes, #lane{}),
    {noreply, dispatch(Store, Lane#lane{waiting = queue:in(Operation, Waiting)}, Data)};
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({'EXIT', Pid, Reason}, #data{running = Running} = Data) when is_map_key(Pid, Running) ->
    {Operation, Others} = maps:take(Pid, Running),
    {noreply, exited(Reason, Operation, Data#data{running = Others})};
handle_info({timeout, _, {slow, Pid}}, #data{running = Running} = Data) when
    is_map_key(Pid, Running)
->
    #operation{store = Store, ms = Ms} = Operation = map_get(Pid, Running),
    Timer = erlang:start_timer(max(0, Ms - ?SLOW_MS), self(), {late, Pid}),
    Slow = Operation#operation{timer = Timer, has_place = false},
    {noreply, dispatch(Store, leave(Operation, Data), Data#data{running = Running#{Pid := Slow}})};
handle_info({timeout, _, {late, Pid}}, #data{running = Running} = Data) when
    is_map_key(Pid, Running)
->
    true = exit(Pid, kill),
    {Operation, Others} = maps:take(Pid, Running),
    {noreply, timed_out(Operation, Data#data{running = Others})};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% An entity that has exited needs no operation, and its `acquire' would fence its successor.
-spec dispatch(Store :: term(), #lane{}, #data{}) -> #data{}.
dispatch(Store, #lane{waiting = Waiting, places = Places} = Lane, #data{lanes = Lanes} = Data) ->
    case Places > 0 andalso queue:out(Waiting) of
        {{value, #operation{from = {Entity, _}} = Operation}, Rest} ->
            case is_process_alive(Entity) of
                true ->
                    Started = start(Operation#operation{finished = Lane#lane.finished}, Data),
                    dispatch(Store, Lane#lane{waiting = Rest, places = Places - 1}, Started);
                false ->
                    dispatch(Store, Lane#lane{waiting = Rest}, Data)
            end;
        _ ->
            Data#data{lanes = Lanes#{Store => Lane}}
    end.

-spec start(#operation{}, #data{}) -> #data{}.
start(#operation{function = Fun, ms = Ms} = Operation, Data) ->
    Pid = spawn_link(?MODULE, perform, [Fun]),
    Timer = erlang:start_timer(min(Ms, ?SLOW_MS), self(), {slow, Pid}),
    Data#data{running = maps:put(Pid, Operation#operation{timer = Timer}, Data#data.running)}.

%% @private
-spec perform(fun(() -> term())) -> no_return().
perform(Fun) ->
    exit({result, Fun()}).

-spec exited(Reason :: term(), #operation{}, #data{}) -> #data{}.
exited(Reason, #operation{store = Store, from = From, timer = Timer} = Operation, Data) ->
    ok = erlang:cancel_timer(Timer, [{async, true}, {info, false}]),
    case Reason of
        {result, Result} -> ok = gen_server:reply(From, {ok, Result});
        _ -> ok = gen_server:reply(From, {ok, {error, Reason}})
    end,
    #lane{finished = Finished} = Lane = leave(Operation, Data),
    dispatch(Store, Lane#lane{finished = Finished + 1}, Data).

%% A store that has answered nothing in all this time would keep the others waiting one by one.
-spec timed_out(#operation{}, #data{}) -> #data{}.
timed_out(#operation{store = Store, finished = Before} = Operation, Data) ->
    Fail = fun(#operation{from = From}) -> gen_server:reply(From, timeout) end,
    ok = Fail(Operation),
    case leave(Operation, Data) of
        #lane{finished = Before, waiting = Waiting} = Lane ->
            lists:foreach(Fail, queue:to_list(Waiting)),
            dispatch(Store, Lane#lane{waiting = queue:new()}, Data);
        _Answering ->
            Data
    end.

-spec leave(#operation{}, #data{}) -> #lane{}.
leave(#operation{store = Store, has_place = HasPlace}, #data{lanes = Lanes}) ->
    case {map_get(Store, Lanes), HasPlace} of
        {#lane{places = Places} = Lane, true} -> Lane#lane{places = Places + 1};
        {Lane, false} -> Lane
    end.
