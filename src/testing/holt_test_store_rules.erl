%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The contract of {@link holt_store}, as rules.  Each gets four unused keys in ascending
%% order, and throws `{broken, Demand, Found}' at the first wrong result.
-module(holt_test_store_rules).

-export([all/1]).

-export_type([rule/0, subject/0]).

-define(FENCED, {error, fenced}).
%% In the year 2100, so that no poller wakes a row.
-define(DUE, 4102444800000).
-define(LEASE_MS, 600000).
-define(WAIT_MS, 60000).
%% A store's clock may count whole seconds.
-define(EXPIRY_MS, 3000).
-define(FIELD, <<"n">>).

-type store() :: holt_entity_store:store().
-type key() :: holt_store:key().
-type token() :: holt_store:token().
-type subject() :: #{entities | other_kind | lease => store(), keys => [key()]}.
-type rule() :: {Name :: atom(), fun((subject()) -> ok)}.

%% @doc Returns the rules for the uses and callbacks that a store has.
-spec all(subject()) -> [rule()].
all(Subject) ->
    Rules = [
        {available, entities, [], fun available/1},
        {missing_row, entities, [], fun missing_row/1},
        {save, entities, [], fun save/1},
        {first_save, entities, [], fun first_save/1},
        {fencing, entities, [], fun fencing/1},
        {takeover, entities, not_replicated, fun takeover/1},
        {atomicity, entities, not_replicated, fun atomicity/1},
        {delete, entities, [], fun delete/1},
        {kinds, other_kind, [], fun kinds/1},
        {due, entities, [], fun due/1},
        {list, entities, [{list, 3}], fun list/1},
        {peek, entities, [{peek, 2}], fun peek/1},
        {batch, entities, [{batch, 3}], fun batch/1},
        {release, entities, [{release, 1}], fun release/1},
        {probes, entities, [{put_probe, 2}], fun probes/1},
        {select, entities, [{save, 6}, {select, 2}], with_index(fun select/1)},
        {reindex, entities, [{save, 6}, {reindex, 2}], with_index(fun reindex/1)},
        {lease, lease, [], fun lease/1}
    ],
    [{Name, Rule} || {Name, Use, Needs, Rule} <- Rules, applies(Needs, maps:find(Use, Subject))].

%% The map fences a copy only by another's save, and promises no more.
-spec applies([{atom(), arity()}] | not_replicated, {ok, store()} | error) -> boolean().
applies(_Needs, error) -> false;
applies(not_replicated, {ok, Store}) -> not holt_entity_store:has(replica, Store);
applies(Callbacks, {ok, Store}) -> holt_entity_store:offers(Callbacks, Store) =:= ok.

%%--------------------------------------------------------------------
%% One row

-spec available(subject()) -> ok.
available(#{entities := Store, keys := [Key | _]}) ->
    _ = load(Store, Key),
    ok.

-spec missing_row(subject()) -> ok.
missing_row(#{entities := Store, keys := [Key | _]}) ->
    expect(none, stored(Store, Key), "acquire must return no data for a missing row"),
    {Token, Data} = load(Store, Key),
    expect(none, Data, "acquire must create no row"),
    expect(ok, call(Store, renew, [Key, Token, none]), "renew must accept a missing row's token"),
    expect(ok, call(Store, delete, [Key, Token]), "delete must accept a missing row's token").

-spec save(subject()) -> ok.
save(#{entities := Store, keys := [Key | _]}) ->
    Large = data(binary:copy(list_to_binary(lists:seq(0, 255)), 400)),
    Token = value(Store, save, [Key, write(Store, Key, none), Large, none]),
    expect(ok, call(Store, renew, [Key, Token, none]), "renew must accept the last save's token"),
    expect(Large, stored(Store, Key), "acquire must return the last save's 100 kB unchanged").

-spec first_save(subject()) -> ok.
first_save(#{entities := Store, keys := [Key | _]}) ->
    {OfMissing, _} = load(Store, Key),
    _ = write(Store, Key, none),
    expect_fenced(Store, Key, OfMissing, "once another copy has created the row").

-spec fencing(subject()) -> ok.
fencing(#{entities := Store, keys := [Key | _]}) ->
    Old = write(Store, Key, none),
    _ = write(Store, Key, none),
    expect_fenced(Store, Key, Old, "after another copy's save").

-spec takeover(subject()) -> ok.
takeover(#{entities := Store, keys := [Key | _]}) ->
    Old = write(Store, Key, none),
    _ = load(Store, Key),
    expect_fenced(Store, Key, Old, "after another copy's acquire").

-spec atomicity(subject()) -> ok.
atomicity(#{entities := Store, keys := Keys}) ->
    Race = fun(Key) ->
        {Token, _} = load(Store, Key),
        Save = fun(Copy) -> call(Store, save, [Key, Token, data(Copy), none]) end,
        Results = holt_parallel:map(Save, lists:seq(1, 8), ?WAIT_MS),
        Winners = length([Copy || {Copy, {ok, _Token}} <- Results]),
        expect(min(1, Winners), Winners, "at most one of simultaneous first saves may succeed")
    end,
    lists:foreach(Race, Keys).

-spec delete(subject()) -> ok.
delete(#{entities := Store, keys := [Key | _]}) ->
    Old = write(Store, Key, ?DUE),
    {Token, _} = load(Store, Key),
    expect(ok, call(Store, delete, [Key, Token]), "delete must accept the row's token"),
    Late = call(Store, save, [Key, Old, data(late), none]),
    expect(?FENCED, Late, "save must be fenced after another copy's delete"),
    expect(none, stored(Store, Key), "delete must remove the row"),
    _ = write(Store, Key, none),
    expect_fenced(Store, Key, Old, "after the row was deleted and created again").

-spec kinds(subject()) -> ok.
kinds(#{entities := Store, other_kind := Other, keys := [Key | _]}) ->
    _ = write(Store, Key, ?DUE),
    expect(none, stored(Other, Key), "acquire must not find the row of another kind"),
    expect([], value(Other, due, [?DUE, {-1, <<>>}, 1]), "due must leave out other kinds").

-spec peek(subject()) -> ok.
peek(#{entities := Store, keys := [Key | _]}) ->
    expect(none, value(Store, peek, [Key]), "peek must return none for a missing row"),
    Token = write(Store, Key, none),
    expect(data(Key), value(Store, peek, [Key]), "peek must return the last save's data"),
    expect(ok, call(Store, renew, [Key, Token, none]), "peek must leave the token valid").

-spec release(subject()) -> ok.
release(#{entities := Store}) ->
    expect(ok, call(Store, release, []), "release must return ok").

%%--------------------------------------------------------------------
%% Several rows

-spec due(subject()) -> ok.
due(#{entities := Store, keys := [A, B, C, D]}) ->
    [First, Second, Third] = All = [{?DUE, B}, {?DUE, C}, {?DUE + 1, A}],
    _ = [write(Store, Key, Ms) || {Ms, Key} <- [{none, D} | lists:reverse(All)]],
    Start = {?DUE - 1, <<>>},
    Due = fun(Now, After, Max) -> value(Store, due, [Now, After, Max]) end,
    expect(All, Due(?DUE + 1, Start, 9), "due must sort by time, then by the key's bytes"),
    expect([First, Second], Due(?DUE, Start, 9), "due must leave out later times"),
    expect([Second], Due(?DUE + 1, First, 1), "due must return a page after the given pair"),
    _ = write(Store, B, none),
    _ = call(Store, delete, [C, element(1, load(Store, C))]),
    expect([Third], Due(?DUE + 1, Start, 9), "a save with none, or a delete, must clear the time").

-spec list(subject()) -> ok.
list(#{entities := Store, keys := [A, B, C, D]}) ->
    All = [{A, none}, {B, ?DUE}, {C, none}],
    _ = [write(Store, Key, Due) || {Key, Due} <- lists:reverse(All)],
    _ = load(Store, D),
    expect(All, value(Store, list, [<<>>, 9]), "list must return the kind's rows in byte order"),
    expect([{B, ?DUE}], value(Store, list, [A, 1]), "list must return a page after the given key").

-spec batch(subject()) -> ok.
batch(#{entities := Store, keys := [A, B, C, _]}) ->
    Old = write(Store, B, none),
    _ = [write(Store, Key, none) || Key <- [A, B]],
    Loaded = run_batch(Store, acquire, [[C, none], [A, none]]),
    Found = [Data || {ok, _Token, Data} <- Loaded],
    expect([none, data(A)], Found, "a batch must return the rows in the order of its calls"),
    [{ok, OfC, _}, {ok, OfA, _}] = Loaded,
    Rows = [{C, OfC}, {A, OfA}, {B, Old}],
    Demand = "a batch must fence only the call with an old token",
    case run_batch(Store, save, [[Key, Token, data(new), none] || {Key, Token} <- Rows]) of
        [{ok, NextC, _}, {ok, NextA, _}, ?FENCED] ->
            Renewed = run_batch(Store, renew, [[B, Old, none], [C, NextC, none]]),
            expect([?FENCED, ok], Renewed, Demand),
            expect([?FENCED, ok], run_batch(Store, delete, [[B, Old], [A, NextA]]), Demand),
            Left = [stored(Store, Key) || Key <- [A, B, C]],
            expect([none, data(B), data(new)], Left, "a batch must do what its results say");
        Other ->
            throw({broken, Demand, Other})
    end.

-spec probes(subject()) -> ok.
probes(#{entities := Store, keys := [Key, Other | _]}) ->
    case call(Store, put_probe, [Key]) of
        {error, unsupported} ->
            ok;
        Put ->
            Found = [call(Store, find_probe, [Its]) || Its <- [Key, Other]],
            Deleted = [call(Store, delete_probe, [Its]) || Its <- [Key, Other]],
            expect(ok, Put, "put_probe must return ok"),
            expect([{ok, true}, {ok, false}], Found, "find_probe must find only a stored probe"),
            expect([ok, ok], Deleted, "delete_probe must return ok, also for a missing probe"),
            expect(false, value(Store, find_probe, [Key]), "delete_probe must remove the probe")
    end.

%%--------------------------------------------------------------------
%% Indexes

%% A table need not be ready for an index.
-spec with_index(Rule) -> Rule when Rule :: fun((subject()) -> ok).
with_index(Rule) ->
    fun(#{entities := Store, keys := Keys} = Subject) ->
        case call(Store, select, [query(#{})]) of
            {error, {table_needs_version_2, _Table}} ->
                ok;
            _Ready ->
                Fields = [#{?FIELD => 10}, #{?FIELD => 9}, #{}, none],
                _ = [
                    value(Store, save, [Key, Token, data(Key), none, index(Key, Its)])
                 || {Key, Its} <- lists:zip(Keys, Fields), {Token, _} <- [load(Store, Key)]
                ],
                Rule(Subject)
        end
    end.

-spec select(subject()) -> ok.
select(#{entities := Store, keys := [A, B, C, _WithoutFields]}) ->
    [Nine, Ten, Nil] = lists:map(fun holt_store:rank/1, [9, 10, nil]),
    Rows = value(Store, select, [query(#{read => data})]),
    expect(
        [{Rank, Key, data(Key)} || {Rank, Key} <- [{Nine, B}, {Ten, A}, {Nil, C}]],
        [{Rank, Key, Data} || #{rank := Rank, key := Key, data := Data, due := none} <- Rows],
        "select must return the rows that have fields by rank, with key, rank, due and data"
    ),
    Page = #{order_by => {desc, ?FIELD}, 'after' => {Nil, C}, limit => 1},
    expect([A], selected(Store, Page), "select must return a page after the given position"),
    Filter = fun({Test, Operand, Keys}) ->
        Found = selected(Store, #{where => [{?FIELD, Test, Operand}], order_by => none}),
        expect(Keys, Found, "select must apply the condition " ++ atom_to_list(Test))
    end,
    Ranges = [{'<', Ten, [B]}, {'<=', Ten, [A, B]}, {'>', Ten, [C]}, {'>=', Ten, [A, C]}],
    lists:foreach(Filter, [{in, [Nine, Nil], [B, C]} | Ranges]),
    _ = write(Store, B, none),
    expect([B, A, C], selected(Store, #{}), "save/5 must leave the index as it is").

-spec reindex(subject()) -> ok.
reindex(#{entities := Store, keys := [A, B, C, _WithoutFields]}) ->
    [{OfA, _}, {OfC, _}] = [load(Store, Key) || Key <- [A, C]],
    Rows = value(Store, select, [query(#{read => versions})]),
    Updates = [
        {Key, Version, index(Key, #{?FIELD => 1})}
     || #{key := Key, version := Version} <- Rows, Key =/= B
    ],
    expect(2, length(Updates), "select must return a version for each row"),
    _ = value(Store, save, [C, OfC, data(new), none]),
    expect([{C, changed}], value(Store, reindex, [Updates]), "reindex must skip a changed row"),
    expect([A, B, C], selected(Store, #{}), "reindex must update only the unchanged row"),
    expect(ok, call(Store, renew, [A, OfA, none]), "reindex must leave the token valid").

-spec selected(store(), Changes :: map()) -> [key()].
selected(Store, Changes) ->
    [Key || #{key := Key} <- value(Store, select, [query(Changes)])].

-spec query(Changes :: map()) -> holt_store:query().
query(Changes) ->
    maps:merge((holt_entity_query:all(keys, 9))#{order_by := {asc, ?FIELD}}, Changes).

-spec index(key(), holt_store:fields() | none) -> holt_store:index().
index(Key, Fields) ->
    {ok, Id} = holt_entity_key:decode(Key),
    #{id => Id, fields => Fields}.

%%--------------------------------------------------------------------
%% Leases

%% A store for entities alone may have no clause for a lease.
-spec lease(subject()) -> ok.
lease(#{lease := Store, keys := [Key | _]}) ->
    case call(Store, acquire, [Key, ?LEASE_MS]) of
        {error, function_clause} -> ok;
        Result -> pass_lease_on(Store, Key, granted(Result, -1, "a new lease must be granted"))
    end.

-spec pass_lease_on(store(), key(), First :: token()) -> ok.
pass_lease_on(Store, Key, First) ->
    Acquire = fun(Ms) -> call(Store, acquire, [Key, Ms]) end,
    Renew = fun(Token, Ms) -> call(Store, renew, [Key, Token, Ms]) end,
    expect({error, held}, Acquire(?LEASE_MS), "a lease must be held until it expires"),
    expect(ok, Renew(First, ?LEASE_MS), "renew must extend a lease"),
    expect({error, held}, Acquire(?LEASE_MS), "a renewed lease must be held"),
    expect(ok, Renew(First, 0), "renew with 0 must return ok"),
    Second = granted(await_lease(Store, Key, 1), First, "renew with 0 must release a lease"),
    Third = granted(await_lease(Store, Key, ?LEASE_MS), Second, "a lease must expire"),
    expect(?FENCED, Renew(Second, ?LEASE_MS), "renew must fence a lease's former holder"),
    expect(ok, Renew(Third, 0), "renew with 0 must return ok"),
    Revived = Renew(Third, ?LEASE_MS),
    _ = call(Store, delete, [Key, Third]),
    expect(?FENCED, Revived, "renew must not extend a lease that has ended").

-spec await_lease(store(), key(), LeaseMs :: pos_integer()) -> term().
await_lease(Store, Key, LeaseMs) ->
    Try = fun() ->
        case call(Store, acquire, [Key, LeaseMs]) of
            {error, held} -> again;
            Result -> Result
        end
    end,
    case holt_deadline:poll(Try, holt_deadline:new(?EXPIRY_MS), late) of
        late -> call(Store, acquire, [Key, LeaseMs]);
        Result -> Result
    end.

-spec granted(Result :: term(), Previous :: integer(), Demand :: string()) -> token().
granted({ok, Token, none}, Previous, _Demand) when Token > Previous -> Token;
granted({ok, Token, none}, Previous, _) -> throw({broken, "tokens must grow", [Previous, Token]});
granted(Other, _Previous, Demand) -> throw({broken, Demand, Other}).

%%--------------------------------------------------------------------
%% Steps

-spec expect(Expected :: term(), Found :: term(), Demand :: string()) -> ok.
expect(Same, Same, _Demand) -> ok;
expect(_Expected, Found, Demand) -> throw({broken, Demand, Found}).

-spec expect_fenced(store(), key(), token(), When :: string()) -> ok.
expect_fenced(Store, Key, Token, When) ->
    Demand = " must be fenced " ++ When,
    expect(?FENCED, call(Store, renew, [Key, Token, none]), "renew" ++ Demand),
    expect(?FENCED, call(Store, save, [Key, Token, data(late), none]), "save" ++ Demand),
    expect(?FENCED, call(Store, delete, [Key, Token]), "delete" ++ Demand),
    expect(data(Key), stored(Store, Key), "a fenced write must change nothing").

-spec data(State :: term()) -> binary().
data(State) ->
    holt_entity_row:encode((holt_entity_row:blank(1))#{state := State, marks := #{}}).

%% Saves `data(Key)' as a new copy would.
-spec write(store(), key(), holt_store:due()) -> token().
write(Store, Key, Due) ->
    {Token, _Data} = load(Store, Key),
    value(Store, save, [Key, Token, data(Key), Due]).

