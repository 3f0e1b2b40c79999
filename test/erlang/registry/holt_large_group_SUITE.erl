%% SPDX-License-Identifier: Apache-2.0
%% @doc Groups and duplicate keys with many members or subscribers.  Costs are counted, not timed.
-module(holt_large_group_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

all() ->
    [
        subscriber_learns_of_all_while_one_changes,
        unfinished_listing_cannot_be_resumed,
        reads_need_no_dirty_scheduler,
        member_costs_the_same_in_a_large_room,
        those_who_stay_are_listed_once,
        event_is_made_once_for_all_subscribers,
        monitor_keeps_no_garbage,
        unread_subscriptions_cost_nothing,
        own_entries_are_found_without_the_others,
        own_removal_is_no_conflict
    ].

init_per_testcase(_Case, Config) ->
    {ok, _} = application:ensure_all_started(holt),
    Config.

end_per_testcase(_Case, _Config) ->
    ok = holt_group:stop(rooms),
    ok = holt_registry:stop(topics).

subscriber_learns_of_all_while_one_changes(_Config) ->
    [Typist | _] = Members = start(300),
    Writer = spawn(fun() -> keep_typing(Typist) end),
    Guest = fun() -> existing_members(holt_group:subscribe(rooms, {group, room}), 1000) end,
    _ = [?assertEqual(Members, in_process(Guest)) || _ <- lists:seq(1, 100)],
    ok = holt_ct:kill(Writer).

%% They fit into one message.
existing_members(_Ref, 0) ->
    [];
existing_members(Ref, Messages) ->
    {_, Events} = next_message(Ref),
    case [Pid || #{initial := true, pid := Pid} <- Events] of
        [] -> existing_members(Ref, Messages - 1);
        Pids -> lists:sort(Pids)
    end.

keep_typing(Pid) ->
    {ok, _} = holt_group:update_member(rooms, room, Pid, fun(_) -> make_ref() end),
    true = erlang:yield(),
    keep_typing(Pid).

own_removal_is_no_conflict(_Config) ->
    _ = start(1),
    {ok, _} = holt_registry:register(topics, own, 1),
    {ok, _} = holt_registry:register(topics, own, 2),
    Ref = holt_registry:subscribe(topics, {key, own}, #{initial => false}),
    ok = holt_registry:unregister_match(topics, own, 1),
    ?assertMatch({_, [#{value := 1, reason := user}]}, next_message(Ref)),
    ok = holt_registry:unregister(topics, own),
    ?assertMatch({_, [#{value := 2, reason := user}]}, next_message(Ref)).

unfinished_listing_cannot_be_resumed(_Config) ->
    _ = start(600),
    Ref = holt_group:subscribe(rooms, {group, room}),
    [{First, _}, {Last, _}] = [next_message(Ref), next_message(Ref)],
    Again = holt_group:subscribe(rooms, {group, room}, #{from => First}),
    ?assertMatch({_, [#{type := missed}]}, next_message(Again)),
    Resumed = holt_group:subscribe(rooms, {group, room}, #{from => Last}),
    ok = holt_group:join(rooms, room, self()),
    ?assertMatch({_, [#{type := joined, reason := user}]}, next_message(Resumed)).

next_message(Ref) ->
    receive
        {holt, Ref, Token, Events} -> {Token, Events}
    after 10000 -> error(no_message)
    end.

reads_need_no_dirty_scheduler(_Config) ->
    _ = start(3000),
    Reader = spawn_link(fun() ->
        receive
            go -> ok
        end,
        {ok, 3000} = holt_group:publish(rooms, room, hello),
        3000 = length(holt_group:members(rooms, room)),
        3000 = length(holt_registry:lookup(topics, room)),
        3000 = holt_registry:count_match(topics, room, '_'),
        ok = holt_registry:dispatch(topics, room, fun([_ | _]) -> ok end)
    end),
    1 = erlang:trace(Reader, true, [running, procs, scheduler_id]),
    Reader ! go,
    ?assertEqual([], dirty_turns(Reader)).

%% A trace gives dirty schedulers the id 0.  The VM uses them to collect large heaps, too.
dirty_turns(Pid) ->
    receive
        {trace, Pid, in, {holt_nif, _, _} = Function, 0} -> [Function | dirty_turns(Pid)];
        {trace, Pid, exit, normal, _} -> [];
        {trace, Pid, _, _, _} -> dirty_turns(Pid)
    end.

%% A value that the NIF leaves encoded costs about twice as much.
member_costs_the_same_in_a_large_room(_Config) ->
    _ = start(1000),
    Decode = {holt_value, decode, 2},
    {module, _} = code:ensure_loaded(holt_value),
    1 = erlang:trace_pattern(Decode, true, [local, call_count]),
    ?assertEqual(1000, length(holt_group:members(rooms, room))),
    ?assertEqual(1000, length(holt_registry:lookup(topics, room))),
    Count = erlang:trace_info(Decode, call_count),
    1 = erlang:trace_pattern(Decode, false, [local, call_count]),
    ?assertEqual({call_count, 0}, Count).

those_who_stay_are_listed_once(_Config) ->
    _ = start(0),
    Runs = [members(Count) || _ <- lists:seq(1, 10), Count <- [10, 200]],
    _ = [ok = holt_group:join(rooms, room, Run, meta(1)) || Run <- Runs],
    {Staying, Going} = lists:partition(fun(Run) -> length(Run) =:= 10 end, Runs),
    Stay = lists:sort(lists:append(Staying)),
    Writer = spawn_link(fun() ->
        _ = [{holt_group:leave(rooms, room, Run), erlang:yield()} || Run <- Going]
    end),
    holt_ct:wait_until(fun() ->
        Listed = lists:sort([Pid || {Pid, _} <- holt_group:members(rooms, room)]),
        ?assertEqual(lists:usort(Listed), Listed),
        ?assertEqual([], Stay -- Listed),
        not is_process_alive(Writer)
    end).

event_is_made_once_for_all_subscribers(_Config) ->
    _ = start(0),
    Options = #{initial => false},
    Subscribe = fun() -> holt_group:subscribe(rooms, {group, room}, Options) end,
    Others = [holt_ct:start() || _ <- lists:seq(1, 299)],
    _ = [holt_ct:do(Pid, Subscribe) || Pid <- Others],
    Ref = Subscribe(),
    Cost = reductions(events_process(), fun() ->
        [{holt_group:join(rooms, room, Pid, meta(1)), next_message(Ref)} || Pid <- members(20)]
    end),
    lists:foreach(fun holt_ct:kill/1, Others),
    ?assertMatch(Each when Each =< 20, Cost div (20 * 300)).

monitor_keeps_no_garbage(_Config) ->
    _ = start(500),
    Before = processes(),
    {_, [_ | _]} = holt_group:monitor(rooms, room),
    holt_ct:wait_until(fun() ->
        Bytes = [used_bytes(Pid) || Pid <- processes() -- Before],
        lists:sum(Bytes) < 500 * 40 orelse Bytes
    end).

%% The room that a collection leaves for the same data depends on the collections before it.
used_bytes(Pid) ->
    lists:sum([
        Words * erlang:system_info(wordsize)
     || {_, Info} <- [process_info(Pid, garbage_collection_info)],
        {Part, Words} <- Info,
        lists:member(Part, [heap_size, old_heap_size, mbuf_size])
    ]).

unread_subscriptions_cost_nothing(_Config) ->
    _ = start(0),
    Groups = lists:seq(1, 2000),
    _ = [ok = holt_group:join(rooms, Group, self()) || Group <- Groups],
    Refs = [holt_group:subscribe(rooms, {group, Group}) || Group <- Groups],
    Idle = reductions(events_process(), fun() -> timer:sleep(100) end),
    ?assertMatch(Count when Count < length(Groups), Idle),
    _ = [?assertMatch({_, [#{type := joined}]}, next_message(Ref)) || Ref <- Refs].

own_entries_are_found_without_the_others(_Config) ->
    _ = start(2000),
    _ = [{ok, _} = holt_registry:register(topics, Key, 0) || Key <- lists:seq(1, 2000)],
    _ = [{ok, _} = holt_registry:register(topics, room, Value) || Value <- [a, b, a]],
    Self = self(),
    Cost = reductions(Self, fun() ->
        ?assertEqual([a, b, a], holt_registry:values(topics, room, Self)),
        ok = holt_registry:unregister_match(topics, room, a),
        ?assertEqual([b], holt_registry:values(topics, room, Self))
    end),
    ?assertMatch(Count when Count < 2000, Cost).

%% Returns the sorted members of `room', in a scope and in a registry with duplicate keys.
start(Count) ->
    {ok, Scope} = holt_group:start_link(#{name => rooms}),
    {ok, Registry} = holt_registry:start_link(#{name => topics, keys => duplicate}),
    lists:foreach(fun erlang:unlink/1, [Scope, Registry]),
    Members = members(Count),
    Enter = fun({I, Pid}) ->
        ok = holt_group:join(rooms, room, Pid, meta(I)),
        {ok, _} = holt_registry:register(topics, room, meta(I), #{pid => Pid})
    end,
    lists:foreach(Enter, lists:enumerate(Members)),
    lists:sort(Members).

%% They end with the test's process.
members(Count) ->
    Test = self(),
    Await = fun() ->
        Monitor = monitor(process, Test),
        receive
            {'DOWN', Monitor, process, Test, _} -> ok
        end
    end,
    [spawn(Await) || _ <- lists:seq(1, Count)].

meta(I) ->
    Text = integer_to_binary(I),
    #{key => Text, name => <<"User ", Text/binary>>, at => I, typing => false, ref => Text}.

events_process() ->
    whereis(holt_events:process_name(rooms)).

reductions(Pid, Fun) ->
    true = erlang:garbage_collect(Pid),
    {reductions, Before} = process_info(Pid, reductions),
    _ = Fun(),
    {reductions, After} = process_info(Pid, reductions),
    After - Before.

in_process(Fun) ->
    {Pid, Monitor} = spawn_monitor(fun() -> exit({result, Fun()}) end),
    receive
        {'DOWN', Monitor, process, Pid, Reason} ->
            {result, Result} = Reason,
            Result
    end.
