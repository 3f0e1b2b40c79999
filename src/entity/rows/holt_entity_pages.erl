%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the rows of a query a page at a time, and leaves out those without a state.  Runs in
%% the caller.
-module(holt_entity_pages).

-export([run/2, fold/4, select/2, entry/3, row/2, decode/2, answer/1, unless_fails/3]).
-export([expired_ms/1]).

-export_type([config/0, entry/0, stored/0, step/1]).

%% The type as the calling process uses it: in a sandbox, its keys have a prefix.
-type config() :: #{prefix := binary(), atom() => term()}.
%% A damaged row counts as having a state, so that it can be found and deleted.
-type stored() :: {ok, holt_entity_row:row()} | {error, Why :: term()}.
-type entry() :: #{id := term(), position := holt_store:position(), stored := stored() | unread}.
%% It returns how many entries it wants next.
-type step(Acc) :: fun(([entry()], Acc) -> {Wanted :: integer(), Acc}).

%% A stream reads one row beyond each page of 1,000.
-define(PAGE_MAX, 1001).
%% A page after the first is at least this long, so that few are needed to skip any rows.
-define(NEXT_PAGE_MIN, 100).

%% @doc Runs a function that uses this module, and returns a failure of the store as its result.
-spec run(holt_entity_config:config(), fun((config()) -> holt_target:result())) ->
    holt_target:result().
run(#{store := Store, host := Host} = Config, Read) ->
    Own = holt_entity_sandbox:store(holt_entity_sandbox:scope(Config, []), Store),
    try
        case holt_store_status:await_first(Host) of
            {refused, Why} -> {exit, {store_error, Why}};
            pending -> {exit, {store_error, not_checked}};
            _ -> Read(Config#{store := Own, prefix => holt_entity_sandbox:key_prefix(Config)})
        end
    catch
        throw:{?MODULE, Reason} -> {exit, {store_error, Reason}}
    end.

%% @doc Returns what the store has answered, or ends {@link run/2}.
-spec answer(term()) -> term().
answer(ok) -> ok;
answer({ok, Answer}) -> Answer;
answer({error, Reason}) -> throw({?MODULE, Reason}).

%% @doc Runs the second function instead, if the store fails the first for this reason.
-spec unless_fails(Reason :: term(), fun(() -> Result), fun(() -> Result)) -> Result.
unless_fails(Reason, Read, Otherwise) ->
    try
        Read()
    catch
        throw:{?MODULE, Reason} -> Otherwise()
    end.

%% @doc Folds over the pages of a query.  Its limit is the length of the first.
-spec fold(config(), holt_store:query(), step(Acc), Acc) -> Acc.
fold(Config, #{limit := Limit} = Query, Step, Acc) ->
    Max = min(Limit, ?PAGE_MAX),
    Rows = select(Config, Query#{limit := Max}),
    case Step(lists:flatmap(fun(Row) -> entry(Config, Query, Row) end, Rows), Acc) of
        {Wanted, Next} when Wanted > 0, length(Rows) >= Max ->
            Rest = Query#{'after' := position(lists:last(Rows))},
            fold(Config, Rest#{limit := max(Wanted, ?NEXT_PAGE_MIN)}, Step, Next);
        {_, Last} ->
            Last
    end.

%% @doc Returns one page of the caller's rows, with or without a state.
-spec select(config(), holt_store:query()) -> [holt_store:row()].
select(#{store := Store, prefix := Prefix} = Config, #{'after' := After} = Query) ->
    Sent = Query#{'after' := within(After, Prefix), expired_ms => expired_ms(Config)},
    Page = answer(holt_entity_store:select(Store, Sent)),
    [Row || #{key := Key} = Row <- Page, has_prefix(Key, Prefix)].

-spec within(After, Prefix :: binary()) -> After when After :: holt_store:position() | none.
within(After, <<>>) -> After;
within(none, Prefix) -> {<<>>, Prefix};
within({Rank, Key}, Prefix) -> {Rank, max(Key, Prefix)}.

-spec has_prefix(binary(), Prefix :: binary()) -> boolean().
has_prefix(Key, Prefix) ->
    binary:longest_common_prefix([Key, Prefix]) =:= byte_size(Prefix).

-spec position(holt_store:row()) -> holt_store:position().
position(#{rank := Rank, key := Key}) ->
    {Rank, Key}.

%% @doc Returns the entry of a row, or nothing if it has no state or a test has left it.
-spec entry(config(), holt_store:query(), holt_store:row()) -> [entry()].
entry(#{sandbox := IsSandbox} = Config, #{read := Read}, #{key := Key} = Row) ->
    [
        #{id => Id, position => position(Row), stored => Stored}
     || IsSandbox orelse not holt_entity_key:is_of_sandbox(Key),
        Stored <- [stored(Config, Read, Row)],
        Stored =/= none,
        {ok, Id} <- [holt_entity_key:decode(Key)]
    ].

%% The fields of a row prove no state: a node without the index leaves them when it blanks the row.
-spec stored(config(), Read :: atom(), holt_store:row()) -> stored() | unread | none.
stored(Config, _Read, #{data := Data}) ->
    decode(Config, Data);
stored(Config, Read, #{key := Key, due := Due}) ->
    MayHaveExpired = is_integer(Due) andalso Due =< expired_ms(Config),
    case Read =/= keys orelse MayHaveExpired orelse holt_entity_due:may_be_blank(Due) of
        true -> row(Config, Key);
        false -> unread
    end.

%% @doc Returns the time up to which the state of a row that is due may have expired.
-spec expired_ms(config()) -> integer().
expired_ms(#{expire_ms := infinity}) -> -1;
expired_ms(Config) -> holt_sandbox_clock:read(holt_entity_sandbox:owner_of_caller(Config)).

-spec row(config(), holt_store:key()) -> stored() | none.
row(#{store := Store} = Config, Key) ->
    decode(Config, answer(holt_entity_store:call_repeatedly(Store, peek, [Key]))).

%% @doc Returns `none' for the data of a row without a state.
-spec decode(config(), Data :: binary() | none) -> stored() | none.
decode(#{expire_ms := Ms} = Config, Data) ->
    case Data =/= none andalso holt_entity_row:decode(Data) of
        false -> none;
        {ok, #{marks := #{blank := true}}} -> none;
        {ok, Row} -> unless_expired(Row, holt_entity_due:is_expired(Row, Ms, expired_ms(Config)));
        {error, Why} -> {error, Why}
    end.

-spec unless_expired(Row, IsExpired :: boolean()) -> {ok, Row} | none.
unless_expired(_Row, true) -> none;
unless_expired(Row, false) -> {ok, Row}.
