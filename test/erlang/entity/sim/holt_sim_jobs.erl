%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about when a writer repeats a job, and when it may fail one.
-module(holt_sim_jobs).

-export([event/1, stepped/2, starts/2, acknowledged/3]).

-import(holt_sim, [fetch/2, update/3]).

-include("holt_sim.hrl").

%% A job fails this long before its time is up, so that its callers learn why.
-define(EARLY_MS, 400).

%% Only the write of a task's outcome, and a wait for the writes before it, have so much time.
-define(OUTCOME_MS, 300000).

%% Notes until when each load or write is worth trying.
event({submit, _Copy, _, _, #job{operation = Operation}}) when
    Operation =:= renew; Operation =:= none
->
    ok;
event({submit, Copy, _, _, #job{number = Number, until = Until}}) ->
    update({untils, Copy}, [], fun(Jobs) -> Jobs ++ [{Number, Until}] end);
event({cancel, Copy}) ->
    update({untils, Copy}, [], fun(Jobs) -> [{Number, 0} || {Number, _} <- Jobs] end);
event(_Other) ->
    ok.

%% No time limit of a statement fails a write on which an outcome depends, whether that write is in
%% the statement or behind it.  Only PostgreSQL is known to refuse a write that comes late.
stepped({submit, Copy, _, _, #job{number = Number, until = Until}}, _Effects) ->
    Until >= holt_sim:now() + ?OUTCOME_MS andalso put({outcome_job, Copy}, {Number, Until});
stepped({timer, tick}, Effects) ->
    [
        ?ENSURE(Until - holt_sim:now() =< ?EARLY_MS, {outcome_timed_out, Copy})
     || holt_sim:setting(store) =:= postgres,
        {acknowledge, Copy, {Number, {error, _}, _}} <- Effects,
        {Its, Until} <- [get({outcome_job, Copy})],
        Its =< Number
    ];
stepped(_Event, _Effects) ->
    ok.

%% A write that is in doubt is repeated with its token, which the store accepts only once.
starts(Copy, [_Key, Token | _]) ->
    put({is_started, Copy}, true),
    ?ENSURE(lists:member(erase({in_doubt, Copy}), [undefined, Token]), {token_changed, Copy}).

acknowledged(Copy, Number, Result) ->
    [erase({outcome_job, Copy}) || {Its, _} <- [get({outcome_job, Copy})], Its =< Number],
    WasStarted = Result =/= ok andalso erase({is_started, Copy}) =:= true,
    IsRefused = Result =:= overloaded orelse Result =:= {error, overloaded},
    ?ENSURE(not (IsRefused andalso WasStarted), {repeated_job_refused, Copy}),
    {Ended, Later} = lists:splitwith(fun({N, _}) -> N =< Number end, fetch({untils, Copy}, [])),
    put({untils, Copy}, Later),
    case {Result, get({store_failed, Copy})} of
        {{error, {store_error, Reason}}, undefined} -> may_fail(Reason, Ended, Copy);
        _ -> ok
    end.

%% An entity answers reads until a load or a write fails.  That is repeated after a passing failure.
may_fail(Reason, Jobs, Copy) ->
    ?ENSURE(Jobs =/= [], {stopped_by_check, Copy}),
    ?ENSURE(Reason =/= bad_row andalso Reason =/= strange_row, {failed_by_other_type, Copy}),
    %% A rejected change takes no earlier one with it, unless their rows are too large to keep.
    IsRejected = Reason =:= holt_sim_constraint:reason() andalso holt_sim:setting(ballast) =:= <<>>,
    ?ENSURE(not IsRejected orelse length(Jobs) =:= 1, {rejected_together, Copy}),
    HasTime = lists:any(fun({_, Until}) -> Until - holt_sim:now() > ?EARLY_MS end, Jobs),
    ?ENSURE(not (HasTime andalso lists:member(Reason, [busy, closed])), {not_repeated, Copy}).
