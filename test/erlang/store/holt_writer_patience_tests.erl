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

part_of_a_rejected_write_gets_the_patience_of_a_later_part_test() ->
    Submit = fun(Job, Copy) -> element(2, holt_writer_entity:submit(Job, Copy)) end,
    Start = fun(Copy) -> element(2, holt_writer_entity:start(0, Copy)) end,
    Authored = [(save(Number))#job{author = {request, Number}} || Number <- [1, 2]],
    Merged = lists:foldl(Submit, holt_writer_entity:new(profile(true), <<"a">>), Authored),
    Rejection = {rejected, {invalid_row, too_large}},
    {again, Split} = holt_writer_entity:finish(Rejection, 0, 0, Start(Merged)),
    Running = Start(Submit(patient(save(3)), Split)),
    ?assertMatch({pause, _, _}, holt_writer_entity:finish({unknown, timeout}, 0, 100000, Running)).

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
