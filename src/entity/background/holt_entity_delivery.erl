%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The processes that send an entity's requests about streams, so that it never waits for
%% another entity: a courier for each open stream, which {@link holt_stored_cast_sender} directs,
%% and one process for an audit.  They send it `{holt_entity_delivery, Event}'.
-module(holt_entity_delivery).

%% For the entity
-export([address/4, await/4, audit/1]).
%% For the sandbox
-export([await/3, await_unsaved/3, await_tried/3]).
%% For the dashboard
-export([waiting_for/1]).
%% For spawn
-export([deliver/1, ask_senders/2]).

-export_type([couriers/0]).

%% The time to find the receiver.  A batch in its mailbox waits there as long as it lives.
-define(ATTEMPT_MS, 5000).

-type stream() :: holt_stored_casts:stream().
-type address() :: holt_stored_casts:address().
-type couriers() :: #{stream() => {pid(), Monitor :: reference()}}.

-record(data, {
    sender :: address(),
    entity :: pid(),
    writer :: pid(),
    receiver :: address(),
    kind :: holt_stored_casts:kind(),
    stream :: stream(),
    %% The last number and the time of each parcel that has not been applied.
    times = queue:new() :: queue:queue({pos_integer(), UnixMs :: integer()}),
    head = none :: holt_oldest:head(),
    courier :: holt_stored_cast_sender:courier()
}).

%%--------------------------------------------------------------------
%% For the entity

%% @doc Returns the replies that take releases to their couriers, and starts those if necessary.
-spec address([holt_entity_effects:release()], Sender :: address(), Writer :: pid(), couriers()) ->
    {[holt_writer_entity:waiter()], couriers()}.
address(Releases, Sender, Writer, Couriers) ->
    Address = fun({Stream, Message}, Before) ->
        {Pid, After} = courier(Stream, Message, {Sender, Writer}, Before),
        _ = Message =:= close orelse holt_sandbox_work:note(element(2, Sender), {courier, Pid}),
        {{{Pid, ?MODULE}, with_time(Message), plain}, After}
    end,
    lists:mapfoldl(Address, Couriers, Releases).

%% A courier that waits for its receiver reads no messages.
-spec with_time(Order) -> Order | {parcel, holt_stored_casts:parcel(), UnixMs :: integer()} when
    Order :: holt_stored_cast_sender:order().
with_time({parcel, Parcel}) -> {parcel, Parcel, os:system_time(millisecond)};
with_time(Order) -> Order.

-spec courier(stream(), holt_stored_cast_sender:order(), Sender, couriers()) ->
    {pid(), couriers()}
when
    Sender :: {address(), Writer :: pid()}.
courier(Stream, close, _Owner, Couriers) ->
    {{Pid, Monitor}, Others} = maps:take(Stream, Couriers),
    true = demonitor(Monitor),
    {Pid, Others};
courier(Stream, _Order, _Owner, Couriers) when is_map_key(Stream, Couriers) ->
    {element(1, map_get(Stream, Couriers)), Couriers};
courier(Stream, {parcel, #{receiver := Receiver, kind := Kind}}, {Sender, Writer}, Couriers) ->
    Data = #data{
        sender = Sender,
        entity = self(),
        writer = Writer,
        receiver = Receiver,
        kind = Kind,
        stream = Stream,
        courier = holt_stored_cast_sender:new(Receiver, Stream, closing(Sender))
    },
    {Pid, _} = Started = spawn_opt(?MODULE, deliver, [Data], [{monitor, [{tag, ?MODULE}]}]),
    {Pid, Couriers#{Stream => Started}}.

%% A test waits for the last statement about its casts.
-spec closing(Sender :: address()) -> when_idle | at_once.
closing({_Type, Id}) ->
    case holt_entity_sandbox:owner(Id) of
        none -> when_idle;
        _Test -> at_once
    end.

%% @doc Waits for at most this time, until a cast is applied or its stream is failing.
-spec await(stream(), Number :: pos_integer(), Ms :: non_neg_integer(), couriers()) -> ok.
await(Stream, Number, Ms, Couriers) ->
    {Pid, _} = map_get(Stream, Couriers),
    _ = await(Pid, Number, Ms),
    ok.

%% @doc Like {@link await/4}.  The courier's exit also ends the wait.
-spec await(Courier :: pid(), Number :: pos_integer() | infinity, Ms :: non_neg_integer()) ->
    ok | timeout.
await(Pid, Number, Ms) ->
    Alias = monitor(process, Pid, [{alias, demonitor}]),
    Pid ! {?MODULE, {await, Alias, Number}},
    Result =
        receive
            {Alias, done} -> ok;
            {'DOWN', Alias, process, _, _} -> ok
        after Ms -> timeout
        end,
    true = demonitor(Alias, [flush]),
    receive
        {Alias, done} -> ok
    after 0 -> Result
    end.

%% @doc Waits until a process of this node has no ordinary cast queued for an entity.  The queue
%% logs those that it gives up.
-spec await_unsaved(Sender :: pid(), Receiver :: address(), Ms :: non_neg_integer()) ->
    ok | timeout.
await_unsaved(Sender, Receiver, Ms) ->
    Target = {holt_target_entity, Receiver},
    Try = fun() ->
        case holt_backlog:standing(Target, Sender) of
            behind -> again;
            _ -> ok
        end
    end,
    holt_wait:until([holt_backlog:topic(Target, Sender)], Try, holt_deadline:new(Ms), timeout).

%% @doc Like {@link await_unsaved/3}.  A failure of the receiver's start also ends the wait.
-spec await_tried(Sender :: pid(), Receiver :: address(), Ms :: non_neg_integer()) ->
    ok | failed | timeout.
await_tried(Sender, Receiver, Ms) ->
    Target = {holt_target_entity, Receiver},
    Try = fun() ->
        case {holt_backlog:standing(Target, Sender), holt_backlog:failed_start(Target)} of
            {behind, none} -> again;
            {behind, _Failure} -> failed;
            _ -> ok
        end
    end,
    Topics = [holt_backlog:topic(Target, Sender), holt_backlog:failure_topic(Target)],
    holt_wait:until(Topics, Try, holt_deadline:new(Ms), timeout).

%% @doc Has the senders of these streams asked whether they are closed.
-spec audit([stream()]) -> ok.
audit(Streams) ->
    _ = spawn(?MODULE, ask_senders, [self(), Streams]),
    ok.

%% @private
-spec ask_senders(Entity :: pid(), [stream()]) -> ok.
ask_senders(Entity, Streams) ->
    try
        _ = [ask(Entity, Stream) || Stream <- Streams, is_process_alive(Entity)],
        ok
    after
        Entity ! {?MODULE, audited}
    end.

-spec ask(Entity :: pid(), stream()) -> ok.
ask(Entity, Stream) ->
    {Sender, Kind} = holt_stored_casts:sender(Stream),
    case request(Sender, Kind, holt_entity_protocol:audit(Stream)) of
        {ok, {_Pid, confirmed}} -> holt_target_entity:return_ticket(Entity, {stream, Stream});
        _OpenOrUnknown -> ok
    end.

-spec request(address(), holt_stored_casts:kind(), holt_entity_protocol:operation()) ->
    holt_target:result().
request(Entity, Kind, Operation) ->
    holt_target_entity:deliver(current_address(Entity, Kind), Operation, ?ATTEMPT_MS).

-spec current_address(address(), holt_stored_casts:kind()) -> address().
current_address({Type, Id}, Kind) ->
    {holt_entity_config:renamed(Type, Kind), Id}.

%%--------------------------------------------------------------------
%% For the dashboard

%% @doc Returns the casts that this node's couriers hold for an entity.  A courier takes no message
%% while its receiver hangs, so this reads its dictionary, and the parcels in its mailbox.
-spec waiting_for(address()) -> [{Sender :: address(), Count :: pos_integer(), First :: binary()}].
waiting_for({Type, Id}) ->
    [
        {Sender, Count + casts_in_mailbox(Pid), First}
     || Pid <- holt_oldest:holders({cast, Type}, Id),
        {dictionary, Dictionary} <- [process_info(Pid, dictionary)],
        {?MODULE, {Sender, {Count, First}}} <- Dictionary
    ].

-spec casts_in_mailbox(Courier :: pid()) -> non_neg_integer().
casts_in_mailbox(Pid) ->
    case process_info(Pid, messages) of
        {_, Inbox} -> lists:sum([length(C) || {?MODULE, {parcel, #{casts := C}, _}} <- Inbox]);
        undefined -> 0
    end.

%%--------------------------------------------------------------------
%% A courier

%% @private
-spec deliver(#data{}) -> no_return().
deliver(#data{entity = Entity} = Data) ->
    _ = monitor(process, Entity),
    loop(Data).

-spec loop(#data{}) -> no_return().
loop(#data{entity = Entity, courier = Courier} = Data) ->
    receive
        {?MODULE, {parcel, Parcel, Ms}} ->
            loop(resume_pause(step({parcel, Parcel}, add_time(Parcel, Ms, Data))));
        {?MODULE, Event} ->
            loop(step(Event, Data));
        {'DOWN', _, process, Entity, Reason} ->
            _ = is_move(Reason) andalso holt_entity_stuck:forget_stream(Data#data.stream),
            loop(step(sender_exited, Data));
        _Late ->
            loop(Data)
    after holt_stored_cast_sender:wait_ms(holt_deadline:new(0), Courier) ->
        loop(step(timeout, Data))
    end.

%% A row has only the time of a stream's first cast.  The others that were loaded count from then.
-spec add_time(holt_stored_casts:parcel(), UnixMs :: integer(), #data{}) -> #data{}.
add_time(#{first := First, casts := Casts, stream := Stream}, Ms, #data{times = Times} = Data) ->
    Opened = [{1, min(Ms, holt_stored_casts:opened_ms(Stream))} || First =:= 1],
    Longer = lists:foldl(fun queue:in/2, Times, Opened ++ [{First + length(Casts) - 1, Ms}]),
    note_head(0, Data#data{times = Longer}).

-spec note_head(Applied :: non_neg_integer(), #data{}) -> #data{}.
note_head(Applied, #data{times = Times, head = Old} = Data) ->
    case queue:peek(Times) of
        {value, {Last, _Ms}} when Last =< Applied ->
            note_head(Applied, Data#data{times = queue:drop(Times)});
        {value, {_Last, Ms}} ->
            {Type, Id} = current_address(Data#data.receiver, Data#data.kind),
            Data#data{head = holt_oldest:replace(Old, {{cast, Type}, Ms, Id})};
        empty ->
            Data#data{head = holt_oldest:replace(Old, none)}
    end.

-spec resume_pause(#data{}) -> #data{}.
resume_pause(#data{stream = Stream} = Data) ->
    case holt_entity_stuck:failure(Stream) of
        {ok, Failure} -> step({failed_before, Failure}, Data);
        none -> Data
    end.

%% The entity's next node lists the cast if it fails there too.
-spec is_move(ExitReason :: term()) -> boolean().
is_move(Reason) ->
    Reason =:= shutdown orelse Reason =:= {shutdown, process_redistribution}.

-spec step(holt_stored_cast_sender:event(), #data{}) -> #data{}.
step(Event, #data{courier = Courier} = Data) ->
    {Next, Effects} = holt_stored_cast_sender:step(Event, holt_deadline:new(0), Courier),
    _ = put(?MODULE, {Data#data.sender, holt_stored_cast_sender:queued(Next)}),
    lists:foldl(fun execute/2, Data#data{courier = Next}, Effects).

-spec execute(holt_stored_cast_sender:effect(), #data{}) -> #data{}.
execute({deliver, Delivery}, Data) ->
    %% An earlier callback may have cast without a change.
    _ = await_unsaved(Data#data.entity, Data#data.receiver, holt_deadline:timeout_ms(infinity)),
    Receiver = current_address(Data#data.receiver, Data#data.kind),
    case holt_target_entity:offer(Receiver, Delivery, ?ATTEMPT_MS) of
        {ok, {_Pid, Reply}} -> step({result, Reply}, Data);
        again -> step({result, again}, Data);
        {_ExitOrInvalid, Why} -> step({result, {error, Why}}, Data)
    end;
execute(close, Data) ->
    step({result, close(Data)}, Data);
execute({passed, Number}, #data{sender = Sender, stream = Stream} = Data) ->
    ok = holt_entity_stuck:forget({Sender, {cast, Stream, Number}}),
    note_head(Number, Data);
execute(exit, #data{sender = {_, Id}, head = Head}) ->
    none = holt_oldest:replace(Head, none),
    ok = holt_sandbox_work:forget(Id, {courier, self()}),
    exit(normal);
execute(Effect, Data) ->
    ok = perform(Effect, Data),
    Data.

-spec perform(holt_stored_cast_sender:effect(), #data{}) -> ok.
perform(confirm, #data{entity = Entity, writer = Writer}) ->
    holt_writer:confirm(Writer, Entity, {{self(), ?MODULE}, confirmed, courier});
perform({report, _} = Event, #data{entity = Entity}) ->
    Entity ! {?MODULE, Event},
    ok;
perform({notify, Alias}, _Data) ->
    Alias ! {Alias, done},
    ok;
perform({failed, {Number, Cast}, Why, Figures}, #data{sender = Sender} = Data) ->
    #data{receiver = Receiver, stream = Stream} = Data,
    #{failures := Failures, casts := Count, backoff_ms := Ms} = Figures,
    ok = holt_entity_stuck:note({Sender, {cast, Stream, Number}}, Failures, #{
        receiver => Receiver,
        cast => Cast,
        waiting => Count - 1,
        why => Why,
        next_attempt => os:system_time(millisecond) + Ms
    }),
    holt_entity_log:cast_failed(Sender, Receiver, Why, Figures).

%% A type that runs nowhere, or a test that has ended, is not worth another attempt.
-spec close(#data{}) -> closed | {error, Why :: term()}.
close(#data{receiver = Receiver, kind = Kind, stream = Stream}) ->
    case request(Receiver, Kind, holt_entity_protocol:close(Stream)) of
        {exit, Why} when Why =/= sandbox_closed -> {error, Why};
        _ForgottenOrGone -> closed
    end.
