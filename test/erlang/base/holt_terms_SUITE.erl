%% SPDX-License-Identifier: Apache-2.0
%% @doc No term stops replication or the VM.  Native records are covered from OTP 29 on.
-module(holt_terms_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-import(holt_ct, [call/2, call/4]).
-import(holt_ct_cluster, [registry/1, nodes_of/1, everywhere/2]).
-import(holt_ct_terms, [await/2, closures/1]).

%% A map with the same key twice: well-formed, but no VM decodes it.
-define(TWICE, 116, 2:32, 97, 1, 97, 1, 97, 1, 97, 2).
%% A term with a tag that no release has yet.
-define(FUTURE, 200, 1, 2, 3).

all() ->
    [
        map_values,
        registry_values_and_metadata,
        group_metadata,
        child_arguments,
        member_labels,
        ordinary_values_keep_their_format,
        size_limit_includes_the_wrapper,
        wrapped_bytes_are_not_inflated,
        keys_work_or_raise,
        undecodable_map_value,
        undecodable_registry_value,
        undecodable_group_metadata,
        undecodable_child_arguments,
        holtd_serves_any_value,
        holtd_stays_connected_whatever_it_is_sent,
        refusals_are_logged_on_both_sides,
        longest_instance_names
    ].

init_per_suite(Config) ->
    [{nodes, holt_ct:start_nodes(2, [])} | Config].

end_per_suite(Config) ->
    holt_ct:stop_nodes(nodes_of(Config)).

init_per_testcase(Case, Config) ->
    holt_ct_daemon:init_case(Case, Config).

end_per_testcase(Case, Config) ->
    holt_ct_daemon:end_case(Case, Config).

%%--------------------------------------------------------------------
%% Any value replicates

map_values(Config) ->
    {Map, A, B} = start(holt_crdt, #{}, Config),
    Values = values(A),
    call(B, fun() ->
        Ref = holt_crdt:subscribe(Map, all),
        [ok = erpc:call(A, holt_crdt, put, [Map, Key, Value]) || {Key, Value} <- Values],
        ?assertEqual(Values, events(Ref, length(Values))),
        ?assertEqual(Values, lists:keysort(1, holt_crdt:to_list(Map))),
        ?assertEqual(Values, [{Key, holt_crdt:get(Map, Key, none)} || {Key, _} <- Values]),
        ?assertEqual(0, holt_ct_terms:undecodable_reads(Map))
    end).

registry_values_and_metadata(Config) ->
    Values = values(hd(nodes_of(Config))),
    {Reg, A, B} = start(holt_registry, #{meta => [{given, Values}]}, Config),
    Pid = call(A, holt_ct, start, []),
    Check = fun({Key, Value}) ->
        {ok, _} = holt_registry:register(Reg, Key, Value, #{pid => Pid}),
        %% The second lookup may come from the cache of answers.
        [?assertEqual([{Pid, Value}], holt_registry:lookup(Reg, Key)) || _ <- [1, 2]],
        {_, Value} = holt_registry:update_value(Reg, Key, Pid, fun(Old) -> [Old] end),
        ?assertEqual({Pid, [Value]}, holt_registry:await(Reg, Key, 0)),
        ok = erpc:call(A, holt_registry, put_meta, [Reg, Key, Value]),
        await({ok, Value}, fun() -> holt_registry:meta(Reg, Key) end)
    end,
    call(B, lists, foreach, [Check, Values]),
    ?assertEqual({ok, Values}, call(B, holt_registry, meta, [Reg, given])).

group_metadata(Config) ->
    {Scope, A, B} = start(holt_group, #{}, Config),
    Pid = call(A, holt_ct, start, []),
    Check = fun({_, Value}) ->
        ok = holt_group:join(Scope, room, Pid, Value),
        ?assertEqual([{Pid, Value}], holt_group:members(Scope, room))
    end,
    call(B, lists, foreach, [Check, values(A)]).

child_arguments(Config) ->
    {Sup, A, B} = start(holt_supervisor, #{}, Config),
    Values = values(A),
    [
        {ok, _} = call(A, holt_supervisor, start_child, [Sup, holt_ct_child:spec(Id, #{v => V})])
     || {Id, V} <- Values
    ],
    ok = call(A, holt_supervisor, stop, [Sup]),
    call(B, fun() ->
        await(Values, fun() ->
            Lives = lists:sort(holt_ct_child:lives()),
            [{Id, maps:get(v, gen_server:call(Pid, options))} || {Id, Pid} <- Lives]
        end)
    end).

member_labels(Config) ->
    Labels = #{closure => closures(2), records => holt_ct_terms:records()},
    {Sup, A, B} = start(holt_supervisor, #{attributes => #{labels => Labels}}, Config),
    await(#{weight => 1, labels => Labels}, fun() ->
        maps:get({Sup, A}, call(B, holt_cluster, attributes, [Sup]), none)
    end).

%% Earlier releases read every value with binary_to_term/1.
ordinary_values_keep_their_format(_Config) ->
    Zero = binary_to_term(<<131, 70, 128, 0:56>>),
    [
        ?assertEqual(term_to_binary(Value), holt_value:encode(Value))
     || Value <- [1, {a, "b"}, closures(32), #{Zero => 0.0}, lists:seq(1, 100000)]
    ],
    Deep = closures(33),
    ?assertEqual({holt_encoded, term_to_binary(Deep)}, binary_to_term(holt_value:encode(Deep))).

size_limit_includes_the_wrapper(Config) ->
    Value = closures(33),
    Max = byte_size(call(hd(nodes_of(Config)), erlang, term_to_binary, [Value])),
    {Reg, A, _} = start(holt_registry, #{value_bytes_max => Max}, Config),
    ?assertEqual(
        {error, {too_large, Max + 25, Max}}, call(A, holt_registry, register, [Reg, key, Value])
    ).

wrapped_bytes_are_not_inflated(_Config) ->
    Bytes = term_to_binary(lists:duplicate(1000, a), [compressed]),
    ?assertEqual({holt_encoded, Bytes}, holt_value:decode(holt_value:wrap(Bytes))).

%%--------------------------------------------------------------------
%% Keys

keys_work_or_raise(Config) ->
    {Reg, A, B} = start(holt_registry, #{}, Config),
    Others = [{holt_crdt, map}, {holt_group, scope}, {holt_supervisor, sup}],
    [holt_ct_terms:start([A], Module, #{name => Name}) || {Module, Name} <- Others],
    call(A, fun() ->
        Keys = [<<5:3>>, 1 bsl 70, 1.5, [a | b], #{self() => alias()}, hd(erlang:ports())],
        [{ok, _} = holt_registry:register(Reg, Key, 1, #{sync => all}) || Key <- Keys],
        Seen = erpc:call(B, holt_registry, keys, [Reg, self()]),
        ?assertEqual(lists:sort(Keys), lists:sort(Seen)),
        refuse_key(Reg, {closures(1)}, "cannot hold a fun"),
        [refuse_key(Reg, Key, "cannot hold a native record") || Key <- holt_ct_terms:records()],
        [ok = Module:stop(Name) || {Module, Name} <- Others]
    end).

refuse_key(Reg, Key, Expected) ->
    lists:foreach(
        fun({Module, Function, Arguments}) ->
            [{_, Text}] = holt_ct:badarg(fun() -> apply(Module, Function, Arguments) end),
            ?assertNotEqual(nomatch, string:find(Text, Expected), {Module, Function, Text})
        end,
        [
            {holt_registry, lookup, [Reg, Key]},
            {holt_registry, whereis_name, [{Reg, Key}]},
            {holt_registry, register, [Reg, Key, 1]},
            {holt_registry, unregister, [Reg, Key]},
            {holt_registry, await, [Reg, Key, 0]},
            {holt_registry, subscribe, [Reg, {key, Key}]},
            {holt_registry, put_meta, [Reg, Key, 1]},
            {holt_crdt, put, [map, Key, 1]},
            {holt_crdt, get, [map, Key]},
            {holt_group, join, [scope, Key, self()]},
            {holt_group, members, [scope, Key]},
            {holt_supervisor, start_child, [sup, holt_ct_child:spec(Key)]},
            {holt_ring, new, [[{{Key}, 1}]]},
            {holt_ring, owner, [holt_ring:new([a]), Key]}
        ]
    ).

%%--------------------------------------------------------------------
%% Values of another OTP release, written here as bytes

foreign() ->
    [{1, <<131, ?TWICE>>}, {2, holt_value:wrap(<<131, ?FUTURE>>)}, {3, term_to_binary(later)}].

foreign_as_read() ->
    [{1, {holt_encoded, <<131, ?TWICE>>}}, {2, {holt_encoded, <<131, ?FUTURE>>}}, {3, later}].

undecodable_map_value(Config) ->
    {Map, A, B} = start(holt_crdt, #{}, Config),
    call(B, fun() ->
        Events = whereis(holt_events:process_name(Map)),
        Ref = holt_crdt:subscribe(Map, all),
        [ok = erpc:call(A, holt_nif, put, [Map, Key, Bytes]) || {Key, Bytes} <- foreign()],
        ?assertEqual(foreign_as_read(), events(Ref, 3)),
        Before = holt_ct_terms:undecodable_reads(Map),
        ?assertEqual(foreign_as_read(), lists:sort(holt_crdt:to_list(Map))),
        ?assertEqual(Before + 2, holt_ct_terms:undecodable_reads(Map)),
        ?assertEqual(foreign_as_read(), events(holt_crdt:subscribe(Map, all), 3)),
        ok = holt_crdt:put(Map, 1, mended),
        ?assertEqual([{1, mended}], events(Ref, 1)),
        ?assertEqual(Events, whereis(holt_events:process_name(Map)))
    end).

undecodable_registry_value(Config) ->
    {Reg, A, B} = start(holt_registry, #{}, Config),
    Pid = call(A, holt_ct, start, []),
    call(B, fun() ->
        Ref = holt_registry:subscribe(Reg, all),
        [{ok, _} = erpc:call(A, holt_nif, register, [Reg, K, V, Pid]) || {K, V} <- foreign()],
        [{1, First} | _] = Expected = foreign_as_read(),
        ?assertEqual(Expected, events(Ref, 3)),
        ?assertEqual(Expected, lists:sort([{K, V} || {K, _, V} <- holt_registry:to_list(Reg)])),
        ?assertEqual([3], holt_registry:select(Reg, [{{'$1', '_', later}, [], ['$1']}])),
        ?assertEqual({Pid, First}, holt_registry:await(Reg, 1, 0)),
        ?assertMatch(#{value := First}, holt_registry:explain(Reg, 1)),
        ?assertEqual(A, holt_ct:on({via, holt_registry, {Reg, 2}})),
        %% An update that returns the placeholder keeps the original for those that can read it.
        {_, Stored} = lists:keyfind(2, 1, foreign()),
        {Same, Same} = holt_registry:update_value(Reg, 2, Pid, fun(Old) -> Old end),
        ?assertEqual([{Pid, Stored}], holt_nif:lookup(Reg, 2))
    end).

undecodable_group_metadata(Config) ->
    {Scope, A, B} = start(holt_group, #{}, Config),
    call(A, fun() ->
        [{ok, _} = holt_nif:register(Scope, room, V, holt_ct:start()) || {_, V} <- foreign()]
    end),
    Sorted = fun(Pairs) -> lists:sort([Value || {_, Value} <- Pairs]) end,
    await(Sorted(foreign_as_read()), fun() ->
        Sorted(call(B, holt_group, members, [Scope, room]))
    end).

%% A member of another OTP release may have packed arguments that this VM cannot decode.
undecodable_child_arguments(_Config) ->
    Start = {m, f, {holt_encoded, <<131, 108, 1:32, ?TWICE, 106>>}},
    lists:foreach(
        fun({More, Restart}) ->
            Record = term_to_binary(list_to_tuple([self() | tuple_to_list(Start)] ++ More)),
            {State, Child} = holt_child:decode(Record),
            ?assertEqual(self(), State),
            ?assertMatch(#{start := Start, restart := Restart}, Child),
            ?assertEqual({State, Child}, holt_child:decode(holt_child:encode(State, Child)))
        end,
        [{[], permanent}, {[{transient, 10, worker, [m]}], transient}]
    ).

%%--------------------------------------------------------------------
%% holtd

holtd_serves_any_value(Config) ->
    {Map, A, B} = start(holt_crdt, #{}, Config),
    Daemon = start_holtd(A, Config),
    Values = values(A),
    [ok = call(A, holt_crdt, put, [Map, Key, Value]) || {Key, Value} <- Values],
    ok = call(A, holt_nif, put, [Map, future, holt_value:wrap(<<131, ?FUTURE>>)]),
    holt_ct_daemon:await_count(B, Daemon, Map, length(Values) + 1),
    [
        case holt_ct_daemon:ask(B, Daemon, {get, Map, Key}) of
            {ok, Value} -> ok;
            {ok, {holt_encoded, Bytes}} -> ?assertEqual(Value, binary_to_term(Bytes))
        end
     || {Key, Value} <- Values
    ],
    Holt = fun(Command, Rest) ->
        holt_ct_daemon:holt(Config, Daemon, [Command, atom_to_list(Map) | Rest])
    end,
    ?assertEqual({0, "{holt_encoded,<<131,200,1,2,3>>}\n"}, Holt("get", ["future"])),
    {0, Lines} = Holt("list", []),
    ?assertEqual(length(Values) + 1, length(string:lexemes(Lines, "\n"))),
    ?assertMatch({0, _}, Holt("list", ["--json"])),
    %% The values come back from holtd alone.
    everywhere([A, B], fun() -> holt_crdt:stop(Map) end),
    call(B, fun() ->
        {ok, Root} = holt_crdt:start_link(#{name => Map}),
        true = unlink(Root),
        await(Values, fun() -> [{Key, holt_crdt:get(Map, Key, none)} || {Key, _} <- Values] end)
    end),
    holt_daemon:stop(Daemon).

holtd_stays_connected_whatever_it_is_sent(Config) ->
    {Map, A, B} = start(holt_crdt, #{}, Config),
    Daemon = start_holtd(A, Config),
    _ = holt_ct_daemon:members([A, B], Map, [Daemon]),
    Node = holt_test_daemon:node_of(Daemon),
    Ask = fun(Request) -> gen_server:call({holtd, Node}, Request, 10000) end,
    Send = fun(Term) ->
        ?assertMatch({error, {bad_key, _}}, Ask({get, Map, Term})),
        %% holtd monitors a subscriber, and so receives its exit reason.
        {_, Monitor} = spawn_monitor(fun() ->
            {ok, _} = Ask({watch, Map, all}),
            exit(Term)
        end),
        receive
            {'DOWN', Monitor, _, _, Reason} -> ?assertEqual(Term, Reason)
        end,
        ?assertEqual(0, Ask({count, Map}))
    end,
    call(A, fun() ->
        true = monitor_node(Node, true),
        Records = holt_ct_terms:records(),
        lists:foreach(Send, [closures(33), fun() -> Records end | Records]),
        ?assertEqual({messages, []}, process_info(self(), messages))
    end),
    holt_daemon:stop(Daemon).

%%--------------------------------------------------------------------
%% Stalls

%% A writes as a release that does not wrap values.
refusals_are_logged_on_both_sides(Config) ->
    {Map, A, B} = start(holt_crdt, #{}, Config),
    Daemon = start_holtd(A, Config),
    _ = holt_ct_daemon:members([A, B], Map, [Daemon]),
    Log = holt_ct_events:listen(A, stalls),
    everywhere([A, B], fun() ->
        ok = logger:set_module_level(holt_stalls, error),
        ok = logger:add_handler(?MODULE, ?MODULE, #{config => Log})
    end),
    ok = call(A, holt_nif, put, [Map, deep, term_to_binary(closures(33))]),
    ok = call(A, holt_crdt, put, [Map, later, 1]),
    Expected = lists:sort([{A, to, B}, {A, to, holt_test_daemon:node_of(Daemon)}, {B, from, A}]),
    holt_ct:wait_until(
        fun() ->
            Logged = lists:sort(holt_ct_events:messages(Log)),
            Logged =:= Expected orelse Logged
        end,
        45000
    ),
    _ = holt_daemon:await_line("error .*replication from .* is stalled", Daemon),
    %% The remedy that the message names.
    ok = call(A, holt_crdt, delete, [Map, deep]),
    await([{later, 1}], fun() -> call(B, holt_crdt, to_list, [Map]) end),
    holt_daemon:stop(Daemon).

log(#{level := error, meta := #{stalled := Direction, member := {_, Node}}}, #{config := Log}) ->
    Log ! {node(), Direction, Node};
log(_Event, _Config) ->
    ok.

%%--------------------------------------------------------------------
%% Instance names

longest_instance_names(Config) ->
    [A, B] = Nodes = nodes_of(Config),
    [
        begin
            Name = list_to_atom(lists:duplicate(Length, Character)),
            holt_ct_terms:start(Nodes, Module, #{name => Name}),
            use(Module, Name, A, B),
            everywhere(Nodes, fun() -> ok = Module:stop(Name) end)
        end
     || {Length, Character} <- [{233, $a}, {242, $a}, {245, $a}, {245, 16#3bb}],
        Module <- [holt_registry, holt_crdt, holt_group, holt_supervisor]
    ],
    TooLong = list_to_atom(lists:duplicate(255, $a)),
    ?assertError(badarg, call(A, holt_registry, start_link, [#{name => TooLong}])),
    ?assertError(badarg, call(A, holt_registry, meta, [TooLong, key])),
    ?assertError(badarg, call(A, holt_registry, subscribe, [TooLong, all])).

use(holt_registry, Name, A, B) ->
    ok = call(A, holt_registry, put_meta, [Name, key, 1]),
    await({ok, 1}, fun() -> call(B, holt_registry, meta, [Name, key]) end);
use(holt_crdt, Name, A, B) ->
    ok = call(A, holt_crdt, put, [Name, key, 1]),
    await([{key, 1}], fun() -> call(B, holt_crdt, to_list, [Name]) end);
use(holt_group, Name, A, B) ->
    ok = call(A, holt_group, join, [Name, room, call(B, holt_ct, start, [])]);
use(holt_supervisor, Name, A, _B) ->
    Specs = [holt_ct_child:spec(Id) || Id <- lists:seq(1, 10)],
    [{ok, _} = call(A, holt_supervisor, start_child, [Name, Spec]) || Spec <- Specs].

%%--------------------------------------------------------------------
%% Helpers

start(Module, Options, Config) ->
    [A, B] = nodes_of(Config),
    holt_ct_terms:start([A, B], Module, Options#{name => registry(Config)}),
    {registry(Config), A, B}.

start_holtd(Peer, Config) ->
    holt_ct_daemon:start_daemon(Config, ["--option", "keys=map", "--peer", atom_to_list(Peer)]).

values(Node) ->
    lists:enumerate(call(Node, holt_ct_terms, values, [])).

%% The keys and values of the next events, ordered by key.
events(_Ref, 0) ->
    [];
events(Ref, Count) ->
    receive
        {holt, Ref, _, Events} ->
            Pairs = [{Key, Value} || #{key := Key, value := Value} <- Events],
            lists:keysort(1, Pairs ++ events(Ref, Count - length(Pairs)))
    after 10000 -> error({events_missing, Count})
    end.
