%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What may be said to the start of a supervisor, beside what {@link holt_options} knows.
-module(holt_child_options).

-export([parse/1, parse/2, is_own/1]).

-export_type([options/0]).

%% The options of {@link holt_supervisor:start_link/1}, with nothing left out.
-type options() :: #{
    ids := unique | generated,
    %% Started with the supervisor, unless they are there.
    children := [holt_supervisor:child_spec()],
    distribution := holt_distribution:distribution(),
    attributes := holt_cluster:new_attributes(),
    redistribution := active | passive,
    max_restarts := non_neg_integer(),
    max_seconds := pos_integer(),
    quarantine_ms := pos_integer() | infinity,
    backoff := #{initial := pos_integer(), max := pos_integer(), factor := number()},
    max_children := non_neg_integer() | infinity,
    extra_arguments := [term()],
    shutdown := timeout(),
    handoff := boolean(),
    handoff_tag := atom(),
    handoff_ms := pos_integer(),
    handoff_bytes_max := pos_integer(),
    unlisted_children := keep | stop,
    debug := boolean(),
    spec_bytes_max := pos_integer(),
    %% Set for a singleton: no caller waits for the static children or learns of a failed start.
    in_background := boolean(),
    observer => atom(),
    %% Set if the supervisor is part of a holt_names instance.
    names := none | holt_named:settings(),
    restart_temporary_on_node_down := boolean()
}.

