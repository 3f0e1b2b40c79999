%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How far the writer has got with an entity's jobs.  An acknowledgement covers all earlier
%% jobs, so it may come twice, or after a later one.
-module(holt_entity_saves).

-export([new/0, submit/3, restored/2, finished/2, failed/2]).
-export([is_done/2, is_writing/1, is_awaited/1, is_far_ahead/1, are_merging/1]).
-export([has_failed/1, stored_value/2, last_write/1]).

-export_type([saves/0]).

-include("../../store/core/holt_writer.hrl").

%% An entity waits for the store when it has handed over so many jobs.
-define(AHEAD_MAX, 128).
%% With so many under way, a statement that has to apply a patch costs less than their encodings.
-define(MERGING_MIN, 8).

-record(saves, {
    %% The numbers of the last job, and of the last one that the writer has finished.
    sent = 0 :: non_neg_integer(),
    done = 0 :: non_neg_integer(),
    %% Those of the last write, and of the last job that is more than a check in the background.
    written = 0 :: non_neg_integer(),
    awaited = 0 :: non_neg_integer(),
    %% The writes that are under way, the latest first, each with the value from before its change.
    unsaved = [] :: [{pos_integer(), Value :: term()}],
    %% The most writes that were under way at once.  Each acknowledgement halves it.
    peak = 0 :: non_neg_integer(),
    has_failed = false :: boolean()
}).

-opaque saves() :: #saves{}.

-spec new() -> saves().
new() ->
    #saves{}.

%% @doc Gives a job its number.
-spec submit(#job{}, Before :: term(), saves()) -> {#job{}, saves()}.
submit(Job, Before, #saves{sent = Last} = Saves) ->
    Number = Last + 1,
    {Job#job{number = Number}, note(Job, Before, Saves#saves{sent = Number})}.

-spec note(#job{}, Before :: term(), saves()) -> saves().
note(#job{operation = renew, waiters = [], checkers = []}, _Before, Saves) ->
    Saves;
note(#job{operation = Operation}, Before, #saves{sent = Number, unsaved = Unsaved} = Saves) when
    Operation =:= delete; element(1, Operation) =:= save
->
    Writes = [{Number, Before} | Unsaved],
    Peak = max(Saves#saves.peak, length(Writes)),
    Saves#saves{written = Number, awaited = Number, unsaved = Writes, peak = Peak};
note(_Job, _Before, #saves{sent = Number} = Saves) ->
    Saves#saves{awaited = Number}.

%% @doc Notes the value that the entity has made from its row.  The writes that are under way have
%% left that as it was.
-spec restored(Value :: term(), saves()) -> saves().
restored(Value, #saves{unsaved = Unsaved} = Saves) ->
    Saves#saves{unsaved = [{Number, Value} || {Number, _NoValue} <- Unsaved]}.

-spec finished(Number :: non_neg_integer(), saves()) -> saves().
finished(Number, #saves{done = Done, unsaved = Unsaved, peak = Peak} = Saves) ->
    Later = lists:takewhile(fun({Its, _}) -> Its > Number end, Unsaved),
    case Number > Done of
        true -> Saves#saves{done = Number, unsaved = Later, peak = Peak div 2};
        false -> Saves#saves{unsaved = Later}
    end.

%% @doc Notes that a job has failed, and that no later write will be stored.
-spec failed(Number :: non_neg_integer(), saves()) -> saves().
failed(Number, #saves{done = Done} = Saves) ->
    Saves#saves{done = max(Number, Done), has_failed = true}.

-spec is_done(Number :: non_neg_integer(), saves()) -> boolean().
is_done(Number, #saves{done = Done}) -> Number =< Done.

-spec last_write(saves()) -> non_neg_integer().
last_write(#saves{written = Number}) -> Number.

-spec is_writing(saves()) -> boolean().
is_writing(#saves{written = Number, done = Done}) -> Number > Done.

%% @doc Returns whether the entity has to wait for the writer before it exits.
-spec is_awaited(saves()) -> boolean().
is_awaited(#saves{awaited = Number, done = Done}) -> Number > Done.

-spec is_far_ahead(saves()) -> boolean().
is_far_ahead(#saves{awaited = Number, done = Done}) -> Number - Done >= ?AHEAD_MAX.

%% @doc Returns whether the writer has lately had many writes to merge ({@link holt_entity_patch}).
-spec are_merging(saves()) -> boolean().
are_merging(#saves{peak = Peak}) -> Peak >= ?MERGING_MIN.

-spec has_failed(saves()) -> boolean().
has_failed(#saves{has_failed = HasFailed}) -> HasFailed.

%% @doc Returns the last value that is known to be stored, given the entity's latest.
-spec stored_value(Latest :: term(), saves()) -> term().
stored_value(Latest, #saves{unsaved = []}) -> Latest;
stored_value(_Latest, #saves{unsaved = Unsaved}) -> element(2, lists:last(Unsaved)).
