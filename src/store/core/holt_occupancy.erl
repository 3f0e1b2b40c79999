%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a copy of an entity may answer without asking the store, although a script or
%% another cluster may use its table.  {@link holt_store_occupancy} carries this out.
%%
%% A member <em>announces</em> itself in the table before it takes a row, and renews that while its
%% cluster has active entities.  Its <em>stay</em> is the time for which the table has shown it
%% without a gap.  A <em>look</em> reads the announcements.  A <em>stranger</em> is an announced
%% member of another cluster, which includes the far side of a netsplit.
%%
%% <ul>
%% <li>A copy trusts its token for `TRUST_MS' from a look that began during its member's stay and
%%     found no stranger.  Otherwise it checks the token for each request.</li>
%% <li>A member takes a row once its stay has lasted for `TRUST_MS', or once a look during that stay
%%     has found no stranger.</li>
%% </ul>
%%
%% Each member writes before it looks, so of two strangers the later one sees the earlier one.  It
%% then waits until no look that has missed it is trusted any more.  So only a newcomer waits, and
%% only once.  A stranger that has been killed counts until its announcement ends.
-module(holt_occupancy).

-export([extend/3, is_ending/2, needs_look/2, before_takeover/4, trust/3]).
-export([review_at/1, valid_ms/0]).

-export_type([stay/0, look/0, trust/0]).

%% With the statements and the writer's pause, a newcomer waits for less than 3 s.
-define(TRUST_MS, 2500).
%% Polls at the default interval keep a look younger than this.
-define(LOOK_MS, 1250).
-define(VALID_MS, 10000).
%% A stay is renewed in the background when it has so much left, and before a takeover at the
%% latest when it has so little.
-define(RENEW_MS, 4000).
-define(MARGIN_MS, 2000).

-type actor() :: holt_nif:actor().
-type stay() :: {SinceMs :: integer(), UntilMs :: integer()} | none.
%% The announcements for one kind, also those that have ended in the last minute.
-type look() :: {BeganMs :: integer(), [{actor(), UntilMs :: integer()}]} | none.
%% A token that was confirmed after the first time needs no check before the second.
-type trust() :: {AfterMs :: integer() | any, UntilMs :: integer()} | none.

%% @doc Returns the stay after an announcement.  One that is answered late may have left a gap.
-spec extend(stay(), BeganMs :: integer(), AnsweredMs :: integer()) -> stay().
extend({Since, Until}, Began, Answered) when Answered < Until ->
    {Since, max(Until, Began + ?VALID_MS)};
%% A look of the same millisecond may have begun before the write.
extend(_NoneOrEnded, Began, Answered) ->
    {Answered + 1, Began + ?VALID_MS}.

-spec is_ending(stay(), NowMs :: integer()) -> boolean().
is_ending({_Since, Until}, Now) -> Until - Now < ?RENEW_MS;
is_ending(none, _Now) -> true.

%% @doc Returns whether the polls are too far apart to keep up the trust.
-spec needs_look(look(), NowMs :: integer()) -> boolean().
needs_look({Began, _Hosts}, Now) -> Now - Began >= ?LOOK_MS;
needs_look(none, _Now) -> true.

%% @doc Returns what a member has to do next, in order to take a row.
-spec before_takeover(stay(), look(), Cluster :: [actor()], NowMs :: integer()) ->
    announce | look | wait | go.
before_takeover(none, _Look, _Cluster, _Now) ->
    announce;
before_takeover({_Since, Until}, _Look, _Cluster, Now) when Until - Now < ?MARGIN_MS ->
    announce;
before_takeover({Since, _Until}, _Look, _Cluster, Now) when Now >= Since + ?TRUST_MS ->
    go;
before_takeover({Since, _Until} = Stay, {Began, _Hosts} = Look, Cluster, _Now) when
    Began >= Since
->
    case trust(Stay, Look, Cluster) of
        none -> wait;
        _Alone -> go
    end;
before_takeover(_Stay, _NoneOrEarlier, _Cluster, _Now) ->
    look.

%% @doc A stranger whose announcement outlasts the start of the look may have renewed it since.
-spec trust(stay(), look(), Cluster :: [actor()]) -> trust().
trust({Since, Until}, {Began, Hosts}, Cluster) when Began >= Since ->
    End = min(Until, Began + ?TRUST_MS),
    case lists:reverse(lists:sort([Ms || {Host, Ms} <- Hosts, not lists:member(Host, Cluster)])) of
        [] -> {any, End};
        [Last | _] when Last < Began -> {Last, End};
        [_Present | _] -> none
    end;
trust(_Stay, _NoneOrEarlier, _Cluster) ->
    none.

%% @doc Returns when a trust that ends at this time should have a later look.
-spec review_at(UntilMs :: integer()) -> integer().
review_at(Until) ->
    Until - ?TRUST_MS + ?LOOK_MS.

%% @doc Returns for how long the table shows an announcement as valid.
-spec valid_ms() -> pos_integer().
valid_ms() ->
    ?VALID_MS.