%% More is no use, and more than that no time that a timer takes.
-define(FACTOR_MAX, 1000).
-define(MS_MAX, 16#ffffffff).
-define(SECONDS_MAX, 4294967).

%% HOLT_VALUE_BYTES_LIMIT of include/holt/replica.h.
-define(SPEC_BYTES_LIMIT, 16777216).
-define(STATE_BYTES_LIMIT, 1073741824).

%% @doc Check all options of a supervisor.
-spec parse(term()) -> {ok, holt_options:config()} | {error, holt_options:cause()}.
parse(Options) ->
    parse(Options, #{}).

%% @doc Check all options of two sets; the first has the last word.
-spec parse(term(), term()) -> {ok, holt_options:config()} | {error, holt_options:cause()}.
parse(First, Second) ->
    case holt_options:merge(First, Second) of
        {ok, Options} ->
            {Own, Common} = maps:fold(fun sort/3, {#{}, #{}}, Options),
            Wrong = [Cause || {Key, Value} <- maps:to_list(Own), Cause <- wrong(Key, Value)],
            case Wrong ++ excluded(Own) of
                [] -> holt_options:parse_children(Common, whole(Own));
                [Cause | _] -> {error, Cause}
            end;
        {error, Cause} ->
            {error, Cause}
    end.

%% @doc Returns whether only a supervisor takes this option.
-spec is_own(term()) -> boolean().
is_own(Key) ->
    expected(Key) =/= unknown orelse Key =:= takeover_ms orelse Key =:= proxy_message_ttl.

%% A record is a value to the native code.
-spec sort(term(), term(), {map(), map()}) -> {map(), map()}.
sort(value_bytes_max, Value, {Own, Common}) ->
    {Own#{value_bytes_max => Value}, Common};
sort(spec_bytes_max, Value, {Own, Common}) ->
    {Own#{spec_bytes_max => Value}, Common#{value_bytes_max => Value}};
sort(Key, Value, {Own, Common}) ->
    case expected(Key) of
        unknown -> {Own, Common#{Key => Value}};
        _ -> {Own#{Key => Value}, Common}
    end.

-spec whole(map()) -> options().
whole(#{backoff := Backoff} = Own) ->
    Defaults = defaults(),
    whole(maps:remove(backoff, Own), Defaults#{
        backoff := maps:merge(maps:get(backoff, Defaults), Backoff)
    });
whole(Own) ->
    whole(Own, defaults()).

-spec whole(map(), options()) -> options().
whole(Own, Defaults) ->
    Ours = maps:fold(fun(Key, Value, Map) -> Map#{ours(Key) => Value} end, #{}, Own),
    Whole = #{distribution := Distribution} =
        maps:merge(Defaults, maps:with(maps:keys(Defaults), Ours)),
    Whole#{distribution := holt_strategy:builtin(Distribution)}.

%% Where ids are generated nobody could tell whether a child is there already.
-spec excluded(map()) -> [holt_options:cause()].
excluded(#{children := [_ | _], ids := generated}) ->
    [{options_exclude, children, ids, generated}];
excluded(Own) ->
    [
        {options_exclude, Key, ours(Key), map_get(ours(Key), Own)}
     || Key <- [distribution_strategy, process_redistribution],
        is_map_key(Key, Own),
        is_map_key(ours(Key), Own)
    ].

%% What Horde calls otherwise.
-spec ours(atom()) -> atom().
ours(distribution_strategy) -> distribution;
ours(process_redistribution) -> redistribution;
ours(Key) -> Key.

-spec defaults() -> options().
defaults() ->
    #{
        ids => unique,
        children => [],
        distribution => uniform,
        attributes => #{},
        redistribution => passive,
        max_restarts => 3,
        max_seconds => 5,
        quarantine_ms => 5000,
        backoff => #{initial => 100, max => 30000, factor => 2},
        max_children => infinity,
        extra_arguments => [],
        shutdown => infinity,
        handoff => false,
        handoff_tag => holt,
        handoff_ms => 5000,
        handoff_bytes_max => 67108864,
        unlisted_children => keep,
        debug => application:get_env(holt, debug, false) =:= true,
        spec_bytes_max => 1048576,
        in_background => false,
        names => none,
        restart_temporary_on_node_down => false
    }.

%% What is wrong with the value of an option, if anything.
-spec wrong(atom(), term()) -> [holt_options:cause()].
wrong(value_bytes_max, _) ->
    [{unknown_option, value_bytes_max}];
wrong(distribution, bounded_load) ->
    [{option_not_available, distribution, bounded_load}];
wrong(attributes, Attributes) when is_map(Attributes); is_list(Attributes) ->
    [Cause || {error, Cause} <- [holt_attributes:parse(Attributes)]];
wrong(Key, Value) ->
    case {expected(Key), is_good(Key, Value)} of
        {later, _} -> [{option_not_available, Key}];
        {_, true} -> [];
        {Expected, false} -> [{bad_option, Key, Value, Expected}]
    end.

-spec is_good(atom(), term()) -> boolean().
is_good(strategy, Strategy) ->
    Strategy =:= one_for_one;
is_good(ids, Ids) ->
    Ids =:= unique orelse Ids =:= generated;
is_good(children, Specs) ->
    holt_child:is_proper(Specs);
is_good(distribution, Distribution) ->
    holt_distribution:is_distribution(Distribution);
is_good(distribution_strategy, Module) ->
    is_atom(Module) andalso holt_strategy:is_strategy(Module);
is_good(redistribution, When) ->
    When =:= active orelse When =:= passive;
is_good(process_redistribution, When) ->
    is_good(redistribution, When);
is_good(backoff, Backoff) when is_map(Backoff) ->
    lists:all(fun is_good_backoff/1, maps:to_list(Backoff));
is_good(extra_arguments, Arguments) ->
    holt_child:is_proper(Arguments);
is_good(handoff_tag, Tag) ->
    is_atom(Tag);
is_good(unlisted_children, Fate) ->
    Fate =:= keep orelse Fate =:= stop;
is_good(handoff_bytes_max, Bytes) ->
    is_between(1, ?STATE_BYTES_LIMIT, Bytes);
is_good(handoff_ms, Ms) ->
    is_between(1, ?MS_MAX, Ms);
is_good(Key, Flag) when Key =:= restart_temporary_on_node_down; Key =:= handoff; Key =:= debug ->
    is_boolean(Flag);
is_good(max_restarts, Count) ->
    is_integer(Count) andalso Count >= 0;
is_good(max_seconds, Seconds) ->
    is_between(1, ?SECONDS_MAX, Seconds);
is_good(quarantine_ms, Ms) ->
    Ms =:= infinity orelse is_between(1, ?MS_MAX, Ms);
is_good(max_children, Count) ->
    Count =:= infinity orelse is_integer(Count) andalso Count >= 0;
is_good(shutdown, Ms) ->
    Ms =:= infinity orelse is_between(0, ?MS_MAX, Ms);
is_good(spec_bytes_max, Bytes) ->
    is_between(1, ?SPEC_BYTES_LIMIT, Bytes);
is_good(_, _) ->
    false.

-spec is_good_backoff({term(), term()}) -> boolean().
is_good_backoff({initial, Ms}) -> is_between(1, ?MS_MAX, Ms);
is_good_backoff({max, Ms}) -> is_between(1, ?MS_MAX, Ms);
is_good_backoff({factor, Factor}) ->
    is_number(Factor) andalso Factor >= 1 andalso Factor =< ?FACTOR_MAX;
is_good_backoff(_) -> false.

-spec is_between(integer(), integer(), term()) -> boolean().
is_between(Min, Max, Number) ->
    is_integer(Number) andalso Number >= Min andalso Number =< Max.

-spec expected(term()) -> string() | later | unknown.
expected(strategy) ->
    "one_for_one";
expected(ids) ->
    "unique or generated";
expected(children) ->
    "a list of child specifications";
expected(distribution_strategy) ->
    "a module with choose_node/2 and has_quorum?/1";
expected(distribution) ->
    "uniform, uniform_quorum, {static_quorum, Count}, uniform_random, local or a module with "
    "choose/2 and has_quorum/1";
expected(attributes) ->
    "a map of weight and labels";
expected(redistribution) ->
    "active or passive";
expected(process_redistribution) ->
    expected(redistribution);
expected(backoff) ->
    lists:concat([
        "a map of initial and max, in milliseconds, and factor, a number from 1 to ", ?FACTOR_MAX
    ]);
expected(extra_arguments) ->
    "a list of arguments";
expected(restart_temporary_on_node_down) ->
    "true or false";
expected(max_restarts) ->
    "an integer from 0 on";
expected(max_seconds) ->
    lists:concat(["an integer from 1 to ", ?SECONDS_MAX]);
expected(quarantine_ms) ->
    "milliseconds from 1 on or infinity";
expected(max_children) ->
    "an integer from 0 on or infinity";
expected(shutdown) ->
    "milliseconds or infinity";
expected(spec_bytes_max) ->
    lists:concat(["an integer from 1 to ", ?SPEC_BYTES_LIMIT]);
expected(handoff) ->
    "true or false";
expected(debug) ->
    "true or false";
expected(handoff_tag) ->
    "holt, swarm, distable or a module";
expected(unlisted_children) ->
    "keep or stop";
expected(handoff_bytes_max) ->
    lists:concat(["an integer from 1 to ", ?STATE_BYTES_LIMIT]);
expected(handoff_ms) ->
    "milliseconds from 1 on";
expected(placement) ->
    later;
expected(_) ->
    unknown.
