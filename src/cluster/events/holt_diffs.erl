%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The process that calls `on_diffs' of a map with its changes.
%%
%% It is a subscriber like others ({@link holt_events}), so that a function which takes its time
%% holds up nobody.  It is told of each change in order, but one that is too slow has missed some;
%% so this process has a copy of what the function was told, and finds out by comparing:
%%
%% ```
%%   put, deleted  --> the copy, and a diff if that changes it
%%   missed        --> the copy compared with the map; what has been read is ahead of the events
%%                     that are still under way, so of their keys that counts which is there now
%% '''
-module(holt_diffs).

-behaviour(gen_server).

%% API
-export([start_link/1]).
%% gen_server callbacks
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2]).
-export([code_change/3]).

-export_type([diff/0]).

-type diff() :: {put, Key :: term(), Value :: term()} | {delete, Key :: term()}.

%% Diffs in a call, at most, where many are found at once.
-define(DIFFS_MAX, 500).

-record(data, {
    name :: atom(),
    on_diffs :: holt_options:on_diffs(),
    %% {Key, Value}
    copy :: ets:table(),
    ref = undefined :: undefined | reference(),
    %% The place in the log up to which the copy is ahead of the events.
    ahead = 0 :: holt_events_log:place()
}).

%% @doc Start the process for a map.
-spec start_link(holt_options:config()) -> {ok, pid()} | ignore | {error, term()}.
start_link(Config) ->
    gen_server:start_link(?MODULE, Config, []).

%%--------------------------------------------------------------------
%% gen_server callbacks

%% @private
-spec init(holt_options:config()) -> {ok, #data{}, {continue, subscribe}}.
init(#{name := Name, on_diffs := OnDiffs}) ->
    Data = #data{
        name = Name,
        on_diffs = OnDiffs,
        copy = ets:new(?MODULE, [private])
    },
    {ok, Data, {continue, subscribe}}.

%% @private
-spec handle_continue(subscribe, #data{}) -> {noreply, #data{}} | {stop, normal, #data{}}.
handle_continue(subscribe, #data{name = Name} = Data) ->
    case holt_events:subscribe(Name, entries, all, #{}) of
        {invalid, _} -> {stop, normal, Data};
        Ref -> {noreply, Data#data{ref = Ref}}
    end.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, term(), #data{}}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec code_change(term(), State, term()) -> {ok, State}.
code_change(_OldVersion, State, _Extra) ->
    {ok, State}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({holt, Ref, _Token, [#{type := missed}]}, #data{ref = Ref} = Data) ->
    {noreply, read_on(compare(Data))};
handle_info({holt, Ref, {_, Next}, Events}, #data{ref = Ref, ahead = Ahead} = Data) when
    Next - length(Events) < Ahead
->
    Keys = lists:uniq([Key || #{key := Key} <- Events]),
    Diffs = lists:append([look(Key, Data) || Key <- Keys]),
    {noreply, read_on(tell(Diffs, Data))};
handle_info({holt, Ref, _Token, Events}, #data{ref = Ref} = Data) ->
    {noreply, tell(lists:append([take(Event, Data) || Event <- Events]), Data)};
handle_info(_Message, Data) ->
    {noreply, Data}.

%%--------------------------------------------------------------------
%% Internal

-spec tell([diff()], #data{}) -> #data{}.
tell([], Data) ->
    Data;
tell(Diffs, #data{name = Name, on_diffs = {Module, Function, Arguments}} = Data) ->
    ok = holt_callback:call({Module, Function}, Arguments ++ [Diffs], Name),
    Data;
tell(Diffs, #data{name = Name, on_diffs = Fun} = Data) ->
    ok = holt_callback:call(Fun, [Diffs], Name),
    Data.

-spec take(holt_events:event(), #data{}) -> [diff()].
take(#{type := put, key := Key, value := Value}, Data) -> change(Key, {ok, Value}, Data);
take(#{type := deleted, key := Key}, Data) -> change(Key, error, Data).

%% What is there now.
-spec look(term(), #data{}) -> [diff()].
look(Key, #data{name = Name} = Data) ->
    case holt_read:entry(Name, Key) of
        {invalid, _} -> [];
        Entry -> change(Key, Entry, Data)
    end.

%% Nobody is told what he knows.
-spec change(term(), {ok, term()} | error, #data{}) -> [diff()].
change(Key, Entry, #data{copy = Copy}) ->
    case {Entry, ets:lookup(Copy, Key)} of
        {{ok, Value}, [{_, Value}]} ->
            [];
        {{ok, Value}, _} ->
            true = ets:insert(Copy, {Key, Value}),
            [{put, Key, Value}];
        {error, []} ->
            [];
        {error, _} ->
            true = ets:delete(Copy, Key),
            [{delete, Key}]
    end.

%% All that the log has by now has been read.
-spec read_on(#data{}) -> #data{}.
read_on(#data{name = Name} = Data) ->
    case holt_events_log:head(Name) of
        {ok, Head} -> Data#data{ahead = Head};
        {error, no_instance} -> Data
    end.

%% What is gone, then what is there; told whenever that is enough for a call.
-spec compare(#data{}) -> #data{}.
compare(#data{name = Name, copy = Copy} = Data) ->
    Gone = ets:foldl(
        fun({Key, _}, Keys) ->
            case holt_read:entry(Name, Key) of
                error -> [Key | Keys];
                _ -> Keys
            end
        end,
        [],
        Copy
    ),
    Told = lists:foldl(fun(Key, Acc) -> compare(Key, error, Acc) end, {0, [], Data}, Gone),
    Fold = fun({Key, Value}, Acc) -> compare(Key, {ok, Value}, Acc) end,
    case holt_read:fold_pairs(Name, Fold, Told) of
        {ok, {_, Diffs, Compared}} -> tell(lists:reverse(Diffs), Compared);
        {invalid, _} -> Data
    end.

-spec compare(term(), {ok, term()} | error, Acc) -> Acc when
    Acc :: {Count :: non_neg_integer(), Reversed :: [diff()], #data{}}.
compare(Key, Entry, {?DIFFS_MAX, Diffs, Data}) ->
    compare(Key, Entry, {0, [], tell(lists:reverse(Diffs), Data)});
compare(Key, Entry, {Count, Diffs, Data}) ->
    case change(Key, Entry, Data) of
        [] -> {Count, Diffs, Data};
        [Diff] -> {Count + 1, [Diff | Diffs], Data}
    end.
