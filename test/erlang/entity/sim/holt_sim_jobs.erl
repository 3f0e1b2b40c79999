%% SPDX-License-Identifier: Apache-2.0
%% @doc The rules about when a writer repeats a job, and when it may fail one.
-module(holt_sim_jobs).

-export([event/1, starts/2, acknowledged/3]).

-import(holt_sim, [fetch/2, update/3]).

-include("holt_sim.hrl").

%% A job fails this long before its time is up, so that its callers learn why.
-define(EARLY_MS, 400).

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

%% A write that is in doubt is repeated with its token, which the store accepts only once.
starts(Copy, [_Key, Token | _]) ->
    put({is_started, Copy}, true),
    ?ENSURE(lists:member(erase({in_doubt, Copy}), [undefined, Token]), {token_changed, Copy}).

acknowledged(Copy, Number, Result) ->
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
