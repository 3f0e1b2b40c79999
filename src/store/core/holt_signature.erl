%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides from the signatures in a table whether a copy of an entity may have lost its token.
%%
%% A token is lost only by a <em>takeover</em>: another copy loads the row, or creates it.  That
%% copy goes on only once the table has its signature, valid until after the takeover.  So a token
%% is still good if it was confirmed after every signature that may concern it had ended.
%%
%% A signature states what its member knew when it started the copy.  Either of two facts shows that
%% another member's entity has a different id:
%%
%% <ul>
%% <li>The signer's registry had that entity's name.</li>
%% <li>Each of the two members was the first in line for its id, among the same members.</li>
%% </ul>
%%
%% So no member is trusted for being connected.  One that has lost this member counts as a script
%% does, even if this one has yet to notice.
%%
%% ```
%%   1  KindSize:16  Kind  Actor:64  Ring:64  [Peer:64 Version:64]...
%% '''
-module(holt_signature).

-export([new/4, anonymous/1, ring/1, kind/1, doubt_until/3]).
-export([farewell/1, signers/3, task_mark/2, is_task_kind/1, task_hosts/3]).
-export([announcement/2, hosts/1]).
-export([valid_ms/0, kept_ms/0]).

-export_type([signature/0, standing/0, seen/0]).

-define(FORMAT, 1).
-define(NO_RING, 0).
-define(ANONYMOUS, 0).
-define(FAREWELL, <<"$holt_left">>).
-define(TASKS, "$holt_tasks/").
-define(HOSTS, "$holt_hosts/").
-define(SIGNATURE(Kind, Actor, Ring, Names),
    <<?FORMAT, Size:16, Kind:Size/binary, Actor:64, Ring:64, Names/binary>>
).

%% An announcement is a signature, so this is at least holt_occupancy:valid_ms/0.
-define(VALID_MS, 10000).
-define(KEPT_MS, 60000).

-type signature() :: binary().
%% A copy's signature, and the change of the registry that has given it its name.
-type standing() :: {signature(), holt_nif:seq()}.
%% The signatures in the table, each with its end on this node's clock.
-type seen() :: [{signature(), UntilMs :: integer()}].

%% @doc Returns the signature of a member that has its peers' names up to these versions.  `Ring'
%% is `none' for a copy whose id has another member first in line.
-spec new(Kind :: binary(), Actor, Ring :: pos_integer() | none, [{Actor, holt_nif:seq()}]) ->
    signature()
when
    Actor :: non_neg_integer().
new(Kind, Actor, none, Versions) ->
    encode(Kind, Actor, ?NO_RING, Versions);
new(Kind, Actor, Ring, Versions) ->
    encode(Kind, Actor, Ring, Versions).

-spec encode(binary(), non_neg_integer(), non_neg_integer(), [tuple()]) -> signature().
encode(Kind, Actor, Ring, Versions) ->
    Size = byte_size(Kind),
    Names = <<<<Peer:64, Version:64>> || {Peer, Version} <- Versions>>,
    ?SIGNATURE(Kind, Actor, Ring, Names).

%% @doc Returns the signature of a writer that may take any row of a kind.
-spec anonymous(Kind :: binary()) -> signature().
anonymous(Kind) ->
    new(Kind, ?ANONYMOUS, none, []).

%% @doc Returns the signature by which a member shows that it has stopped gracefully.  No entity has
%% its kind, so it casts doubt on no token.
-spec farewell(holt_nif:actor()) -> signature().
farewell(Actor) ->
    new(?FAREWELL, Actor, none, []).

%% @doc Returns the members that have signed for a kind in the last minute, and have no farewell.
-spec signers(Kind :: binary(), seen(), NowMs :: integer()) -> [holt_nif:actor()].
signers(Kind, Seen, Now) ->
    lists:usort([
        Actor
     || {?SIGNATURE(Its, Actor, _, _), Until} <- Seen,
        Its =:= Kind,
        Actor =/= ?ANONYMOUS,
        Until - ?VALID_MS > Now - ?KEPT_MS,
        not lists:keymember(farewell(Actor), 1, Seen)
    ]).

%% @doc Returns the signature that serves as a mark of {@link holt_task_marks}.  Like a farewell, it
%% casts doubt on no token.
-spec task_mark(Kind :: binary(), Host :: holt_nif:actor()) -> signature().
task_mark(Kind, Host) ->
    new(<<?TASKS, Kind/binary>>, Host, none, []).

-spec is_task_kind(Kind :: binary() | any) -> boolean().
is_task_kind(<<?TASKS, _/binary>>) -> true;
is_task_kind(_Other) -> false.

%% @doc Returns the hosts that have written their mark for a kind after a time.
-spec task_hosts(Kind :: binary(), seen(), AfterMs :: integer()) -> [holt_nif:actor()].
task_hosts(Kind, Seen, After) ->
    [
        Host
     || {?SIGNATURE(Its, Host, _, _), Until} <- Seen,
        Its =:= <<?TASKS, Kind/binary>>,
        Until - ?VALID_MS > After
    ].

%% @doc Returns the signature that serves as an announcement of {@link holt_occupancy}.  Like a
%% farewell, it casts doubt on no token.
-spec announcement(Kind :: binary(), Host :: holt_nif:actor()) -> signature().
announcement(Kind, Host) ->
    new(<<?HOSTS, Kind/binary>>, Host, none, []).

%% @doc Returns the announced hosts by kind.  An announcement ends with its host's farewell.
-spec hosts(seen()) -> #{Kind :: binary() => [{holt_nif:actor(), UntilMs :: integer()}]}.
hosts(Seen) ->
    Left = maps:from_list([
        {Host, Until - ?VALID_MS}
     || {?SIGNATURE(Its, Host, _, _), Until} <- Seen, Its =:= ?FAREWELL
    ]),
    Found = [
        {Kind, {Host, min(Until, maps:get(Host, Left, Until))}}
     || {?SIGNATURE(Its, Host, _, _), Until} <- Seen, <<?HOSTS, Kind/binary>> <- [Its]
    ],
    maps:groups_from_list(fun({Kind, _}) -> Kind end, fun({_, Host}) -> Host end, Found).

%% @doc Identifies the members among which ids are placed.
-spec ring([{holt_nif:actor(), Weight :: non_neg_integer()}]) -> pos_integer().
ring(Members) ->
    Takers = <<<<Actor:64, Weight:64>> || {Actor, Weight} <- lists:sort(Members), Weight > 0>>,
    <<Hash:64, _/binary>> = erlang:md5(Takers),
    Hash bor 1.

%% @doc Bytes in another format may concern any entity.
-spec kind(signature()) -> binary() | any.
kind(?SIGNATURE(Kind, _, _, _)) -> Kind;
kind(_Unknown) -> any.

%% @doc Returns until when a takeover of this copy's row may have happened, and at least `Ms'.
-spec doubt_until(seen(), standing(), Ms :: integer()) -> integer().
doubt_until(Seen, Standing, Ms) ->
    lists:max([Ms | [Until || {Signature, Until} <- Seen, concerns(Signature, Standing)]]).

