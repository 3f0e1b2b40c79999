%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The gauges behind the problems of {@link holt_problems}.
-module(holt_problem_metrics).

-export([metrics/0, samples/1]).

-define(AGES, [
    {entity_alarm_lateness_ms, alarm}, {entity_cast_age_ms, cast}, {entity_handler_age_ms, handler}
]).

-type sample() :: {Metric :: atom(), Labels :: map(), integer()}.

-spec metrics() -> [{Metric :: atom(), gauge, Unit :: atom(), Help :: binary()}].
metrics() ->
    [
        {problems, gauge, problems, <<"Open problems of this node">>},
        {store_up, gauge, boolean, <<"1 while this node can write to the store">>},
        {entity_alarm_lateness_ms, gauge, ms, <<"Age of the oldest due alarm that has not run">>},
        {entity_cast_age_ms, gauge, ms, <<"Age of the oldest cast that has not been applied">>},
        {entity_handler_age_ms, gauge, ms, <<"How long the longest running handler has run">>},
        {children_down, gauge, children, <<"Children and singletons in backoff or quarantine">>},
        {children_hung, gauge, children, <<"Children and singletons that hang in a callback">>},
        {node_lost, gauge, boolean, <<"1 for each member's node that this one cannot reach">>},
        {clock_offset_ms, gauge, ms, <<"A connected node's clock minus the local clock">>}
    ].

-spec samples(Instances :: [atom()]) -> [sample()].
samples([]) ->
    [];
samples(Names) ->
    Conditions = holt_conditions:all(),
    Types = [Config || Name <- Names, #{} = Config <- [holt_entity_config:find(Name)]],
    Leased = [
        Config
     || #{name := Name, store := Store} = Config <- holt_singleton_sup:all(),
        Store =/= none andalso lists:member(Name, Names)
    ],
    Supervisors = [Name || Name <- Names, is_boolean(holt_nif:children_quorate(Name))],
    problems() ++ stores(Types ++ Leased, Conditions) ++ ages(Types) ++ lost_nodes(Names) ++
        children(Supervisors ++ [Name || #{name := Name} <- Leased], Conditions) ++ clocks().

-spec problems() -> [sample()].
problems() ->
    Open = [
        #{name => Name, kind => Kind, member_node => node()}
     || #{instance := Name, kind := Kind} <- holt_problems:open()
    ],
    [{problems, Labels, Count} || {Labels, Count} <- maps:to_list(count(Open))].

-spec stores(Configs :: [map()], [holt_conditions:condition()]) -> [sample()].
stores(Configs, Conditions) ->
    OfStores = [Condition || {Key, _} = Condition <- Conditions, element(1, Key) =/= child],
    [
        {store_up, #{name => Name}, number(holt_store_problems:is_up(Name, Store, OfStores))}
     || holt_options:is_hosting(), #{name := Name, store := Store} <- Configs
    ].

-spec number(boolean()) -> 0 | 1.
number(true) -> 1;
number(false) -> 0.

-spec ages([holt_entity_config:config()]) -> [sample()].
ages(Types) ->
    Ages = holt_entity_problems:ages(os:system_time(millisecond)),
    Receivers = [Type || {cast, Type} <- maps:keys(Ages)],
    [
        {Metric, #{name => Type}, maps:get({Work, Type}, Ages, 0)}
     || Type <- lists:usort([Name || #{name := Name} <- Types] ++ Receivers),
        {Metric, Work} <- ?AGES
    ].

-spec children(Instances :: [atom()], [holt_conditions:condition()]) -> [sample()].
children(Names, Conditions) ->
    Down = count([Name || {{Name, _Id}, {down, _, _}} <- holt_crashes:list(Conditions)]),
    Hung = maps:map(fun(_Name, {Count, _Oldest}) -> Count end, holt_hung_children:summary()),
    [
        {Metric, #{name => Name}, maps:get(Name, Counts, 0)}
     || {Metric, Counts} <- [{children_down, Down}, {children_hung, Hung}], Name <- Names
    ].

%% A node cannot tell a netsplit from a crash.  The alert does, since both sides report a netsplit.
-spec lost_nodes(Instances :: [atom()]) -> [sample()].
lost_nodes(Names) ->
    Lost = [Actor || Name <- Names, Actor <- holt_view:others(Name), is_lost(Actor)],
    [
        {node_lost, #{name => holt, member_node => node(), lost_node => Node}, 1}
     || Node <- lists:usort(holt_view:nodes(Lost)), not holt_remote:is_linked(Node)
    ].

%% Daemons and call-only nodes need no connection to each other.
-spec is_lost(holt_view:actor()) -> boolean().
is_lost(#{sight := vouched, actor := Actor}) -> holt_actor:can_host(Actor);
is_lost(#{sight := Sight}) -> Sight =:= absent.

-spec clocks() -> [sample()].
clocks() ->
    [
        {clock_offset_ms, #{name => holt, member_node => Node}, Ms}
     || {Node, Ms} <- holt_clock_offsets:all()
    ].

-spec count([Key]) -> #{Key => pos_integer()}.
count(Keys) ->
    lists:foldl(fun(Key, Counts) -> Counts#{Key => maps:get(Key, Counts, 0) + 1} end, #{}, Keys).
