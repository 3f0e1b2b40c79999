%% SPDX-License-Identifier: Apache-2.0
-module(holt_start_limit_tests).

-include_lib("eunit/include/eunit.hrl").

only_a_first_start_takes_the_turn_of_one_that_waits_test() ->
    {[_], Full} = holt_start_limit:admit(0, ask(a, again, holt_start_limit:new(1))),
    {[], Queued} = holt_start_limit:admit(0, ask(c, first, ask(b, again, Full))),
    {[Ticket], _} = holt_start_limit:admit(0, holt_start_limit:note_wait(a, Queued)),
    ?assertEqual(get(c), Ticket).

exemption_counts_before_and_after_the_request_test() ->
    {[_], Full} = holt_start_limit:admit(0, ask(a, again, holt_start_limit:new(1))),
    Early = ask(b, again, holt_start_limit:exempt(b, 0, Full)),
    Late = holt_start_limit:exempt(c, 0, ask(c, again, Early)),
    {Tickets, Limit} = holt_start_limit:admit(0, Late),
    ?assertEqual(lists:sort([get(b), get(c)]), lists:sort(Tickets)),
    ?assertMatch({[], _}, holt_start_limit:admit(0, ask(b, again, Limit))).

start_that_hangs_loses_its_turn_test() ->
    {[_], Full} = holt_start_limit:admit(0, ask(b, again, ask(a, again, holt_start_limit:new(1)))),
    {[], Later} = holt_start_limit:admit(29000, Full),
    ?assertMatch({[_], _}, holt_start_limit:admit(30000, Later)).

%% Starts ask, end, and give up in any order.  The oldest ones run, as many as there is room for.
any_order_keeps_the_limit_and_the_queue_test() ->
    _ = rand:seed(exsss, 1),
    Step = fun(Id, {Before, Running, Waiting}) ->
        {Changed, Left, Queue} =
            case {rand:uniform(2), Running ++ Waiting} of
                {1, [_ | _] = All} ->
                    Gone = pick(All),
                    {holt_start_limit:leave(Gone, Before), Running -- [Gone], Waiting -- [Gone]};
                _ ->
                    Asked = ask(Id, pick([first, again]), Before),
                    {Asked, Running, Waiting ++ [erase(Id)]}
            end,
        {Admitted, Limit} = holt_start_limit:admit(0, Changed),
        ?assertEqual(lists:sublist(Queue, 3 - length(Left)), Admitted),
        {Limit, Left ++ Admitted, Queue -- Admitted}
    end,
    lists:foldl(Step, {holt_start_limit:new(3), [], []}, lists:seq(1, 5000)).

ask(Id, Kind, Limit) ->
    put(Id, make_ref()),
    holt_start_limit:ask(get(Id), Id, Kind, Limit).

pick(Choices) ->
    lists:nth(rand:uniform(length(Choices)), Choices).
