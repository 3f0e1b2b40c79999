%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out which entities in the map can be loaded without asking the peers
%% ({@link holt_store_map_trust}).  It only saves work, so no activation waits for it.
-module(holt_entity_settling).

-export([reset/1, start/2, note_start/2]).

-define(STEP_MS, 30000).
-define(RETRY_MS, 500).

-type config() :: holt_entity_config:config().
%% Waits until a peer knows this member's weight, and this node has the peer's names since.
-type await_names() :: fun((node(), Ms :: pos_integer()) -> ok | late).

%% @doc Ends all trust after a change of the members, before any entity starts.
-spec reset(config()) -> ok.
reset(#{store := Store}) ->
    case holt_entity_store:map(Store) of
        none -> ok;
        Map -> holt_store_map_trust:reset(Map)
    end.

%% @doc Begins with the first activation since, so an idle type costs nothing.  The process that it
%% spawns gives up after the next change.
-spec start(config(), await_names()) -> ok.
start(#{store := Store} = Config, AwaitNames) ->
    Map = holt_entity_store:map(Store),
    case Map =/= none andalso holt_store_map_trust:claim(Map) of
        {ok, Epoch} ->
            _ = spawn(fun() -> keep_trying(Config, AwaitNames, Map, Epoch) end),
            ok;
        _NoMapOrBegun ->
            ok
    end.

-spec keep_trying(config(), await_names(), Map :: atom(), holt_store_map_trust:epoch()) -> ok.
keep_trying(Config, AwaitNames, Map, Epoch) ->
    try
        _ = holt_store_map_trust:is_current(Map, Epoch) andalso
            settle(Config, AwaitNames, Map, Epoch),
        ok
    catch
        _:_PeerIsLateOrHasGone ->
            ok = timer:sleep(?RETRY_MS),
            keep_trying(Config, AwaitNames, Map, Epoch)
    end.

%% A stray whose name has gone before the search has saved before it too.  So the writes come last.
-spec settle(config(), await_names(), Map :: atom(), holt_store_map_trust:epoch()) -> ok.
settle(#{supervisor := Sup} = Config, AwaitNames, Map, Epoch) ->
    Nodes = [
        Node
     || {{_, Node}, Actor, _Weight, _Said} <- holt_nif:children_members(Sup),
        Node =/= node(),
        holt_actor:can_host(Actor)
    ],
    %% The map may have yet to meet a member.  It also outlives the supervisor of a node that stops,
    %% and its loss changes no view.
    {Peers, []} = holt_store_map_peers:by_reach(Map),
    true = lists:usort(Nodes) =:= lists:usort([Node || {_Actor, {_, Node}} <- Peers]),
    Strays = strays(Config, Nodes, AwaitNames),
    _ = [ok = holt_store_map_peers:catch_up(Map, Peer, ?STEP_MS) || Peer <- Peers],
    holt_store_map_trust:settle(Map, Epoch, Peers, Strays).

%% A deploy may change the placement, so the peers are asked for theirs.
-spec strays(config(), [node()], await_names()) -> [holt_store:key()] | unknown.
strays(#{supervisor := Sup} = Config, Nodes, AwaitNames) ->
    case is_by_hash(Config) andalso lists:all(fun is_by_hash/1, peer_configs(Config, Nodes)) of
        true ->
            _ = [ok = AwaitNames(Node, ?STEP_MS) || Node <- Nodes],
            holt_entity_names:fold(Config, fun(Id, Pid, Keys) -> add(Sup, Id, Pid, Keys) end, []);
        false ->
            unknown
    end.

%% Raises unless every peer answers.
-spec peer_configs(config(), [node()]) -> [config() | holt_nif:invalid()].
peer_configs(#{name := Type}, Nodes) ->
    Answers = holt_remote:multicall(Nodes, holt_entity_config, find, [Type], ?STEP_MS),
    lists:map(fun({_Node, {ok, Config}}) -> Config end, Answers).

-spec is_by_hash(config() | term()) -> boolean().
is_by_hash(#{placement := hash}) -> true;
is_by_hash(_OtherOrStopped) -> false.

-spec add(Supervisor :: atom(), Id :: term(), pid(), Keys) -> Keys when Keys :: [holt_store:key()].
add(Sup, Id, Pid, Keys) ->
    case node(Pid) =/= node() andalso holt_nif:child_line(Sup, Id, 1) =:= [{Sup, node()}] of
        true -> [holt_entity_key:encode(Id) | Keys];
        false -> Keys
    end.

%% @doc Announces an entity that starts here although other members come first for it, as when they
%% seem to have frozen.
-spec note_start(config(), Id :: term()) -> ok.
note_start(#{placement := hash, supervisor := Sup, store := Store}, Id) ->
    Map = holt_entity_store:map(Store),
    case [Node || Map =/= none, {_, Node} <- members_before(Sup, Id)] of
        [] -> ok;
        Nodes -> holt_store_map_loads:announce_stray(Map, holt_entity_key:encode(Id), Nodes)
    end;
note_start(_OtherPlacement, _Id) ->
    ok.

-spec members_before(Supervisor :: atom(), Id :: term()) -> [holt_nif:member()].
members_before(Sup, Id) ->
    case holt_nif:child_line(Sup, Id, length(nodes(connected)) + 1) of
        {invalid, _} -> [];
        Line -> lists:takewhile(fun({_, Node}) -> Node =/= node() end, Line)
    end.
