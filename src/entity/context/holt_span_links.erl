%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how a handler's span relates to that of its sender.
%%
%% The sender's node and depth travel as two further headers, which propagators ignore.  A stored
%% cast may lack both.  The depth is the number of handlers between a trace's root and the sender,
%% so its limit ends a loop through any number of entities.
-module(holt_span_links).

-export([headers/1, is_local/1, relation/3]).

-export_type([relation/0]).

-define(NODE, <<"holt-node">>).
-define(DEPTH, <<"holt-depth">>).
-define(DEPTH_MAX, 16).

-type headers() :: [{binary(), binary()}].
-type relation() :: none | root | linked_root | {child, Depth :: pos_integer()}.

-spec headers(Depth :: non_neg_integer()) -> headers().
headers(Depth) ->
    [{?NODE, atom_to_binary(node())}, {?DEPTH, integer_to_binary(Depth)}].

-spec is_local(headers()) -> boolean().
is_local(Headers) ->
    lists:member({?NODE, atom_to_binary(node())}, Headers).

-spec relation(Callback :: atom(), SenderHasSpan :: boolean(), headers()) -> relation().
relation(handle_alarm, false, _Headers) ->
    root;
relation(_Callback, false, _Headers) ->
    none;
relation(Callback, true, Headers) ->
    Depth = binary_to_integer(proplists:get_value(?DEPTH, Headers, <<"0">>)),
    case Depth < depth_max(Callback) of
        true -> {child, Depth + 1};
        false -> linked_root
    end.

%% A call belongs in the trace that waits for it.  But calls too can loop, through tasks.
-spec depth_max(Callback :: atom()) -> pos_integer().
depth_max(handle_call) -> 2 * ?DEPTH_MAX;
depth_max(_Callback) -> ?DEPTH_MAX.
