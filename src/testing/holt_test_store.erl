%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs {@link holt_test_store_rules} on a store, and removes their rows.
%%
%% Both the kinds and the keys are random, so even a store that ignores the kind keeps its rows.
-module(holt_test_store).

-behaviour(supervisor).

-export([check/1, init/1]).

-define(STORE_MS, 15000).
-define(BYTES_MAX, (1 bsl 20)).

-type store() :: holt_entity_store:store().
-type stores() :: #{entities | other_kind | lease => store()}.
-type broken() :: holt_test:broken_rule().

-spec check(Store :: term()) -> ok | {error, [broken(), ...]} | {invalid, holt_error:cause()}.
check(Store) ->
    {ok, _} = application:ensure_all_started(holt),
    Uses = #{entities => entities, other_kind => entities, lease => lease},
    case maps:map(fun(_Role, Use) -> holt_entity_store:open(Store, context(Use)) end, Uses) of
        #{entities := {error, Cause}, lease := {error, _}} ->
            {invalid, Cause};
        Opened ->
            Stores = maps:from_list([{Role, Its} || {Role, {ok, Its}} <- maps:to_list(Opened)]),
            case with_children(Stores) of
                [] -> ok;
                Broken -> {error, Broken}
            end
    end.

-spec context(entities | lease) -> holt_store:context().
context(lease) ->
    Kind = unique(),
    #{use => lease, name => binary_to_atom(Kind), kind => Kind, timeout => ?STORE_MS};
context(entities) ->
    (context(lease))#{use := entities, bytes_max => ?BYTES_MAX, members => #{}}.

%% The caller may have seeded its own generator.
-spec unique() -> binary().
unique() ->
    {Bytes, _} = rand:bytes_s(8, rand:seed_s(default)),
    <<"holt_check_", (string:lowercase(binary:encode_hex(Bytes)))/binary>>.

-spec with_children(stores()) -> [broken()].
with_children(Stores) ->
    {ok, Sup} = supervisor:start_link(?MODULE, []),
    try lists:flatmap(fun(Store) -> start_children(Sup, Store) end, maps:values(Stores)) of
        [] -> run(holt_test_store_rules:all(Stores), Stores);
        [Broken | _] -> [Broken]
    after
        true = unlink(Sup),
        ok = gen_server:stop(Sup)
    end.

%% The children of two kinds may have the same ids.
-spec start_children(pid(), store()) -> [broken()].
start_children(Root, Store) ->
    Own = #{id => make_ref(), start => {supervisor, start_link, [?MODULE, []]}, type => supervisor},
    {ok, Sup} = supervisor:start_child(Root, Own),
    lists:flatmap(fun(Spec) -> start_child(Sup, Spec) end, holt_entity_store:child_specs(Store)).

%% An entity type may already run a named process of the store.  That error's form depends on OTP.
-spec start_child(pid(), supervisor:child_spec()) -> [broken()].
start_child(Sup, Spec) ->
    case supervisor:start_child(Sup, Spec) of
        {error, {already_started, _Pid}} -> [];
        {error, {{already_started, _Pid}, _Child}} -> [];
        {error, Reason} -> [broken(child_specs, "the store's processes must start", Reason)];
        _Started -> []
    end.

%% A store that does not answer would break each rule, at the time limit.
-spec run([holt_test_store_rules:rule()], stores()) -> [broken()].
run([], _Stores) ->
    [];
run([{Name, _Check} = Rule | Rules], Stores) ->
    case run_rule(Rule, Stores#{keys => keys()}) of
        [Broken] when Name =:= available -> [Broken];
        Broken -> Broken ++ run(Rules, Stores)
    end.

-spec run_rule(holt_test_store_rules:rule(), holt_test_store_rules:subject()) -> [broken()].
run_rule({Name, Check}, Subject) ->
    try Check(Subject) of
        ok -> []
    catch
        throw:{broken, Demand, Found} -> [broken(Name, Demand, Found)]
    after
        remove_rows(Name, Subject)
    end.

%% They ascend by their bytes, but not in a language's collation.
-spec keys() -> [holt_store:key()].
keys() ->
    Prefix = unique(),
    [holt_entity_key:encode(<<Prefix/binary, Last>>) || Last <- "ABab"].

-spec remove_rows(Rule :: atom(), holt_test_store_rules:subject()) -> ok.
remove_rows(available, _Subject) ->
    ok;
remove_rows(_Rule, #{keys := Keys} = Subject) ->
    _ = [
        holt_entity_store:call_repeatedly(Store, delete, [Key, Token])
     || Store <- maps:values(maps:with([entities, other_kind], Subject)),
        Key <- Keys,
        {ok, Token, Data} <- [holt_entity_store:call_repeatedly(Store, acquire, [Key, none])],
        Data =/= none
    ],
    ok.

-spec broken(Rule :: atom(), Demand :: string(), Found :: term()) -> broken().
broken(Rule, Demand, Found) ->
    {Rule, unicode:characters_to_binary([Demand, "; got ", show(Found)])}.

-spec show(term()) -> unicode:chardata().
show({error, Reason}) -> ["an error: ", holt_entity_store:explain(Reason)];
show(Found) -> holt_error:show(Found, 20).

%% @private
-spec init([]) -> {ok, {supervisor:sup_flags(), []}}.
init([]) ->
    {ok, {#{intensity => 1000}, []}}.
