%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A map in its replica process.
-module(holt_map_kind).

-behaviour(holt_kind).

-export([init/2, handle/2, follows/1]).

-type state() :: {Name :: atom(), MetaOf :: atom()}.

-spec init(ok | adopted, holt_options:config()) -> {ok, state()} | {error, term()}.
init(Opened, #{name := Name, meta_of := Registry} = Config) ->
    case holt_meta:give(Opened, Config) of
        ok -> {ok, {Name, Registry}};
        Error -> Error
    end.

-spec handle(holt_kind:event(), state()) -> {ok, state()} | unknown.
handle(Event, {Name, MetaOf} = State) ->
    _ = [holt_meta:call(MetaOf, To, Links) || MetaOf =/= none, {greeting, To, Links} <- [Event]],
    holt_legacy:handle(Event, Name, State).

-spec follows(holt_options:config()) -> none | {module(), atom(), [term()]}.
follows(#{meta_of := none}) -> none;
follows(#{meta_of := Registry}) -> {holt_meta, members, [Registry]}.
