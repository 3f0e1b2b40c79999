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
%% A table with a row trigger refuses shared writes.  All its types then write apart for an hour.
%%
%% Types share statements if they have the same store options and `store_ms'.  A state of over 32 kB
%% shares none with other types, and neither does a custom store.
-module(holt_writer_sharing).

-export([new/0, may_share/4, ended/5]).

-export_type([sharing/0, class/0]).

-include("holt_writer_statement.hrl").

-define(APART_MS, 60000).
-define(REFUSED_MS, 3600000).
%% A statement is overtaken if it has run for this time, and so many times as long as a later one.
-define(OVERTAKEN_MS, 100).
-define(OVERTAKEN_RATIO, 4).

-type lane() :: holt_writer_lanes:name().
-type id() :: holt_writer_core:statement_id().
-type table() :: holt_entity_store:table().
%% How a row has fared.
-type class() :: served | refused | unshared | holt_store:error_class().

-record(sharing, {
    barred = #{} :: #{lane() => suspect | {apart, UntilMs :: integer()}},
    refusing = #{} :: #{table() => UntilMs :: integer()},
    %% The running statements that have had trouble.  None is judged twice.
    overtaken = #{} :: #{id() => []}
}).

-opaque sharing() :: #sharing{}.

-spec new() -> sharing().
new() ->
    #sharing{}.

-spec may_share(lane(), table() | none, NowMs :: integer(), sharing()) -> boolean().
may_share(_Lane, none, _Now, _Sharing) ->
    false;
%% A check of tokens fires no trigger.
may_share(Lane, Table, Now, #sharing{refusing = Refusing} = Sharing) ->
    IsRefused = maps:get(Table, Refusing, Now) > Now andalso holt_writer_lanes:is_commit(Lane),
    not IsRefused andalso not is_barred(Lane, Now, Sharing).

-spec is_barred(lane(), NowMs :: integer(), sharing()) -> boolean().
is_barred(Lane, Now, #sharing{barred = Barred}) ->
    case Barred of
        #{Lane := suspect} -> true;
        #{Lane := {apart, Until}} -> Until > Now;
        #{} -> false
    end.

%% @doc Takes the results of one of the running statements.  One that was killed has none.
-spec ended(id(), [class()], running(), NowMs :: integer(), sharing()) -> sharing().
ended(Id, Classes, Running, Now, #sharing{overtaken = Overtaken} = Sharing) ->
    Statement = map_get(Id, Running),
    case is_watched(Id, Statement, Sharing) andalso outcome(Classes) of
        false -> Sharing#sharing{overtaken = maps:remove(Id, Overtaken)};
        served -> bar_overtaken(Statement, Running, Now, clear(Statement, Sharing));
        Failure -> judge(Failure, Statement, Now, Sharing)
    end.

-spec is_watched(id(), #statement{}, sharing()) -> boolean().
is_watched(Id, #statement{table = Table}, #sharing{overtaken = Overtaken}) ->
    Table =/= none andalso not is_map_key(Id, Overtaken).

-spec outcome([class()]) -> class() | none.
outcome(Classes) ->
    WorstFirst = [refused, unshared, rejected, unknown, served, transient],
    hd([Class || Class <- WorstFirst, lists:member(Class, Classes)] ++ [none]).

%% A lane that only happens to be alone is not blamed for a failure, which may be that of a
%% read-only database.
-spec judge(class() | none, #statement{}, NowMs :: integer(), sharing()) -> sharing().
judge(refused, #statement{table = Table}, Now, #sharing{refusing = Refusing} = Sharing) ->
    Sharing#sharing{refusing = Refusing#{Table => Now + ?REFUSED_MS}};
judge(unshared, Statement, Now, Sharing) ->
    bar(Statement, Now, Sharing);
judge(Failure, #statement{is_apart = true} = Statement, Now, Sharing) when
    Failure =:= rejected; Failure =:= unknown
->
    bar(Statement, Now, Sharing);
judge(_Other, _Statement, _Now, Sharing) ->
    Sharing.

-spec bar_overtaken(Served :: #statement{}, running(), NowMs :: integer(), sharing()) -> sharing().
bar_overtaken(Served, Running, Now, Sharing) ->
    Bar = fun(Id, Other, #sharing{overtaken = Overtaken} = Next) ->
        case is_watched(Id, Other, Next) andalso has_overtaken(Served, Other, Now) of
            true -> bar(Other, Now, Next#sharing{overtaken = Overtaken#{Id => []}});
            false -> Next
        end
    end,
    maps:fold(Bar, Sharing, Running).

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
    Sharing#sharing{barred = Barred#{Lane => {apart, Now + ?APART_MS}}};
bar(#statement{lanes = Lanes}, Now, #sharing{barred = Barred} = Sharing) ->
    Suspects = [Lane || Lane <- Lanes, not is_barred(Lane, Now, Sharing)],
    Sharing#sharing{barred = maps:merge(Barred, maps:from_keys(Suspects, suspect))}.

-spec clear(#statement{}, sharing()) -> sharing().
clear(#statement{lanes = [Lane], is_apart = true}, #sharing{barred = Barred} = Sharing) when
    map_get(Lane, Barred) =:= suspect
->
    Sharing#sharing{barred = maps:remove(Lane, Barred)};
clear(_Statement, Sharing) ->
    Sharing.
