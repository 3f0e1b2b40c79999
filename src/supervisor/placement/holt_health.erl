%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Judges whether this member is to blame when starts of a function fail on it.
%%
%% A failed start says nothing by itself: the child's data may be bad.  The member is blamed by
%% contrast, when a child that has failed here starts elsewhere at its first attempt.  Any start
%% that succeeds here clears it.
%%
%% A drained member takes no child back, so there may be no contrast.  A member on which the
%% function has never worked is therefore also blamed when many children in a row have failed on it
%% and nowhere else, or hang in their starts.
-module(holt_health).

-export([started/3, failed/2, doubt/3, blame/3]).
-export([state/2, is_doubted/2, condition/2, style/2]).

-export_type([outage/0]).

%% So many children have to start elsewhere if the function has worked here.  Otherwise one does.
-define(CONTRASTS, 3).
%% So many children in a row have to fail for the first time: for an outage, and for blame.
-define(OUTAGE, 3).
-define(DOUBTS, 8).
%% How long this member counts as failing.  The time doubles with each relapse.
-define(FAILING_MS, 30000).
-define(RELAPSES_MAX, 5).
%% How long a failure counts as recent.  That is the time for its child to try another member.
-define(RECENT_MS, 5000).

-type function_name() :: holt_readiness:function_name().
-type outage() :: begun | ended | unchanged.
-type config() :: holt_children:config().

%% All but the style is about the time since the last start that succeeded.  Keepers update it
%% without a lock; an update that is lost only delays a verdict by one child.
-record(health, {
    style = unknown :: unknown | serial | parallel,
    failed_at = none :: integer() | none,
    doubted_at = none :: integer() | none,
    doubts = [] :: [Id :: term()],
    contrasts = [] :: [Id :: term()],
    failing_until = none :: integer() | none,
    relapses = 0 :: non_neg_integer()
}).

%% @doc Notes that the calling keeper has started this process.
-spec started(config(), function_name(), pid()) -> outage().
started(Config, Function, Pid) ->
    case read(Config, Function) of
        #health{style = Style, failed_at = none} when Style =/= unknown ->
            unchanged;
        #health{doubts = Doubts} ->
            ok = write(Config, Function, #health{style = style_of(Pid)}),
            change_if(length(Doubts) >= ?OUTAGE, ended)
    end.

-spec change_if(boolean(), begun | ended) -> outage().
change_if(true, Change) -> Change;
change_if(false, _Change) -> unchanged.

-spec style_of(pid()) -> serial | parallel.
style_of(Pid) when node(Pid) =:= node() ->
    case process_info(Pid, parent) of
        {parent, Parent} when Parent =/= self() -> serial;
        _ -> parallel
    end;
style_of(_Remote) ->
    parallel.

%% @doc Notes that a start has failed.
-spec failed(config(), function_name()) -> ok.
failed(Config, Function) ->
    write(Config, Function, (read(Config, Function))#health{failed_at = holt_deadline:now_ms()}).

%% @doc Notes that a child has failed or hangs here, which has not failed anywhere before.
-spec doubt(config(), function_name(), Id :: term()) -> outage().
doubt(Config, Function, Id) ->
    #health{style = Style, doubts = Before} = Health = read(Config, Function),
    Doubts = lists:sublist([Id | Before -- [Id]], ?DOUBTS),
    Doubted =
        case Style of
            unknown ->
                Now = holt_deadline:now_ms(),
                convict_if(length(Doubts) >= ?DOUBTS, Health#health{doubted_at = Now});
            _ ->
                Health
        end,
    ok = report(Config, Function, Health, Doubted),
    ok = write(Config, Function, Doubted#health{doubts = Doubts}),
    change_if(length(Doubts) =:= ?OUTAGE, begun).

%% @doc Notes that a child which had failed here has started on another member.
-spec blame(config(), function_name(), Id :: term()) -> ok.
blame(Config, Function, Id) ->
    case read(Config, Function) of
        #health{failed_at = none} ->
            ok;
        #health{style = Style, contrasts = Before} = Health ->
            Contrasts = lists:sublist([Id | Before -- [Id]], ?CONTRASTS),
            IsProven = Style =:= unknown orelse length(Contrasts) >= ?CONTRASTS,
            Judged = convict_if(IsProven, Health#health{contrasts = Contrasts}),
            ok = report(Config, Function, Health, Judged),
            write(Config, Function, Judged)
    end.

-spec report(config(), function_name(), Before :: #health{}, After :: #health{}) -> ok.
report(#{name := Name}, Function, Before, After) ->
    case is_failing(After) andalso not is_failing(Before) of
        true -> holt_reports:blamed(Name, Function);
        false -> ok
    end.

-spec convict_if(boolean(), #health{}) -> #health{}.
convict_if(false, Health) ->
    Health;
convict_if(true, #health{failing_until = Until, relapses = Before} = Health) ->
    Relapses =
        case is_integer(Until) andalso not is_failing(Health) of
            true -> min(Before + 1, ?RELAPSES_MAX);
            false -> Before
        end,
    Now = holt_deadline:now_ms(),
    Health#health{failing_until = Now + (?FAILING_MS bsl Relapses), relapses = Relapses}.

%% @doc Returns whether this member is blamed, and whether its last start has just failed.
-spec state(config(), function_name()) -> #{is_failing | has_just_failed := boolean()}.
state(Config, Function) ->
    #health{failed_at = At} = Health = read(Config, Function),
    #{is_failing => is_failing(Health), has_just_failed => is_recent(At)}.

%% @doc Returns whether this member is blamed, or its first starts of a function are going wrong.
-spec is_doubted(config(), function_name()) -> boolean().
is_doubted(Config, Function) ->
    #health{doubted_at = At} = Health = read(Config, Function),
    is_failing(Health) orelse is_recent(At).

%% @doc Returns how the starts of a function are to be paced.  A failing member refuses the offers
%% in its queue and passes its children on, which need not go one at a time.
-spec condition(config(), function_name() | none) -> unknown | serial | parallel | doubted.
condition(Config, Function) ->
    #health{style = Style, doubted_at = At} = Health = read(Config, Function),
    case {is_failing(Health), is_recent(At)} of
        {true, _} when Style =:= unknown -> parallel;
        {false, true} -> doubted;
        _ -> Style
    end.

%% @doc Returns whether the starts of a function go through one server.
-spec style(config(), function_name()) -> unknown | serial | parallel.
style(Config, Function) ->
    (read(Config, Function))#health.style.

-spec is_failing(#health{}) -> boolean().
is_failing(#health{failing_until = none}) -> false;
is_failing(#health{failing_until = Until}) -> holt_deadline:now_ms() < Until.

-spec is_recent(integer() | none) -> boolean().
is_recent(none) -> false;
is_recent(At) -> holt_deadline:now_ms() < At + ?RECENT_MS.

-spec read(config(), function_name() | none) -> #health{}.
read(Config, Function) ->
    case holt_keepers:fact(Config, {health, Function}) of
        none -> #health{};
        Health -> Health
    end.

-spec write(config(), function_name(), #health{}) -> ok.
write(Config, Function, Health) ->
    holt_keepers:set_fact(Config, {health, Function}, Health).
