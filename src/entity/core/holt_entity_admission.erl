%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The overload policy of entities: what becomes of a piece of work when something is full.
%%
%% ```
%%                   store, mailbox   backlog    failing    crashing   row
%%   call            refuse           refuse     refuse     refuse     refuse
%%   cast            run              postpone   refuse     refuse     refuse
%%   stored_cast     run              run        run        refuse     fail
%%   due_alarm       run              run        run        run        fail
%%   other           run              postpone   run        run        fail
%% '''
%%
%% `refuse': the result is dropped.  The caller of a call is told, and a cast stays with its
%% sender, ahead of that sender's later ones.  `postpone': the result is stored, and the next such
%% work waits until the backlog has shrunk.  `fail': the callback counts as crashed.
%%
%% A stored cast drains another entity's backlog, which this one's may be waiting for.  So it is
%% held back only for a receiver that crashes, and thus waits for no backlog.  An alarm that runs
%% ahead of a request is never held back.
-module(holt_entity_admission).

-export([decide/2, store/3, failing/4, backlog/4]).

-export_type([origin/0, resource/0, verdict/0]).

-include("holt_entity.hrl").

%% The casts to one receiver may take this part of the room for all.
-define(RECEIVER_SHARE, 8).

%% `call' and `cast' come by id.  `other' is what nobody repeats or waits for with an error in mind:
%% plain messages, requests by pid, continuations and timers.
-type origin() :: call | cast | stored_cast | due_alarm | other.
%% `store': the writer's queue.  `backlog': the unsent casts.  `failing': those to receivers that
%% keep failing, and `crashing' if by their own fault.  `row': the largest row that the store takes.
-type resource() :: store | mailbox | backlog | failing | crashing | row.
-type address() :: holt_stored_casts:address().
-type outbox() :: holt_stored_casts:outbox().
-type verdict() :: run | postpone | refuse | fail.

-spec decide(origin(), Full :: resource() | none) -> verdict().
decide(_Origin, none) -> run;
decide(call, _Full) -> refuse;
decide(cast, backlog) -> postpone;
decide(cast, failing) -> refuse;
decide(cast, crashing) -> refuse;
decide(cast, row) -> refuse;
decide(stored_cast, crashing) -> refuse;
decide(other, backlog) -> postpone;
decide(_Origin, row) -> fail;
decide(_Origin, _Full) -> run.

%% @doc Returns `store' if too many calls wait for one of these kinds of work, or if the request
%% would wait for over a quarter of its time.  The rest is for a second wait, after a load.
-spec store([holt_writer_lanes:work()], #request{}, holt_entity_config:config()) -> store | none.
store(_Works, #request{load = Load, is_admitted = IsAdmitted}, _Config) when
    map_size(Load) =:= 0; IsAdmitted
->
    none;
store(Works, #request{load = Load, ms = Ms}, #{store_queue_max := Max}) ->
    Lanes = maps:values(maps:with([{Work, call} || Work <- Works], Load)),
    IsFull =
        fun({Length, WaitMs}) -> Length >= Max orelse (Ms =/= plain andalso 4 * WaitMs > Ms) end,
    case lists:any(IsFull, Lanes) of
        true -> store;
        false -> none
    end.

%% @doc Returns whether casts to these receivers would add to a full backlog of failing ones.
-spec failing(origin(), [address()], outbox(), holt_entity_config:config()) ->
    failing | crashing | none.
failing(Origin, Receivers, Outbox, Config) ->
    Failing = [To || To <- Receivers, holt_stored_casts:failure(To, Outbox) =/= none],
    {Each, All} = failing_room(Origin, Config),
    IsCrowded = Failing =/= [] andalso holt_stored_casts:failing_bytes(Outbox) > All,
    IsCrashing = fun(Receiver) -> holt_stored_casts:failure(Receiver, Outbox) =:= crashing end,
    case {IsCrowded orelse exceeds(Each, Failing, Outbox), lists:any(IsCrashing, Failing)} of
        {true, true} -> crashing;
        {true, false} -> failing;
        {false, _} -> none
    end.

%% Half of the row is always left to the other receivers.  A caller can be told of a refusal, so it
%% gets the least room.  Ordinary casts get no more than a slow receiver's backlog may take, because
%% the row is encoded for each of them, while the other senders wait.
-spec failing_room(origin(), holt_entity_config:config()) ->
    {EachBytes :: non_neg_integer(), AllBytes :: non_neg_integer()}.
failing_room(call, #{state_bytes_max := Max}) ->
    {Max div ?RECEIVER_SHARE, Max div 2};
failing_room(cast, #{state_bytes_max := Max, row_bytes_max := RowMax}) ->
    {min(Max, RowMax div ?RECEIVER_SHARE), min(Max, RowMax div 2)};
failing_room(_Origin, #{row_bytes_max := RowMax}) ->
    {RowMax div ?RECEIVER_SHARE, RowMax div 2}.

%% @doc Returns whether one of these receivers has more than its share of the row, or the new row is
%% too large.  The casts to failing receivers do not count.  Nor do casts that add to no earlier
%% ones, so one callback may cast any amount.
-spec backlog([address()], Earlier :: outbox(), RowBytes, holt_entity_config:config()) ->
    backlog | none
when
    RowBytes :: pos_integer().
backlog([], _Earlier, _RowBytes, _Config) ->
    none;
backlog(Receivers, Earlier, RowBytes, #{state_bytes_max := Max}) ->
    Healthy = [To || To <- Receivers, holt_stored_casts:failure(To, Earlier) =:= none],
    IsTooLarge =
        RowBytes > Max andalso
            holt_stored_casts:bytes(Earlier) > holt_stored_casts:failing_bytes(Earlier) andalso
            RowBytes - holt_stored_casts:failing_size(Earlier) > Max,
    case IsTooLarge orelse exceeds(Max div ?RECEIVER_SHARE, Healthy, Earlier) of
        true -> backlog;
        false -> none
    end.

-spec exceeds(Bytes :: non_neg_integer(), [address()], outbox()) -> boolean().
exceeds(Bytes, Receivers, Outbox) ->
    lists:any(fun(Receiver) -> holt_stored_casts:bytes(Receiver, Outbox) > Bytes end, Receivers).
