%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Knows which entities of this node are in a callback, and since when.
%%
%% A row for each callback would cost a read a tenth of its time.  So an entity writes its pid into
%% one of a few atomic slots, and takes a row only if that slot is occupied.  Each sweep moves the
%% callbacks that it finds in the slots into the table, where their time counts from then.
-module(holt_entity_running).

%% For entities
-export([new/1, enter/1, leave/1]).
%% For the node
-export([new_table/0, sweep/0, sweep_soon/0, all/0]).

-export_type([slot/0]).

-define(SLOTS, 32).
%% Each slot has a cache line of its own.
-define(STRIDE, 8).

-type address() :: holt_stored_casts:address().
-opaque slot() :: {atomics:atomics_ref(), Index :: pos_integer(), Pid :: pos_integer(), address()}.

-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {write_concurrency, true}]),
    case persistent_term:get(?MODULE, none) of
        none -> persistent_term:put(?MODULE, atomics:new(?SLOTS * ?STRIDE, [{signed, false}]));
        _OfEarlierStart -> ok
    end.

%% @doc Returns the slot of the calling entity, which it shares with others.
-spec new(address()) -> slot().
new(Entity) ->
    {_, Number, _} = split(self()),
    {persistent_term:get(?MODULE), (1 + erlang:phash2(Number, ?SLOTS)) * ?STRIDE, Number, Entity}.

-spec enter(slot()) -> ok.
enter({Slots, Index, Number, Entity}) ->
    case atomics:compare_exchange(Slots, Index, 0, Number) of
        ok -> ok;
        _Occupied -> write(insert, {self(), os:system_time(millisecond), Entity, own})
    end.

-spec leave(slot()) -> ok.
leave({Slots, Index, Number, _Entity}) ->
    case atomics:compare_exchange(Slots, Index, Number, 0) of
        ok -> ok;
        _InTable -> write(delete, self())
    end.

%% A callback may outlast the application.
-spec write(insert | delete, term()) -> ok.
write(Operation, Argument) ->
    try ets:Operation(?MODULE, Argument) of
        true -> ok
    catch
        error:badarg -> ok
    end.

%% @doc Asks for a sweep ahead of its time, which on a busy node may be seconds away.
-spec sweep_soon() -> ok.
sweep_soon() ->
    gen_server:cast(holt_problems, sweep).

%% @doc Empties the slots.  Only one process may do this.
-spec sweep() -> ok.
sweep() ->
    sweep(persistent_term:get(?MODULE), ?SLOTS * ?STRIDE).

-spec sweep(atomics:atomics_ref(), Index :: non_neg_integer()) -> ok.
sweep(_Slots, 0) ->
    ok;
sweep(Slots, Index) ->
    case atomics:get(Slots, Index) of
        0 -> ok;
        Number -> move(Slots, Index, Number)
    end,
    sweep(Slots, Index - ?STRIDE).

%% The row comes first, since an entity that finds its slot emptied deletes its row.  If it has left
%% the slot meanwhile, the row is taken back, unless it has one of its `own' for its next callback.
-spec move(atomics:atomics_ref(), Index :: pos_integer(), Number :: pos_integer()) -> ok.
move(Slots, Index, Number) ->
    Pid = to_pid(Number),
    Rows = [{Pid, os:system_time(millisecond), Entity, moved} || Entity <- identify(Pid)],
    _ = ets:insert_new(?MODULE, Rows),
    case atomics:compare_exchange(Slots, Index, Number, 0) of
        ok -> ok;
        _HasLeft -> lists:foreach(fun(Row) -> ets:delete_object(?MODULE, Row) end, Rows)
    end.

-spec identify(pid()) -> [address()].
identify(Pid) ->
    [
        {Type, Id}
     || #{name := Type} = Config <- holt_entity_config:hosted(),
        {ok, Id, _} <- [holt_entity_names:find(Config, Pid)]
    ].

%% @doc Returns the callbacks in the table, and removes those of entities that were killed.
-spec all() -> [{SinceUnixMs :: integer(), address(), pid()}].
all() ->
    try ets:tab2list(?MODULE) of
        Rows -> lists:flatmap(fun if_alive/1, Rows)
    catch
        error:badarg -> []
    end.

-spec if_alive(Row :: tuple()) -> [{integer(), address(), pid()}].
if_alive({Pid, Since, Entity, _Origin}) ->
    case is_process_alive(Pid) of
        true ->
            [{Since, Entity, Pid}];
        false ->
            ok = write(delete, Pid),
            []
    end.

%% The external form of a pid ends in its id, its serial and its node's creation.
-spec split(pid()) -> {Node :: binary(), Number :: pos_integer(), Creation :: integer()}.
split(Pid) ->
    External = term_to_binary(Pid),
    <<Node:(byte_size(External) - 12)/binary, Id:32, Serial:32, Creation:32>> = External,
    {Node, Serial bsl 32 + Id, Creation}.

-spec to_pid(Number :: pos_integer()) -> pid().
to_pid(Number) ->
    {Node, _, Creation} = split(self()),
    binary_to_term(<<Node/binary, Number:32, (Number bsr 32):32, Creation:32>>).
