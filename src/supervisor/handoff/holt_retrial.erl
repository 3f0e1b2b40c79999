%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Counts the failed handoffs of a kind of process of which none has answered, for
%% {@link holt_probe}.
%%
%% One process that cannot hand over says little about the others.  So a kind has a fixed number of
%% trials, and is given up when all have failed.  A trial is free, is taken by a keeper, or has
%% failed.  Keepers take one before they ask, so that no more processes than that crash.
-module(holt_retrial).

-export([take/2, release/2, fail/2, is_given_up/2, skip/2, report/1]).

-define(TRIALS, 25).

-type config() :: holt_children:config().
-type kind() :: holt_probe:kind().

%% @doc Takes a trial for the calling keeper, and returns whether one was free.
-spec take(config(), kind()) -> boolean().
take(Config, Kind) ->
    replace(Config, Kind, fun is_free/1, self()).

%% @doc Frees the trial of the calling keeper, and returns whether it had one.
-spec release(config(), kind()) -> boolean().
release(Config, Kind) ->
    replace(Config, Kind, fun is_own/1, none).

%% @doc Counts a failure of the calling keeper's process, which may have been asked without a trial.
%% Returns whether the kind is given up because of that.
-spec fail(config(), kind()) -> boolean().
fail(Config, Kind) ->
    IsCounted =
        replace(Config, Kind, fun is_own/1, failed) orelse
            replace(Config, Kind, fun is_free/1, failed),
    HasFailed = fun(Key) -> holt_keepers:fact(Config, Key) =:= failed end,
    IsCounted andalso lists:all(HasFailed, keys(Kind)) andalso
        holt_keepers:swap_fact(Config, {given_up, Kind}, none, counters:new(1, [])).

-spec is_given_up(config(), kind()) -> boolean().
is_given_up(Config, Kind) ->
    holt_keepers:fact(Config, {given_up, Kind}) =/= none.

%% @doc Counts a process that is stopped without being asked.
-spec skip(config(), kind()) -> ok.
skip(Config, Kind) ->
    case holt_keepers:fact(Config, {given_up, Kind}) of
        none -> ok;
        Skipped -> counters:add(Skipped, 1, 1)
    end.

%% @doc Logs how many processes were not asked since the last call.  Runs in the scheduler.
-spec report(Name :: atom()) -> ok.
report(Name) ->
    Report = fun({{given_up, Kind}, Skipped}) ->
        Count = counters:get(Skipped, 1),
        ok = counters:sub(Skipped, 1, Count),
        Count > 0 andalso holt_reports:not_asked(Name, Kind, Count, ?TRIALS)
    end,
    Facts = holt_keepers:facts(holt_children:config(Name), {given_up, '_'}),
    lists:foreach(Report, [Fact || {_, Skipped} = Fact <- Facts, Skipped =/= none]).

%% Changes the first trial that passes the test, and returns whether there was one.
-spec replace(config(), kind(), Test :: fun((Trial) -> boolean()), Trial) -> boolean() when
    Trial :: none | pid() | failed.
replace(Config, Kind, Test, After) ->
    Swap = fun(Key) ->
        Before = holt_keepers:fact(Config, Key),
        Test(Before) andalso holt_keepers:swap_fact(Config, Key, Before, After)
    end,
    lists:any(Swap, keys(Kind)).

-spec keys(kind()) -> [tuple()].
keys(Kind) ->
    [{trial, Kind, Number} || Number <- lists:seq(1, ?TRIALS)].

-spec is_free(none | pid() | failed) -> boolean().
is_free(Keeper) when is_pid(Keeper) -> not is_process_alive(Keeper);
is_free(Trial) -> Trial =:= none.

-spec is_own(none | pid() | failed) -> boolean().
is_own(Trial) ->
    Trial =:= self().
