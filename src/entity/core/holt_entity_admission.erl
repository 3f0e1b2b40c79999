%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The overload policy of entities: what becomes of a piece of work when something is full.
%%
%% ```
%%                   store, mailbox   backlog    failing    row
%%   call            refuse           refuse     refuse     refuse
%%   cast            run              postpone   refuse     refuse
%%   stored_cast     run              run        run        fail
%%   due_alarm       run              run        run        fail
%%   other           run              postpone   run        fail
%% '''
%%
%% `refuse': the result is dropped.  The caller of a call is told, and a cast stays in its node's
%% queue.  `postpone': the result is stored, and the next such work waits until the backlog has
%% shrunk.  `fail': the callback counts as crashed.
%%
%% A stored cast is never held back, because it drains another entity's backlog, which this one's
%% may be waiting for.  Neither is an alarm that runs ahead of a request.
-module(holt_entity_admission).

-export([decide/2, store/3, backlog/3]).

-export_type([origin/0, resource/0, verdict/0]).

-include("holt_entity.hrl").

%% The casts to one receiver may take this part of `state_bytes_max'.
-define(RECEIVER_SHARE, 8).

%% `call' and `cast' come by id.  `other' is what nobody repeats or waits for with an error in mind:
%% plain messages, requests by pid, continuations and timers.
-type origin() :: call | cast | stored_cast | due_alarm | other.
%% `store': the writer's queue.  `backlog': the unsent casts.  `failing': those to receivers that
%% keep failing.  `row': the largest row that the store takes.
-type resource() :: store | mailbox | backlog | failing | row.
-type verdict() :: run | postpone | refuse | fail.

-spec decide(origin(), Full :: resource() | none) -> verdict().
decide(_Origin, none) -> run;
decide(call, _Full) -> refuse;
decide(cast, backlog) -> postpone;
decide(cast, failing) -> refuse;
decide(cast, row) -> refuse;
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

%% @doc Returns whether one of these receivers has more than its share of the row.  Those that fail
%% leave half of the row to the others.
-spec backlog([holt_entity_outbox:address()], holt_entity_outbox:outbox(), Max :: pos_integer()) ->
    backlog | failing | none.
backlog(Receivers, Outbox, Max) ->
    IsFailing = fun(Receiver) -> holt_entity_outbox:is_failing(Receiver, Outbox) end,
    HasShare =
        fun(Receiver) -> ?RECEIVER_SHARE * holt_entity_outbox:bytes(Receiver, Outbox) > Max end,
    {Failing, Healthy} = lists:partition(IsFailing, Receivers),
    IsCrowded = Failing =/= [] andalso 2 * holt_entity_outbox:failing_bytes(Outbox) > Max,
    case {IsCrowded orelse lists:any(HasShare, Failing), lists:any(HasShare, Healthy)} of
        {true, _} -> failing;
        {false, true} -> backlog;
        {false, false} -> none
    end.
