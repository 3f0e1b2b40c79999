%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which of a type's indexed fields all of its rows have.
%%
%% A table has a <em>field mark</em> for each kind.  A node removes the fields that it lacks before
%% it takes a row.  A field that is not in the mark gets there by a `reindex', or while the kind has
%% no rows.  Each field has a state:
%%
%% ```
%%   0  assumed    it is in the kind's first list, and some rows may be from before the index
%%   1  trusted    it is in that list, and every row with a state has been found to have fields
%%   2  complete   every row has it
%%   3  pending    a `reindex' has begun, and no node has removed it since
%% '''
%%
%% The ticket of a pending field tells it from one that was removed, and begun again by a later
%% `reindex'.  A node of 0.11.0 keeps no field mark, and counts as having the first list.
%%
%% The mark is stored among those of {@link holt_type_mark}, as if of the kind `$holt_fields/Kind'.
%% Its first byte is no format of theirs, so 0.11.0 passes over it.
%%
%% ```
%%   0  1  { State:8  Ticket:64  NameSize:8  Name }
%% '''
-module(holt_field_mark).

-export([key/1, encode/1, decode/1, at_start/3, keep_for/2, keep_for_all/2, copied/2]).
-export([complete/1, is_assumed/1, verified/2, begin_reindex/3, pending/1, end_reindex/2]).

-export_type([mark/0, list_of_node/0, tickets/0]).

-define(HEADER, 0, 1).

-type name() :: holt_entity_index:name().
-type ticket() :: non_neg_integer().
-type state() :: assumed | trusted | complete | {pending, ticket()}.
-type mark() :: #{name() => state()}.
-type tickets() :: #{name() => ticket()}.
%% `first': the node has an index, and declares no fields.
-type list_of_node() :: [name()] | first.

-spec key(Kind :: binary()) -> binary().
key(Kind) ->
    <<"$holt_fields/", Kind/binary>>.

-spec encode(mark()) -> binary().
encode(Mark) ->
    Entries = [
        <<(encode_state(State))/binary, (byte_size(Name)), Name/binary>>
     || {Name, State} <- lists:sort(maps:to_list(Mark))
    ],
    iolist_to_binary([<<?HEADER>> | Entries]).

-spec encode_state(state()) -> <<_:72>>.
encode_state(assumed) -> <<0, 0:64>>;
encode_state(trusted) -> <<1, 0:64>>;
encode_state(complete) -> <<2, 0:64>>;
encode_state({pending, Ticket}) -> <<3, Ticket:64>>.

%% @doc A mark that is damaged, or of a later format, has no fields.
-spec decode(binary()) -> mark().
decode(<<?HEADER, Entries/binary>>) -> decode(Entries, #{});
decode(_Other) -> #{}.

-spec decode(binary(), mark()) -> mark().
decode(<<>>, Mark) ->
    Mark;
decode(<<Code, Ticket:64, Size, Name:Size/binary, Rest/binary>>, Mark) when Code =< 3 ->
    decode(Rest, Mark#{Name => element(Code + 1, {assumed, trusted, complete, {pending, Ticket}})});
decode(_Damaged, _Mark) ->
    #{}.

%% @doc Returns the mark that a node with these fields leaves.  `is_tagged' is false once 0.11.0 has
%% run the kind, and may have stored rows that lack later fields, or any.
-spec at_start(mark() | none, [name()], #{has_rows := boolean(), is_tagged := boolean()}) -> mark().
at_start(none, Fields, #{has_rows := true}) ->
    maps:from_keys(Fields, assumed);
at_start(none, Fields, #{has_rows := false}) ->
    maps:from_keys(Fields, trusted);
at_start(Mark, Fields, #{has_rows := true, is_tagged := true}) ->
    keep_for(Fields, Mark);
at_start(Mark, Fields, #{has_rows := true, is_tagged := false}) ->
    maps:from_keys(first(keep_for(Fields, Mark)), assumed);
at_start(Mark, Fields, #{has_rows := false}) ->
    copied(Mark, Fields).

%% @doc Removes the fields that a node lacks.
-spec keep_for(list_of_node(), mark()) -> mark().
keep_for(first, Mark) -> maps:with(first(Mark), Mark);
keep_for(Fields, Mark) -> maps:with(Fields, Mark).

-spec keep_for_all([list_of_node()], mark()) -> mark().
keep_for_all(Lists, Mark) ->
    lists:foldl(fun keep_for/2, Mark, Lists).

-spec first(mark()) -> [name()].
first(Mark) ->
    with_states([assumed, trusted], Mark).

%% @doc Returns the mark of a table whose rows all come from a node with these fields.
-spec copied(Earlier :: mark() | none, [name()]) -> mark().
copied(none, Fields) ->
    maps:from_keys(Fields, trusted);
copied(Earlier, Fields) ->
    First = first(keep_for(Fields, Earlier)),
    maps:merge(maps:from_keys(Fields, complete), maps:from_keys(First, trusted)).

%% @doc Returns the fields that a query may name.
-spec complete(mark()) -> [name()].
complete(Mark) ->
    with_states([trusted, complete], Mark).

-spec is_assumed(mark()) -> boolean().
is_assumed(Mark) ->
    with_states([assumed], Mark) =/= [].

%% @doc Settles the assumed fields, by whether every row with a state has fields.
-spec verified(AreAllIndexed :: boolean(), mark()) -> mark().
verified(true, Mark) -> maps:merge(Mark, maps:from_keys(with_states([assumed], Mark), trusted));
verified(false, Mark) -> maps:without(with_states([assumed], Mark), Mark).

%% @doc A field that is already pending keeps its ticket, so that two runs do not undo each other.
-spec begin_reindex([name()], ticket(), mark()) -> mark().
begin_reindex(Fields, Ticket, Mark) ->
    maps:merge(maps:from_keys(Fields, {pending, Ticket}), Mark).

-spec pending(mark()) -> tickets().
pending(Mark) ->
    maps:from_list([{Name, Ticket} || {Name, {pending, Ticket}} <- maps:to_list(Mark)]).

%% @doc Completes the fields that are still pending with these tickets.
-spec end_reindex(tickets(), mark()) -> mark().
end_reindex(Tickets, Mark) ->
    End = fun
        (Name, {pending, Ticket}) when map_get(Name, Tickets) =:= Ticket -> complete;
        (_Name, State) -> State
    end,
    maps:map(End, Mark).

-spec with_states([state()], mark()) -> [name()].
with_states(States, Mark) ->
    [Name || {Name, State} <- maps:to_list(Mark), lists:member(State, States)].
