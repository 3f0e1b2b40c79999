%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides between two states of one id in {@link holt_store_map}. One process per entity type
%% follows the changes of this node's replica, and keeps its {@link holt_store_map_index} too.
%%
%% The map shows the latest of concurrent entries, so only a node that had the other one can see the
%% conflict. If the replaced entry outranks its replacement ({@link holt_store_map_token}), this
%% process puts it back unchanged, so that a copy with its token carries on.
%%
%% Several nodes may put an entry back, and a slow one may replace a save that has followed. The
%% same rule then puts that save back.
%%
%% A message for each save would slow the saves down. So while the map changes without conflicts,
%% this process has no subscription, and reads the map's log every few milliseconds.
-module(holt_store_map_conflicts).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([start_link/2, process_name/1, catch_up/1, read_index/2, discarded/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% Index in holt_log:tally/1.
-define(STATES_DISCARDED, 5).

-define(SWEEP_MS, 60000).
-define(READ_MS, 5).
-define(LEAVE_MS, 1000).
-define(HEIR_MS, 30000).
-define(SAME_MERGE_MS, 10000).

-type entry() :: {holt_store:token(), holt_store:due(), Data :: binary()}.

-record(data, {
    type :: module(),
    map :: atom(),
    %% The monitor of the map's root process, or `none' while that restarts.
    monitor = none :: reference() | none,
    subscription = none :: reference() | none,
    %% The changes before this place in the map's log have been handled.
    place = 0 :: holt_events_log:place(),
    %% When the last conflict was seen.
    conflict_ms = none :: integer() | none,
    index :: holt_store_map_index:index(),
    tombstones :: holt_store_map_tombstones:known(),
    is_sweep_due = false :: boolean()
}).

-spec start_link(module(), Map :: atom()) -> gen_server:start_ret().
start_link(Type, Map) ->
    gen_server:start_link({local, process_name(Map)}, ?MODULE, {Type, Map}, []).

-spec process_name(Map :: atom()) -> atom().
process_name(Map) ->
    holt_atom:derive("holt.", Map, ".conflicts").

%% @doc Returns when the conflicts that have reached this node are decided, or at once while the
%% process restarts.
-spec catch_up(Process :: atom()) -> ok.
catch_up(Process) ->
    try
        gen_server:call(Process, catch_up, infinity)
    catch
        exit:_ -> ok
    end.

%% @doc Runs a function on the index, when that has every change which has reached this node.
-spec read_index(Process :: atom(), fun((holt_store_map_index:index()) -> Result)) -> Result.
read_index(Process, Read) ->
    gen_server:call(Process, {read_index, Read}, infinity).

%% @doc Returns the number of states that this node has seen give way to an older one.
-spec discarded(module()) -> integer().
discarded(Type) ->
    counters:get(holt_log:tally(Type), ?STATES_DISCARDED).

%% @private
-spec init({module(), atom()}) -> {ok, #data{}}.
init({Type, Map}) ->
    _ = process_flag(trap_exit, true),
    Tombstones = holt_store_map_tombstones:new(),
    Index = holt_store_map_index:new(),
    {ok, attach(#data{type = Type, map = Map, index = Index, tombstones = Tombstones})}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, term(), #data{}}.
handle_call(catch_up, _From, Data) ->
    {reply, ok, read_log(Data)};
handle_call({read_index, Read}, _From, Data) ->
    #data{index = Index} = Current = read_log(Data),
    {reply, Read(Index), Current};
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({holt, Ref, {_, Next}, Events}, #data{subscription = Ref} = Data) ->
    Handled = take_events(Events, Next, Data),
    case is_in_conflict(Handled) of
        true -> {noreply, Handled};
        false -> {noreply, read_later(unsubscribe(Handled))}
    end;
handle_info(read, #data{monitor = none} = Data) ->
    {noreply, attach(Data)};
handle_info(read, #data{subscription = none, place = Place} = Data) ->
    Read = read_log(Data),
    case Read#data.place =:= Place orelse is_in_conflict(Read) of
        true -> {noreply, subscribe(Read)};
        false -> {noreply, read_later(Read)}
    end;
handle_info({'DOWN', Monitor, process, _, _}, #data{monitor = Monitor} = Data) ->
    {noreply, attach(unsubscribe(Data#data{monitor = none}))};
handle_info(sweep, #data{map = Map, tombstones = Tombstones} = Data) ->
    Left = holt_store_map_tombstones:sweep(Map, Tombstones),
    {noreply, plan_sweep(Data#data{tombstones = Left, is_sweep_due = false})};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
%% This node may be the last that has a save, or that can put back the states which a new member has
%% hidden.
-spec terminate(term(), #data{}) -> ok.
terminate(Reason, #data{type = Type, map = Map} = Data) ->
    ok = holt_deadline:poll(fun() -> has_met_peers(Map) end, holt_deadline:new(?LEAVE_MS), ok),
    _ = read_log(Data),
    case Reason of
        shutdown ->
            holt_store_map_copies:await_heir(Map, holt_parts:name(Type, processes), ?HEIR_MS);
        _Crash ->
            ok
    end.

-spec has_met_peers(Map :: atom()) -> ok | again.
has_met_peers(Map) ->
    case [New || #{sight := connected, caught_up := false} = New <- holt_view:all(Map)] of
        [] -> ok;
        _ -> again
    end.

%%--------------------------------------------------------------------
%% Following the map

-spec attach(#data{}) -> #data{}.
attach(#data{map = Map} = Data) ->
    case {whereis(Map), holt_events_log:head(Map)} of
        {Root, {ok, Head}} when is_pid(Root) ->
            scan(subscribe(Data#data{monitor = monitor(process, Root), place = Head}));
        _ ->
            read_later(Data)
    end.

%% The log has the changes from before the subscription.
-spec subscribe(#data{}) -> #data{}.
subscribe(#data{map = Map} = Data) ->
    case holt_events:subscribe(Map, entries, all, #{initial => false}) of
        {invalid, _} -> read_later(Data);
        Ref -> read_log(Data#data{subscription = Ref})
    end.

-spec unsubscribe(#data{}) -> #data{}.
unsubscribe(#data{subscription = none} = Data) ->
    Data;
unsubscribe(#data{map = Map, subscription = Ref} = Data) ->
    _ = holt_events:unsubscribe(Map, Ref),
    Data#data{subscription = none}.

-spec read_later(#data{}) -> #data{}.
read_later(Data) ->
    _ = erlang:send_after(?READ_MS, self(), read),
    Data.

%% During a large merge the mailbox of a subscriber holds more changes than the log.
-spec is_in_conflict(#data{}) -> boolean().
is_in_conflict(#data{conflict_ms = none}) -> false;
is_in_conflict(#data{conflict_ms = Ms}) -> holt_deadline:left(Ms + ?SAME_MERGE_MS) > 0.

%% This process may have read some of these events from the log already.
-spec take_events([holt_events:event()], Next :: holt_events_log:place(), #data{}) -> #data{}.
take_events([#{type := missed}], _Next, Data) ->
    read_log(Data);
take_events(Events, Next, #data{place = Place} = Data) ->
    case length(Events) - (Next - Place) of
        _ when Next =< Place -> Data;
        Read when Read >= 0 -> handle_events(lists:nthtail(Read, Events), Next, Data);
        _ -> read_log(Data)
    end.

-spec read_log(#data{}) -> #data{}.
read_log(#data{map = Map, monitor = Monitor} = Data) ->
    case holt_events_log:head(Map) of
        {ok, Head} when Monitor =/= none -> read_log(Head, Data);
        _ -> Data
    end.

-spec read_log(Head :: holt_events_log:place(), #data{}) -> #data{}.
read_log(Head, #data{place = Place} = Data) when Place >= Head ->
    Data;
read_log(Head, #data{map = Map, place = Place} = Data) ->
    case holt_events_log:read(Map, Place) of
        none ->
            Data;
        {missed, Next} ->
            ok = report_overflow(Data),
            scan(Data#data{place = Next});
        {Changes, Next} ->
            Events = [holt_events_log:event(Map, Change) || Change <- Changes],
            read_log(Head, handle_events(Events, Next, Data))
    end.

%% The log also overflows in the first synchronization of a large map, which loses nothing.
-spec report_overflow(#data{}) -> ok.
report_overflow(#data{type = Type} = Data) ->
    case is_in_conflict(Data) andalso holt_log:may_say(Type, stalls) of
        true ->
            ?LOG_ERROR(
                "holt: entity type ~ts: more states were in conflict than the map's log holds; "
                "some discarded states are not counted, and for ids created during a netsplit the "
                "last save may stay",
                [holt_error:name(Type)],
                holt_log:meta(Type, #{})
            );
        false ->
            ok
    end.

-spec scan(#data{}) -> #data{}.
scan(#data{map = Map, index = Index} = Data) ->
    ok = holt_store_map_index:rebuild(Map, Index),
    plan_sweep(Data#data{tombstones = holt_store_map_tombstones:scan(Map)}).

-spec plan_sweep(#data{}) -> #data{}.
plan_sweep(#data{tombstones = Tombstones, is_sweep_due = IsDue} = Data) ->
    case IsDue orelse holt_store_map_tombstones:is_empty(Tombstones) of
        true ->
            Data;
        false ->
            _ = erlang:send_after(?SWEEP_MS, self(), sweep),
            Data#data{is_sweep_due = true}
    end.

-spec handle_events([holt_events:event()], Next :: holt_events_log:place(), #data{}) -> #data{}.
handle_events(Events, Next, Data) ->
    lists:foldl(fun handle_event/2, Data#data{place = Next}, Events).

-spec handle_event(holt_events:event(), #data{}) -> #data{}.
handle_event(#{type := put, key := {deleted, Key}}, #data{tombstones = Tombstones} = Data) ->
    plan_sweep(Data#data{tombstones = holt_store_map_tombstones:seen(Key, Tombstones)});
handle_event(#{type := put, key := {kept, Key}, value := [Entry]}, #data{map = Map} = Data) ->
    _ = holt_nif:delete(Map, {kept, Key}),
    _ = restore(Key, Entry, Data),
    Data;
handle_event(#{type := put, key := Key, value := {Token, Due, _}} = Event, Data) when
    is_binary(Key), is_integer(Token)
->
    ok = holt_store_map_index:put(Key, Due, Data#data.index),
    ok = holt_store_map_clock:observe(Data#data.map, Token),
    replaced(Key, maps:get(previous, Event, none), Token, Data);
handle_event(#{type := deleted, key := Key, previous := {Token, _, _}}, Data) when
    is_integer(Token)
->
    ok = holt_store_map_index:delete(Key, Data#data.index),
    %% This writes nothing if the delete has come with its tombstone.
    _ = holt_store_map_tombstones:add(Data#data.map, Key, Token),
    Data;
handle_event(_Event, Data) ->
    Data.

%%--------------------------------------------------------------------
%% Deciding

-spec replaced(holt_store:key(), Previous :: entry() | term(), holt_store:token(), #data{}) ->
    #data{}.
replaced(Key, {Old, _, _} = Previous, New, Data) when is_integer(Old) ->
    case {holt_store_map_token:outranks(Old, New), holt_store_map_token:is_independent(Old, New)} of
        {false, false} ->
            Data;
        {false, true} ->
            ok = discard(Key, Old, Data),
            Data#data{conflict_ms = holt_deadline:new(0)};
        {true, _} ->
            case restore(Key, Previous, Data) of
                restored -> ok = announce(Key, Previous, Data);
                unchanged -> ok
            end,
            Data#data{conflict_ms = holt_deadline:new(0)}
    end;
replaced(_Key, _Previous, _Token, Data) ->
    Data.

%% A save of the losing state may come between the read and the write, or right after. That is one
%% more change, which is decided in its turn.
-spec restore(holt_store:key(), entry() | term(), #data{}) -> restored | unchanged.
restore(Key, {Token, _, _} = Entry, #data{map = Map}) when is_integer(Token) ->
    case outranks_current(Map, Key, Token) of
        true ->
            _ = holt_store_map_clock:put(Map, Key, Entry),
            restored;
        false ->
            unchanged
    end;
restore(_Key, _Other, _Data) ->
    unchanged.

-spec outranks_current(Map :: atom(), holt_store:key(), holt_store:token()) -> boolean().
outranks_current(Map, Key, Token) ->
    case holt_read:entry(Map, Key) of
        {ok, {Current, _, _}} when is_integer(Current) ->
            holt_store_map_token:outranks(Token, Current) andalso
                not holt_store_map_tombstones:is_deleted(Map, Key, Token);
        _ ->
            false
    end.

%% A busy copy of the losing state may hide the restored entry from its own node every time. So the
%% entry also goes out under a key of its own, which the receivers delete. The list keeps it out of
%% the index.
-spec announce(holt_store:key(), entry(), #data{}) -> ok.
announce(Key, Entry, #data{map = Map}) ->
    _ = holt_store_map_clock:put(Map, {kept, Key}, [Entry]),
    ok.

-spec discard(holt_store:key(), holt_store:token(), #data{}) -> ok.
discard(Key, Token, #data{type = Type, map = Map}) ->
    case {holt_store_map_tombstones:is_deleted(Map, Key, Token), holt_entity_key:decode(Key)} of
        {false, {ok, Id}} ->
            ok = passivate(holt_nif:whereis(Type, Id)),
            report(Type, Id);
        _ ->
            ok
    end.

%% A copy of the discarded state cannot save, but would go on answering reads.
-spec passivate(pid() | term()) -> ok.
passivate(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    true = exit(Pid, {shutdown, fenced}),
    ok;
passivate(_) ->
    ok.

-spec report(module(), Id :: term()) -> ok.
report(Type, Id) ->
    ok = counters:add(holt_log:tally(Type), ?STATES_DISCARDED, 1),
    ok = holt_bell:tell(Type, [holt, entity, discard], #{count => 1}, #{id => Id}),
    case holt_log:may_say(Type, values) of
        true ->
            ?LOG_WARNING(
                "holt: entity ~ts ~ts was created twice, on nodes that were not connected; the "
                "state created first stays, and the changes to the other are discarded. Send a "
                "node no requests until it is ready",
                [holt_error:name(Type), holt_error:show(Id, 10)],
                holt_log:meta(Type, #{id => Id})
            );
        false ->
            ok
    end.
