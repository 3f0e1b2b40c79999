%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what a store has, without starting an entity or taking a token.  Runs in the caller.
-module(holt_entity_rows).

-export([list/3, peek/2]).

-type config() :: holt_entity_config:config().

-define(PAGE_MAX, 1000).

%% @doc Returns up to `Limit' ids after a key, and the last key if more may follow.
-spec list(config(), After :: binary(), Limit :: pos_integer()) -> holt_target:result().
list(#{store := Store} = Config, After, Limit) ->
    Prefix = holt_entity_sandbox:key_prefix(Config),
    Own = holt_entity_sandbox:store(holt_entity_sandbox:scope(Config, []), Store),
    try
        {ok, pages(Own, Prefix, max(After, Prefix), Limit, [])}
    catch
        throw:{?MODULE, Reason} -> {exit, {store_error, Reason}}
    end.

-spec pages(holt_entity_store:store(), Prefix :: binary(), binary(), non_neg_integer(), [term()]) ->
    {[term()], binary() | none}.
pages(_Store, _Prefix, After, 0, Ids) ->
    {lists:reverse(Ids), After};
pages(Store, Prefix, After, Limit, Ids) ->
    Max = min(Limit, ?PAGE_MAX),
    Rows = [Row || {Key, _} = Row <- call(Store, list, [After, Max]), has_prefix(Key, Prefix)],
    Found = [
        holt_entity_sandbox:id(Id)
     || {Key, Due} <- Rows, has_state(Store, Key, Due), {ok, Id} <- [holt_entity_key:decode(Key)]
    ],
    case length(Rows) < Max of
        true ->
            {lists:reverse(Ids, Found), none};
        false ->
            {Last, _} = lists:last(Rows),
            pages(Store, Prefix, Last, Limit - length(Found), lists:reverse(Found, Ids))
    end.

-spec has_prefix(binary(), Prefix :: binary()) -> boolean().
has_prefix(Key, Prefix) ->
    binary:longest_common_prefix([Key, Prefix]) =:= byte_size(Prefix).

%% A damaged row is listed, so that it can be found and deleted.
-spec has_state(holt_entity_store:store(), holt_store:key(), holt_store:due()) -> boolean().
has_state(Store, Key, Due) ->
    not holt_entity_due:may_be_blank(Due) orelse row(Store, Key) =/= none.

-spec row(holt_entity_store:store(), holt_store:key()) ->
    {ok, holt_entity_row:row()} | none | {error, term()}.
row(Store, Key) ->
    Data = call(Store, peek, [Key]),
    case Data =/= none andalso holt_entity_row:decode(Data) of
        false -> none;
        {ok, #{marks := #{blank := true}}} -> none;
        Decoded -> Decoded
    end.

%% @doc Returns the stored form of a state, in this node's version.
-spec peek(config(), Id :: term()) -> holt_target:result().
peek(#{store := Store} = Config, Id) ->
    case holt_entity_key:encode(Id) of
        {invalid, Cause} ->
            {invalid, Cause};
        Key ->
            try row(holt_entity_sandbox:store(Id, Store), Key) of
                {ok, Row} -> found(migrate(Config, Id, Row));
                none -> {ok, error};
                {error, Why} -> {exit, {undecodable_state, Why}}
            catch
                throw:{?MODULE, Reason} -> {exit, {store_error, Reason}}
            end
    end.

-spec found({ok, term()} | {error, holt_entity:failure()}) -> holt_target:result().
found({ok, State}) -> {ok, {ok, State}};
found({error, Why}) -> {exit, Why}.

%% A migration may ask for its entity's id, and must not cast.
-spec migrate(config(), Id :: term(), holt_entity_row:row()) ->
    {ok, term()} | {error, holt_entity:failure()}.
migrate(#{version := Own}, _Id, #{version := Own, state := State}) ->
    {ok, State};
migrate(#{name := Type, store_ms := Ms} = Config, Id, Row) ->
    Migrate = fun() ->
        ok = holt_entity_identity:assume(Type, Id),
        ok = holt_entity_effects:collect(none),
        holt_entity_callback:migrate(Config, Row)
    end,
    case holt_deadline:within(Migrate, Ms) of
        {ok, Result} -> Result;
        timeout -> {error, timeout}
    end.

-spec call(holt_entity_store:store(), list | peek, [term()]) -> term().
call(Store, Function, Arguments) ->
    case holt_entity_store:call_repeatedly(Store, Function, Arguments) of
        {ok, Result} -> Result;
        {error, Reason} -> throw({?MODULE, Reason})
    end.
