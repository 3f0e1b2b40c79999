%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Holds this node's casts that have yet to be delivered, in one queue per target.
%%
%% Each queue has a courier of its own, a process that takes the first casts through
%% {@link holt_call}.  So a slow target holds nothing that another one needs.  While a sender has
%% casts in a queue, its other requests to that target wait behind them.  A cast that
%% the target has no room for holds up only its own sender ({@link holt_cast_queue}).
%%
%% A cast is queued first, and then its sender waits if the queue or the node is full.  It waits
%% only for its own queue, which needs no room to make progress.  So no sender blocks another.
-module(holt_outbox).

-behaviour(gen_server).

-export([send/2, send/3, flush/1, longest/2]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([code_change/3]).
%% For spawn
-export([courier/3]).

-define(QUEUE_BYTES_MAX, (64 bsl 20)).
-define(NODE_BYTES_MAX, (256 bsl 20)).
%% What a cast counts for beyond its size, and what a queue with its courier counts for.
-define(CAST_BYTES, 100).
-define(QUEUE_BYTES, 8192).
-define(BATCH_BYTES_MAX, (1 bsl 20)).
%% A target that acknowledges casts may take only the first of a batch, so that batch is small.
-define(CONFIRMED_BYTES_MAX, (16 bsl 10)).

%% A sender waits so long for room.  A queue that has delivered nothing for so long is stalled.
-define(STALL_MS, 5000).
%% A courier gives up after this time.  Another one takes over if the cause is an outage.
-define(KEEP_MS, 60000).
%% A courier that is recalled is interrupted after this time.
-define(RECALL_MS, 1000).

-include("core/holt_outbox.hrl").

-record(queue, {
    instance :: atom(),
    %% The casts that the courier has, and those behind them.
    batch = [] :: [#cast{}],
    ticket = none :: holt_target:ticket() | none,
    %% Another node or courier has sent the batch before.
    is_repeat = false :: boolean(),
    casts = holt_cast_queue:new() :: holt_cast_queue:queue(),
    %% For the next turn of a held sender.
    timer = none :: reference() | none,
    %% These include the batch.
    length = 0 :: non_neg_integer(),
    bytes = 0 :: non_neg_integer(),
    stalls_at :: holt_deadline:deadline()
}).

-record(data, {
    queues = #{} :: #{holt_target:target() => #queue{}},
    couriers = #{} :: #{pid() => holt_target:target()},
    bytes = 0 :: non_neg_integer(),
    next = 0 :: non_neg_integer()
}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%%--------------------------------------------------------------------
%% Senders

%% @doc Sends a cast of the calling process, now or later.  Returns `none' for an unknown target.
-spec send(holt_target:target(), Message :: term()) -> ok | none | holt_nif:invalid().
send(Target, Message) ->
    send(Target, Message, self()).

%% @doc Sends a cast on behalf of another process.
-spec send(holt_target:target(), term(), Sender :: pid()) -> ok | none | holt_nif:invalid().
send({Kind, _} = Target, Message, Sender) ->
    case Kind:confirms_casts() of
        true ->
            enqueue(Target, Message, Sender);
        false ->
            case holt_call:try_once(Target, Kind:cast_request([Message], none), Sender) of
                sent -> ok;
                none -> none;
                {invalid, Cause} -> {invalid, Cause};
                _NotNow -> enqueue(Target, Message, Sender)
            end
    end.

-spec enqueue(holt_target:target(), term(), Sender :: pid()) -> ok.
enqueue({Kind, Address} = Target, Message, Sender) ->
    ok = holt_backlog:note_use(),
    Bytes = erlang:external_size(Message) + ?CAST_BYTES,
    try gen_server:call(?MODULE, {cast, Target, Message, Bytes, Sender}, infinity) of
        ok -> ok;
        full -> await_room(Target, Message, Sender);
        refused -> Kind:dropped(Address, 1, queue_full)
    catch
        exit:{_, {gen_server, call, _}} -> Kind:dropped(Address, 1, node_stops)
    end.

%% A process that casts to itself may be the one that has to make the room.  The casts of held
%% senders can keep a queue full, so the others wait only for their own.
-spec await_room(holt_target:target(), Message :: term(), Sender :: pid()) -> ok.
await_room({Kind, Address} = Target, Message, Sender) ->
    Try = fun() ->
        case holt_backlog:is_full(Target) andalso holt_backlog:standing(Target, Sender) =/= clear of
            true -> again;
            false -> ok
        end
    end,
    Topics = [holt_backlog:room_topic(Target), holt_backlog:topic(Target, Sender)],
    case Kind:resolve(Address, Kind:cast_request([Message], none)) =:= self() of
        true -> ok;
        false -> holt_wait:until(Topics, Try, stall_time(), ok)
    end.

%% @doc Waits for the casts to the named processes of a supervisor whose last member stops.  If
%% there is another member, the couriers carry on through that one.
-spec flush(Supervisor :: atom()) -> ok.
flush(Name) ->
    case holt_placement:takers(Name) of
        [] -> holt_outbox_drain:await(Name, last);
        _ -> ok
    end.

%% @doc Returns the longest queues for one kind of target, with the number of their casts.
-spec longest(Kind :: module(), Count :: pos_integer()) -> [{Key :: term(), Casts :: integer()}].
longest(Kind, Count) ->
    Lengths = gen_server:call(?MODULE, {lengths, Kind}, infinity),
    lists:sublist(lists:reverse(lists:keysort(2, Lengths)), Count).

-spec stall_time() -> holt_deadline:deadline().
stall_time() ->
    holt_deadline:new(?STALL_MS).

%%--------------------------------------------------------------------
%% The server

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    _ = process_flag(trap_exit, true),
    ok = holt_backlog:new_table(),
    {ok, #data{}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, term(), #data{}}.
handle_call({cast, Target, Message, Bytes, Sender}, _From, #data{next = Number} = Data) ->
    Cast = #cast{message = Message, bytes = Bytes, sender = Sender, number = Number},
    case is_refused(Target, Sender, Data) of
        true -> {reply, refused, Data};
        false -> add(Target, Cast, Data#data{next = Number + 1})
    end;
handle_call({lengths, Kind}, _From, #data{queues = Queues} = Data) ->
    Lengths = [{Key, N} || {{Of, Key}, #queue{length = N}} <- maps:to_list(Queues), Of =:= Kind],
    {reply, Lengths, Data};
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({'EXIT', Pid, Reason}, #data{couriers = Couriers} = Data) when
    is_map_key(Pid, Couriers)
->
    Target = map_get(Pid, Couriers),
    case outage(Target, Reason) of
        {ok, Why} -> {noreply, keep(Target, Why, Data#data{couriers = maps:remove(Pid, Couriers)})};
        none -> {noreply, dispatch(Target, courier_exited(Pid, Reason, Data))}
    end;
handle_info({timeout, _, Target}, #data{queues = Queues} = Data) when is_map_key(Target, Queues) ->
    {noreply, dispatch(Target, Data)};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
%% The applications that use holt have stopped, so no sender is left whose order could suffer.
-spec terminate(term(), #data{}) -> ok.
terminate(_Reason, Data) ->
    holt_recast:pass_on(take_all(Data)).

%% @private
-spec code_change(term(), #data{}, term()) -> {ok, #data{}}.
code_change(_OldVersion, Data, _Extra) ->
    {ok, Data}.

%% Each sender that gives up waiting adds a cast to a full queue, so a stalled one has to refuse.
-spec is_refused(holt_target:target(), Sender :: pid(), #data{}) -> boolean().
is_refused({Kind, Address} = Target, Sender, #data{queues = Queues} = Data) ->
    case Queues of
        #{Target := Queue} ->
            is_over_limit(Queue, Data) andalso is_stalled(Sender, Queue) andalso
                not Kind:is_moving(Address);
        #{} ->
            false
    end.

-spec is_over_limit(#queue{}, #data{}) -> boolean().
is_over_limit(#queue{bytes = Bytes}, #data{bytes = Total}) ->
    Bytes > ?QUEUE_BYTES_MAX orelse Total > 2 * ?NODE_BYTES_MAX.

-spec is_stalled(Sender :: pid(), #queue{}) -> boolean().
is_stalled(Sender, #queue{casts = Casts, stalls_at = StallsAt}) ->
    holt_deadline:left(StallsAt) =:= 0 orelse
        (holt_cast_queue:is_held(Sender, Casts) andalso has_held_too_long(Casts)).

-spec has_held_too_long(holt_cast_queue:queue()) -> boolean().
has_held_too_long(Casts) ->
    case holt_cast_queue:held_since(Casts) of
        none -> false;
        Ms -> holt_deadline:now_ms() - Ms >= ?STALL_MS
    end.

-spec add(holt_target:target(), #cast{}, #data{}) -> {reply, ok | full, #data{}}.
add(Target, #cast{bytes = Bytes} = Cast, Data) ->
    #data{queues = #{Target := Queue} = Queues, bytes = Total} = Opened = open(Target, Data),
    ok = holt_backlog:queued(Target, Cast#cast.sender, Cast#cast.number),
    Longer = Queue#queue{
        casts = holt_cast_queue:in(Cast, Queue#queue.casts),
        length = Queue#queue.length + 1,
        bytes = Queue#queue.bytes + Bytes
    },
    Added = Opened#data{queues = Queues#{Target := Longer}, bytes = Total + Bytes},
    case is_full(Longer, Added) of
        true ->
            ok = holt_backlog:set_full(Target, true),
            {reply, full, dispatch(Target, Added)};
        false ->
            {reply, ok, dispatch(Target, Added)}
    end.

-spec is_full(#queue{}, #data{}) -> boolean().
is_full(#queue{bytes = Bytes}, #data{bytes = Total}) ->
    Bytes > ?QUEUE_BYTES_MAX orelse (Bytes > 0 andalso Total > ?NODE_BYTES_MAX).

-spec open(holt_target:target(), #data{}) -> #data{}.
open(Target, #data{queues = Queues} = Data) when is_map_key(Target, Queues) ->
    Data;
open({Kind, Address} = Target, #data{queues = Queues, bytes = Total} = Data) ->
    Queue = #queue{instance = Kind:instance(Address), stalls_at = stall_time()},
    ok = count(Target, Queue, 1, 0),
    Data#data{queues = Queues#{Target => Queue}, bytes = Total + ?QUEUE_BYTES}.

-spec close(holt_target:target(), #data{}) -> #data{}.
close(Target, #data{queues = Queues, bytes = Total} = Data) ->
    {Queue, Others} = maps:take(Target, Queues),
    ok = count(Target, Queue, -1, 0),
    Data#data{queues = Others, bytes = Total - ?QUEUE_BYTES}.

-spec count(holt_target:target(), #queue{}, Queues :: -1..1, Delivered :: non_neg_integer()) -> ok.
count({Kind, _}, #queue{instance = Instance}, Queues, Delivered) ->
    ok = holt_backlog:count(Instance, Queues, Delivered),
    holt_backlog:count(Kind, Queues, Delivered).

%% Accounts for casts that are no longer in their queue, and wakes the senders that waited for that.
-spec release(holt_target:target(), [#cast{}], #data{}) -> #data{}.
release(Target, Casts, #data{queues = Queues, bytes = Total} = Data) ->
    Bytes = lists:sum([Size || #cast{bytes = Size} <- Casts]),
    Last = maps:from_list([{Sender, Number} || #cast{sender = Sender, number = Number} <- Casts]),
    maps:foreach(fun(Sender, Number) -> holt_backlog:left(Target, Sender, Number) end, Last),
    #queue{length = Length, bytes = Before} = Queue = map_get(Target, Queues),
    Shorter = Queue#queue{length = Length - length(Casts), bytes = Before - Bytes},
    Released = Data#data{queues = Queues#{Target := Shorter}, bytes = Total - Bytes},
    ok = holt_backlog:set_full(Target, is_full(Shorter, Released)),
    Released.

%%--------------------------------------------------------------------
%% Couriers

%% Gives the next casts to a courier, unless one is under way.
-spec dispatch(holt_target:target(), #data{}) -> #data{}.
dispatch({Kind, _} = Target, #data{queues = Queues} = Data) ->
    case map_get(Target, Queues) of
        #queue{batch = [_ | _]} ->
            Data;
        #queue{bytes = 0} ->
            close(Target, Data);
        #queue{casts = Casts} = Queue ->
            Now = holt_deadline:now_ms(),
            case holt_cast_queue:take(batch_bytes(Kind), make_ref(), Now, Casts) of
                {{wait, Ms}, Rest} -> resume_later(Target, Ms, Queue#queue{casts = Rest}, Data);
                {Batch, Rest} -> start_courier(Target, batch(Kind, Batch, Rest, Queue), Data)
            end
    end.

%% A timer that is running may be for a pause that has been cut short.
-spec resume_later(holt_target:target(), Ms :: pos_integer(), #queue{}, #data{}) -> #data{}.
resume_later(Target, Ms, #queue{timer = Earlier} = Queue, #data{queues = Queues} = Data) ->
    _ = Earlier =:= none orelse erlang:cancel_timer(Earlier, [{async, true}, {info, false}]),
    Timer = erlang:start_timer(Ms, self(), Target),
    Data#data{queues = Queues#{Target := Queue#queue{timer = Timer}}}.

-spec start_courier(holt_target:target(), #queue{}, #data{}) -> #data{}.
start_courier(Target, #queue{batch = Batch, ticket = Ticket} = Queue, Data) ->
    #data{queues = Queues, couriers = Couriers} = Data,
    Pid = spawn_link(?MODULE, courier, [Target, messages(Batch), {Ticket, Queue#queue.is_repeat}]),
    Data#data{queues = Queues#{Target := Queue}, couriers = Couriers#{Pid => Target}}.

-spec batch_bytes(Kind :: module()) -> pos_integer().
batch_bytes(Kind) ->
    case Kind:confirms_casts() of
        true -> ?CONFIRMED_BYTES_MAX;
        false -> ?BATCH_BYTES_MAX
    end.

-spec batch(Kind :: module(), [#cast{}, ...], Rest :: holt_cast_queue:queue(), #queue{}) ->
    #queue{}.
batch(Kind, [First | _] = Batch, Rest, Before) ->
    Queue = Before#queue{batch = Batch, casts = Rest},
    case {First, Kind:confirms_casts()} of
        {#cast{message = {?REPEAT, Ticket, _}}, true} ->
            Unpacked = unpack(First),
            Length = Queue#queue.length - 1 + length(Unpacked),
            Queue#queue{batch = Unpacked, length = Length, ticket = Ticket, is_repeat = true};
        {_, true} ->
            Queue#queue{ticket = new_ticket(Batch), is_repeat = false};
        {_, false} ->
            Queue
    end.

-spec new_ticket([#cast{}, ...]) -> holt_target:ticket().
new_ticket([#cast{position = Position} | _]) ->
    holt_cast_ticket:new(os:system_time(millisecond) + ?KEEP_MS, Position).

%% A queue with no bytes counts as empty, so each cast gets some.
-spec unpack(Packed :: #cast{}) -> [#cast{}, ...].
unpack(#cast{message = {?REPEAT, Ticket, Messages}, bytes = Bytes} = Packed) ->
    [First | Others] = [
        Packed#cast{message = Message, bytes = 1, position = holt_cast_ticket:position(N, Ticket)}
     || {N, Message} <- lists:zip(lists:seq(0, length(Messages) - 1), Messages)
    ],
    [First#cast{bytes = Bytes - length(Others)} | Others].

-spec messages([#cast{}]) -> [term()].
messages(Casts) ->
    [Message || #cast{message = Message} <- Casts].

%% @private
%% A batch that may have been applied stays as it is, until the target says how far it has got.
-spec courier(holt_target:target(), [term(), ...], {Ticket, IsRepeat :: boolean()}) ->
    no_return()
when
    Ticket :: holt_target:ticket() | none.
courier({Kind, _} = Target, Messages, {Ticket, IsRepeat}) ->
    ok = holt_backlog:note_use(),
    Request = Kind:cast_request(Messages, Ticket),
    case Ticket =:= none orelse IsRepeat of
        true -> exit({result, holt_call:run(Target, Request, ?KEEP_MS)});
        false -> exit({result, holt_call:offer(Target, Request, ?KEEP_MS)})
    end.

-spec outage(holt_target:target(), ExitReason :: term()) -> {ok, Why :: term()} | none.
outage({Kind, Address}, {result, {exit, Why}}) ->
    case Kind:confirms_casts() andalso Kind:is_outage(Address, Why) of
        true -> {ok, Why};
        false -> none
    end;
outage(_Target, _Reason) ->
    none.

%% Casts that may have been applied keep their ticket, and others get one with a later deadline.
-spec keep(holt_target:target(), Why :: term(), #data{}) -> #data{}.
keep(Target, Why, #data{queues = Queues} = Data) ->
    case {Why, map_get(Target, Queues)} of
        {{outcome_unknown, _}, Queue} ->
            start_courier(Target, Queue#queue{is_repeat = true}, Data);
        {_, #queue{is_repeat = true} = Queue} ->
            start_courier(Target, Queue, Data);
        {_, #queue{batch = Batch} = Queue} ->
            start_courier(Target, Queue#queue{ticket = new_ticket(Batch)}, Data)
    end.

-spec courier_exited(pid(), Reason :: term(), #data{}) -> #data{}.
courier_exited(Pid, Reason, #data{couriers = Couriers} = Data) ->
    {Target, Others} = maps:take(Pid, Couriers),
    Next = Data#data{couriers = Others},
    case Reason of
        {result, {ok, Count}} -> delivered(Target, Count, Next);
        {result, no_room} -> no_room(Target, Next);
        {result, {recalled, {exit, {outcome_unknown, _}}}} -> interrupted(Target, Next);
        %% Their handlers have run, and the next ones are to get the same request ids.
        {result, {recalled, {exit, {store_error, _}}}} -> interrupted(Target, Next);
        {result, {recalled, {exit, fenced}}} -> interrupted(Target, Next);
        {result, {recalled, _NotSent}} -> recalled(Target, Next);
        {result, {_ExitOrInvalid, Why}} -> failed(Target, Why, Next);
        interrupted -> interrupted(Target, Next);
        _ -> failed(Target, {outcome_unknown, Reason}, Next)
    end.

-spec recalled(holt_target:target(), #data{}) -> #data{}.
recalled(Target, #data{queues = Queues} = Data) ->
    case map_get(Target, Queues) of
        #queue{is_repeat = true} -> interrupted(Target, Data);
        #queue{is_repeat = false} -> delivered(Target, 0, Data)
    end.

%% Some of the casts may have been applied, so they stay in the queue as one, with their ticket.
-spec interrupted(holt_target:target(), #data{}) -> #data{}.
interrupted(Target, #data{queues = Queues} = Data) ->
    #queue{batch = [First | Others] = Batch, ticket = Ticket} = Queue = map_get(Target, Queues),
    Packed = Queue#queue{batch = [First#cast{message = {?REPEAT, Ticket, messages(Batch)}}]},
    release(Target, Others, delivered(Target, 0, Data#data{queues = Queues#{Target := Packed}})).

-spec delivered(holt_target:target(), Count :: non_neg_integer(), #data{}) -> #data{}.
delivered(Target, Count, #data{queues = Queues} = Data) ->
    Queue = map_get(Target, Queues),
    {Sent, Next} = end_batch(Count, Queue#queue{stalls_at = stall_time()}),
    ok = count(Target, Queue, 0, Count),
    release(Target, Sent, Data#data{queues = Queues#{Target := Next}}).

%% Ends a batch, and returns those of its casts that leave the queue.
-spec end_batch(Count :: non_neg_integer(), #queue{}) -> {[#cast{}], #queue{}}.
end_batch(0, #queue{batch = Batch, casts = Casts} = Queue) ->
    {[], Queue#queue{batch = [], casts = holt_cast_queue:put_back(Batch, Casts)}};
end_batch(Count, #queue{batch = [#cast{sender = Sender} | _] = Batch, casts = Casts} = Queue) ->
    {Gone, Unsent} = lists:split(Count, Batch),
    Rest = holt_cast_queue:passed(Sender, holt_cast_queue:put_back(Unsent, Casts)),
    {Gone, Queue#queue{batch = [], casts = Rest}}.

%% A queue that refuses the casts of its held senders takes no further sender either.
-spec no_room(holt_target:target(), #data{}) -> #data{}.
no_room(Target, #data{queues = Queues} = Data) ->
    #queue{batch = [#cast{sender = Sender} | _], casts = Casts} = Queue = map_get(Target, Queues),
    IsStalled = is_over_limit(Queue, Data) andalso has_held_too_long(Casts),
    case IsStalled andalso not holt_cast_queue:is_held(Sender, Casts) of
        true ->
            failed(Target, queue_full, Data);
        false ->
            {[], Next} = end_batch(0, Queue#queue{stalls_at = stall_time()}),
            Held = holt_cast_queue:hold(Sender, holt_deadline:now_ms(), Next#queue.casts),
            Data#data{queues = Queues#{Target := Next#queue{casts = Held}}}
    end.

-spec failed(holt_target:target(), Why :: term(), #data{}) -> #data{}.
failed({Kind, Address} = Target, Why, #data{queues = Queues} = Data) ->
    {Lost, Next} = lost(Why, map_get(Target, Queues)),
    ok = Kind:dropped(Address, length(Lost), Why),
    release(Target, Lost, Data#data{queues = Queues#{Target := Next}}).

%% Plain messages fail only if the target has stayed down, and that holds for all of them.  A
%% confirmed cast may fail for a reason of its own.  The rest of its batch gets a new ticket, unless
%% some of it may have been applied under the old one.
-spec lost(Why :: term(), #queue{}) -> {[#cast{}], #queue{}}.
lost(_Why, #queue{ticket = none, batch = Batch, casts = Casts} = Queue) ->
    Lost = Batch ++ holt_cast_queue:to_list(Casts),
    {Lost, Queue#queue{batch = [], casts = holt_cast_queue:new()}};
lost({outcome_unknown, _}, #queue{batch = Batch} = Queue) ->
    end_batch(length(Batch), Queue);
lost(_Why, #queue{is_repeat = true, batch = Batch} = Queue) ->
    end_batch(length(Batch), Queue);
lost(_Why, Queue) ->
    end_batch(1, Queue).

%%--------------------------------------------------------------------
%% Giving queues away

%% Removes all queues, and returns their casts that are safe to deliver again.  A courier that
%% waits for an acknowledgement gets a moment for it, and is then interrupted.
-spec take_all(#data{}) -> holt_recast:queues().
take_all(#data{queues = Queues, couriers = Recalled} = Data) ->
    maps:foreach(fun(Pid, Target) -> holt_backlog:recall(Target, Pid) end, Recalled),
    {Waiting, Returned} = await_couriers(Recalled, holt_deadline:new(?RECALL_MS), Data),
    _ = [exit(Pid, interrupted) || {Pid, {K, _}} <- maps:to_list(Waiting), K:confirms_casts()],
    {Stuck, Interrupted} = await_couriers(Waiting, stall_time(), Returned),
    maps:foreach(fun(Pid, _Target) -> exit(Pid, kill) end, Stuck),
    {_None, Quiet} = await_couriers(Stuck, stall_time(), Interrupted),
    {Taken, _Empty} = lists:mapfoldl(fun remove/2, Quiet, maps:keys(Queues)),
    Taken.

%% Returns the couriers that are left at the deadline.
-spec await_couriers(Couriers, holt_deadline:deadline(), #data{}) -> {Couriers, #data{}} when
    Couriers :: #{pid() => holt_target:target()}.
await_couriers(Recalled, _Deadline, Data) when map_size(Recalled) =:= 0 ->
    {Recalled, Data};
await_couriers(Recalled, Deadline, Data) ->
    receive
        {'EXIT', Pid, Reason} when is_map_key(Pid, Recalled) ->
            {Target, Others} = maps:take(Pid, Recalled),
            ok = holt_backlog:left(Target, Pid, recalled),
            await_couriers(Others, Deadline, courier_exited(Pid, Reason, Data))
    after holt_deadline:left(Deadline) -> {Recalled, Data}
    end.

-spec remove(holt_target:target(), #data{}) -> {holt_recast:queue(), #data{}}.
remove(Target, #data{queues = Queues} = Data) ->
    #queue{casts = Waiting, bytes = Bytes} = map_get(Target, Queues),
    Casts = holt_cast_queue:to_list(Waiting),
    {{Target, Bytes, messages(Casts)}, close(Target, release(Target, Casts, Data))}.
