%% SPDX-License-Identifier: Apache-2.0
%% @doc A {@link holt_context} that carries Logger metadata. Its options are the keys to carry.
%%
%% ```
%%   holt_entity:start_link(cart, Options#{context => [{holt_context_logger, [request_id]}]})
%% '''
-module(holt_context_logger).

-compile({parse_transform, holt_doc}).

-behaviour(holt_context).

-export([capture/1, restore/3, reset/2, remember/1]).

-export_type([restored/0]).

-opaque restored() :: {Keys :: [atom()], Own :: logger:metadata()}.

%% @private
-spec capture(Keys :: [atom()]) -> {ok, logger:metadata()} | none.
capture(Keys) ->
    case maps:with(Keys, metadata()) of
        Found when map_size(Found) > 0 -> {ok, Found};
        _Empty -> none
    end.

%% @private
-spec restore(logger:metadata(), Handler :: term(), Options :: term()) -> restored().
restore(Carried, _Handler, _Options) ->
    Restored = remember(maps:keys(Carried)),
    ok = logger:update_process_metadata(Carried),
    Restored.

%% @private
%% Returns what reset/2 needs to undo a change of these keys.
-spec remember(Keys :: [atom()]) -> restored().
remember(Keys) ->
    {Keys, maps:with(Keys, metadata())}.

%% @private
%% What the handler has set under other keys stays.
-spec reset(restored(), Result :: term()) -> ok.
reset({Keys, Own}, _Result) ->
    logger:set_process_metadata(maps:merge(maps:without(Keys, metadata()), Own)).

-spec metadata() -> logger:metadata().
metadata() ->
    case logger:get_process_metadata() of
        undefined -> #{};
        Metadata -> Metadata
    end.
