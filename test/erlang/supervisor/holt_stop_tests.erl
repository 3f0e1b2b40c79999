%% SPDX-License-Identifier: Apache-2.0
%% @doc The parts of a stop that need no cluster.
-module(holt_stop_tests).

-include_lib("eunit/include/eunit.hrl").

shares_level_the_members_by_weight_test() ->
    ?assertEqual([{new, 1.0}], holt_shares:divide(200, [{old, 1, 200}, {new, 1, 0}])),
    ?assertEqual([{a, 0.25}, {b, 0.75}], holt_shares:divide(200, [{a, 1, 100}, {b, 1, 0}])),
    ?assertEqual(
        [{a, 0.25}, {b, 0.75}], holt_shares:divide(100, [{a, 1, 0}, {b, 3, 0}, {full, 1, 900}])
    ),
    ?assertEqual([], holt_shares:divide(100, [])).

patience_lasts_while_the_mailbox_shrinks_test() ->
    ?assertEqual(5000, waited(5000, fun(_Now) -> 0 end)),
    ?assertEqual(5000, waited(5000, fun(_Now) -> 100 end)),
    ?assertEqual(5000, waited(5000, fun(Now) -> Now end)),
    ?assertEqual(13000, waited(5000, fun(Now) -> max(0, 12000 - Now) end)),
    ?assertEqual(13000, waited(5000, fun(Now) -> max(1000, 9000 - Now) end)),
    ?assertEqual(25000, waited(5000, fun(Now) -> 100000 - Now end)),
    ?assertEqual(40000, waited(40000, fun(Now) -> 100000 - Now end)).

waited(Ms, Length) ->
    waited(holt_patience:new(Ms, 0, 0), 0, Length).

waited(timeout, Now, _Length) ->
    Now;
waited({Ms, Patience}, Before, Length) ->
    Now = Before + Ms,
    waited(holt_patience:next(Length(Now), Now, Patience), Now, Length).

gate_costs_the_same_in_a_herd_test_() ->
    {timeout, 60, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        ?assert(reductions_per_gate(5000) < 2 * reductions_per_gate(50))
    end}.

%% The exits of all processes are in the server's mailbox at once.
reductions_per_gate(Count) ->
    Server = whereis(holt_gate),
    Pids = [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, Count)],
    _ = [holt_gate:close(Pid, #{moving => none, below => [], linked => []}) || Pid <- Pids],
    _ = [
        receive
            {_Ref, closed} -> ok
        end
     || _ <- Pids
    ],
    ok = sys:suspend(Server),
    _ = [exit(Pid, kill) || Pid <- Pids],
    HaveExited = fun() -> element(2, process_info(Server, message_queue_len)) >= Count end,
    _ = holt_test:wait_until(HaveExited, holt_deadline:new(30000)),
    {reductions, Before} = process_info(Server, reductions),
    ok = sys:resume(Server),
    _ = [sys:statistics(Server, get, infinity) || _Pass <- [exits, flush]],
    {reductions, After} = process_info(Server, reductions),
    (After - Before) / Count.
