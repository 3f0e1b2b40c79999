%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Validates the options of {@link holt_test:start_cluster/2} and {@link holt_test:add_node/2}.
-module(holt_test_options).

-export([for_cluster/2, for_node/1]).

-type result() :: {ok, holt_test:options()} | {badarg, #{pos_integer() => string()}}.
-type rules() :: #{atom() => {fun((term()) -> boolean()), Expected :: string()}}.

%% @doc Validates a node count and the options of a cluster.
-spec for_cluster(term(), term()) -> result().
for_cluster(N, _Options) when not is_integer(N); N < 1 ->
    {badarg, #{1 => "not a number of nodes, 1 or more"}};
for_cluster(N, Options) ->
    case check(Options, maps:merge(node_rules(), cluster_rules(N))) of
        {ok, Map} -> {ok, Map#{instances => [instance(I) || I <- maps:get(instances, Map, [])]}};
        Wrong -> Wrong
    end.

%% @doc Validates the options in which an added node may differ from its cluster.
-spec for_node(term()) -> result().
for_node(Options) ->
    check(Options, node_rules()).

-spec node_rules() -> rules().
node_rules() ->
    #{
        applications => {list_of(fun is_atom/1), "a list of application names"},
        args => {list_of(fun is_list/1), "a list of strings (charlists)"},
        children => {
            fun(Specs) -> supervisor:check_childspecs(Specs) =:= ok end,
            "a list of child specifications with distinct ids"
        },
        connect => {fun is_boolean/1, "true or false"},
        env => {list_of(fun is_env/1), "a list of {Application, [{Key, Value}]}"}
    }.

-spec cluster_rules(pos_integer()) -> rules().
cluster_rules(N) ->
    AreIntegers = list_of(fun is_integer/1),
    #{
        clock_offset_ms => {
            fun(List) -> AreIntegers(List) andalso length(List) =:= N end, "one integer per node"
        },
        cookie => {fun is_atom/1, "an atom"},
        holtd => {fun(Count) -> is_integer(Count) andalso Count >= 0 end, "an integer, 0 or more"},
        instances => {list_of(fun is_instance/1), "a list of registry names or registry options"},
        owner => {
            fun(Pid) -> Pid =:= none orelse (is_pid(Pid) andalso node(Pid) =:= node()) end,
            "a local pid or none"
        },
        prevent_overlapping_partitions => {fun is_boolean/1, "true or false"},
        seed => {fun is_integer/1, "an integer"}
    }.

-spec list_of(fun((term()) -> boolean())) -> fun((term()) -> boolean()).
list_of(IsValid) ->
    fun(List) -> is_list(List) andalso lists:all(IsValid, List) end.

-spec check(term(), rules()) -> result().
check(Options, Rules) when is_map(Options) ->
    check(maps:to_list(Options), Rules);
check(Options, Rules) when is_list(Options) ->
    case [Wrong || Option <- Options, {badarg, _} = Wrong <- [check_one(Option, Rules)]] of
        [] -> {ok, maps:from_list(Options)};
        [First | _] -> First
    end;
check(Other, _Rules) ->
    badarg("expected a map or a list of options, got ~tP", [Other, 10]).

-spec check_one(term(), rules()) -> ok | result().
check_one({Key, Value}, Rules) when is_map_key(Key, Rules) ->
    {IsValid, Expected} = map_get(Key, Rules),
    case IsValid(Value) of
        true -> ok;
        false -> badarg("option ~tp is ~tP; expected ~s", [Key, Value, 10, Expected])
    end;
check_one(Other, Rules) ->
    Keys = lists:sort(maps:keys(Rules)),
    badarg("unknown option ~tP; expected a pair with one of the keys ~w", [Other, 10, Keys]).

-spec badarg(io:format(), [term()]) -> result().
badarg(Format, Arguments) ->
    {badarg, #{2 => lists:flatten(io_lib:format(Format, Arguments))}}.

-spec is_env(term()) -> boolean().
is_env({App, Pairs}) when is_atom(App), is_list(Pairs) ->
    [Pair || {Key, _} = Pair <- Pairs, is_atom(Key)] =:= Pairs;
is_env(_) ->
    false.

-spec is_instance(term()) -> boolean().
is_instance(Instance) ->
    is_atom(Instance) orelse element(1, holt_options:parse(Instance)) =:= ok.

-spec instance(atom() | holt_options:options()) -> holt_options:options().
instance(Name) when is_atom(Name) -> #{name => Name};
instance(Options) when is_list(Options) -> maps:from_list(proplists:unfold(Options));
instance(Options) -> Options.
