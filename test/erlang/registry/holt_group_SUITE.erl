%% SPDX-License-Identifier: Apache-2.0
%% @doc Groups on one node: every function, every refusal, members that misbehave.
-module(holt_group_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, init_per_suite/1, end_per_suite/1, init_per_testcase/2, end_per_testcase/2]).
-export([init/1]).
-compile([export_all, nowarn_export_all]).

%% A scope of which metadata may be so large.
-define(META_MAX, 1000).

all() ->
    [
        process_joins_and_leaves,
        process_is_in_a_group_once,
        several_join_and_leave_at_once,
        joining_at_the_same_time_is_joining_once,
        metadata_change_by_a_function,
        members_are_limited,
        who_has_ended_is_in_no_group,
        process_in_ten_thousand_groups_dies,
        large_group_costs_what_is_asked_of_it,
        groups_are_listed_and_counted,
        message_goes_to_all_members,
        all_members_are_asked,
        members_that_misbehave_leave_no_message,
        monitors_tell_what_pg_tells,
        monitor_that_is_slow_misses_nobody,
        monitors_end,
        changes_are_told,
        callbacks_are_those_of_syn,
        only_the_process_itself_may,
        metadata_have_a_limit,
        scope_is_read_as_a_registry,
        scope_in_a_supervision_tree,
        root_killed_keeps_members_and_monitors,
        wrong_use_says_what_is_wrong
    ].

init_per_suite(Config) ->
    {ok, _} = application:ensure_all_started(holt),
    Config.

end_per_suite(_Config) ->
    application:stop(holt).

