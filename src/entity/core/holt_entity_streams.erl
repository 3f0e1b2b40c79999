%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An entity's two ends of stored casts.
%%
%% ```
%%   sender        store        courier         receiver        store
%%     |---save---->|--parcel---->|----casts------->|
%%     |            |             |<---challenge----|             only for a new stream
%%     |            |<--confirm-->|                 |
%%     |            |             |--casts, proof-->|---save----->|
%%     |<-------------report------|<------------------applied-----|
%%     |---save---->|---close---->|-----close------>|             when no more have come
%% '''
%%
%% A close is lost if its courier's node is.  So a receiver with old streams also has their senders
%% asked whether they are closed, which is an audit.
%%
%% An entity's ordinary cast to itself may find the row full of its later stored ones.  The entity
%% then logs `backlog_too_large' and restarts, so that those go first.  No cast is lost.
-module(holt_entity_streams).

-export([new/0]).
%% The receiver
-export([enqueue/2, begin_turn/1, has_turn/1, next_delivery/1, take_deliveries/1]).
-export([admit/2, skip/3, repeat/3, gather/2, write_gathered/2, audit/2, audited/1, is_busy/1]).
%% The sender
-export([resume/1, report/2, tidy/4, save_again/4, answer_audit/3, has_unsent/1, moving_bytes/1]).
-export([drop/3, throttle/1, unthrottle/1, hold/1, stalled/1]).
-export([send_unsaved/2, may_block_itself/1]).

-export_type([streams/0, delivery/0, reply/0]).

-include("holt_entity_machine.hrl").
-include("../../store/core/holt_writer.hrl").

%% Deliveries wait beside the mailbox, where a herd of them would hold up calls and the shutdown.
%% They get turns of this length.
-define(TURN_MS, 20).
%% An inbox may have one stream for so many bytes of `state_bytes_max'.
-define(BYTES_PER_STREAM, 256).
%% A few forgotten streams cost less than waking their senders.
-define(AUDIT_STREAMS_MIN, 8).
%% The age of the streams to ask about, and the pause between audits: usually, and when it matters.
-define(AUDIT_MS, 60000).
-define(URGENT_AUDIT_MS, 1000).
%% The couriers that come to rest within this time share a write.
-define(TIDY_MS, 5).
%% Postponed work goes on if the backlog has not shrunk for this time.
-define(STALL_MS, 5000).

-type delivery() ::
    {holt_stored_casts:stream(), holt_entity_inbox:proof(), First :: pos_integer(), [term(), ...]}.
-type reply() ::
    {applied, Last :: non_neg_integer()}
    | {failed, Last :: non_neg_integer(), Why :: term()}
    | {challenge, holt_entity_inbox:proof()}.

-record(streams, {
    %% Each courier has at most one.
    deliveries = queue:new() :: queue:queue(#request{}),
    turn = none :: none | requested | {until, Ms :: integer()},
    %% The value from before those results of the current batch that have yet to be written.
    gathered = none :: {Before :: term()} | none,
    audit = none :: none | running | {ended, Ms :: integer()},
    %% `leaving': the entity is about to stop, and postpones nothing.
    throttle = off :: off | on | {waiting, Bytes :: pos_integer()} | leaving,
    %% The backlog that a stall has allowed.  It shrinks again with the backlog.
    allowed_bytes = 0 :: non_neg_integer(),
    %% This process has sent an ordinary cast to its own entity.
    has_cast_to_itself = false :: boolean()
}).

-opaque streams() :: #streams{}.
-type waiter() :: holt_writer_entity:waiter().

-spec new() -> streams().
new() ->
    #streams{}.

%%--------------------------------------------------------------------
%% The receiver

