%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers one stream of stored casts ({@link holt_entity_outbox}), in order.
%%
%% ```
%%   sender --save--> writer --parcel--> courier --casts--> receiver --save--> store
%%      ^                                   |  ^------------ applied -----------'
%%      '------------ progress -------------'
%% '''
%%
%% A courier needs nothing from its entity, which may be in a long callback.  After a failure it has
%% the store confirm the entity's token, so the courier of an outdated copy stops.  One whose entity
%% has exited delivers what it has, and leaves any failure to the entity's successor.
-module(holt_entity_courier).

-export([start/4, waiter/2, delivered/1, is_failing/1, await/3]).
%% For spawn
-export([init/1]).

-export_type([progress/0]).

%% Places in the progress.
-define(DELIVERED, 1).
-define(FAILING, 2).

-define(BATCH_BYTES, (16 bsl 10)).
%% The time to find the receiver.  A batch in its mailbox waits there as long as it lives.
-define(ATTEMPT_MS, 5000).
%% A stream that has had no cast for so long may be closed.
-define(IDLE_MS, 500).
-define(PAUSE_MS, 100).
-define(PAUSE_MS_MAX, 30000).
%% Fewer failures that are not the receiver's own are part of any failover.
-define(USUAL_FAILURES, 3).

-opaque progress() :: atomics:atomics_ref().

-record(courier, {
    type :: module(),
    sender :: pid(),
    %% The same process, while it lives.
    entity :: pid() | exited,
    writer :: pid(),
    receiver :: holt_entity_outbox:address(),
    stream :: holt_entity_outbox:stream(),
    progress :: progress(),
    %% `idle': the entity knows that the queue is empty.
    mode = idle :: idle | ready | confirming | {paused, holt_deadline:deadline()},
    casts = queue:new() :: queue:queue({Number :: pos_integer(), binary()}),
    proof = none :: holt_entity_inbox:proof(),
    failures = 0 :: non_neg_integer(),
    %% The entity waits for this cast.
    awaited = none :: {Alias :: reference(), Number :: pos_integer()} | none,
    %% The receiver's process, as of its last reply.
    pid = none :: pid() | none,
    old = holt_entity_old_receiver:new() :: holt_entity_old_receiver:tickets()
}).

%%--------------------------------------------------------------------
%% For the entity