%% Every case has a scope of its own, by the name of the case.
init_per_testcase(Case, Config) ->
    start(#{name => Case}),
    [{scope, Case} | Config].

end_per_testcase(Case, _Config) ->
    _ = [holt_group:stop(Case) || is_pid(whereis(Case))],
    ok.

%%--------------------------------------------------------------------
%% Joining and leaving

process_joins_and_leaves(Config) ->
    Scope = scope(Config),
    Self = self(),
    Other = holt_ct:start(),
    ?assertEqual([], holt_group:members(Scope, room)),
    ?assertEqual(ok, holt_group:join(Scope, room, Self)),
    ?assertEqual([{Self, undefined}], holt_group:members(Scope, room)),
    ?assertEqual(ok, holt_group:join(Scope, room, Other, #{nick => "ann"})),
    ?assertEqual({Other, #{nick => "ann"}}, holt_group:member(Scope, room, Other)),
    ?assertEqual(2, length(holt_group:members(Scope, room))),
    ?assert(holt_group:is_member(Scope, room, Other)),
    ?assertNot(holt_group:is_member(Scope, hall, Other)),
    ?assertEqual(undefined, holt_group:member(Scope, hall, Other)),
    ?assertEqual(ok, holt_group:leave(Scope, room, Other)),
    ?assertEqual({error, not_in_group}, holt_group:leave(Scope, room, Other)),
    ?assertEqual({error, not_in_group}, holt_group:leave(Scope, nowhere, Other)),
    ?assertEqual([{Self, undefined}], holt_group:members(Scope, room)),
    %% In the init of a process, without a name.
    {ok, Early} = gen_server:start(?MODULE, {join, Scope, room}, []),
    ?assertEqual({Early, early}, holt_group:member(Scope, room, Early)),
    ok = stop([Other, Early]).

process_is_in_a_group_once(Config) ->
    Scope = scope(Config),
    Self = self(),
    ok = holt_group:join(Scope, room, Self, 1),
    Ref = holt_group:subscribe(Scope, all, #{initial => false}),
    ok = holt_group:join(Scope, room, Self, 2),
    ok = holt_group:join(Scope, room, Self, 2),
    ok = holt_group:join(Scope, room, Self, #{large => lists:seq(1, 1000)}),
    ok = holt_group:join(Scope, room, Self, 3),
    ?assertEqual([{Self, 3}], holt_group:members(Scope, room)),
    ?assertEqual(1, holt_group:count(Scope, room)),
    %% What was there already is no change.
    ?assertMatch(
        [
            #{type := updated, meta := 2, previous := {Self, 1}},
            #{type := updated, meta := #{large := _}},
            #{type := updated, meta := 3}
        ],
        told(Ref, 3)
    ),
    ok = holt_group:leave(Scope, room, Self),
    ?assertEqual(0, holt_group:count(Scope, room)).

several_join_and_leave_at_once(Config) ->
    Scope = scope(Config),
    [Dead | Living] = Pids = [holt_ct:start() || _ <- lists:seq(1, 5)],
    ok = holt_ct:kill(Dead),
    ?assertEqual(ok, holt_group:join(Scope, room, [])),
    ?assertEqual({error, not_alive}, holt_group:join(Scope, room, Dead)),
    ?assertEqual({error, [{Dead, not_alive}]}, holt_group:join(Scope, room, Pids, meta)),
    ?assertEqual(
        lists:sort([{Pid, meta} || Pid <- Living]), lists:sort(holt_group:members(Scope, room))
    ),
    ?assertEqual({error, [{Dead, not_in_group}]}, holt_group:leave(Scope, room, Pids)),
    ?assertEqual([], holt_group:members(Scope, room)),
    ok = stop(Living).

%% Whoever joins or leaves for a process while others do: it is a member once or not at all.
joining_at_the_same_time_is_joining_once(Config) ->
    Scope = scope(Config),
    Pid = holt_ct:start(),
    Workers = [
        spawn_monitor(fun() ->
            [
                begin
                    ok = holt_group:join(Scope, room, Pid, {Worker, N}),
                    Worker =:= 1 andalso holt_group:leave(Scope, room, Pid),
                    true = holt_group:count(Scope, room) =< 1,
                    true = length(holt_group:members(Scope, room)) =< 1
                end
             || N <- lists:seq(1, 500)
            ]
        end)
     || Worker <- lists:seq(1, 8)
    ],
    [
        receive
            {'DOWN', Monitor, process, Worker, Reason} -> ?assertEqual(normal, Reason)
        end
     || {Worker, Monitor} <- Workers
    ],
    ok = holt_group:join(Scope, room, Pid, last),
    ?assertEqual([{Pid, last}], holt_group:members(Scope, room)),
    ok = stop([Pid]).

metadata_change_by_a_function(Config) ->
    Scope = scope(Config),
    Pid = holt_ct:start(),
    Add = fun(N) -> N + 1 end,
    ?assertEqual({error, not_in_group}, holt_group:update_member(Scope, room, Pid, Add)),
    ok = holt_group:join(Scope, room, Pid, 1),
    ok = holt_group:join(Scope, room, self(), 10),
    ?assertEqual({ok, {Pid, 2}}, holt_group:update_member(Scope, room, Pid, Add)),
    ?assertEqual({ok, {self(), 11}}, holt_group:update_member(Scope, room, self(), Add)),
    ?assertError(function_clause, holt_group:update_member(Scope, room, Pid, fun(0) -> 1 end)),
    ?assertEqual({Pid, 2}, holt_group:member(Scope, room, Pid)),
    %% Nobody's change is lost.
    Adders = [
        spawn_monitor(fun() ->
            [{ok, _} = holt_group:update_member(Scope, room, Pid, Add) || _ <- lists:seq(1, 100)]
        end)
     || _ <- lists:seq(1, 5)
    ],
    [
        receive
            {'DOWN', Monitor, process, _, normal} -> ok
        end
     || {_, Monitor} <- Adders
    ],
    ?assertEqual({Pid, 502}, holt_group:member(Scope, room, Pid)),
    ok = stop([Pid]).

%%--------------------------------------------------------------------
%% Who is there?

members_are_limited(Config) ->
    Scope = scope(Config),
    Pids = [holt_ct:start() || _ <- lists:seq(1, 700)],
    ok = holt_group:join(Scope, room, Pids, meta),
    All = lists:sort([{Pid, meta} || Pid <- Pids]),
    lists:foreach(
        fun(Limit) ->
            Some = holt_group:members(Scope, room, #{limit => Limit}),
            ?assertEqual(min(Limit, 700), length(lists:usort(Some))),
            ?assertEqual([], Some -- All)
        end,
        [0, 1, 63, 64, 65, 512, 513, 699, 700, 701, 1 bsl 80]
    ),
    ?assertEqual(All, lists:sort(holt_group:members(Scope, room, #{}))),
    ?assertEqual(All, lists:sort(holt_group:members(Scope, room, [{limit, infinity}, local]))),
    ?assertEqual([], holt_group:members(Scope, nobody, #{limit => 10})),
    %% Who has just ended counts for nobody's limit.
    {Dead, Living} = lists:split(650, Pids),
    _ = [exit(Pid, kill) || Pid <- Dead],
    holt_ct:wait_until(fun() -> not lists:any(fun is_process_alive/1, Dead) end),
    ?assertEqual(50, length(holt_group:members(Scope, room, #{limit => 60}))),
    ?assertEqual(20, length(holt_group:members(Scope, room, #{limit => 20, local => true}))),
    ok = stop(Living).

who_has_ended_is_in_no_group(Config) ->
    Scope = scope(Config),
    lists:foreach(
        fun(_) ->
            Pid = holt_ct:start(),
            ok = holt_group:join(Scope, room, Pid),
            ok = holt_ct:kill(Pid),
            ?assertNot(holt_group:is_member(Scope, room, Pid)),
            ?assertEqual(undefined, holt_group:member(Scope, room, Pid)),
            ?assertEqual([], holt_group:members(Scope, room)),
            ?assertEqual({error, not_alive}, holt_group:join(Scope, room, Pid)),
            ?assertEqual({error, not_in_group}, holt_group:leave(Scope, room, Pid))
        end,
        lists:seq(1, 100)
    ),
    holt_ct:wait_until(fun() -> holt_group:count(Scope) =:= 0 end).

%% It leaves piece by piece: whoever joins meanwhile is let in between.
process_in_ten_thousand_groups_dies(Config) ->
    Scope = scope(Config),
    Count = 10000,
    Self = self(),
    Pid = holt_ct:start(),
    [ok = holt_group:join(Scope, {room, N}, Pid) || N <- lists:seq(1, Count)],
    ok = holt_group:join(Scope, {room, 1}, Self),
    ?assertEqual(Count, holt_group:count(Scope)),
    ?assertEqual(Count, length(holt_registry:keys(Scope, Pid))),
    ok = holt_ct:kill(Pid),
    ok = holt_group:join(Scope, {room, 2}, Self),
    Left = holt_group:count(Scope),
    ?assertEqual([{Self, undefined}], holt_group:members(Scope, {room, 1})),
    ?assertEqual([{Self, undefined}], holt_group:members(Scope, {room, 2})),
    ?assertEqual([], holt_group:members(Scope, {room, Count})),
    holt_ct:wait_until(fun() -> holt_group:count(Scope) =:= 2 end),
    ct:log("~b groups were left when somebody had joined", [Left]),
    ?assertEqual([{room, 1}, {room, 2}], lists:sort(holt_group:groups(Scope))).

%% What the caller gets on its heap is what it has asked for, and no more.
large_group_costs_what_is_asked_of_it(Config) ->
    Scope = scope(Config),
    Pids = [holt_ct:start() || _ <- lists:seq(1, 20000)],
    ok = holt_group:join(Scope, large, Pids, meta),
    ok = holt_group:join(Scope, small, lists:sublist(Pids, 20), meta),
    Self = self(),
    Calls = fun(Group) ->
        [
            fun() -> holt_group:join(Scope, Group, Self) end,
            fun() -> holt_group:is_member(Scope, Group, Self) end,
            fun() -> holt_group:members(Scope, Group, #{limit => 10}) end,
            fun() -> holt_group:count(Scope, Group) end,
            fun() -> holt_group:leave(Scope, Group, Self) end
        ]
    end,
    Words = fun(Group) -> [words(Call) || Call <- Calls(Group)] end,
    ?assertEqual(Words(small), Words(large)),
    ?assertEqual(20000, holt_group:count(Scope, large)),
    ok = stop(Pids).

%% How many words of its heap a call takes.
words(Fun) ->
    Self = self(),
    Pid = spawn_opt(
        fun() ->
            Before = heap_words(),
            Result = Fun(),
            Self ! {self(), heap_words() - Before, Result}
        end,
        [{min_heap_size, 100000}]
    ),
    receive
        {Pid, Words, _} -> Words
    end.

heap_words() ->
    {garbage_collection_info, Info} = process_info(self(), garbage_collection_info),
    proplists:get_value(heap_size, Info).

groups_are_listed_and_counted(Config) ->
    Scope = scope(Config),
    Other = holt_ct:start(),
    ?assertEqual([], holt_group:groups(Scope)),
    Groups = [1, 1.0, "a", <<"b">>, {c, [d]}, #{e => f}] ++ [{room, N} || N <- lists:seq(1, 2000)],
    [ok = holt_group:join(Scope, Group, [self(), Other]) || Group <- Groups],
    Listed = holt_group:groups(Scope),
    ?assertEqual({2006, maps:from_keys(Groups, [])}, {length(Listed), maps:from_keys(Listed, [])}),
    ?assertEqual(2006, holt_group:count(Scope)),
    ?assertEqual(2, holt_group:count(Scope, 1.0)),
    ?assertEqual(2, holt_group:count(Scope, 1.0, node())),
    ?assertEqual(0, holt_group:count(Scope, 1.0, 'nobody@nowhere')),
    ?assertEqual(0, holt_group:count(Scope, 2)),
    [ok = holt_group:leave(Scope, {room, N}, [self(), Other]) || N <- lists:seq(1, 2000)],
    ?assertEqual(6, holt_group:count(Scope)),
    ok = stop([Other]).

%%--------------------------------------------------------------------
%% Messages

message_goes_to_all_members(Config) ->
    Scope = scope(Config),
    Self = self(),
    ?assertEqual({ok, 0}, holt_group:publish(Scope, room, hello)),
    ?assertEqual({ok, 0}, holt_group:publish_local(Scope, room, hello)),
    Members = [spawn_link(fun() -> pass_on(Self) end) || _ <- lists:seq(1, 1000)],
    ok = holt_group:join(Scope, room, [Self | Members]),
    ?assertEqual({ok, 1001}, holt_group:publish(Scope, room, {number, 1})),
    ?assertEqual({ok, 1001}, holt_group:publish_local(Scope, room, {number, 2})),
    %% Each has both, in this order.
    lists:foreach(
        fun(From) ->
            [
                receive
                    {From, Got} -> ?assertEqual({number, N}, Got)
                end
             || N <- [1, 2]
            ]
        end,
        Members
    ),
    ?assertEqual([{number, 1}, {number, 2}], mailbox()).

pass_on(To) ->
    receive
        Message ->
            To ! {self(), Message},
            pass_on(To)
    end.

all_members_are_asked(Config) ->
    Scope = scope(Config),
    ?assertEqual({[], []}, holt_group:multi_call(Scope, room, question)),
    Members = [holt_ct:start() || _ <- lists:seq(1, 100)],
    ok = holt_group:join(Scope, room, Members),
    {Replies, Bad} = holt_group:multi_call(Scope, room, {do, fun() -> {i_am, self()} end}),
    ?assertEqual([], Bad),
    ?assertEqual([{Pid, {i_am, Pid}} || Pid <- lists:sort(Members)], lists:sort(Replies)),
    ?assertEqual([], mailbox()),
    ok = stop(Members).

%% They die, are dead, say nothing, answer late or twice, or something else; and the caller is one.
members_that_misbehave_leave_no_message(Config) ->
    Scope = scope(Config),
    Self = self(),
    Good = holt_ct:start(),
    Member = fun(Answer) ->
        spawn(fun() ->
            receive
                {'$gen_call', From, _} -> Answer(From)
            end
        end)
    end,
    Dies = Member(fun(_) -> exit(oops) end),
    Silent = Member(fun(_) -> timer:sleep(infinity) end),
    Late = Member(fun(From) ->
        receive
            now -> ok
        end,
        gen_server:reply(From, late),
        Self ! {self(), has_answered}
    end),
    Twice = Member(fun(From) ->
        [gen_server:reply(From, N) || N <- [1, 2, 3]],
        exit(normal)
    end),
    Strange = Member(fun({To, _}) ->
        [To ! Message || Message <- [hello, {Self, 1}, {'DOWN', make_ref(), process, Good, x}]],
        exit(normal)
    end),
    ok = holt_group:join(Scope, room, [Self, Good, Dies, Silent, Late, Twice, Strange]),
    %% The good member answers after the false report of its exit.
    Fine = fun() ->
        Monitor = monitor(process, Strange),
        receive
            {'DOWN', Monitor, process, Strange, _} -> fine
        end
    end,
    Start = erlang:monotonic_time(millisecond),
    {Replies, Bad} = holt_group:multi_call(Scope, room, {do, Fine}, 300),
    Ms = erlang:monotonic_time(millisecond) - Start,
    ?assertEqual(lists:sort([{Good, fine}, {Twice, 1}]), lists:sort(Replies)),
    ?assertEqual(lists:sort([Self, Dies, Silent, Late, Strange]), lists:sort(Bad)),
    ?assert(Ms >= 300),
    _ = Late ! now,
    receive
        {Late, has_answered} -> ok
    end,
    %% It would have been there before that.  What is left is the request to the caller.
    ?assertEqual([], mailbox()),
    ?assertEqual({[], [Self]}, in_time(Scope, Self, Good)),
    ok = stop([Good, Silent]).

%% Nobody waits for the caller itself.
in_time(Scope, Self, Good) ->
    _ = [holt_group:leave(Scope, room, Pid) || {Pid, _} <- holt_group:members(Scope, room)],
    ok = holt_group:join(Scope, room, Self),
    ?assertNot(holt_group:is_member(Scope, room, Good)),
    holt_group:multi_call(Scope, room, anything, infinity).

%%--------------------------------------------------------------------
%% Watching

%% The same is done with both, and both say the same.
monitors_tell_what_pg_tells(Config) ->
    Scope = scope(Config),
    {ok, Pg} = pg:start(pg_of_this_case),
    ?assertEqual(
        monitored(pg, pg_of_this_case), monitored(holt_group, Scope)
    ),
    ok = gen_server:stop(Pg).

monitored(Module, Scope) ->
    [P1, P2, P3] = Pids = lists:sort([holt_ct:start() || _ <- [1, 2, 3]]),
    Number = fun(List) -> lists:sort([index(Pid, Pids) || Pid <- List]) end,
    ok = Module:join(Scope, room, P1),
    ok = Module:join(Scope, hall, P1),
    {OfRoom, InRoom} = Module:monitor(Scope, room),
    {OfNobody, []} = Module:monitor(Scope, nobody),
    {OfAll, All} = Module:monitor_scope(Scope),
    Steps = [
        fun() -> Module:join(Scope, room, P2) end,
        fun() -> Module:leave(Scope, room, P2) end,
        fun() -> Module:join(Scope, room, P3) end,
        fun() -> Module:join(Scope, cellar, P2) end,
        fun() -> holt_ct:kill(P3) end,
        fun() -> Module:leave(Scope, hall, P1) end
    ],
    Told = [
        begin
            ok = Step(),
            receive
                {OfAll, Change, Group, Who} -> {Change, Group, Number(Who)}
            end
        end
     || Step <- Steps
    ],
    OfGroup = [
        receive
            {OfRoom, Change, room, Who} -> {Change, Number(Who)}
        end
     || _ <- [1, 2, 3, 4]
    ],
    ok = Module:demonitor(Scope, OfRoom),
    ok = Module:join(Scope, room, P2),
    ok = Module:demonitor(Scope, OfAll),
    ok = Module:demonitor(Scope, OfNobody),
    %% Since OTP 29, pg returns `ok' for a monitor that it does not have.
    [false = Module:demonitor(Scope, Ref) || Module =/= pg, Ref <- [OfRoom, make_ref()]],
    ok = stop([P1, P2]),
    Groups = maps:map(fun(_, List) -> Number(List) end, All),
    {Number(InRoom), Groups, Told, OfGroup, mailbox()}.

index(Pid, Pids) ->
    length(lists:takewhile(fun(Other) -> Other =/= Pid end, Pids)).

%% It has more to read than is good for it; in the end it knows who is there.
monitor_that_is_slow_misses_nobody(Config) ->
    Scope = scope(Config),
    Pids = [holt_ct:start() || _ <- lists:seq(1, 20)],
    {Ref, []} = holt_group:monitor(Scope, room),
    [self() ! {noise, N} || N <- lists:seq(1, 1000)],
    [First | Rest] = Pids,
    ok = holt_group:join(Scope, room, First),
    %% Each of these changes is one that it need not hear of.
    [
        begin
            ok = holt_group:join(Scope, room, Rest),
            ok = holt_group:leave(Scope, room, Rest)
        end
     || _ <- lists:seq(1, 100)
    ],
    ok = holt_group:join(Scope, room, Rest),
    holt_ct:wait_until(fun() ->
        {messages, Messages} = process_info(self(), messages),
        length(Messages) > 1000
    end),
    {messages, Queued} = process_info(self(), messages),
    ?assert(length([Change || {R, _, _, _} = Change <- Queued, R =:= Ref]) < 1000),
    %% This process counts as slow by now, so it can hear of this join only as a difference.
    Late = holt_ct:start(),
    {ok, Monitor} = holt_events_table:find_monitor(Scope, Ref),
    Events = fun() -> [M || {holt, _, _, _} = M <- element(2, process_info(Monitor, messages))] end,
    true = erlang:suspend_process(Monitor),
    ok = holt_group:join(Scope, room, Late),
    holt_ct:wait_until(fun() -> Events() =/= [] end),
    true = erlang:resume_process(Monitor),
    holt_ct:await_equal([], Events),
    [
        receive
            {noise, N} -> ok
        end
     || N <- lists:seq(1, 1000)
    ],
    ok = await_members(Ref, lists:sort([Late | Pids]), []),
    ok = holt_group:demonitor(Scope, Ref),
    ok = stop([Late | Pids]).

await_members(_Ref, Expected, Expected) ->
    ok;
await_members(Ref, Expected, Known) ->
    receive
        {Ref, join, _, Pids} ->
            ?assertEqual([], [Pid || Pid <- Pids, lists:member(Pid, Known)]),
            await_members(Ref, Expected, lists:sort(Pids ++ Known));
        {Ref, leave, _, Pids} ->
            ?assertEqual([], Pids -- Known),
            await_members(Ref, Expected, Known -- Pids)
    after 10000 -> error({expected, Expected, Known})
    end.

monitors_end(Config) ->
    Scope = scope(Config),
    Subscriptions = fun() -> ets:info(holt_subscriptions, size) end,
    0 = Subscriptions(),
    {Pid, Monitor} = spawn_monitor(fun() ->
        {_, []} = holt_group:monitor(Scope, room),
        exit(has_monitored)
    end),
    receive
        {'DOWN', Monitor, process, Pid, has_monitored} -> ok
    end,
    holt_ct:wait_until(fun() -> Subscriptions() =:= 0 end),
    %% With the scope, and without a word.
    {Ref, []} = holt_group:monitor(Scope, room),
    {ok, Own} = holt_events_table:find_monitor(Scope, Ref),
    ok = holt_group:stop(Scope),
    holt_ct:wait_until(fun() -> not is_process_alive(Own) end),
    ?assertEqual(false, holt_group:demonitor(Scope, Ref)),
    ?assertEqual([], mailbox()).

changes_are_told(Config) ->
    Scope = scope(Config),
    Pid = holt_ct:start(),
    ok = holt_group:join(Scope, <<"room 1">>, Pid, 1),
    OfGroup = holt_group:subscribe(Scope, {group, <<"room 1">>}),
    Prefix = holt_group:subscribe(Scope, {prefix, <<"room">>}, #{initial => false}),
    All = holt_group:subscribe(Scope, all, [{initial, false}]),
    Initial = #{type => joined, group => <<"room 1">>, pid => Pid, meta => 1, initial => true},
    ?assertEqual([Initial], told(OfGroup, 1)),
    ok = holt_group:join(Scope, <<"room 1">>, Pid, 2),
    ok = holt_group:leave(Scope, <<"room 1">>, Pid),
    ok = holt_group:join(Scope, hall, Pid),
    Change = #{group => <<"room 1">>, pid => Pid, reason => user},
    Room = [
        Change#{type => updated, meta => 2, previous => {Pid, 1}},
        Change#{type => left, meta => 2, previous => {Pid, 2}}
    ],
    ?assertEqual(Room, told(OfGroup, 2)),
    ?assertEqual(Room, told(Prefix, 2)),
    Hall = Change#{type => joined, group => hall, meta => undefined, previous => undefined},
    ?assertEqual(Room ++ [Hall], told(All, 3)),
    ok = holt_ct:kill(Pid),
    ?assertMatch([#{type := left, group := hall, reason := down}], told(All, 1)),
    [ok = holt_group:unsubscribe(Scope, Ref) || Ref <- [OfGroup, Prefix, All]],
    ok = holt_group:join(Scope, hall, self()),
    ?assertEqual([], mailbox()).

%% So many events of a subscription, from as many messages as they come in.
told(_Ref, 0) ->
    [];
told(Ref, Count) ->
    receive
        {holt, Ref, _Token, Events} when length(Events) =< Count ->
            Events ++ told(Ref, Count - length(Events))
    after 10000 -> error({no_events, mailbox()})
    end.

callbacks_are_those_of_syn(Config) ->
    Scope = list_to_atom(atom_to_list(scope(Config)) ++ "_listened"),
    true = register(?MODULE, self()),
    start(#{name => Scope, listeners => [?MODULE, {module, ?MODULE}]}),
    Pid = holt_ct:start(),
    ok = holt_group:join(Scope, room, Pid, 1),
    ok = holt_group:join(Scope, room, Pid, 2),
    ok = holt_group:leave(Scope, room, Pid),
    Expected = [
        {register, Scope, room, Pid, 1},
        {joined, Scope, room, Pid, 1, normal},
        {updated, Scope, room, Pid, 1, 2, normal},
        {unregister, Scope, room, Pid},
        {left, Scope, room, Pid, 2, normal}
    ],
    [
        receive
            Message -> ?assertEqual(Next, Message)
        after 10000 -> error({missing, Next})
        end
     || Next <- Expected
    ],
    ok = holt_group:stop(Scope),
    true = unregister(?MODULE),
    ok = stop([Pid]).

on_process_joined(Scope, Group, Pid, Meta, Reason) ->
    ?MODULE ! {joined, Scope, Group, Pid, Meta, Reason}.

on_process_left(Scope, Group, Pid, Meta, Reason) ->
    ?MODULE ! {left, Scope, Group, Pid, Meta, Reason}.

on_group_process_updated(Scope, Group, Pid, Former, Meta, Reason) ->
    ?MODULE ! {updated, Scope, Group, Pid, Former, Meta, Reason}.

%%--------------------------------------------------------------------
%% Options

only_the_process_itself_may(Config) ->
    Scope = list_to_atom(atom_to_list(scope(Config)) ++ "_strict"),
    start(#{name => Scope, owner_only => true}),
    Pid = holt_ct:start(),
    ?assertEqual({error, not_owner}, holt_group:join(Scope, room, Pid)),
    ?assertEqual(ok, holt_ct:do(Pid, fun() -> holt_group:join(Scope, room, Pid, 1) end)),
    ?assertEqual({error, not_owner}, holt_group:join(Scope, room, Pid, 2)),
    ?assertEqual({error, not_owner}, holt_group:leave(Scope, room, Pid)),
    ?assertEqual({error, not_owner}, holt_group:update_member(Scope, room, Pid, fun(N) -> N end)),
    ?assertEqual([{Pid, 1}], holt_group:members(Scope, room)),
    ?assertEqual(ok, holt_ct:do(Pid, fun() -> holt_group:leave(Scope, room, Pid) end)),
    ok = holt_group:stop(Scope),
    ok = stop([Pid]).

metadata_have_a_limit(Config) ->
    Scope = list_to_atom(atom_to_list(scope(Config)) ++ "_small"),
    start(#{name => Scope, value_bytes_max => ?META_MAX}),
    Large = binary:copy(<<"x">>, ?META_MAX),
    TooLarge = {error, {too_large, byte_size(term_to_binary(Large)), ?META_MAX}},
    ?assertEqual(TooLarge, holt_group:join(Scope, room, self(), Large)),
    ?assertEqual([], holt_group:members(Scope, room)),
    ok = holt_group:join(Scope, room, self(), small),
    ?assertEqual(TooLarge, holt_group:join(Scope, room, self(), Large)),
    ?assertEqual(TooLarge, holt_group:update_member(Scope, room, self(), fun(_) -> Large end)),
    ?assertEqual([{self(), small}], holt_group:members(Scope, room)),
    ok = holt_group:stop(Scope).

%% Its reading functions take a scope; to register there is to join.
scope_is_read_as_a_registry(Config) ->
    Scope = scope(Config),
    Self = self(),
    Other = holt_ct:start(),
    ok = holt_group:join(Scope, room, [Self, Other], 1),
    ok = holt_group:join(Scope, hall, Self, 2),
    ?assertEqual([hall, room], lists:sort(holt_registry:keys(Scope, Self))),
    ?assertEqual([{Self, 1}], [E || {P, _} = E <- holt_registry:lookup(Scope, room), P =:= Self]),
    ?assertEqual(3, holt_registry:count(Scope)),
    Spec = [{{'$1', Self, '$2'}, [{'>', '$2', 1}], ['$1']}],
    ?assertEqual([hall], holt_registry:select(Scope, Spec)),
    {ok, _} = holt_registry:register(Scope, hall, 3),
    ?assertEqual([{Self, 3}], holt_group:members(Scope, hall)),
    ?assertEqual([{Scope, node()}], holt_cluster:members(Scope)),
    ok = stop([Other]).

%%--------------------------------------------------------------------
%% Scopes

scope_in_a_supervision_tree(_Config) ->
    Name = tree_of_groups,
    ?assertEqual(
        #{id => Name, start => {holt_group, start_link, [#{name => Name}]}, type => supervisor},
        holt_group:child_spec(#{name => Name})
    ),
    Specs = [
        holt_group:child_spec([{name, Name}]),
        #{id => by_module, start => {holt_group, start_link, [?MODULE, by_module, []]}}
    ],
    {ok, Sup} = restarting_sup:start_link_specs(Specs),
    ?assertEqual([], holt_group:groups(Name)),
    ?assertEqual([], holt_group:groups(by_module)),
    ?assertEqual(ignore, holt_group:start_link(?MODULE, ignore, #{name => nobody})),
    ?assertEqual(
        {error, {bad_return, {?MODULE, init, nonsense}}},
        holt_group:start_link(?MODULE, nonsense, #{name => nobody})
    ),
    true = unlink(Sup),
    ok = gen_server:stop(Sup),
    ?assertEqual(undefined, whereis(Name)).

root_killed_keeps_members_and_monitors(Config) ->
    Scope = scope(Config),
    Pid = holt_ct:start(),
    ok = holt_group:join(Scope, room, Pid, meta),
    {Ref, [Pid]} = holt_group:monitor(Scope, room),
    ok = holt_ct:kill(whereis(Scope)),
    start(#{name => Scope}),
    ?assertEqual([{Pid, meta}], holt_group:members(Scope, room)),
    ok = holt_group:join(Scope, room, self()),
    Self = self(),
    receive
        {Ref, join, room, [Self]} -> ok
    after 10000 -> error({no_message, mailbox()})
    end,
    ok = holt_group:demonitor(Scope, Ref),
    ok = stop([Pid]).

%%--------------------------------------------------------------------
%% Wrong use

wrong_use_says_what_is_wrong(Config) ->
    Scope = scope(Config),
    Registry = names_of_this_case,
    {ok, Root} = holt_registry:start_link(#{name => Registry}),
    Self = self(),
    Fun = fun() -> ok end,
    Is = fun(Expected, Function, Arguments) ->
        Words = holt_ct:badarg(fun() -> apply(holt_group, Function, Arguments) end),
        ?assertEqual({Function, Arguments, [Expected]}, {Function, Arguments, Words})
    end,
    Calls = [
        {join, [room, Self]}, {leave, [room, Self]}, {members, [room]}, {members, [room, #{}]},
        {member, [room, Self]}, {is_member, [room, Self]}, {count, []}, {count, [room]},
        {count, [room, node()]}, {groups, []}, {publish, [room, hello]},
        {publish_local, [room, hello]}, {multi_call, [room, hello]}, {monitor, [room]},
        {monitor_scope, []}, {subscribe, [all]}, {stop, []},
        {update_member, [room, Self, fun(M) -> M end]}
    ],
    [
        begin
            Is({1, "no group scope named nobody on this node"}, Function, [nobody | Arguments]),
            Is(
                {1, "names_of_this_case is a registry, not a group scope"},
                Function,
                [Registry | Arguments]
            )
        end
     || {Function, Arguments} <- Calls
    ],
    Is({2, "a key cannot hold a fun"}, join, [Scope, Fun, Self]),
    Is({2, "a key cannot hold a fun"}, publish, [Scope, Fun, hello]),
    Is({2, "a key cannot hold a fun"}, monitor, [Scope, Fun]),
    Is({3, "neither a pid nor a list of pids"}, join, [Scope, room, ann]),
    Is({3, "neither a pid nor a list of pids"}, leave, [Scope, room, [Self | Self]]),
    Is({3, "not a pid"}, is_member, [Scope, room, ann]),
    Is({3, "not a pid"}, member, [Scope, room, ann]),
    Is({3, "not a pid"}, update_member, [Scope, room, ann, fun(M) -> M end]),
    Is({4, "not a fun of one argument"}, update_member, [Scope, room, Self, Fun]),
    Is({3, "not the name of a node"}, count, [Scope, room, "node"]),
    Is({3, "there is no option far"}, members, [Scope, room, #{far => true}]),
    Is(
        {3, "the option limit must be an integer >= 0 or infinity, not -1"},
        members,
        [Scope, room, #{limit => -1}]
    ),
    Is(
        {3, "the option local must be true or false, not 1"}, members, [Scope, room, #{local => 1}]
    ),
    Is({3, "neither a map nor a list of options"}, members, [Scope, room, 10]),
    Is(
        {4, "not a timeout: 0 to 4294967295 ms, or infinity"},
        multi_call,
        [Scope, room, hello, -1]
    ),
    Is({2, "not a filter: all, {group, Group} or {prefix, Binary}"}, subscribe, [Scope, room]),
    Is({2, "not a reference from monitor or monitor_scope"}, demonitor, [Scope, room]),
    Is({2, "not a reference from subscribe"}, unsubscribe, [Scope, room]),
    Is({1, "there is no option keys"}, start_link, [#{name => new, keys => unique}]),
    Is({1, "the option name is missing"}, start_link, [#{}]),
    ok = holt_registry:stop(Registry),
    ?assertNot(is_process_alive(Root)).

%%--------------------------------------------------------------------
%% What the cases share

scope(Config) ->
    proplists:get_value(scope, Config).

start(Options) ->
    {ok, Root} = holt_group:start_link(Options),
    true = unlink(Root),
    ok.

stop(Pids) ->
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Pids).

mailbox() ->
    receive
        Message -> [Message | mailbox()]
    after 0 -> []
    end.

%% Of a module that starts a scope, and of a process that joins as it starts.
init({join, Scope, Group}) ->
    {holt_group:join(Scope, Group, self(), early), []};
init(ignore) ->
    ignore;
init(nonsense) ->
    nonsense;
init(Name) ->
    {ok, #{name => Name}}.
