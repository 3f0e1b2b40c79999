%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends the requests that {@link holt_entity_erasure} decides on.  Runs in the caller.
-module(holt_entity_eraser).

-export([erase/2]).

%% So many receivers are asked at once.
-define(WIDTH, 200).

-type address() :: holt_entity_outbox:address().
-type erasure() :: holt_entity_erasure:erasure().
-type failure() :: {exit, Why :: term()} | holt_nif:invalid().

%% @doc Deletes an entity and discards its stored casts.  Returns its last process, which is about
%% to exit.
-spec erase(address(), Ms :: non_neg_integer()) -> {ok, pid() | none} | failure().
erase({Type, Id} = Entity, Ms) ->
    Deadline = holt_deadline:new(Ms),
    case holt_target_entity:request(Type, Id, holt_entity_protocol:erase(), options(Deadline)) of
        {ok, {Pid, {unsent, []}}} -> {ok, Pid};
        {ok, {_Pid, {unsent, Casts}}} -> discard(holt_entity_erasure:new(Casts), Entity, Deadline);
        Other -> failure(Other)
    end.

-spec options(holt_deadline:deadline()) -> holt_target_entity:options().
options(Deadline) ->
    #{timeout => holt_deadline:left(Deadline), retry => false, confirm => false}.

%% The sender also drops what has been skipped if another receiver has failed.  Its stop removes its
%% row.
-spec discard(erasure(), address(), holt_deadline:deadline()) -> {ok, pid() | none} | failure().
discard(Erasure, {Type, Id} = Entity, Deadline) ->
    case holt_entity_erasure:skips(Erasure) of
        [] ->
            holt_target_entity:request(Type, Id, stop, options(Deadline));
        Skips ->
            {Skipped, Failures} = skip_all(Skips, Deadline, {Erasure, []}),
            Drop = holt_entity_protocol:drop(holt_entity_erasure:drop(Skipped)),
            case {Failures, repeat(Entity, Drop, Deadline)} of
                {[], {ok, {_Pid, {unsent, Streams}}}} ->
                    discard(holt_entity_erasure:dropped(Streams, Skipped), Entity, Deadline);
                {[], Other} ->
                    failure(Other);
                {[Failure | _], _} ->
                    Failure
            end
    end.

-spec skip_all([Skip], holt_deadline:deadline(), Progress) -> Progress when
    Skip :: {address(), holt_entity_outbox:kind(), holt_entity_erasure:skip()},
    Progress :: {erasure(), [failure()]}.
skip_all([], _Deadline, Progress) ->
    Progress;
skip_all(Skips, Deadline, Progress) ->
    {Now, Later} = lists:split(min(?WIDTH, length(Skips)), Skips),
    Send = fun({{Type, Id}, Kind, Skip}) ->
        Receiver = {holt_entity_config:renamed(Type, Kind), Id},
        repeat(Receiver, holt_entity_protocol:skip(Skip), Deadline)
    end,
    Results = holt_parallel:map(Send, Now, holt_deadline:left(Deadline)),
    skip_all(Later, Deadline, lists:foldl(fun note/2, Progress, Results)).

-spec note({{address(), binary(), holt_entity_erasure:skip()}, Result :: term()}, Progress) ->
    Progress
when
    Progress :: {erasure(), [failure()]}.
note({{_, _, {Stream, _, _}}, {ok, {_Pid, {_, _} = Reply}}}, {Erasure, Failures}) ->
    {holt_entity_erasure:skipped(Stream, Reply, Erasure), Failures};
note({{{Type, Id}, _, _}, Result}, {Erasure, Failures}) ->
    {_, Why} = failure(Result),
    {Erasure, [{exit, {not_discarded, {Type, holt_entity_sandbox:id(Id)}, Why}} | Failures]}.

%% Both steps may come twice.  A receiver that a failing cast keeps stopping may refuse one.
-spec repeat(address(), holt_entity_protocol:operation(), holt_deadline:deadline()) ->
    holt_target:result().
repeat(Entity, Operation, Deadline) ->
    case holt_target_entity:deliver(Entity, Operation, holt_deadline:left(Deadline)) of
        {exit, Why} = Failure ->
            case holt_deadline:left(Deadline) > 100 andalso Why =/= sandbox_closed of
                true ->
                    ok = timer:sleep(50),
                    repeat(Entity, Operation, Deadline);
                false ->
                    Failure
            end;
        Result ->
            Result
    end.

%% Release 0.5.0 takes each of these requests for an audit, and answers it as one.
-spec failure(holt_target:result() | {error, term()}) -> failure().
failure({ok, {Pid, _Closed}}) -> {exit, {older_release, node(Pid)}};
failure({error, Why}) -> {exit, Why};
failure(Failure) -> Failure.
