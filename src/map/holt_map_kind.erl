%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A map in its replica process.
-module(holt_map_kind).

-behaviour(holt_kind).

-include_lib("kernel/include/logger.hrl").

-export([init/2, handle/2, follows/1, holds/2]).
-export([note_start/0, started_ms/0, forget_start/1]).

%% The map, and the registry whose metadata it holds, or `none'.
-type state() :: {Map :: atom(), Registry :: atom()}.

-spec init(ok | adopted, holt_options:config()) -> {ok, state()} | {error, term()}.
init(Opened, #{name := Name, meta_of := Registry} = Config) ->
    case Registry of
        none -> note_start();
        _ -> holt_meta:note_start(Registry)
    end,
    ok = holt_first_copy:note_start(Name),
    case holt_meta:give(Opened, Config) of
        ok -> {ok, {Name, Registry}};
        Error -> Error
    end.

-spec handle(holt_kind:event(), state()) -> {ok, state()} | unknown.
handle({greeting, To, Links}, {_, Registry} = State) when Registry =/= none ->
    _ = holt_meta:call(Registry, To, Links),
    {ok, State};
handle({effect, {lost_guesses, Keys, Count}}, {Name, _} = State) ->
    _ = holt_log:may_say(Name, conflicts) andalso log_lost_guesses(Name, Keys, Count),
    {ok, State};
handle(_Event, _State) ->
    unknown.

-spec log_lost_guesses(Map :: atom(), Keys :: [term()], Count :: pos_integer()) -> ok.
log_lost_guesses(Name, Keys, Count) ->
    More = [io_lib:format("~b more", [Count - length(Keys)]) || Count > length(Keys)],
    ?LOG_WARNING(
        "holt: map ~ts keeps the cluster's values of keys that this node had read and then "
        "written before it met a peer: ~ts",
        [holt_log:instance(Name), lists:join(", ", [holt_error:show(K, 10) || K <- Keys] ++ More)],
        holt_log:meta(Name, #{})
    ).

-spec follows(holt_options:config()) -> none | {module(), atom(), [term()]}.
follows(#{meta_of := none}) -> none;
follows(#{meta_of := Registry}) -> {holt_meta, members, [Registry]}.

-spec holds(Map :: atom(), Condition :: atom()) -> boolean().
holds(Name, Condition) ->
    Condition =:= copied andalso holt_first_copy:is_complete(Name).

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
