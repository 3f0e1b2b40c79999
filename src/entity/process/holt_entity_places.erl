%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Limits how many entities of a type run casts and alarms at once on this node.  An entity
%% that has asked gets `{holt_entity_places, granted, Question}' ({@link holt_entity_parking}).
%%
%% While the store fails its checks, no place is granted: the handlers would have their effects, and
%% then have to run again.
%%
%% A second process of this module grants as many places to the runners of tasks.
-module(holt_entity_places).

-behaviour(gen_server).

-export([child_specs/1, start_link/1]).
%% For entities
-export([for_tasks/1, watch/1, ask/2, ask_again/2, leave/1, put_off/2]).
%% For the poller
-export([room/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([question/0]).

%% Further alarms wait in the store, where they take no process.
-define(ALARMS_MAX, 10000).

-define(RECHECK_MS, 250).

-type config() :: holt_entity_config:config().
%% It tells a grant from the repeat of an earlier one.
-type question() :: reference().

-record(data, {
    config :: config(),
    queue :: holt_place_queue:queue(),
    entities = #{} :: #{pid() => {Monitor :: reference(), question()}},
    is_rechecking = false :: boolean()
}).

-spec child_specs(config()) -> [supervisor:child_spec()].
child_specs(#{concurrency := infinity}) ->
    [];
child_specs(Config) ->
    [
        #{id => places, start => {?MODULE, start_link, [Config]}},
        #{id => task_places, start => {?MODULE, start_link, [for_tasks(Config)]}}
    ].

%% @doc Returns the configuration with which the other functions use the places of tasks.
-spec for_tasks(config()) -> config().
for_tasks(#{name := Type} = Config) ->
    Config#{places := holt_atom:derive("holt.", Type, ".tasks"), gauge => entity_task_queue}.

-spec start_link(config()) -> gen_server:start_ret().
start_link(#{places := Name} = Config) ->
    gen_server:start_link({local, Name}, ?MODULE, Config, []).

%% @doc Has the calling entity get `{holt_entity_places, _, process, _, _}' if its place or its turn
%% is lost with this process.
-spec watch(config()) -> ok.
watch(#{concurrency := infinity}) ->
    ok;
watch(#{places := Name}) ->
    _ = monitor(process, Name, [{tag, ?MODULE}]),
    ok.

-spec ask(config(), holt_place_queue:work()) -> question().
ask(#{places := Name}, Work) ->
    Question = make_ref(),
    ok = gen_server:cast(Name, {ask, self(), Work, Question}),
    Question.

%% @doc Has the grant repeated, if there has been one.  The `receive' of a callback may have taken
%% it, and the place would then be lost to all entities.
-spec ask_again(config(), question() | none) -> ok.
ask_again(_Config, none) -> ok;
ask_again(#{places := Name}, _Question) -> gen_server:cast(Name, {ask_again, self()}).

-spec leave(config()) -> ok.
leave(#{places := Name}) ->
    gen_server:cast(Name, {leave, self()}).

%% @doc Returns after how long a task that got `queue_is_long' is to ask again.
-spec put_off(config(), MaxMs :: pos_integer()) -> pos_integer().
put_off(#{places := Name}, MaxMs) ->
    try
        gen_server:call(Name, {put_off, MaxMs}, infinity)
    catch
        exit:_Restarting -> MaxMs
    end.

%% @doc Returns how many further entities may be woken for their alarms.
-spec room(config()) -> non_neg_integer() | infinity.
room(#{concurrency := infinity}) ->
    infinity;
room(#{places := Name}) ->
    gen_server:call(Name, room, infinity).

%% @private
-spec init(config()) -> {ok, #data{}}.
init(#{concurrency := Places} = Config) ->
    {ok, publish(#data{config = Config, queue = holt_place_queue:new(Places)})}.

%% @private
-spec handle_call(room | {put_off, pos_integer()}, gen_server:from(), #data{}) ->
    {reply, non_neg_integer(), #data{}}.
handle_call({put_off, MaxMs}, _From, #data{queue = Queue} = Data) ->
    {Ms, Next} = holt_place_queue:put_off(MaxMs, holt_deadline:now_ms(), Queue),
    {reply, Ms, Data#data{queue = Next}};
handle_call(room, _From, #data{queue = Queue} = Data) ->
    {reply, max(0, ?ALARMS_MAX - holt_place_queue:waiting(alarm, Queue)), Data}.

%% @private
-spec handle_cast(Message, #data{}) -> {noreply, #data{}} when
    Message :: {ask, pid(), holt_place_queue:work(), question()} | {ask_again | leave, pid()}.
handle_cast({ask, Pid, Work, Question}, #data{queue = Queue, entities = Entities} = Data) ->
    _ = is_beyond_room(Work, Data) andalso (Pid ! {?MODULE, queue_is_long}),
    Watching = Data#data{entities = Entities#{Pid => {monitor(process, Pid), Question}}},
    {noreply, grant(Watching#data{queue = holt_place_queue:ask(Pid, Work, Queue)})};
handle_cast({ask_again, Pid}, #data{queue = Queue} = Data) ->
    ok = notify([Pid || holt_place_queue:is_placed(Pid, Queue)], Data),
    {noreply, Data};
handle_cast({leave, Pid}, Data) ->
    {noreply, grant(remove(Pid, Data))}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({'DOWN', _, process, Pid, _}, Data) ->
    {noreply, grant(remove(Pid, Data))};
handle_info(recheck, Data) ->
    {noreply, grant(Data#data{is_rechecking = false})};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% An active entity asks by its own timer, whether or not there is room.  A test has no poller.
-spec is_beyond_room(holt_place_queue:work(), #data{}) -> boolean().
is_beyond_room({alarm, _Key}, #data{config = #{sandbox := false}, queue = Queue}) ->
    holt_place_queue:waiting(alarm, Queue) >= ?ALARMS_MAX;
is_beyond_room(_Work, _Data) ->
    false.

-spec remove(pid(), #data{}) -> #data{}.
remove(Pid, #data{queue = Queue, entities = Entities} = Data) ->
    case maps:take(Pid, Entities) of
        {{Monitor, _Question}, Others} ->
            true = demonitor(Monitor),
            Data#data{queue = holt_place_queue:leave(Pid, Queue), entities = Others};
        error ->
            Data
    end.

-spec grant(#data{}) -> #data{}.
grant(#data{is_rechecking = true} = Data) ->
    publish(Data);
grant(#data{config = #{store := Store}, queue = Queue} = Data) ->
    case holt_store_status:status(Store) of
        {error, _} ->
            _ = erlang:send_after(?RECHECK_MS, self(), recheck),
            publish(Data#data{is_rechecking = true});
        _PassedOrUnchecked ->
            {Granted, Rest} = holt_place_queue:grant(Queue),
            ok = notify(Granted, Data),
            publish(Data#data{queue = Rest})
    end.

-spec notify(Granted :: [pid()], #data{}) -> ok.
notify(Granted, #data{entities = Entities}) ->
    _ = [Pid ! {?MODULE, granted, element(2, map_get(Pid, Entities))} || Pid <- Granted],
    ok.

-spec publish(#data{}) -> #data{}.
publish(#data{config = #{name := Type} = Config, queue = Queue} = Data) ->
    Waiting = holt_place_queue:waiting(alarm, Queue) + holt_place_queue:waiting(cast, Queue),
    ok = holt_entity_metrics:set(Type, maps:get(gauge, Config, entity_handler_queue), Waiting),
    Data.
