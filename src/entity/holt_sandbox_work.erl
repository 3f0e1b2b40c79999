%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The work that a test's entities do in the background, and the waits for it.  A statement
%% that still runs when Ecto's sandbox takes the connection back is logged as an error.
%%
%% The table is on the test's node.  A process notes the work that it causes before it replies, so a
%% waiter that has seen one piece end finds the next.
-module(holt_sandbox_work).

%% For entities and couriers
-export([new_table/0, note/2, forget/2]).
%% For the test
-export([around/3, await_casts/2, await_exits/1]).
%% For other nodes
-export([insert/2, delete/2, since/2, await_queue/3]).

-define(CALL_MS, 1000).
-define(EXIT_MS, 5000).

-type address() :: holt_entity_outbox:address().
%% `queued': ordinary casts in their node's queue.  `alarm': one that was due when it was set.
-type work() ::
    {entity | courier, pid()}
    | {queued, {Sender :: pid(), Receiver :: address()}}
    | {alarm, address()}.
%% `tried': a stored cast that has failed counts as done.
-type goal() :: tried | applied.
-type noted() :: {work(), Stamp :: pos_integer()}.

-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set]),
    ok.

%% @doc Notes work for the test that an id belongs to, if there is one.
-spec note(Id :: term(), work()) -> ok.
note(Id, Work) ->
    update(holt_entity_sandbox:owner(Id), insert, Work).

-spec forget(Id :: term(), work()) -> ok.
forget(Id, Work) ->
    update(holt_entity_sandbox:owner(Id), delete, Work).

-spec update(Owner :: pid() | none, insert | delete, work() | noted()) -> ok.
update(none, _Function, _Work) -> ok;
update(Owner, Function, Work) -> on_node_of(Owner, Function, [Owner, Work], ok).

%% A courier may outlive the application, or the test's node.
-spec on_node_of(pid(), Function :: atom(), Arguments :: list(), Default :: term()) -> term().
on_node_of(Pid, Function, Arguments, Default) ->
    try
        erpc:call(node(Pid), ?MODULE, Function, Arguments)
    catch
        error:_ -> Default
    end.

%% @private
-spec insert(Owner :: pid(), work()) -> ok.
insert(Owner, Work) ->
    true = ets:insert(?MODULE, {{Owner, Work}, stamp()}),
    ok.

%% @private
%% With a stamp, the work stays if it has been noted again.
-spec delete(Owner :: pid(), work() | noted()) -> ok.
delete(Owner, {Work, Stamp}) when is_integer(Stamp) ->
    true = ets:delete_object(?MODULE, {{Owner, Work}, Stamp}),
    ok;
delete(Owner, Work) ->
    true = ets:delete(?MODULE, {Owner, Work}),
    ok.

%% @private
%% Returns the casts and alarms that were noted after a stamp, and the stamp to ask with next.
-spec since(Owner :: pid(), Stamp :: non_neg_integer()) -> {[noted()], Next :: pos_integer()}.
since(Owner, Stamp) ->
    Next = stamp(),
    IsNew = [{'=/=', '$1', entity}, {'>', '$3', Stamp}],
    Select = [{{{Owner, {'$1', '$2'}}, '$3'}, IsNew, [{{{{'$1', '$2'}}, '$3'}}]}],
    {ets:select(?MODULE, Select), Next}.

-spec stamp() -> pos_integer().
stamp() ->
    erlang:unique_integer([positive, monotonic]).

%%--------------------------------------------------------------------
%% Waiting

%% @doc Makes a request, and then waits for the continuations, due alarms and casts that it has
%% caused.  An entity does not wait, and nor does its task, since they may be handling one of those.
-spec around(module(), Id :: term(), fun(() -> holt_target:result())) -> holt_target:result().
around(Type, Id, Request) ->
    Owner = holt_entity_sandbox:owner(Id),
    case is_pid(Owner) andalso node(Owner) =:= node() andalso not is_of_entity(Owner) of
        true ->
            Stamp = stamp(),
            Result = Request(),
            _ = element(1, Result) =:= ok andalso await_effects({Type, Id}, Owner, Stamp),
            Result;
        false ->
            Request()
    end.

-spec is_of_entity(Owner :: pid()) -> boolean().
is_of_entity(Owner) ->
    IsEntity = fun(Pid) -> ets:member(?MODULE, {Owner, {entity, Pid}}) end,
    lists:any(IsEntity, holt_entity_sandbox:callers()).

-spec await_effects(address(), Owner :: pid(), Stamp :: pos_integer()) -> ok | {error, timeout}.
await_effects(Entity, Owner, Stamp) ->
    Deadline = holt_deadline:new(?CALL_MS),
    ok = await_idle(Entity, Deadline),
    await(Owner, Stamp, tried, Deadline).

%% @doc Waits until all casts of a test, and those that they lead to, are applied.
-spec await_casts(Owner :: pid(), Ms :: non_neg_integer()) -> ok | {error, timeout}.
await_casts(Owner, Ms) ->
    await(Owner, 0, applied, holt_deadline:new(Ms)).

-spec await(Owner :: pid(), Stamp :: non_neg_integer(), goal(), holt_deadline:deadline()) ->
    ok | {error, timeout}.
await(Owner, Stamp, Goal, Deadline) ->
    case {on_node_of(Owner, since, [Owner, Stamp], {[], Stamp}), holt_deadline:left(Deadline)} of
        {{[], _}, _} ->
            ok;
        {_, 0} ->
            {error, timeout};
        {{Noted, Next}, _} ->
            case lists:all(fun(One) -> await_one(One, Owner, Goal, Deadline) end, Noted) of
                true -> await(Owner, Next, Goal, Deadline);
                false -> {error, timeout}
            end
    end.

%% A courier exits when its stream is closed, which is after the last statement for it.
-spec await_one(noted(), Owner :: pid(), goal(), holt_deadline:deadline()) -> boolean().
await_one({{courier, Pid}, _}, _Owner, tried, Deadline) ->
    holt_entity_delivery:await(Pid, infinity, holt_deadline:left(Deadline)) =:= ok;
await_one({{courier, Pid}, _}, _Owner, applied, Deadline) ->
    await_exit(Pid, Deadline);
await_one({{alarm, {Type, Id} = Entity}, _} = Noted, Owner, _Goal, Deadline) ->
    Options = #{timeout => holt_deadline:left(Deadline), retry => false, confirm => false},
    case holt_target_entity:request(Type, Id, wake, Options) of
        {exit, timeout} ->
            false;
        _RunOrFailed ->
            ok = update(Owner, delete, Noted),
            await_idle(Entity, Deadline) =:= ok
    end;
await_one({{queued, {Sender, Receiver}}, _} = Noted, Owner, _Goal, Deadline) ->
    case on_node_of(Sender, await_queue, [Sender, Receiver, holt_deadline:left(Deadline)], ok) of
        ok ->
            ok = update(Owner, delete, Noted),
            await_idle(Receiver, Deadline) =:= ok;
        timeout ->
            false
    end.

%% @private
-spec await_queue(Sender :: pid(), Receiver :: address(), Ms :: non_neg_integer()) -> ok | timeout.
await_queue(Sender, Receiver, Ms) ->
    holt_entity_delivery:await_unsaved(Sender, Receiver, Ms).

%% An entity takes a system message only when it has no continuation left.  Unlike a request, that
%% does not cancel its timeout.
-spec await_idle(address(), holt_deadline:deadline()) -> ok.
await_idle({Type, Id}, Deadline) ->
    Pid = holt_nif:whereis(Type, Id),
    try is_pid(Pid) andalso sys:statistics(Pid, get, holt_deadline:left(Deadline)) of
        _ -> ok
    catch
        exit:_StoppedOrBusy -> ok
    end.

%% @doc Waits for the entities of a test that has ended, and forgets its work.
-spec await_exits(Owner :: pid()) -> ok.
await_exits(Owner) ->
    Deadline = holt_deadline:new(?EXIT_MS),
    try
        Entities = ets:select(?MODULE, [{{{Owner, {entity, '$1'}}, '_'}, [], ['$1']}]),
        _ = [await_exit(Pid, Deadline) || Pid <- Entities],
        ets:match_delete(?MODULE, {{Owner, '_'}, '_'})
    of
        true -> ok
    catch
        error:badarg -> ok
    end.

-spec await_exit(pid(), holt_deadline:deadline()) -> boolean().
await_exit(Pid, Deadline) ->
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, process, _, _} -> true
    after holt_deadline:left(Deadline) ->
        true = demonitor(Monitor, [flush]),
        false
    end.
