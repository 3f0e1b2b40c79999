%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the children of a supervisor by the hashes of their names, and wakes the processes
%% that wait for a record to change.  There is one server per supervisor.
%%
%% The index is built at the first request, and then follows the change log.  A request reads the
%% log first.  Otherwise it is read once a second, or at once while a process waits.
-module(holt_reservations).

-behaviour(gen_server).

-export([holders/2, await_change/4]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2, code_change/3]).

-define(PAUSE_MS, 1000).
-define(BATCH, 256).

-record(data, {
    name :: atom(),
    %% Rows of `{Hash, Id}'.
    index :: ets:tid(),
    %% The next change to read.
    position = none :: non_neg_integer() | none,
    %% Each waiter has the monitor of its process, and the value that it knows.
    waiters = #{} :: #{Id :: term() => #{reference() => {gen_server:from(), binary()}}},
    is_pausing = false :: boolean()
}).

%% @doc Returns the children whose records list a name.
-spec holders(Name :: atom(), holt_child:name_hash()) -> [Id :: term()].
holders(Name, Hash) ->
    try
        gen_server:call(process_name(Name), {holders, Hash}, infinity)
    catch
        %% The supervisor is stopping.
        exit:_ -> []
    end.

%% @doc Returns when a child's record has another value or has ended, or after `Ms'.
-spec await_change(Name :: atom(), Id :: term(), Value :: binary(), non_neg_integer()) -> ok.
await_change(Name, Id, Value, Ms) ->
    try
        gen_server:call(process_name(Name), {await, Id, Value}, Ms)
    catch
        exit:_ -> ok
    end.

-spec process_name(Name :: atom()) -> atom().
process_name(Name) ->
    holt_atom:derive("holt.", Name, ".reserved").

%% @doc Starts the server.  That of a root that was killed may still be ending.
-spec start_link(holt_options:config()) -> gen_server:start_ret().
start_link(#{name := Name} = Config) ->
    case gen_server:start_link({local, process_name(Name)}, ?MODULE, Name, []) of
        {error, {already_started, Former}} when is_pid(Former) ->
            Monitor = monitor(process, Former),
            true = exit(Former, kill),
            receive
                {'DOWN', Monitor, process, Former, _} -> start_link(Config)
            end;
        Started ->
            Started
    end.

%% @private
-spec init(Name :: atom()) -> {ok, #data{}}.
init(Name) ->
    {ok, #data{name = Name, index = ets:new(?MODULE, [bag, private])}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) ->
    {reply, term(), #data{}} | {noreply, #data{}}.
handle_call({holders, Hash}, _From, Data) ->
    #data{index = Index} = Current = catch_up(Data),
    {reply, [Id || {_, Id} <- ets:lookup(Index, Hash)], Current};
handle_call({await, Id, Value}, {Pid, _} = From, Data) ->
    #data{waiters = Waiters} = Current = catch_up(Data),
    Monitor = monitor(process, Pid, [{tag, {waiter, Id}}]),
    Others = maps:get(Id, Waiters, #{}),
    {noreply, wake(Id, Current#data{waiters = Waiters#{Id => Others#{Monitor => {From, Value}}}})};
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info(holt_changes, #data{waiters = Waiters} = Data) when map_size(Waiters) > 0 ->
    {noreply, catch_up(Data)};
handle_info(holt_changes, #data{is_pausing = false} = Data) ->
    _ = erlang:send_after(?PAUSE_MS, self(), resume),
    {noreply, Data#data{is_pausing = true}};
handle_info(resume, Data) ->
    {noreply, catch_up(Data#data{is_pausing = false})};
handle_info({{waiter, Id}, Monitor, process, _, _}, #data{waiters = Waiters} = Data) ->
    {noreply, set_waiters(Id, maps:remove(Monitor, maps:get(Id, Waiters, #{})), Data)};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec code_change(term(), #data{}, term()) -> {ok, #data{}}.
code_change(_OldVersion, Data, _Extra) ->
    {ok, Data}.

%% Reads the changes that are in the log now.  Later ones must not keep a request waiting.
-spec catch_up(#data{}) -> #data{}.
catch_up(#data{position = none} = Data) ->
    rebuild(Data);
catch_up(#data{name = Name} = Data) ->
    case holt_nif:head(Name) of
        {invalid, _} -> Data;
        Head -> read(Head, Data)
    end.

-spec read(Head :: non_neg_integer(), #data{}) -> #data{}.
read(Head, #data{name = Name, position = Position} = Data) ->
    case holt_nif:changes(Name, Position, ?BATCH) of
        {invalid, _} ->
            Data;
        {missed, _Oldest, _Next} ->
            rebuild(Data);
        {Changes, Next} ->
            Applied = lists:foldl(fun apply_change/2, Data#data{position = Next}, Changes),
            case Next < Head of
                true -> read(Head, Applied);
                false -> expect_changes(Applied)
            end
    end.

%% The NIF announces further changes only to a reader that has reached the end of the log.
-spec expect_changes(#data{}) -> #data{}.
expect_changes(#data{name = Name, position = Position} = Data) ->
    case holt_nif:head(Name) of
        Position -> ok;
        _ -> erlang:send(self(), holt_changes)
    end,
    Data.

%% A record that changes during the scan is also in the log, which corrects the index.
-spec rebuild(#data{}) -> #data{}.
rebuild(#data{name = Name, index = Index, waiters = Waiters} = Data) ->
    _ = holt_nif:watch(Name),
    case holt_nif:head(Name) of
        {invalid, _} ->
            Data;
        Head ->
            true = ets:delete_all_objects(Index),
            Add = fun(Id, _Owner, Value, ok) -> update(Index, Id, [], hashes(Value)) end,
            _ = holt_child:fold(Name, Add, ok),
            lists:foldl(fun wake/2, Data#data{position = Head}, maps:keys(Waiters))
    end.

-spec apply_change(holt_nif:change(), #data{}) -> #data{}.
apply_change({unregistered, _Reason, Id, _Pid, Value, _Before}, #data{index = Index} = Data) ->
    ok = update(Index, Id, hashes(Value), []),
    wake(Id, Data);
apply_change({_Type, _Reason, Id, _Pid, Value, none}, #data{index = Index} = Data) ->
    ok = update(Index, Id, [], hashes(Value)),
    wake(Id, Data);
apply_change({_Type, _Reason, Id, _Pid, Value, {_, Before}}, #data{index = Index} = Data) ->
    case holt_child:has_same_names(Before, Value) of
        true -> ok;
        false -> ok = update(Index, Id, hashes(Before), hashes(Value))
    end,
    wake(Id, Data);
apply_change(_OfMember, Data) ->
    Data.

-spec update(ets:tid(), Id :: term(), Before :: Hashes, Hashes) -> ok when
    Hashes :: [holt_child:name_hash()].
update(Index, Id, Before, Hashes) ->
    lists:foreach(fun(Hash) -> ets:delete_object(Index, {Hash, Id}) end, Before -- Hashes),
    true = ets:insert(Index, [{Hash, Id} || Hash <- Hashes -- Before]),
    ok.

-spec hashes(Value :: binary()) -> [holt_child:name_hash()].
hashes(Value) ->
    try holt_child:decode(Value) of
        {_State, Child} -> holt_child:names(Child)
    catch
        %% A peer has written a malformed record.
        error:_ -> []
    end.

%% Answers the waiters of a child whose record is no longer the one that they know.
-spec wake(Id :: term(), #data{}) -> #data{}.
wake(Id, #data{name = Name, waiters = Waiters} = Data) when is_map_key(Id, Waiters) ->
    Record = holt_nif:child_get(Name, Id),
    Stays = fun
        (_Monitor, {_From, Value}) when element(2, Record) =:= Value ->
            true;
        (Monitor, {From, _Value}) ->
            true = demonitor(Monitor),
            ok = gen_server:reply(From, ok),
            false
    end,
    set_waiters(Id, maps:filter(Stays, map_get(Id, Waiters)), Data);
wake(_Id, Data) ->
    Data.

-spec set_waiters(Id :: term(), map(), #data{}) -> #data{}.
set_waiters(Id, Left, #data{waiters = Waiters} = Data) when map_size(Left) =:= 0 ->
    Data#data{waiters = maps:remove(Id, Waiters)};
set_waiters(Id, Left, #data{waiters = Waiters} = Data) ->
    Data#data{waiters = Waiters#{Id => Left}}.