%% @doc Starts a courier.  It sends `{holt_entity_courier, Receiver}' when it has come to rest.
-spec start(module(), Writer :: pid(), holt_entity_outbox:address(), holt_entity_outbox:stream()) ->
    {pid(), progress()}.
start(Type, Writer, Receiver, Stream) ->
    Progress = atomics:new(2, []),
    Courier = #courier{
        type = Type,
        sender = self(),
        entity = self(),
        writer = Writer,
        receiver = Receiver,
        stream = Stream,
        progress = Progress
    },
    {spawn(?MODULE, init, [Courier]), Progress}.

-spec waiter(pid(), {parcel, holt_entity_outbox:parcel()} | close | confirmed) ->
    holt_writer_copy:waiter().
waiter(Pid, Message) ->
    {{Pid, ?MODULE}, Message, plain}.

%% @doc Returns the number of the last cast whose change is stored.
-spec delivered(progress()) -> non_neg_integer().
delivered(Progress) ->
    atomics:get(Progress, ?DELIVERED).

-spec is_failing(progress()) -> boolean().
is_failing(Progress) ->
    atomics:get(Progress, ?FAILING) =:= 1.

%% @doc Waits for at most this time, until a cast is applied or the stream is failing.
-spec await(pid(), Number :: pos_integer(), Ms :: non_neg_integer()) -> ok.
await(Pid, Number, Ms) ->
    Alias = alias([reply]),
    Pid ! {?MODULE, {await, Alias, Number}},
    receive
        Alias -> ok
    after Ms ->
        _ = unalias(Alias),
        receive
            Alias -> ok
        after 0 -> ok
        end
    end.

%%--------------------------------------------------------------------
%% The process

%% @private
-spec init(#courier{}) -> ok.
init(#courier{entity = Entity} = Courier) ->
    _ = monitor(process, Entity),
    loop(Courier).

-spec loop(#courier{}) -> ok.
loop(#courier{entity = Entity, mode = Mode, casts = Casts} = Courier) ->
    HasWork = Mode =:= ready andalso not queue:is_empty(Casts),
    receive
        {?MODULE, close} -> close(Courier);
        {?MODULE, Message} -> loop(notify(handle(Message, Courier)));
        {'DOWN', _, process, Entity, _} -> loop(Courier#courier{entity = exited});
        _Late -> loop(Courier)
    after wait_ms(HasWork, Courier) ->
        case {HasWork, Entity, Mode} of
            {true, _, _} -> loop(notify(attempt(Courier)));
            {false, exited, _} -> set_failing(false, Courier);
            {false, _, ready} -> loop(report(Courier#courier{mode = idle}));
            {false, _, {paused, _}} -> loop(confirm(Courier))
        end
    end.

-spec wait_ms(HasWork :: boolean(), #courier{}) -> timeout().
wait_ms(true, _Courier) -> 0;
wait_ms(false, #courier{entity = exited}) -> 0;
wait_ms(false, #courier{mode = ready}) -> ?IDLE_MS;
wait_ms(false, #courier{mode = {paused, Deadline}}) -> holt_deadline:left(Deadline);
wait_ms(false, _IdleOrConfirming) -> infinity.

-spec handle(term(), #courier{}) -> #courier{}.
handle({parcel, #{base := Base, first := First, casts := New}}, Courier) ->
    #courier{casts = Casts, old = Old, pid = Pid} = Courier,
    Longer = Courier#courier{
        casts = lists:foldl(fun queue:in/2, Casts, lists:enumerate(First, New)),
        old = holt_entity_old_receiver:return_before(Base, Pid, Old)
    },
    case Longer#courier.mode of
        idle -> Longer#courier{mode = ready};
        _ -> Longer
    end;
handle(confirmed, Courier) ->
    Courier#courier{mode = ready};
handle({await, Alias, Number}, Courier) ->
    Courier#courier{awaited = {Alias, Number}}.

-spec notify(#courier{}) -> #courier{}.
notify(#courier{awaited = none} = Courier) ->
    Courier;
notify(#courier{awaited = {Alias, Number}, progress = Progress} = Courier) ->
    case delivered(Progress) >= Number orelse is_failing(Progress) of
        true ->
            Alias ! Alias,
            Courier#courier{awaited = none};
        false ->
            Courier
    end.

-spec report(#courier{}) -> #courier{}.
report(#courier{entity = Entity, receiver = Receiver} = Courier) ->
    Entity ! {?MODULE, Receiver},
    Courier.

%% If the token is no longer good, the entity exits.
-spec confirm(#courier{}) -> #courier{}.
confirm(#courier{entity = exited} = Courier) ->
    Courier#courier{mode = confirming};
confirm(#courier{entity = Entity, writer = Writer} = Courier) ->
    ok = holt_writer:confirm(Writer, Entity, waiter(self(), confirmed)),
    Courier#courier{mode = confirming}.

%% A receiver that misses this message asks the sender later ({@link holt_entity_audit}).
-spec close(#courier{}) -> ok.
close(#courier{pid = none}) ->
    ok;
close(#courier{pid = Pid, stream = Stream, old = Old}) ->
    _ = holt_entity_old_receiver:return_before(all, Pid, Old),
    holt_target_entity:return_ticket(Pid, {stream, Stream}).

%%--------------------------------------------------------------------
%% Delivering

-spec attempt(#courier{}) -> #courier{}.
attempt(#courier{receiver = Receiver, stream = Stream, casts = Casts} = Courier) ->
    [{First, _} | _] = Batch = first(Casts, ?BATCH_BYTES),
    Messages = [binary_to_term(Cast) || {_, Cast} <- Batch],
    Operation = {stream, {Stream, Courier#courier.proof, First, Messages}},
    Result =
        case await_unsaved(Courier) of
            ok -> holt_target_entity:deliver(Receiver, Operation, ?ATTEMPT_MS);
            timeout -> {exit, timeout}
        end,
    case Result of
        {ok, {Pid, {old, Last}}} ->
            Later = lists:enumerate(First, Messages),
            #courier{old = Tickets} = Courier,
            {Reply, Old} = holt_entity_old_receiver:deliver(Pid, Stream, Last, Later, Tickets),
            replied(Reply, Courier#courier{pid = Pid, old = Old});
        {ok, {Pid, Reply}} ->
            replied(Reply, Courier#courier{pid = Pid});
        {_ExitOrInvalid, Why} ->
            failed(Why, Courier)
    end.

-spec first(queue:queue(Cast), Bytes :: integer()) -> [Cast] when Cast :: {pos_integer(), binary()}.
first(Casts, Bytes) ->
    case Bytes > 0 andalso queue:out(Casts) of
        {{value, {_, Term} = Cast}, Rest} -> [Cast | first(Rest, Bytes - byte_size(Term))];
        _FullOrEmpty -> []
    end.

%% The casts of an earlier callback that changed nothing are in the node's queue.
-spec await_unsaved(#courier{}) -> ok | timeout.
await_unsaved(#courier{sender = Sender, receiver = Receiver}) ->
    Target = {holt_target_entity, Receiver},
    Try = fun() ->
        case holt_backlog:standing(Target, Sender) of
            behind -> again;
            _ -> ok
        end
    end,
    Topics = [holt_backlog:topic(Target, Sender)],
    holt_wait:until(Topics, Try, holt_deadline:new(?ATTEMPT_MS), timeout).

-spec replied(holt_entity_casts:stream_reply(), #courier{}) -> #courier{}.
replied({applied, Last}, Courier) ->
    advance(Last, Courier);
replied({failed, Last, Why}, Courier) ->
    failed(Why, advance(Last, Courier));
replied({challenge, Challenge}, Courier) ->
    confirm(Courier#courier{proof = Challenge}).

%% The receiver may have applied more than this batch, from the courier of an earlier copy.
-spec advance(Last :: non_neg_integer(), #courier{}) -> #courier{}.
advance(Last, #courier{casts = Casts, progress = Progress} = Courier) ->
    case queue:out(Casts) of
        {{value, {Number, _}}, Rest} when Number =< Last ->
            ok = atomics:put(Progress, ?DELIVERED, Number),
            ok = set_failing(false, Courier),
            advance(Last, Courier#courier{casts = Rest, failures = 0});
        _ ->
            Courier
    end.

-spec failed(Why :: term(), #courier{}) -> #courier{}.
failed(_Why, #courier{entity = exited} = Courier) ->
    Courier#courier{mode = confirming};
failed(Why, #courier{failures = Before, stream = Stream, casts = Casts} = Courier) ->
    Longest = min(?PAUSE_MS bsl min(Before, 16), ?PAUSE_MS_MAX),
    Ms = Longest - erlang:phash2(make_ref(), Longest div 4),
    case is_of_receiver(Why) orelse Before >= ?USUAL_FAILURES of
        true ->
            ok = set_failing(true, Courier),
            Sender = holt_entity_outbox:sender(Stream),
            Figures = #{failures => Before + 1, backoff_ms => Ms, casts => queue:len(Casts)},
            ok = holt_entity_log:cast_failed(Sender, Courier#courier.receiver, Why, Figures);
        false ->
            ok
    end,
    report(Courier#courier{mode = {paused, holt_deadline:new(Ms)}, failures = Before + 1}).

-spec is_of_receiver(Why :: term()) -> boolean().
is_of_receiver(Why) when is_tuple(Why) ->
    Kinds = [crashed, bad_return, no_callback, state_too_large, init_stopped, no_migration],
    lists:member(element(1, Why), [undecodable_state | Kinds]);
is_of_receiver(_Why) ->
    false.

-spec set_failing(boolean(), #courier{}) -> ok.
set_failing(IsFailing, #courier{type = Type, progress = Progress}) ->
    case {is_failing(Progress), IsFailing} of
        {Same, Same} ->
            ok;
        {false, true} ->
            ok = atomics:put(Progress, ?FAILING, 1),
            holt_entity_metrics:add(Type, entity_casts_failing, 1);
        {true, false} ->
            ok = atomics:put(Progress, ?FAILING, 0),
            holt_entity_metrics:add(Type, entity_casts_failing, -1)
    end.
