%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the last failure of the entities that have most recently failed on this node, for the
%% dashboard.  An entity has one entry, so a crash loop pushes no other out.
-module(holt_entity_failures).

-export([new_table/0, note/3, last/1]).

%% The table grows to twice this size, and is then cut back.
-define(KEPT, 250).
-define(REASON_BYTES_MAX, 32768).
%% These errors quote whichever value the code had at hand.
-define(IS_QUOTING(Error),
    (Error =:= badmatch orelse Error =:= case_clause orelse Error =:= with_clause orelse
        Error =:= else_clause orelse Error =:= try_clause orelse Error =:= badmap orelse
        Error =:= badrecord orelse Error =:= badfun orelse Error =:= badarity orelse
        Error =:= bad_generator)
).

-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    ok.

%% @doc Records a failure that {@link holt_entity_redaction} has redacted.
-spec note(module(), Id :: term(), Why :: term()) -> ok.
note(Type, Id, Why) ->
    Order = erlang:unique_integer([monotonic]),
    Shown =
        case holt_entity_code:is_defined(Type, format_status, 1) of
            true -> without_state(Why);
            false -> Why
        end,
    Entry = {{Type, Id}, Order, os:system_time(millisecond), encode(Shown)},
    try
        true = ets:insert(?MODULE, Entry),
        trim(ets:info(?MODULE, size))
    catch
        %% An entity may outlive the application.
        error:badarg -> ok
    end.

%% As a term, a reason could keep a much larger binary alive.
-spec encode(Why :: term()) -> binary().
encode(Why) ->
    case erlang:external_size(Why) > ?REASON_BYTES_MAX of
        true -> term_to_binary(holt_entity_redaction:without_data(Why));
        false -> term_to_binary(Why)
    end.

%% Several entities may trim at once.  Each removes only what is older than the entries it keeps.
-spec trim(Size :: non_neg_integer() | undefined) -> ok.
trim(Size) when Size =< 2 * ?KEPT ->
    ok;
trim(_Size) ->
    Head = {'_', '$1', '_', '_'},
    Latest = lists:reverse(lists:sort(ets:select(?MODULE, [{Head, [], ['$1']}]))),
    Oldest = lists:last(lists:sublist(Latest, ?KEPT)),
    _ = ets:select_delete(?MODULE, [{Head, [{'<', '$1', Oldest}], [true]}]),
    ok.

-spec last(holt_stored_casts:address()) -> {UnixMs :: integer(), Why :: term()} | none.
last(Entity) ->
    case ets:lookup(?MODULE, Entity) of
        [{_, _, At, Why}] -> {At, binary_to_term(Why)};
        [] -> none
    end.

%% Returns a failure without the places where a state gets into it by accident: arguments, a
%% callback's result, maps, and a value that did not match.  A `format_status/1' that hides nothing
%% has left them in.
-spec without_state(term()) -> term().
without_state({bad_return, Callback, Value}) ->
    {bad_return, Callback, quoted(Value)};
without_state({badkey, Key, Value}) ->
    {badkey, Key, quoted(Value)};
without_state({Error, Value}) when ?IS_QUOTING(Error) ->
    {Error, quoted(Value)};
without_state({Module, Function, Arguments, Location}) when
    is_atom(Module), is_atom(Function), length(Arguments) >= 0, length(Location) >= 0
->
    {Module, Function, length(Arguments), without_state(Location)};
without_state(Tuple) when is_tuple(Tuple) ->
    list_to_tuple(without_state(tuple_to_list(Tuple)));
without_state([{error_info, _} | Location]) ->
    without_state(Location);
without_state([Head | Tail]) ->
    [without_state(Head) | without_state(Tail)];
without_state(#{'__exception__' := true} = Exception) ->
    Quoted = maps:map(fun(_, Value) -> quoted(Value) end, maps:with([term, value], Exception)),
    maps:merge(Exception, Quoted);
without_state(#{}) ->
    hidden;
without_state(Other) ->
    Other.

-spec quoted(term()) -> term().
quoted({error, Reason}) -> {error, without_state(Reason)};
quoted(Plain) when Plain =:= nil; Plain =:= undefined; Plain =:= ok; Plain =:= error -> Plain;
quoted(_Value) -> hidden.