-spec stored(store(), key()) -> binary() | none.
stored(Store, Key) ->
    element(2, load(Store, Key)).

-spec load(store(), key()) -> {token(), binary() | none}.
load(Store, Key) ->
    case call(Store, acquire, [Key, none]) of
        {ok, Token, Data} -> {Token, Data};
        Other -> throw({broken, "acquire must succeed", Other})
    end.

-spec value(store(), Callback :: atom(), [term()]) -> term().
value(Store, Callback, Arguments) ->
    case call(Store, Callback, Arguments) of
        {ok, Value} -> Value;
        Other -> throw({broken, atom_to_list(Callback) ++ " must succeed", Other})
    end.

-spec call(store(), Callback :: atom(), [term()]) -> term().
call(Store, Callback, Arguments) ->
    plain(holt_entity_store:call_repeatedly(Store, Callback, Arguments)).

-spec run_batch(store(), holt_store:operation(), [[term()], ...]) -> [term()].
run_batch(Store, Operation, Calls) ->
    Run = fun() -> holt_entity_store:perform(Operation, [{Store, Call} || Call <- Calls]) end,
    try holt_deadline:within(Run, holt_entity_store:timeout(Store)) of
        {ok, Results} -> lists:map(fun plain/1, Results);
        timeout -> throw({broken, "batch must succeed", {error, timeout}})
    catch
        exit:Reason -> throw({broken, "batch must succeed", {error, Reason}})
    end.

%% With a driver that may resend a statement, even a fenced write is in doubt.
-spec plain(Result :: term()) -> term().
plain({in_doubt, _Token, Failure}) -> plain(Failure);
plain(fenced) -> ?FENCED;
plain(Result) -> Result.
