%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The work that a test's entities do in the background.  A statement that still runs when
%% Ecto's sandbox takes the connection back is logged as an error.
%%
%% The table is on the test's node.  A process notes the work that it causes before it replies, so a
%% waiter that has seen one piece end finds the next.  The table also has the test's clock, and the
%% times at which further work is due.
-module(holt_sandbox_work).

%% For entities and couriers
-export([new_table/0, note/2, forget/2, times/1, clock/1]).
%% For the test
-export([stamp/0, noted_since/2, done/2, is_of_entity/1, await_exits/1, await_exit/2]).
-export([entities/1, next_due/2, set_clock/2]).
%% For other nodes
-export([insert/2, delete/2, since/2]).

-export_type([noted/0, due/0]).

-define(EXIT_MS, 5000).

-type address() :: holt_stored_casts:address().
%% `queued': ordinary casts in their node's queue.  `alarm': one that was due when it was set.
%% `called': an entity that another has called, which may have a continuation left.
-type work() ::
    {entity | courier, pid()}
    | {queued, {Sender :: pid(), Receiver :: address()}}
    | {alarm | called, address()}
    | {task, {Runner :: pid(), address(), BeganUnixMs :: integer()}}
    | due().
-type due() :: {due, UnixMs :: integer(), address()}.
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

%% @doc Forgets work that has ended, unless it has been noted again.
-spec done(Owner :: pid(), noted()) -> ok.
done(Owner, Noted) ->
    update(Owner, delete, Noted).

%% @doc Returns the casts and alarms that were noted after a stamp, and the stamp to ask with next.
-spec noted_since(Owner :: pid(), Stamp) -> {[noted()], Stamp} when Stamp :: non_neg_integer().
noted_since(Owner, Stamp) ->
    on_node_of(Owner, {?MODULE, since}, [Owner, Stamp], {[], Stamp}).

%% @doc Returns the times that are noted for an entity of a test, the earliest first.
-spec times(address()) -> [integer()].
times({_Type, Id} = Entity) ->
    Owner = holt_entity_sandbox:owner(Id),
    Select = [{{{Owner, {due, '$1', '$2'}}, '_'}, [{'=:=', '$2', {const, Entity}}], ['$1']}],
    in_table_of(Owner, select, Select, []).

%% @doc Returns what is due next among all entities of a test.
-spec next_due(Owner :: pid(), After :: due() | first) -> due() | none.
next_due(Owner, first) ->
    next_due(Owner, {due, -1, {none, none}});
next_due(Owner, After) ->
    case in_table_of(Owner, next, {Owner, After}, none) of
        {Owner, {due, _, _} = Due} -> Due;
        _OtherOrEnd -> none
    end.

-spec entities(Owner :: pid()) -> [pid()].
entities(Owner) ->
    in_table_of(Owner, select, [{{{Owner, {entity, '$1'}}, '_'}, [], ['$1']}], []).

-spec clock(Owner :: pid()) -> holt_sandbox_clock:setting().
clock(Owner) ->
    case in_table_of(Owner, lookup, {Owner, clock}, []) of
        [{_, Setting}] -> Setting;
        [] -> {ahead, 0}
    end.

-spec set_clock(Owner :: pid(), holt_sandbox_clock:setting()) -> ok.
set_clock(Owner, Setting) ->
    true = in_table_of(Owner, insert, {{Owner, clock}, Setting}, true),
    ok.

-spec in_table_of(pid(), Function :: atom(), Argument :: term(), Default :: term()) -> term().
in_table_of(Owner, Function, Argument, Default) ->
    on_node_of(Owner, {ets, Function}, [?MODULE, Argument], Default).

-spec update(Owner :: pid() | none, insert | delete, work() | noted()) -> ok.
update(none, _Function, _Work) -> ok;
update(Owner, Function, Work) -> on_node_of(Owner, {?MODULE, Function}, [Owner, Work], ok).

%% A courier may outlive the application, or the test's node.
-spec on_node_of(pid(), {module(), atom()}, Arguments :: list(), Default :: term()) -> term().
on_node_of(Pid, {Module, Function}, Arguments, Default) ->
    try
        erpc:call(node(Pid), Module, Function, Arguments)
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
-spec since(Owner :: pid(), Stamp :: non_neg_integer()) -> {[noted()], Next :: pos_integer()}.
since(Owner, Stamp) ->
    Next = stamp(),
    IsNew = [{'=/=', '$1', entity}, {'>', '$3', Stamp}],
    Select = [{{{Owner, {'$1', '$2'}}, '$3'}, IsNew, [{{{{'$1', '$2'}}, '$3'}}]}],
    {ets:select(?MODULE, Select), Next}.

-spec stamp() -> pos_integer().
stamp() ->
    erlang:unique_integer([positive, monotonic]).

%% @doc Returns whether the caller is one of a local test's entities, or works for one.
-spec is_of_entity(Owner :: pid()) -> boolean().
is_of_entity(Owner) ->
    IsEntity = fun(Pid) -> ets:member(?MODULE, {Owner, {entity, Pid}}) end,
    lists:any(IsEntity, holt_entity_sandbox:callers()).

%% @doc Waits for the entities of a test that has ended, and forgets its work.
-spec await_exits(Owner :: pid()) -> ok.
await_exits(Owner) ->
    Deadline = holt_deadline:new(?EXIT_MS),
    try
        _ = [await_exit(Pid, Deadline) || Pid <- entities(Owner)],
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
