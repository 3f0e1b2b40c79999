%% SPDX-License-Identifier: Apache-2.0
%% @doc Which writes outlast a store that does not answer.  The writer has one place.
-module(holt_writer_patience_tests).

-include_lib("eunit/include/eunit.hrl").

-include("store/core/holt_writer.hrl").

-define(STORE_MS, 4000).
-define(TIMEOUT, {store_error, timeout}).

only_a_patient_write_outlasts_its_statement_test() ->
    ?assertEqual([{a, {outcome_unknown, ?TIMEOUT}}], failures([{a, save(1)}], true)),
    ?assertEqual([], failures([{a, patient(save(1))}], true)).

patient_write_outlasts_the_statement_before_it_test() ->
    Jobs = [{a, patient(save(1))}, {b, patient(save(1))}, {c, save(1)}],
    {Writer, Effects} = after_timeout(Jobs, true),
    ?assertEqual([{c, ?TIMEOUT}], failures(Effects)),
    ?assertEqual([[b]], [Entities || {start, _, Entities, _} <- Effects]),
    {_, Abandoned} = holt_writer_core:step({abandon, profile(true)}, ?STORE_MS, Writer),
    ?assertEqual([a, b], lists:sort([Entity || {Entity, _} <- failures(Abandoned)])).

write_gets_the_patience_of_a_job_behind_it_test() ->
    Flush = #job{operation = none, class = call, until = 0, number = 3},
    ?assertEqual([], failures([{a, save(1)}, {a, patient(Flush)}], true)),
    ?assertEqual([], failures([{a, save(1)}, {a, save(2)}, {a, patient(Flush)}], true)).

store_that_may_keep_its_token_gets_no_write_twice_test() ->
    ?assertEqual([{a, {outcome_unknown, ?TIMEOUT}}], failures([{a, patient(save(1))}], false)).

save(Number) ->
    #job{operation = {save, <<"row">>, none}, class = background, until = 60000, number = Number}.

patient(Job) ->
    Job#job{is_patient = true, until = 600000}.

profile(UsesUpTokens) ->
    #profile{
        id = t,
        store = t,
        ms = ?STORE_MS,
        places = {1, 1},
        is_batching = false,
        uses_up_tokens = UsesUpTokens
    }.

after_timeout(Jobs, UsesUpTokens) ->
    Submit = fun({Entity, Job}, Writer) ->
        Event = {submit, Entity, profile(UsesUpTokens), atom_to_binary(Entity), Job},
        element(1, holt_writer_core:step(Event, 0, Writer))
    end,
    Writer = lists:foldl(Submit, holt_writer_core:new(0), Jobs),
    holt_writer_core:step({timer, tick}, ?STORE_MS, Writer).

failures(Jobs, UsesUpTokens) ->
    failures(element(2, after_timeout(Jobs, UsesUpTokens))).

failures(Effects) ->
    [{Entity, Why} || {acknowledge, Entity, {_Number, {error, Why}, _Replies}} <- Effects].