%% A member's registry lets it have only one copy at a time.
-spec concerns(signature(), standing()) -> boolean().
concerns(?SIGNATURE(_, Signer, ItsRing, Names), {Own, Seq}) ->
    {Actor, Ring} = place(Own),
    AreBothFirst = Ring =:= ItsRing andalso Ring =/= ?NO_RING,
    not (Signer =:= Actor orelse AreBothFirst orelse has_name(Names, Actor, Seq));
concerns(_Unknown, _Standing) ->
    true.

-spec place(signature()) -> {Actor :: non_neg_integer(), Ring :: non_neg_integer()}.
place(?SIGNATURE(_, Actor, Ring, _)) ->
    {Actor, Ring}.

-spec has_name(Names :: binary(), Actor :: non_neg_integer(), holt_nif:seq()) -> boolean().
has_name(<<Actor:64, Version:64, _/binary>>, Actor, Seq) -> Version >= Seq;
has_name(<<_:128, Others/binary>>, Actor, Seq) -> has_name(Others, Actor, Seq);
has_name(_None, _Actor, _Seq) -> false.

%% @doc Returns for how long a signature covers takeovers.
-spec valid_ms() -> pos_integer().
valid_ms() ->
    ?VALID_MS.

%% @doc Returns for how long after its end a signature is still seen.  A token that was last
%% confirmed before that time has to be checked.
-spec kept_ms() -> pos_integer().
kept_ms() ->
    ?KEPT_MS.
