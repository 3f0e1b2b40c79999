%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides when a problem begins and ends, from what each look at the node has found.
%%
%% ```
%%            found for `after_ms'          not found for its quiet time
%%   pending ----------------------> open ------------------------------> ended
%% '''
%%
%% The quiet time is 0 at first, and grows each time the problem returns soon.  So one that comes
%% and goes for an hour takes a few lines of the log.
%%
%% A finding that another problem explains stays pending, and gets time to pass when its cause has
%% ended.  One that was open before stays open.
-module(holt_problem_ledger).

-export([new/0, step/3, open/1]).

-export_type([ledger/0, finding/0, line/0]).

-define(QUIET, {15000, 2, 60000}).
-define(FORGET_MS, 60000).
-define(RECOVERY_MS, 15000).
%% Of a crowd, so many problems are logged in that time.  The others wait for their lines.
-define(CROWD_MAX, 5).

%% `since' is the Unix time of the look, unless an earlier one is known.  Problems of which there
%% may be any number have a `crowd'.
-type finding() :: #{
    key := term(),
    since := integer(),
    after_ms := non_neg_integer(),
    crowd => term(),
    is_explained => boolean(),
    _ => _
}.
-type line() :: {began, finding()} | {ended, finding(), LastedMs :: non_neg_integer()}.
-type time() :: {MonotonicMs :: integer(), UnixMs :: integer()}.

-record(problem, {
    finding :: finding(),
    state = pending :: pending | unlogged | logged | ended,
    found_at :: integer(),
    gone_at = none :: time() | none,
    %% How often it has ended, without a long rest in between.
    ends = 0 :: non_neg_integer()
}).

-record(ledger, {
    problems = #{} :: #{term() => #problem{}},
    logged = [] :: [{Crowd :: term(), Ms :: integer()}]
}).

-opaque ledger() :: #ledger{}.

-spec new() -> ledger().
new() ->
    #ledger{}.

-spec open(ledger()) -> [finding()].
open(#ledger{problems = Problems}) ->
    [
        Finding
     || #problem{state = State, finding = Finding} <- maps:values(Problems),
        State =:= unlogged orelse State =:= logged
    ].

-spec step([finding()], time(), ledger()) -> {[line()], ledger()}.
step(Findings, {Now, _} = Time, #ledger{problems = Before, logged = Logged}) ->
    Found = [found(One, Now, maps:find(Key, Before)) || #{key := Key} = One <- Findings],
    Others = maps:values(maps:without([Key || #{key := Key} <- Findings], Before)),
    Recent = [Entry || {_, Ms} = Entry <- Logged, Now - Ms < ?FORGET_MS],
    {Begun, Counted} = lists:mapfoldl(fun(One, Acc) -> log(One, Now, Acc) end, Recent, Found),
    {Lines, Kept} = lists:unzip([missed(Problem, Time) || Problem <- Others] ++ Begun),
    Problems = [{Key, One} || #problem{finding = #{key := Key}} = One <- Kept],
    {lists:append(Lines), #ledger{problems = maps:from_list(Problems), logged = Counted}}.

-spec found(finding(), NowMs :: integer(), {ok, #problem{}} | error) -> #problem{}.
found(Finding, Now, error) ->
    #problem{finding = Finding, found_at = Now};
found(Finding, Now, {ok, #problem{state = ended, ends = Ends}}) ->
    #problem{finding = Finding, found_at = Now, ends = Ends};
found(Finding, _Now, {ok, #problem{finding = #{since := Since}} = Problem}) ->
    Problem#problem{finding = Finding#{since := Since}, gone_at = none}.

-spec log(#problem{}, NowMs :: integer(), Logged) -> {{[line()], #problem{}}, Logged} when
    Logged :: [{term(), integer()}].
log(#problem{state = pending, finding = #{is_explained := true}} = Problem, Now, Logged) ->
    {{[], Problem#problem{found_at = Now + ?RECOVERY_MS}}, Logged};
log(#problem{state = pending, finding = #{after_ms := Ms}} = Problem, Now, Logged) when
    Now - Problem#problem.found_at >= Ms
->
    log(Problem#problem{state = unlogged}, Now, Logged);
log(#problem{state = unlogged, finding = #{crowd := Crowd} = Finding} = Problem, Now, Logged) ->
    case length([Ms || {Its, Ms} <- Logged, Its =:= Crowd]) < ?CROWD_MAX of
        true -> {{[{began, Finding}], Problem#problem{state = logged}}, [{Crowd, Now} | Logged]};
        false -> {{[], Problem}, Logged}
    end;
log(#problem{state = unlogged, finding = Finding} = Problem, _Now, Logged) ->
    {{[{began, Finding}], Problem#problem{state = logged}}, Logged};
log(Problem, _Now, Logged) ->
    {{[], Problem}, Logged}.

-spec missed(#problem{}, time()) -> {[line()], #problem{} | forgotten}.
missed(#problem{state = State} = Problem, Time) when State =:= pending; State =:= unlogged ->
    {[], Problem#problem{state = ended, gone_at = Time}};
missed(#problem{gone_at = none} = Problem, Time) ->
    missed(Problem#problem{gone_at = Time}, Time);
missed(#problem{state = ended, gone_at = {At, _}}, {Now, _}) when Now - At >= ?FORGET_MS ->
    {[], forgotten};
missed(#problem{state = ended} = Problem, _Time) ->
    {[], Problem};
missed(#problem{state = logged} = Problem, {Now, _} = Time) ->
    #problem{gone_at = {At, UnixMs}, finding = Finding, ends = Ends} = Problem,
    case Ends =:= 0 orelse Now - At >= holt_backoff:pause(Ends - 1, ?QUIET) of
        true ->
            Line = {ended, Finding, max(0, UnixMs - map_get(since, Finding))},
            {[Line], Problem#problem{state = ended, gone_at = Time, ends = Ends + 1}};
        false ->
            {[], Problem}
    end.
