%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends the requests that {@link holt_entity_erasure} decides on.  Each receiver is asked by a
%% process of its own, as it is by a courier.
-module(holt_entity_eraser).

-export([erase/2]).
%% For spawn
-export([skip/3]).

%% A failed request is repeated after this time.
-define(AGAIN_MS, 50).
%% The erasure ends by itself at its deadline, and has this time to say why.
-define(GRACE_MS, 1000).

-type address() :: holt_stored_casts:address().
-type erasure() :: holt_entity_erasure:erasure().
-type deadline() :: holt_deadline:deadline().
-type failure() :: {exit, Why :: term()} | holt_nif:invalid().

%% @doc Deletes an entity and discards its stored casts.  Returns its last process, which is about
%% to exit.
-spec erase(address(), Ms :: non_neg_integer()) -> {ok, pid() | none} | failure().
erase(Entity, Ms) ->
    Deadline = holt_deadline:new(Ms),
    case request(Entity, holt_entity_protocol:erase(), Deadline) of
        {ok, {Pid, {unsent, []}}} -> {ok, Pid};
        {ok, {_Pid, {unsent, Casts}}} -> discard(holt_entity_erasure:new(Casts), Entity, Deadline);
        Other -> failure(Other)
    end.

-spec request(address(), holt_entity_protocol:operation(), deadline()) -> holt_target:result().
request({Type, Id}, Operation, Deadline) ->
    Options = #{timeout => holt_deadline:left(Deadline), retry => false, confirm => false},
    holt_target_entity:request(Type, Id, Operation, Options).

%% The work has a process of its own, whose exit ends those that it has started.  The sender's stop
%% removes its row.
-spec discard(erasure(), address(), deadline()) -> {ok, pid() | none} | failure().
discard(Erasure, Entity, Deadline) ->
    Run = fun(_) -> advance(Erasure, Entity, Deadline) end,
    Ms = min(holt_deadline:left(Deadline) + ?GRACE_MS, holt_deadline:timeout_ms(infinity)),
    case holt_parallel:map(Run, [Entity], Ms) of
        [{_, ok}] -> request(Entity, stop, Deadline);
        [{_, Other}] -> failure(Other)
    end.

-spec advance(erasure(), address(), deadline()) -> ok | failure().
advance(Before, Entity, Deadline) ->
    {Skips, Erasure} = holt_entity_erasure:take_skips(Before),
    _ = [spawn_link(?MODULE, skip, [self(), Skip, Deadline]) || Skip <- Skips],
    case holt_entity_erasure:receivers(Erasure) of
        [] -> ok;
        [_ | _] -> await(holt_deadline:left(Deadline), Erasure, Entity, Deadline)
    end.

%% The replies that have arrived together share a drop.
-spec await(Ms :: non_neg_integer(), erasure(), address(), deadline()) -> ok | failure().
await(Ms, Erasure, Entity, Deadline) ->
    receive
        {?MODULE, _Receiver, Stream, {ok, {_Pid, {_, _} = Reply}}} ->
            await(0, holt_entity_erasure:skipped(Stream, Reply, Erasure), Entity, Deadline);
        {?MODULE, Receiver, _Stream, Other} ->
            not_discarded(Receiver, element(2, failure(Other)))
    after Ms ->
        case holt_entity_erasure:take_drop(Erasure) of
            {Drop, Next} -> drop(Drop, Next, Entity, Deadline);
            none -> not_discarded(hd(holt_entity_erasure:receivers(Erasure)), timeout)
        end
    end.

-spec drop(holt_entity_erasure:drop(), erasure(), address(), deadline()) -> ok | failure().
drop(Drop, Erasure, Entity, Deadline) ->
    case repeat(Entity, holt_entity_protocol:drop(Drop), Deadline) of
        {ok, {_Pid, {unsent, Streams}}} ->
            advance(holt_entity_erasure:dropped(Streams, Erasure), Entity, Deadline);
        Other ->
            failure(Other)
    end.

-spec not_discarded(Receiver :: address(), Why :: term()) -> failure().
not_discarded({Type, Id}, Why) ->
    {exit, {not_discarded, {Type, holt_entity_sandbox:id(Id)}, Why}}.

%% @private
%% A failure is reported only at the deadline, so that the other receivers get all of the time.
-spec skip(pid(), {address(), holt_stored_casts:kind(), holt_entity_erasure:skip()}, deadline()) ->
    ok.
skip(Owner, {{Type, Id}, Kind, {Stream, _, _} = Skip}, Deadline) ->
    Receiver = {holt_entity_config:renamed(Type, Kind), Id},
    Result = repeat(Receiver, holt_entity_protocol:skip(Skip), Deadline),
    Owner ! {?MODULE, Receiver, Stream, Result},
    ok.

%% Both steps may come twice.  A receiver that a failing cast keeps stopping may refuse one.
-spec repeat(address(), holt_entity_protocol:operation(), deadline()) -> holt_target:result().
repeat(Entity, Operation, Deadline) ->
    Result = holt_target_entity:deliver(Entity, Operation, holt_deadline:left(Deadline)),
    case {Result, holt_deadline:left(Deadline) > 2 * ?AGAIN_MS} of
        {{ok, {_Pid, {_, _}}}, _} ->
            Result;
        {{Final, Why}, _} when Final =:= invalid; Why =:= sandbox_closed ->
            Result;
        {_Failure, true} ->
            ok = timer:sleep(?AGAIN_MS),
            repeat(Entity, Operation, Deadline);
        {_Failure, false} ->
            Result
    end.

-spec failure(failure() | {error, term()}) -> failure().
failure({error, Why}) -> {exit, Why};
failure(Failure) -> Failure.
