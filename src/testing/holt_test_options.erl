%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Validates the options of {@link holt_test:start_cluster/2} and {@link holt_test:add_node/2}.
-module(holt_test_options).

-export([for_cluster/2, for_node/1]).

-type result() :: {ok, holt_test:options()} | {badarg, #{pos_integer() => string()}}.

%% @doc Validates a node count and the options of a cluster, and adds the defaults.
-spec for_cluster(term(), term()) -> result().
for_cluster(N, _Options) when not is_integer(N); N < 1 ->
    {badarg, #{1 => "not a number of nodes, 1 or more"}};
for_cluster(N, Options) ->
    Table = of_nodes() ++ of_clusters(N),
    case check(Options, Table) of
        {ok, Given} ->
            #{instances := Instances} = All = maps:merge(holt_validator:defaults(Table), Given),
            {ok, All#{instances := lists:map(fun instance/1, Instances)}};
        Wrong ->
            Wrong
    end.

%% @doc Validates the options in which an added node may differ from its cluster.
-spec for_node(term()) -> result().
for_node(Options) ->
    check(Options, of_nodes()).

-spec of_nodes() -> holt_validator:table().
of_nodes() ->
    [
        {applications, [], list_of(fun is_atom/1), "a list of application names"},
        {args, [], list_of(fun is_list/1), "a list of strings (charlists)"},
        {children, [], fun(Specs) -> supervisor:check_childspecs(Specs) =:= ok end,
            "a list of child specifications with distinct ids"},
        {connect, true, boolean},
        {env, [], list_of(fun is_env/1), "a list of {Application, [{Key, Value}]}"}
    ].

-spec of_clusters(pos_integer()) -> holt_validator:table().
of_clusters(N) ->
    AreIntegers = list_of(fun is_integer/1),
    AreOffsets = fun(List) -> AreIntegers(List) andalso length(List) =:= N end,
    IsOwner = fun(Pid) -> Pid =:= none orelse (is_pid(Pid) andalso node(Pid) =:= node()) end,
    [
        {clock_offset_ms, lists:duplicate(N, 0), AreOffsets, "one integer per node"},
        {cookie, optional, fun is_atom/1, "an atom"},
        {holtd, 0, {integer, 0, infinity}, "an integer, 0 or more"},
        {instances, [], list_of(fun is_instance/1), "a list of registry names or registry options"},
        {owner, optional, IsOwner, "a local pid or none"},
        {prevent_overlapping_partitions, false, boolean},
        {seed, 1, fun is_integer/1, "an integer"}
    ].

-spec list_of(fun((term()) -> boolean())) -> fun((term()) -> boolean()).
list_of(IsValid) ->
    fun(List) -> is_list(List) andalso lists:all(IsValid, List) end.

-spec check(term(), holt_validator:table()) -> result().
check(Options, Table) when is_map(Options) ->
    check(maps:to_list(Options), Table);
check(Options, Table) when is_list(Options) ->
    case [Wrong || Option <- Options, {badarg, _} = Wrong <- [check_one(Option, Table)]] of
        [] -> {ok, maps:from_list(Options)};
        [First | _] -> First
    end;
check(Other, _Table) ->
    badarg("expected a map or a list of options, got ~tP", [Other, 10]).

-spec check_one(term(), holt_validator:table()) -> ok | result().
check_one({Key, Value} = Option, Table) ->
    case holt_validator:check(Key, Value, Table) of
        {ok, _} ->
            ok;
        {error, {bad_option, _, _, Expected}} ->
            badarg("option ~tp is ~tP; expected ~s", [Key, Value, 10, Expected]);
        {error, {unknown_option, _}} ->
            unknown(Option, Table)
    end;
check_one(Other, Table) ->
    unknown(Other, Table).

-spec unknown(term(), holt_validator:table()) -> result().
unknown(Option, Table) ->
    Keys = lists:sort(holt_validator:names(Table)),
    badarg("unknown option ~tP; expected a pair with one of the keys ~w", [Option, 10, Keys]).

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