-spec enqueue(#request{}, #machine{}) -> #machine{}.
enqueue(Request, #machine{streams = #streams{deliveries = Queue} = Streams} = Machine) ->
    Longer = Machine#machine{streams = Streams#streams{deliveries = queue:in(Request, Queue)}},
    case Streams#streams.turn of
        none -> yield(Longer);
        _ -> Longer
    end.

%% The turn comes after the messages that are in the mailbox now.
-spec yield(#machine{}) -> #machine{}.
yield(#machine{streams = Streams} = Machine) ->
    Requested = Machine#machine{streams = Streams#streams{turn = requested}},
    holt_entity_effects:add({yield, turn}, Requested).

-spec begin_turn(#machine{}) -> #machine{}.
begin_turn(#machine{streams = Streams, now = #now{ms = Now}} = Machine) ->
    Machine#machine{streams = Streams#streams{turn = {until, Now + ?TURN_MS}}}.

-spec has_turn(streams()) -> boolean().
has_turn(#streams{turn = Turn}) ->
    is_tuple(Turn).

-spec next_delivery(#machine{}) -> {#request{} | none, #machine{}}.
next_delivery(#machine{streams = #streams{turn = {until, Until}} = Streams} = Machine) ->
    case queue:out(Streams#streams.deliveries) of
        {empty, _} ->
            {none, Machine#machine{streams = Streams#streams{turn = none}}};
        {{value, Request}, Rest} when (Machine#machine.now)#now.ms < Until ->
            {Request, Machine#machine{streams = Streams#streams{deliveries = Rest}}};
        _ ->
            {none, yield(Machine)}
    end;
next_delivery(Machine) ->
    {none, Machine}.

%% @doc Removes the waiting deliveries, and returns them if it is their turn.
-spec take_deliveries(#machine{}) -> {[#request{}], #machine{}}.
take_deliveries(#machine{streams = Streams} = Machine) ->
    #streams{deliveries = Queue, turn = Turn} = Streams,
    Emptied = Machine#machine{streams = Streams#streams{deliveries = queue:new(), turn = none}},
    case Turn of
        {until, _} -> {queue:to_list(Queue), Emptied};
        _ -> {[], Emptied}
    end.

%% @doc Returns the casts of a delivery that are to be handled now, or answers it.
-spec admit(#request{}, #machine{}) ->
    {ok, Number :: pos_integer(), [term(), ...], #machine{}} | {answered, #machine{}}.
admit(#request{operation = {stream, {Stream, Proof, First, Messages}}} = Request, Machine) ->
    case admit(Stream, Proof, First + length(Messages) - 1, Request, Machine) of
        {ok, Last} ->
            Number = max(First, Last + 1),
            {ok, Number, lists:nthtail(Number - First, Messages), Machine};
        {answered, Next} ->
            {answered, Next}
    end.

%% @doc Records the casts of a stream as applied, without handling them
%% ({@link holt_entity_erasure}).
-spec skip(holt_entity_erasure:skip(), #request{}, #machine{}) -> #machine{}.
skip({Stream, Proof, Number}, Request, #machine{state = State} = Machine) ->
    case admit(Stream, Proof, Number, Request, Machine) of
        {ok, _Last} ->
            Inbox = holt_entity_inbox:applied(Stream, Number, holt_entity_state:inbox(State)),
            Next = Machine#machine{state = holt_entity_state:set_inbox(Inbox, State)},
            Waiters = holt_entity_effects:waiter(Request, {applied, Number}, change, Next),
            save_again(Waiters, [], Request, Next);
        {answered, Next} ->
            Next
    end.

%% Returns the last applied number, if the request may go beyond it.
-spec admit(Stream, holt_entity_inbox:proof(), UpTo :: pos_integer(), #request{}, #machine{}) ->
    {ok, Last :: non_neg_integer()} | {answered, #machine{}}
when
    Stream :: holt_stored_casts:stream().
admit(Stream, Proof, UpTo, Request, #machine{config = Config, state = State} = Machine) ->
    Max = max(1, map_get(state_bytes_max, Config) div ?BYTES_PER_STREAM),
    case holt_entity_inbox:admit(Stream, Proof, Max, holt_entity_state:inbox(State)) of
        {ok, Last} when Last >= UpTo ->
            {answered, repeat({applied, Last}, Request, Machine)};
        {ok, Last} ->
            {ok, Last};
        unknown ->
            {answered, challenge(Stream, Request, audit(usual, reserve(Request, Machine)))};
        full ->
            {answered, holt_entity_effects:refuse(Request, delayed, audit(urgent, Machine))}
    end.

%% The token of a missing row is valid again whenever the row is missing.  A copy that has only that
%% one would not be fenced by another that applies the casts and removes its row afterwards.
-spec reserve(#request{}, #machine{}) -> #machine{}.
reserve(Request, #machine{state = State, now = #now{unix_ms = Now}} = Machine) ->
    case holt_entity_state:is_stored(State) of
        true ->
            Machine;
        false ->
            Due = holt_entity_due:of_placeholder(Now),
            Row = {holt_entity_row:placeholder(), Due, holt_entity_state:reserved(State)},
            holt_entity_effects:save(Row, holt_entity_effects:job(Request, Machine), [], Machine)
    end.

%% The challenge leaves after the pending writes, so the entity has its token by then.  A courier
%% and an erasure share one, or each would keep replacing that of the other.
-spec challenge(holt_stored_casts:stream(), #request{}, #machine{}) -> #machine{}.
challenge(Stream, Request, #machine{state = State, seed = Seed, counter = Counter} = Machine) ->
    Challenge =
        case holt_entity_inbox:challenge_of(Stream, holt_entity_state:inbox(State)) of
            none -> {Seed, Counter + 1};
            Open -> Open
        end,
    Now = (Machine#machine.now)#now.ms,
    Inbox = holt_entity_inbox:challenge(Stream, Challenge, Now, holt_entity_state:inbox(State)),
    Next =
        Machine#machine{state = holt_entity_state:set_inbox(Inbox, State), counter = Counter + 1},
    Waiters = holt_entity_effects:waiter(Request, {challenge, Challenge}, read, Next),
    holt_entity_effects:answer(Waiters, [], Request, Next).

%% @doc Answers a repeated request whose change is in the row.
-spec repeat(Reply :: term(), #request{}, #machine{}) -> #machine{}.
repeat(Reply, Request, Machine) ->
    when_safe(holt_entity_effects:waiter(Request, Reply, earlier, Machine), [], Request, Machine).

%% Sends what rests on the row as it was loaded.  An earlier copy's write that has timed out may
%% have reached only this node's replica of a map, so it is repeated.  A database shows only what is
%% committed.
-spec when_safe([waiter()], [holt_entity_effects:release()], #request{}, #machine{}) -> #machine{}.
when_safe(Waiters, Releases, Request, #machine{config = Config, state = State} = Machine) ->
    case {Config, holt_entity_state:is_stored(State)} of
        {#{features := #{atomic := _}}, _} ->
            holt_entity_effects:answer(Waiters, Releases, Request, Machine);
        {_, true} ->
            save_again(Waiters, Releases, Request, Machine);
        {_, false} ->
            holt_entity_effects:answer(Waiters, Releases, Request, reserve(Request, Machine))
    end.

%% @doc Takes the result of a stored cast without writing it.  {@link write_gathered/2} must follow
%% before the batch is answered.
-spec gather(holt_entity_state:state(), #machine{}) -> #machine{}.
gather(Next, #machine{state = State, streams = #streams{gathered = none} = Streams} = Machine) ->
    Before = holt_entity_state:value(State),
    Machine#machine{state = Next, streams = Streams#streams{gathered = {Before}}};
gather(Next, Machine) ->
    Machine#machine{state = Next}.

-spec write_gathered(#request{}, #machine{}) -> #machine{}.
write_gathered(_Request, #machine{streams = #streams{gathered = none}} = Machine) ->
    Machine;
write_gathered(Request, #machine{state = State, streams = Streams, now = Now} = Machine) ->
    #machine{config = Config, id = Id} = Machine,
    {Before} = Streams#streams.gathered,
    {ok, Data, Due, Next} = holt_entity_state:encode_again(#{}, Id, Now, Config, State),
    Unwritten = Machine#machine{
        state = holt_entity_state:set_value(Before, State),
        streams = Streams#streams{gathered = none}
    },
    Job = holt_entity_effects:job(Request, Machine),
    holt_entity_effects:save({Data, Due, Next}, Job, [], Unwritten).

%% @doc Starts an audit, unless there is nothing to ask or the last one was too recent.
-spec audit(usual | urgent, #machine{}) -> #machine{}.
audit(Urgency, #machine{state = State, streams = Streams, now = Now} = Machine) ->
    Inbox = holt_entity_state:inbox(State),
    {Min, Ms} =
        case Urgency of
            usual -> {?AUDIT_STREAMS_MIN, ?AUDIT_MS};
            urgent -> {1, ?URGENT_AUDIT_MS}
        end,
    case holt_entity_inbox:count(Inbox) >= Min andalso may_audit(Streams, Now#now.ms - Ms) of
        true ->
            IsOld =
                fun(Stream) -> abs(Now#now.unix_ms - holt_stored_casts:opened_ms(Stream)) > Ms end,
            start_audit(lists:filter(IsOld, holt_entity_inbox:streams(Inbox)), Machine);
        false ->
            Machine
    end.

-spec may_audit(streams(), EndedBeforeMs :: integer()) -> boolean().
may_audit(#streams{audit = {ended, Ms}}, Before) -> Ms =< Before;
may_audit(#streams{audit = Audit}, _Before) -> Audit =:= none.

-spec start_audit([holt_stored_casts:stream()], #machine{}) -> #machine{}.
start_audit([], Machine) ->
    audited(Machine);
start_audit(Old, #machine{streams = Streams} = Machine) ->
    Running = Machine#machine{streams = Streams#streams{audit = running}},
    holt_entity_effects:add({audit, Old}, Running).

-spec audited(#machine{}) -> #machine{}.
audited(#machine{streams = Streams, now = #now{ms = Now}} = Machine) ->
    Machine#machine{streams = Streams#streams{audit = {ended, Now}}}.

%% @doc Returns whether the entity has to stay active for either end of a stream.
-spec is_busy(#machine{}) -> boolean().
is_busy(#machine{streams = #streams{turn = Turn, audit = Audit}}) when
    Turn =/= none; Audit =:= running
->
    true;
is_busy(#machine{state = none}) ->
    false;
is_busy(#machine{state = State, now = #now{ms = Now}} = Machine) ->
    holt_entity_inbox:is_expecting(Now, holt_entity_state:inbox(State)) orelse has_unsent(Machine).

%%--------------------------------------------------------------------
%% The sender

%% @doc Delivers the casts in a row that has just been loaded.
-spec resume(#machine{}) -> #machine{}.
resume(#machine{state = State} = Machine) ->
    case holt_stored_casts:parcels(holt_entity_state:outbox(State)) of
        [] ->
            Machine;
        Parcels ->
            Releases = [{Stream, {parcel, Parcel}} || #{stream := Stream} = Parcel <- Parcels],
            when_safe([], Releases, #request{operation = wake}, Machine)
    end.

%% @doc Drops the casts that are applied.  The row is written for that only when their courier has
%% nothing more to do, or cannot go on.
-spec report(holt_stored_cast_sender:report(), #machine{}) -> #machine{}.
report({_, _, _, Condition} = Report, #machine{state = State, timers = Timers} = Machine) ->
    {HasShrunk, Outbox} = holt_stored_casts:report(Report, holt_entity_state:outbox(State)),
    Reported = holt_entity_state:set_outbox(Outbox, State),
    Next =
        case HasShrunk of
            true -> Machine#machine{state = holt_entity_state:mark_untidy(Reported)};
            false -> Machine#machine{state = Reported}
        end,
    case Condition =:= moving orelse is_map_key(tidy, Timers) of
        true -> Next;
        false -> holt_entity_effects:set_timer(tidy, tidy_ms(Next), Next)
    end.

%% A test waits until the stream is closed.
-spec tidy_ms(#machine{}) -> non_neg_integer().
tidy_ms(#machine{config = #{sandbox := true}}) -> 0;
tidy_ms(_Machine) -> ?TIDY_MS.

%% @doc Writes the row if it has something that should not stay there, and then closes streams and
%% sends these replies.
-spec tidy(all | resting, [waiter()], #request{}, #machine{}) -> #machine{}.
tidy(Which, Waiters, Request, #machine{state = State} = Machine) ->
    {Closed, Outbox} = holt_stored_casts:close(Which, holt_entity_state:outbox(State)),
    Releases = [{Stream, close} || Stream <- Closed],
    Next = Machine#machine{state = holt_entity_state:set_outbox(Outbox, State)},
    case holt_entity_state:is_untidy(State) of
        true -> save_again(Waiters, Releases, Request, Next);
        false -> holt_entity_effects:answer(Waiters, Releases, Request, Next)
    end.

%% @doc Writes a row whose state has not changed.
-spec save_again([waiter()], [holt_entity_effects:release()], #request{}, #machine{}) -> #machine{}.
save_again(Waiters, Releases, Request, #machine{config = Config, id = Id, now = Now} = Machine) ->
    {ok, Data, Due, State} =
        holt_entity_state:encode_again(#{}, Id, Now, Config, Machine#machine.state),
    Job = (holt_entity_effects:job(Request, Machine))#job{waiters = Waiters},
    holt_entity_effects:save({Data, Due, State}, Job, Releases, Machine).

%% @doc Tells a receiver whether a stream is closed.  Only the copy that has the token can know.
-spec answer_audit(holt_stored_casts:stream(), #request{}, #machine{}) -> #machine{}.
answer_audit(Stream, Request, #machine{state = State} = Machine) ->
    case holt_stored_casts:is_open(Stream, holt_entity_state:outbox(State)) of
        true ->
            holt_entity_effects:reply(Request, open, Machine);
        false ->
            Waiters = holt_entity_effects:waiter(Request, confirmed, read, Machine),
            when_safe(Waiters, [], Request#request{confirm = true}, Machine)
    end.

%% @doc Drops the casts that their receivers have skipped, and says which of these streams still
%% have any.  The reply waits for the store to confirm the token, so it also proves those open.
-spec drop(holt_entity_erasure:drop(), #request{}, #machine{}) -> #machine{}.
drop(Asked, Request, #machine{state = State} = Machine) ->
    Before = holt_entity_state:outbox(State),
    Receivers = maps:from_list([{S, To} || {S, To, _, _} <- holt_stored_casts:unsent(Before)]),
    Unsent = [
        {Receiver, Stream, Last, IsSkipped}
     || {Stream, Last, IsSkipped} <- Asked,
        #{Stream := Receiver} <- [Receivers],
        holt_stored_casts:holds(Receiver, Last, Before)
    ],
    Reply = {unsent, [Stream || {_, Stream, _, false} <- Unsent]},
    case [{Receiver, Stream, Last, moving} || {Receiver, Stream, Last, true} <- Unsent] of
        [] ->
            Waiters = holt_entity_effects:waiter(Request, Reply, read, Machine),
            when_safe(Waiters, [], Request#request{confirm = true}, Machine);
        Reports ->
            Waiters = holt_entity_effects:waiter(Request, Reply, change, Machine),
            Releases = [{Stream, {skip, Last}} || {_, Stream, Last, _} <- Reports],
            save_again(Waiters, Releases, Request, lists:foldl(fun report/2, Machine, Reports))
    end.

%% @doc Sends casts as ordinary ones.  The process's later stored casts wait behind them.
-spec send_unsaved(holt_stored_casts:casts(), #machine{}) -> #machine{}.
send_unsaved(Casts, Machine) when map_size(Casts) =:= 0 ->
    Machine;
send_unsaved(Casts, #machine{config = #{name := Type}, id = Id, streams = Streams} = Machine) ->
    HasCast = Streams#streams.has_cast_to_itself orelse is_map_key({Type, Id}, Casts),
    Noted = Machine#machine{streams = Streams#streams{has_cast_to_itself = HasCast}},
    holt_entity_effects:add({cast, Casts}, Noted).

%% @doc Returns whether stored casts may wait behind an ordinary one that the entity has to handle.
-spec may_block_itself(#machine{}) -> boolean().
may_block_itself(#machine{config = #{name := Type}, id = Id, state = State, streams = Streams}) ->
    Streams#streams.has_cast_to_itself andalso
        holt_stored_casts:unsent({Type, Id}, holt_entity_state:outbox(State)) =/= none.

-spec has_unsent(#machine{}) -> boolean().
has_unsent(#machine{state = State}) ->
    State =/= none andalso not holt_stored_casts:is_empty(holt_entity_state:outbox(State)).

-spec moving_bytes(#machine{}) -> non_neg_integer().
moving_bytes(#machine{config = #{name := Type}, id = Id, state = State}) ->
    holt_stored_casts:moving_bytes({Type, Id}, holt_entity_state:outbox(State)).

%%--------------------------------------------------------------------
%% Postponed work

%% @doc Makes the next work that can be postponed wait until the backlog is small enough.
-spec throttle(#machine{}) -> #machine{}.
throttle(#machine{streams = #streams{throttle = off} = Streams} = Machine) ->
    Machine#machine{streams = Streams#streams{throttle = on}};
throttle(Machine) ->
    Machine.

%% @doc Lets all work run from now on, so that its results are stored before the entity stops.
-spec unthrottle(#machine{}) -> #machine{}.
unthrottle(#machine{streams = Streams} = Machine) ->
    Machine#machine{streams = Streams#streams{throttle = leaving}}.

%% @doc Returns whether work that can be postponed has to wait.
-spec hold(#machine{}) -> {run | wait, #machine{}}.
hold(#machine{streams = #streams{throttle = Off}} = Machine) when Off =:= off; Off =:= leaving ->
    {run, Machine};
hold(#machine{config = #{state_bytes_max := Max}, streams = Streams} = Machine) ->
    Bytes = moving_bytes(Machine),
    case Streams of
        #streams{allowed_bytes = Allowed} when 2 * Bytes =< Max; Bytes =< Allowed ->
            Kept = min(Allowed, 2 * Bytes),
            Released =
                Machine#machine{streams = Streams#streams{throttle = off, allowed_bytes = Kept}},
            {run, holt_entity_effects:cancel_timer(stall, Released)};
        #streams{throttle = on} ->
            Waiting = Machine#machine{streams = Streams#streams{throttle = {waiting, Bytes}}},
            {wait, holt_entity_effects:set_timer(stall, ?STALL_MS, Waiting)};
        #streams{throttle = {waiting, _}} ->
            {wait, Machine}
    end.

%% @doc Allows twice the backlog if it has not shrunk.  Its receivers may be waiting for this
%% entity, which takes no stored cast between a callback and its continuation.
-spec stalled(#machine{}) -> #machine{}.
stalled(#machine{streams = #streams{throttle = {waiting, Before}} = Streams} = Machine) ->
    case moving_bytes(Machine) of
        Bytes when Bytes >= Before ->
            Machine#machine{streams = Streams#streams{throttle = on, allowed_bytes = 2 * Bytes}};
        _Fewer ->
            Machine#machine{streams = Streams#streams{throttle = on}}
    end;
stalled(Machine) ->
    Machine.
