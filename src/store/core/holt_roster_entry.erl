%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The entries of {@link holt_roster}, and their bytes.  Each says one thing about one member
%% and one kind of rows.
%%
%% ```
%%   1  Size:16  "$holt_hosts/" Kind  Actor:64  IsSettled:64              hosts
%%   1  Size:16  Kind                 Actor:64  Ring:64  Names            takes
%%   1  Size:16  "$holt_tasks/" Kind  Actor:64  0:64                      runs
%%   1  Size:16  "$holt_index/" Kind  Actor:64  Digest:64                 uses
%%   1  Size:16  "$holt_left"         Actor:64  0:64                      left
%% '''
%%
%% A <em>view</em> is what a member knew when it started a copy.  Either of two facts shows that
%% another member's entity has a different id:
%%
%% <ul>
%% <li>The member's registry had that entity's name.</li>
%% <li>Each of the two members was the first in line for its id, among the same members.</li>
%% </ul>
%%
%% So no member is trusted for being connected.  One that has lost this member counts as a script
%% does, even if this one has yet to notice.
-module(holt_roster_entry).

-export([view/3, sparing_peers/1, ring/1, may_take/2, takes/2, anonymous/1, encode/1, decode/1]).
-export([digest/1, valid_ms/0, kept_ms/0]).

-export_type([entry/0, view/0, standing/0, seen/0, digest/0]).

-define(FORMAT, 1).
-define(NO_RING, 0).
-define(ANY_VIEW, <<0:64, ?NO_RING:64>>).
-define(ALL_NAMES, 16#ffffffffffffffff).
-define(HOSTS, "$holt_hosts/").
-define(TASKS, "$holt_tasks/").
-define(INDEX, "$holt_index/").
-define(LEFT, "$holt_left").

-define(VALID_MS, 10000).
-define(KEPT_MS, 60000).

-type actor() :: holt_nif:actor().
-type kind() :: binary().
%% `Actor:64  Ring:64  [Peer:64 Version:64]...'.  Each active entity keeps one, so it is compact.
-type view() :: binary().
%% The view of a copy, and the change of the registry that has given it its name.
-type standing() :: {view(), holt_nif:seq()}.
%% Identifies a type's list of indexed fields.  It is 0 for no list, and on release 0.11.0.
-type digest() :: non_neg_integer().
%% `hosts': its cluster has active entities.
%% `takes': it takes rows in this view.  The actor 0 is a writer that is no member.
%% `runs': it runs tasks.  This actor is that of the type's supervisor, which a task's row names.
%% `uses': it has started the type with these indexed fields.  On one machine this entry is of an OS
%% process, and a look shows only the others, by their node names.
%% `left': it has stopped gracefully.
-type entry() ::
    {hosts, kind(), actor(), plain | settled}
    | {takes, kind() | any, actor() | 0, view()}
    | {runs, kind(), actor(), none}
    | {uses, kind(), actor() | 0 | (Node :: binary()), digest()}
    | {left, kind() | any, actor(), none}.
%% The entries in a table, each with its end on this node's clock.
-type seen() :: [{entry(), UntilMs :: integer()}].

%% @doc Returns the view of a member that has its peers' names up to these versions.  `Ring' is
%% `none' for a copy whose id has another member first in line.
-spec view(actor(), Ring :: pos_integer() | none, [{actor(), holt_nif:seq()}]) -> view().
view(Actor, none, Versions) ->
    <<Actor:64, ?NO_RING:64, (names(Versions))/binary>>;
view(Actor, Ring, Versions) ->
    <<Actor:64, Ring:64, (names(Versions))/binary>>.

%% @doc Returns a view that concerns no copy of the peers which this one lists.  It only shows that
%% its member uses the rows, and no copy may have it.
-spec sparing_peers(view()) -> view().
sparing_peers(<<Actor:64, _Ring:64, Names/binary>>) ->
    view(Actor, none, [{Peer, ?ALL_NAMES} || <<Peer:64, _Version:64>> <= Names]).

-spec names([{actor(), holt_nif:seq()}]) -> binary().
names(Versions) ->
    <<<<Peer:64, Version:64>> || {Peer, Version} <- Versions>>.

%% @doc Identifies the members among which ids are placed.
-spec ring([{actor(), Weight :: non_neg_integer()}]) -> pos_integer().
ring(Members) ->
    Takers = <<<<Actor:64, Weight:64>> || {Actor, Weight} <- lists:sort(Members), Weight > 0>>,
    <<Hash:64, _/binary>> = erlang:md5(Takers),
    Hash bor 1.

%% @doc Returns whether a member with this view may take the row of a copy.  A member's registry
%% lets it have only one copy at a time.
-spec may_take(view(), standing()) -> boolean().
may_take(<<Taker:64, ItsRing:64, Names/binary>>, {<<Actor:64, Ring:64, _/binary>>, Seq}) ->
    AreBothFirst = Ring =:= ItsRing andalso Ring =/= ?NO_RING,
    not (Taker =:= Actor orelse AreBothFirst orelse has_name(Names, Actor, Seq)).

-spec has_name(Names :: binary(), actor(), holt_nif:seq()) -> boolean().
has_name(<<Actor:64, Version:64, _/binary>>, Actor, Seq) -> Version >= Seq;
has_name(<<_:128, Others/binary>>, Actor, Seq) -> has_name(Others, Actor, Seq);
has_name(_None, _Actor, _Seq) -> false.

-spec takes(kind() | any, view()) -> entry().
takes(Kind, <<Actor:64, _/binary>> = View) ->
    {takes, Kind, Actor, View}.

%% @doc Returns the entry of a writer that may take any row of a kind.
-spec anonymous(kind() | any) -> entry().
anonymous(Kind) ->
    takes(Kind, ?ANY_VIEW).

%% @doc Takes sorted fields.  The result fits a signed integer of SQLite.
-spec digest([holt_entity_index:name()]) -> digest().
digest([]) ->
    0;
digest(Fields) ->
    <<Hash:63, _/bitstring>> = erlang:md5([[byte_size(Name), Name] || Name <- Fields]),
    Hash bor 1.

-spec encode(entry()) -> binary().
encode({hosts, Kind, Actor, plain}) -> encode(<<?HOSTS, Kind/binary>>, <<Actor:64, 0:64>>);
encode({hosts, Kind, Actor, settled}) -> encode(<<?HOSTS, Kind/binary>>, <<Actor:64, 1:64>>);
encode({takes, Kind, _Actor, View}) -> encode(Kind, View);
encode({runs, Kind, Actor, none}) -> encode(<<?TASKS, Kind/binary>>, <<Actor:64, 0:64>>);
encode({uses, Kind, Actor, Digest}) -> encode(<<?INDEX, Kind/binary>>, <<Actor:64, Digest:64>>);
encode({left, _Kind, Actor, none}) -> encode(<<?LEFT>>, <<Actor:64, 0:64>>).

-spec encode(Label :: binary(), Content :: binary()) -> binary().
encode(Label, Content) ->
    <<?FORMAT, (byte_size(Label)):16, Label/binary, Content/binary>>.

%% @doc Bytes in another format may concern any entity.
-spec decode(binary()) -> entry().
decode(<<?FORMAT, Size:16, Label:Size/binary, Actor:64, Detail:64, More/binary>>) ->
    case Label of
        <<?HOSTS, Kind/binary>> when Detail =:= 1 -> {hosts, Kind, Actor, settled};
        <<?HOSTS, Kind/binary>> -> {hosts, Kind, Actor, plain};
        <<?TASKS, Kind/binary>> -> {runs, Kind, Actor, none};
        <<?INDEX, Kind/binary>> -> {uses, Kind, Actor, Detail};
        <<?LEFT>> -> {left, any, Actor, none};
        Kind -> {takes, Kind, Actor, <<Actor:64, Detail:64, More/binary>>}
    end;
decode(_Unknown) ->
    anonymous(any).

%% @doc Returns for how long an entry is valid after its last write.
-spec valid_ms() -> pos_integer().
valid_ms() ->
    ?VALID_MS.

%% @doc Returns for how long after its end an entry is still seen.  A token that was last confirmed
%% before that time has to be checked.
-spec kept_ms() -> pos_integer().
kept_ms() ->
    ?KEPT_MS.
