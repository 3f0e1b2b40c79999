%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what a store has, without starting an entity or taking a token.  Runs in the caller.
-module(holt_entity_rows).

-export([list/3, peek/2]).

-include("core/holt_entity.hrl").

-type config() :: holt_entity_config:config().

-define(PAGE_MAX, 1000).

%% @doc Returns up to `Limit' ids after a key, and the last key if more may follow.
-spec list(config(), After :: binary(), Limit :: pos_integer()) -> holt_target:result().
list(#{store := Store} = Config, After, Limit) ->
    Prefix = holt_entity_sandbox:key_prefix(Config),
    Own = holt_entity_sandbox:store(holt_entity_sandbox:scope(Config, []), Store),
    try
        {ok, pages(Config#{store := Own}, Prefix, max(After, Prefix), Limit, [])}
    catch
        throw:{?MODULE, Reason} -> {exit, {store_error, Reason}}
    end.

-spec pages(config(), Prefix :: binary(), binary(), non_neg_integer(), [term()]) ->
    {[term()], binary() | none}.
pages(_Config, _Prefix, After, 0, Ids) ->
    {lists:reverse(Ids), After};
pages(#{store := Store} = Config, Prefix, After, Limit, Ids) ->
    Max = min(Limit, ?PAGE_MAX),
    Rows = [Row || {Key, _} = Row <- call(Store, list, [After, Max]), has_prefix(Key, Prefix)],
    Found = [
        holt_entity_sandbox:id(Id)
     || {Key, Due} <- Rows, has_state(Config, Key, Due), {ok, Id} <- [holt_entity_key:decode(Key)]
    ],
    case length(Rows) < Max of
        true ->
            {lists:reverse(Ids, Found), none};
        false ->
            {Last, _} = lists:last(Rows),
            pages(Config, Prefix, Last, Limit - length(Found), lists:reverse(Found, Ids))
    end.

-spec has_prefix(binary(), Prefix :: binary()) -> boolean().
has_prefix(Key, Prefix) ->
    binary:longest_common_prefix([Key, Prefix]) =:= byte_size(Prefix).

%% A damaged row is listed, so that it can be found and deleted.
-spec has_state(config(), holt_store:key(), holt_store:due()) -> boolean().
has_state(#{expire_ms := Ms} = Config, Key, Due) ->
    MayHaveExpired = Ms =/= infinity andalso is_integer(Due) andalso Due =< now_ms(),
    not (holt_entity_due:may_be_blank(Due) orelse MayHaveExpired) orelse row(Config, Key) =/= none.

-spec row(config(), holt_store:key()) -> {ok, holt_entity_row:row()} | none | {error, term()}.
row(#{store := Store, expire_ms := Ms}, Key) ->
    Data = call(Store, peek, [Key]),
    case Data =/= none andalso holt_entity_row:decode(Data) of
        false -> none;
        {ok, #{marks := #{blank := true}}} -> none;
        {ok, Row} -> unless_expired(Row, holt_entity_due:is_expired(Row, Ms, now_ms()));
        {error, Why} -> {error, Why}
    end.

-spec unless_expired(Row, IsExpired :: boolean()) -> {ok, Row} | none.
unless_expired(_Row, true) -> none;
unless_expired(Row, false) -> {ok, Row}.

-spec now_ms() -> integer().
now_ms() ->
    os:system_time(millisecond).

%% @doc Returns the stored form of a state, in this node's version.
-spec peek(config(), Id :: term()) -> holt_target:result().
peek(#{name := Type, store := Store} = Config, Id) ->
    case holt_entity_key:encode(Id) of
        {invalid, Cause} ->
            {invalid, Cause};
        Key ->
            try row(Config#{store := holt_entity_sandbox:store(Id, Store)}, Key) of
                {ok, Row} -> found(migrate(holt_entity_config:current(Type), Id, Row));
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
        ok = holt_entity_context:assume(Type, Id),
        Run = #run{callback = restore, outbox = holt_entity_outbox:new()},
        ok = holt_entity_context:enter({Type, Id}, Run, #{}),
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
