%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which lanes of {@link holt_writer} may share a statement with those of other types.
%%
%% ```
%%   sharing --a shared statement has trouble--> suspect --its own has trouble too--> apart
%%      ^------------------ its own has none -------'                                   |
%%      '----------------------------- a minute without trouble -----------------------'
%% '''
%%
%% A statement has trouble if a row makes it fail, or if a later one overtakes it.  A database that
%% is slow for all types is no trouble, since sharing helps most then.
%%
%% A table with a row trigger refuses shared statements.  Their lanes then stay apart for an hour.
-module(holt_writer_sharing).

-export([new/0, may_share/3, started/4, ended/4]).

-export_type([sharing/0, class/0]).

-define(APART_MS, 60000).
-define(REFUSED_MS, 3600000).
%% A statement is overtaken if it has run for this time, and so many times as long as a later one.
-define(OVERTAKEN_MS, 100).
-define(OVERTAKEN_RATIO, 4).

-type lane() :: holt_writer_lanes:name().
-type id() :: holt_writer_core:statement_id().
%% How a row has fared.
-type class() :: served | refused | unshared | holt_store:error_class().

-record(statement, {
    lanes :: [lane(), ...],
    began_ms :: integer(),
    %% Its lane was not allowed to share it.
    is_apart :: boolean()
}).

-record(sharing, {
    barred = #{} :: #{lane() => suspect | {apart, UntilMs :: integer()}},
    %% The running statements that have had no trouble so far.
    watched = #{} :: #{id() => #statement{}}
}).

-opaque sharing() :: #sharing{}.

-spec new() -> sharing().
new() ->
    #sharing{}.

-spec may_share(lane(), NowMs :: integer(), sharing()) -> boolean().
may_share(Lane, Now, #sharing{barred = Barred}) ->
    case Barred of
        #{Lane := suspect} -> false;
        #{Lane := {apart, Until}} -> Until =< Now;
        #{} -> true
    end.

%% @doc Notes a statement with jobs of these lanes, in a table that types can share.
-spec started(id(), [lane(), ...], NowMs :: integer(), sharing()) -> sharing().
started(Id, [First | _] = Lanes, Now, #sharing{watched = Watched} = Sharing) ->
    IsApart = not may_share(First, Now, Sharing),
    Statement = #statement{lanes = Lanes, began_ms = Now, is_apart = IsApart},
    Sharing#sharing{watched = Watched#{Id => Statement}}.

%% @doc Takes the results of a statement.  One that was killed has none.
-spec ended(id(), [class()], NowMs :: integer(), sharing()) -> sharing().
ended(Id, Classes, Now, #sharing{watched = Watched} = Sharing) ->
    case maps:take(Id, Watched) of
        {Statement, Others} ->
            judge(outcome(Classes), Statement, Now, Sharing#sharing{watched = Others});
        error ->
            Sharing
    end.

-spec outcome([class()]) -> class() | none.
outcome(Classes) ->
    WorstFirst = [refused, unshared, rejected, unknown, served, transient],
    hd([Class || Class <- WorstFirst, lists:member(Class, Classes)] ++ [none]).

%% A lane that only happens to be alone is not blamed for a failure, which may be that of a
%% read-only database.
-spec judge(class() | none, #statement{}, NowMs :: integer(), sharing()) -> sharing().
judge(refused, #statement{lanes = Lanes}, Now, #sharing{barred = Barred} = Sharing) ->
    Sharing#sharing{barred = maps:merge(Barred, maps:from_keys(Lanes, {apart, Now + ?REFUSED_MS}))};
judge(unshared, Statement, Now, Sharing) ->
    bar(Statement, Now, Sharing);
judge(Failure, #statement{is_apart = true} = Statement, Now, Sharing) when
    Failure =:= rejected; Failure =:= unknown
->
    bar(Statement, Now, Sharing);
judge(served, Statement, Now, #sharing{watched = Watched} = Sharing) ->
    Overtaken = maps:filter(fun(_, Other) -> has_overtaken(Statement, Other, Now) end, Watched),
    Others = Sharing#sharing{watched = maps:without(maps:keys(Overtaken), Watched)},
    Bar = fun(_Id, Slow, Next) -> bar(Slow, Now, Next) end,
    maps:fold(Bar, clear(Statement, Others), Overtaken);
judge(_Other, _Statement, _Now, Sharing) ->
    Sharing.

-spec has_overtaken(Ended :: #statement{}, Running :: #statement{}, NowMs :: integer()) ->
    boolean().
has_overtaken(#statement{began_ms = BeganMs} = Ended, Running, Now) ->
    LimitMs = max(?OVERTAKEN_MS, ?OVERTAKEN_RATIO * (Now - BeganMs)),
    Now - Running#statement.began_ms >= LimitMs andalso work(Running) =:= work(Ended).

-spec work(#statement{}) -> holt_writer_lanes:work().
work(#statement{lanes = [{_, Work, _} | _]}) ->
    Work.

-spec bar(#statement{}, NowMs :: integer(), sharing()) -> sharing().
bar(#statement{lanes = [Lane]}, Now, #sharing{barred = Barred} = Sharing) ->
    case Barred of
        #{Lane := {apart, Until}} when Until > Now + ?APART_MS -> Sharing;
        #{} -> Sharing#sharing{barred = Barred#{Lane => {apart, Now + ?APART_MS}}}
    end;
bar(#statement{lanes = Lanes}, Now, #sharing{barred = Barred} = Sharing) ->
    Suspects = [Lane || Lane <- Lanes, may_share(Lane, Now, Sharing)],
    Sharing#sharing{barred = maps:merge(Barred, maps:from_keys(Suspects, suspect))}.

-spec clear(#statement{}, sharing()) -> sharing().
clear(#statement{lanes = [Lane], is_apart = true}, #sharing{barred = Barred} = Sharing) when
    map_get(Lane, Barred) =:= suspect
->
    Sharing#sharing{barred = maps:remove(Lane, Barred)};
clear(_Statement, Sharing) ->
    Sharing.
