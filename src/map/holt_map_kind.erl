%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A map in its replica process.
-module(holt_map_kind).

-behaviour(holt_kind).

-export([init/2, handle/2, follows/1]).
-export([note_start/0, started_ms/0, forget_start/1]).

%% The registry whose metadata the map holds, or `none'.
-type state() :: atom().

-spec init(ok | adopted, holt_options:config()) -> {ok, state()} | {error, term()}.
init(Opened, #{meta_of := Registry} = Config) ->
    case Registry of
        none -> note_start();
        _ -> holt_meta:note_start(Registry)
    end,
    case holt_meta:give(Opened, Config) of
        ok -> {ok, Registry};
        Error -> Error
    end.

-spec handle(holt_kind:event(), state()) -> {ok, state()} | unknown.
handle({greeting, To, Links}, Registry) when Registry =/= none ->
    _ = holt_meta:call(Registry, To, Links),
    {ok, Registry};
handle(_Event, _Registry) ->
    unknown.

-spec follows(holt_options:config()) -> none | {module(), atom(), [term()]}.
follows(#{meta_of := none}) -> none;
follows(#{meta_of := Registry}) -> {holt_meta, members, [Registry]}.

-spec note_start() -> ok.
note_start() ->
    holt_node_facts:put(map_started_ms, holt_deadline:new(0)).

%% @doc Returns when a user's map last started on this node, unless that has been forgotten.
-spec started_ms() -> integer() | none.
started_ms() ->
    holt_node_facts:get(map_started_ms).

%% @doc Forgets this start, but not a later one.
-spec forget_start(StartedMs :: integer()) -> ok.
forget_start(StartedMs) ->
    holt_node_facts:forget(map_started_ms, StartedMs).
