%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Answers a query by field from the states themselves, for the map store and the sandbox.
%%
%% The map cannot change a row on the condition that no other node has, so it could not keep stored
%% fields right in a `reindex'.
-module(holt_entity_scan).

-export([is_used/1, first/2, count/2, fold_selected/4]).

-type config() :: holt_entity_pages:config().
-type entry() :: holt_entity_pages:entry().
-type test() :: holt_store:condition() | {Name :: binary(), form, CompiledRegex :: tuple()}.

-define(PAGE, 100).

-spec is_used(config()) -> boolean().
is_used(#{store := Store, sandbox := IsSandbox}) ->
    IsSandbox orelse holt_entity_store:map(Store) =/= none.

%% @doc Returns the first entries of a query, up to its limit.
-spec first(config(), holt_store:query()) -> [entry()].
first(Config, #{order_by := none, 'after' := After, limit := Limit} = Query) ->
    Step = fun(Page, Found) ->
        case Found ++ matching(Config, Query, Page) of
            All when length(All) < Limit -> {?PAGE, All};
            All -> {0, lists:sublist(All, Limit)}
        end
    end,
    fold(Config, After, Step, []);
first(Config, #{order_by := {Direction, _}, 'after' := After, limit := Limit} = Query) ->
    InOrder = fun(#{position := One}, #{position := Other}) -> precedes(Direction, One, Other) end,
    Step = fun(Page, Best) ->
        New = [
            Entry
         || #{position := Position} = Entry <- matching(Config, Query, Page),
            precedes(Direction, After, Position)
        ],
        {?PAGE, lists:sublist(lists:merge(InOrder, Best, lists:sort(InOrder, New)), Limit)}
    end,
    fold(Config, none, Step, []).

-spec count(config(), holt_store:query()) -> non_neg_integer().
count(Config, Query) ->
    Step = fun(Page, Count) -> {?PAGE, Count + length(matching(Config, Query, Page))} end,
    fold(Config, none, Step, 0).

%% @doc Folds over the entries that the store selects.  A custom store may ignore `forms', and
%% returns no fields, so the states show which of its matches are no dates or times.
-spec fold_selected(config(), holt_store:query(), holt_entity_pages:step(Acc), Acc) -> Acc.
fold_selected(#{features := Features} = Config, #{forms := [_ | _]} = Query, Step, Acc) when
    not is_map_key(select_forms, Features)
->
    Tests = form_tests(Query),
    Checked = fun(Page, Earlier) ->
        Step([Entry || Entry <- Page, may_pass(Tests, Entry, Config)], Earlier)
    end,
    holt_entity_pages:fold(Config, Query#{read := data}, Checked, Acc);
fold_selected(Config, Query, Step, Acc) ->
    holt_entity_pages:fold(Config, Query, Step, Acc).

%% The store's answer stands for a state that this node cannot use.
-spec may_pass([test()], entry(), config()) -> boolean().
may_pass(Tests, #{id := Id, stored := Stored}, Config) ->
    case holt_entity_stored:fields(Config, Id, Stored) of
        {ok, Fields} -> passes(Tests, Fields);
        {error, _Why} -> true
    end.

-spec fold(config(), holt_store:position() | none, holt_entity_pages:step(Acc), Acc) -> Acc.
fold(Config, After, Step, Acc) ->
    All = holt_entity_query:all(data, ?PAGE),
    holt_entity_pages:fold(Config, All#{'after' := After}, Step, Acc).

-spec precedes(asc | desc, holt_store:position() | none, holt_store:position()) -> boolean().
precedes(_Direction, none, _Position) -> true;
precedes(asc, One, Other) -> One < Other;
precedes(desc, One, Other) -> One > Other.

-spec matching(config(), holt_store:query(), [entry()]) -> [entry()].
matching(Config, #{where := Where, order_by := Order} = Query, Entries) ->
    Tests = Where ++ form_tests(Query),
    [
        Entry#{position := {order_rank(Order, Fields), Key}}
     || #{id := Id, stored := Stored, position := {_, Key}} = Entry <- Entries,
        Result <- [holt_entity_stored:fields(Config, Id, Stored)],
        Fields <- holt_entity_stored:or_logged(Result, Config, Id),
        passes(Tests, Fields)
    ].

-spec form_tests(holt_store:query()) -> [test()].
form_tests(Query) ->
    [
        {Name, form, Regex}
     || {Name, Form} <- maps:get(forms, Query, []),
        {ok, Regex} <- [re:compile(Form, [dollar_endonly])]
    ].

-spec passes([test()], holt_entity_index:fields()) -> boolean().
passes(Tests, Fields) ->
    lists:all(fun({Name, Test, Given}) -> holds(rank(Name, Fields), Test, Given) end, Tests).

-spec order_rank(holt_store:order(), holt_entity_index:fields()) -> holt_store:rank().
order_rank(none, _Fields) -> <<>>;
order_rank({_Direction, Name}, Fields) -> rank(Name, Fields).

-spec rank(Name :: binary(), holt_entity_index:fields()) -> holt_store:rank().
rank(Name, Fields) ->
    holt_index_text:rank(holt_index_text:value(maps:get(Name, Fields, nil))).

-spec holds(holt_store:rank(), Operator :: atom(), Given :: term()) -> boolean().
holds(Rank, in, Ranks) -> lists:member(Rank, Ranks);
holds(Rank, form, Regex) -> re:run(Rank, Regex) =/= nomatch;
holds(Rank, '<', Bound) -> Rank < Bound;
holds(Rank, '<=', Bound) -> Rank =< Bound;
holds(Rank, '>', Bound) -> Rank > Bound;
holds(Rank, '>=', Bound) -> Rank >= Bound.
