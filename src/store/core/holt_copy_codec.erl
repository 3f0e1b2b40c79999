%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The stored form of a mark ({@link holt_copy_plan}), which is its external term.
%%
%% A mark of any other shape is refused, and keeps its type closed.  So a later release changes the
%% format by changing the shape.
-module(holt_copy_codec).

-export([encode/1, decode/1]).

-define(PHASES, [clearing, incomplete, verified, copied, closing, closed, moved, reopened]).

-type decoded() :: {ok, holt_copy_plan:mark()} | {error, invalid_mark}.

%% @doc Gives the same bytes on each OTP release, since PostgreSQL compares them.
-spec encode(holt_copy_plan:mark()) -> binary().
encode(Mark) ->
    term_to_binary(Mark, [{minor_version, 2}]).

-spec decode(Stored :: term()) -> decoded().
decode(Stored) ->
    try
        check(binary_to_term(Stored))
    catch
        error:badarg -> {error, invalid_mark}
    end.

-spec check(term()) -> decoded().
check({Phase, {Id, Node, Types}} = Mark) when is_binary(Id), length(Types) > 0 ->
    case lists:member(Phase, ?PHASES) andalso lists:all(fun erlang:is_atom/1, [Node | Types]) of
        true -> {ok, Mark};
        false -> {error, invalid_mark}
    end;
check(none) ->
    {ok, none};
check(_Other) ->
    {error, invalid_mark}.
