%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A map in its replica process.  Only the map with a registry's metadata has work there.
-module(holt_map_kind).

-behaviour(holt_kind).

-export([init/2, handle/2, follows/1]).

-spec init(ok | adopted, holt_options:config()) -> {ok, MetaOf :: atom()} | {error, term()}.
init(Opened, #{meta_of := Registry} = Config) ->
    case holt_meta:give(Opened, Config) of
        ok -> {ok, Registry};
        Error -> Error
    end.

-spec handle(holt_kind:event(), MetaOf :: atom()) -> {ok, atom()} | unknown.
handle({greeting, Member, Links}, Registry) when Registry =/= none ->
    {holt_meta:call(Registry, Member, Links), Registry};
handle(_Event, _Registry) ->
    unknown.

-spec follows(holt_options:config()) -> none | {module(), atom(), [term()]}.
follows(#{meta_of := none}) -> none;
follows(#{meta_of := Registry}) -> {holt_meta, members, [Registry]}.
