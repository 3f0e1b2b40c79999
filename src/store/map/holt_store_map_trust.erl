%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Records for which keys this node's replica is known to have the last save, so that their
%% loads need not ask the peers ({@link holt_store_map_loads}).
%%
%% With placement by hash, only this node writes the keys that belong here while the members stay
%% the same.  So after each change {@link holt_entity_settling} catches up with all peers once, and
%% then trusts every key but those of <em>strays</em>: entities that run away from their first node.
%% No key is trusted until then, or without the table.
-module(holt_store_map_trust).

-export([table/1, new_table/1, reset/1, claim/1, is_current/2, settle/4, add_stray/2]).
-export([is_trusted/2, loaded/2, known_peers/1]).

-export_type([epoch/0]).

%% A stray's key stays until it is loaded here.  With more of them, no key is trusted.
-define(STRAYS_MAX, 1000000).

%% Stands for one view of the members.
-opaque epoch() :: reference().
-type peer() :: holt_store_map_peers:peer().

%% @doc Returns the name of a map's table, and of the process that owns it.
-spec table(Map :: atom()) -> atom().
table(Map) ->
    holt_atom:derive("holt.", Map, ".loads").

%% @doc The rows are `{view, Epoch, IsSettled, KnownPeers}', `{unclaimed, Epoch}' until a process
%% begins to settle, and `{Key}' for each stray.
-spec new_table(Table :: atom()) -> ok.
new_table(Table) ->
    Table = ets:new(Table, [named_table, public, {read_concurrency, true}]),
    ok.

%% @doc Ends all trust after a change of the members.
-spec reset(Map :: atom()) -> ok.
reset(Map) ->
    Table = table(Map),
    Epoch = make_ref(),
    Peers = lists:usort(known_peers(Table) ++ holt_store_map_peers:present(Map)),
    true = ets:delete_all_objects(Table),
    true = ets:insert(Table, [{view, Epoch, false, Peers}, {unclaimed, Epoch}]),
    ok.

%% @doc Returns the epoch to the first caller since a reset.
-spec claim(Map :: atom()) -> {ok, epoch()} | error.
claim(Map) ->
    Table = table(Map),
    try ets:member(Table, unclaimed) andalso ets:take(Table, unclaimed) of
        [{unclaimed, Epoch}] -> {ok, Epoch};
        _Claimed -> error
    catch
        error:badarg -> error
    end.

-spec is_current(Map :: atom(), epoch()) -> boolean().
is_current(Map, Epoch) ->
    element(1, view(table(Map))) =:= Epoch.

%% @doc Notes that this node has had all that these peers have, unless the epoch is over.  Without a
%% list of the strays, any key may be one.
-spec settle(Map :: atom(), epoch(), [peer()], Strays :: [holt_store:key()] | unknown) -> ok.
settle(Map, Epoch, Peers, Strays) ->
    Table = table(Map),
    true = ets:insert(Table, [{Key} || is_list(Strays), Key <- Strays]),
    Settled = {view, Epoch, is_list(Strays), Peers},
    _ = ets:select_replace(Table, [{{view, Epoch, '_', '_'}, [], [{const, Settled}]}]),
    ok.

-spec add_stray(Map :: atom(), holt_store:key()) -> ok.
add_stray(Map, Key) ->
    Table = table(Map),
    try
        _ = ets:info(Table, size) < ?STRAYS_MAX orelse reset(Map),
        true = ets:insert(Table, {Key}),
        ok
    catch
        error:badarg -> ok
    end.

%% A reset or a settling may come between the reads, so the view is read before and after the key.
-spec is_trusted(Table :: atom(), holt_store:key()) -> boolean().
is_trusted(Table, Key) ->
    try
        {_Epoch, IsSettled, _Peers} = View = view(Table),
        IsSettled andalso not ets:member(Table, Key) andalso view(Table) =:= View
    catch
        error:badarg -> false
    end.

%% @doc Notes that this node runs the entity, and has its last save.
-spec loaded(Table :: atom(), holt_store:key()) -> ok.
loaded(Table, Key) ->
    try ets:delete(Table, Key) of
        true -> ok
    catch
        error:badarg -> ok
    end.

%% @doc Returns the peers that may have had a save which this node lacks, even if they have gone.
-spec known_peers(Table :: atom()) -> [peer()].
known_peers(Table) ->
    element(3, view(Table)).

-spec view(Table :: atom()) -> {epoch() | none, IsSettled :: boolean(), [peer()]}.
view(Table) ->
    try ets:lookup(Table, view) of
        [{view, Epoch, IsSettled, Peers}] -> {Epoch, IsSettled, Peers};
        [] -> {none, false, []}
    catch
        error:badarg -> {none, false, []}
    end.
