%% SPDX-License-Identifier: Apache-2.0
%% @doc The behaviour of a store for {@link holt_entity} and {@link holt_singleton}.
%%
%% holt decides where a process runs, and the store decides which copy may write. `acquire' issues
%% a token for a key. Every later operation on that key presents the token, and fails with
%% `{error, fenced}' once another copy has taken over. Each operation must be atomic.
%%
%% holt has three stores: {@link holt_store_map}, {@link holt_store_sqlite} and
%% {@link holt_store_postgres}. Pass your own as `store => {Module, Options}'. The operations run in
%% temporary processes, which are killed at the time limit. An exception counts as
%% `{error, Reason}'. The entities of a node run only a few operations at once, as
%% set by `store_concurrency'.
%%
%% == Callbacks ==
%%
%% <ul>
%% <li>`init(Options, Context)' checks the options and returns `{ok, Handle}', without contacting
%%     the store. The context's `kind' is the namespace of the keys.</li>
%% <li>`acquire(Handle, Key, none)' takes over an entity's row and returns `{ok, Token, Data}'. If
%%     there is no row, `Data' is `none', `Token' is one that no row has, such as 0, and no row is
%%     created. See below for the id `$holt_check'.</li>
%% <li>`acquire(Handle, Key, LeaseMs)' takes a lease and returns `{ok, Token, none}', or
%%     `{error, held}' until the previous lease has expired by the store's clock. The tokens of a
%%     key must grow.</li>
%% <li>`save(Handle, Key, Token, Data, Due)' writes the data and the alarm's time, and returns
%%     `{ok, NextToken}'. With the token of a missing row it succeeds only while there is none.</li>
%% <li>`renew(Handle, Key, Token, LeaseMs)' extends a lease that has not expired; 0 releases it.
%%     With `none' it only checks an entity's token. It returns `ok'.</li>
%% <li>`delete(Handle, Key, Token)' removes the row and returns `ok'.</li>
%% <li>`due(Handle, Now, After, Max)' returns `{ok, Alarms}': the first `Max' pairs `{Due, Key}'
%%     that are greater than `After' and due at `Now', in order.</li>
%% <li>`list(Handle, After, Max)', optional, returns `{ok, Rows}': `{Key, Due}' for the first `Max'
%%     keys that are greater than `After', in the order of their bytes.</li>
%% <li>`peek(Handle, Key)', optional, returns `{ok, Data}' or `{ok, none}', and leaves the token
%%     alone. {@link holt_entity:peek/2} needs it, and {@link holt_entity:list/2} needs both.</li>
%% <li>`child_specs(Handle)', optional, returns the processes that the store needs on each
%%     node.</li>
%% <li>`release(Handle)', optional, runs before an entity exits. It returns `ok' once every node
%%     can read that entity's writes.</li>
%% <li>`batch(Handle, Operation, Calls)', optional, performs up to 128 calls of `acquire', `save',
%%     `renew' or `delete' for entities. Each call is the list of its arguments after the handle,
%%     and no two have the same key. It returns the list of their results, and should not wait for
%%     a row that is locked.</li>
%% <li>`classify(Handle, Reason)', optional, returns the {@link error_class()} of an operation's
%%     `{error, Reason}'. Without it every error is `unknown'.</li>
%% </ul>
%%
%% == Invalid rows ==
%%
%% If a write fails because of the row's own data, return `{error, {invalid_row, Detail}}' or
%% PostgreSQL's error. That ends a call's `retry' and drops an ordinary cast. After any other error,
%% holt repeats both. It gives up on a cast after five minutes if `classify/2' returns `rejected'
%% while the store passes its health checks.
%%
%% To tell an invalid row from an outage after a PostgreSQL error, holt saves the row again without
%% the change. If that fails with the same code, and no other entity's save succeeds, the store has
%% an outage and casts wait.
%%
%% == Health checks ==
%%
%% holt checks that a node can write by acquiring the id `$holt_check', which has no state. A store
%% that answers `due/4' may refuse that id, with an exception or an error that is not `transient'.
%% The node is then ready, and holt uses `due/4' and the entities' writes as its health check.
%%
%% == Callbacks for the store check ==
%%
%% With these three, a store opts in to the option `store_check', which refuses a node whose rows
%% differ from its peers'. A new node stores a <em>probe</em>, and its peers look for it. Keep the
%% probes in the same database as the rows, but apart from them.
%%
%% <ul>
%% <li>`put_probe(Handle, Key)' stores a probe and returns `ok'. After `{error, unsupported}' the
%%     node passes unchecked.</li>
%% <li>`find_probe(Handle, Key)' returns `{ok, IsFound}', or an error if it reads a replica that
%%     may lag.</li>
%% <li>`delete_probe(Handle, Key)' removes a probe, if it exists, and returns `ok'.</li>
%% </ul>
%%
%% == Callbacks for an index ==
%%
%% An entity type with the option `index' needs `list/3', `peek/2' and these three callbacks. A
%% store that wraps {@link holt_store_postgres} passes them on, and converts the `data' of the rows.
%%
%% <ul>
%% <li>`save(Handle, Key, Token, Data, Due, Index)' is `save/5' that stores the {@link index()} in
%%     the same write. `save/5' must leave a stored index as it is. A `batch' may have calls of
%%     both.</li>
%% <li>`select(Handle, Query)' returns `{ok, Rows}'; see {@link query()} and {@link row()}.</li>
%% <li>`reindex(Handle, Updates)' stores up to 128 indexes, each only if its row still has the
%%     version that `select/2' has returned. It changes no token. It returns `{ok, Skipped}';
%%     see {@link skipped()}.</li>
%% </ul>
-module(holt_store).

-compile({parse_transform, holt_doc}).

-export([rank/1]).

-export_type([handle/0, context/0, key/0, token/0, due/0, alarm/0, refusal/0]).
-export_type([operation/0, error_class/0]).
-export_type([index/0, fields/0, value/0, rank/0]).
-export_type([query/0, condition/0, order/0, position/0, row/0, update/0, skipped/0]).

-type handle() :: term().
%% The result of `init/2'.

-type context() :: #{
    use := entities | lease,
    name := atom(),
    kind := binary(),
    is_named => boolean(),
    timeout := pos_integer(),
    bytes_max => pos_integer(),
    fields => [Name :: binary()],
    members => map()
}.
%% What the store is opened for, with the time limit of an operation in milliseconds. For entities
%% it also has the size limit of a row, the type's membership options and indexed fields, and
%% whether `stored_as' has named the kind.

-type key() :: binary().
%% An encoded id, of at most 2,048 bytes.

-type token() :: non_neg_integer().
%% A fencing token.

-type due() :: non_neg_integer() | none.
%% When the row next needs its entity, in Unix milliseconds: for an alarm, unsent casts or expiry.

-type alarm() :: {Due :: integer(), key()}.
%% An alarm that is set.

-type refusal() :: holt_options:cause().
%% Why `init/2' refuses its options, usually `{unknown_option, Key}' or
%% `{bad_option, Key, Value, Expected}', where `Expected' is a string.

-type operation() :: acquire | save | renew | delete.
%% A callback that works on one entity's row.

-type error_class() :: transient | rejected | unknown.
%% After `transient' and `rejected' the operation has certainly changed nothing. holt repeats it
%% after `transient', until its callers give up.

-type index() :: #{id := binary(), fields := fields() | none}.
%% An entity's id as text, and its fields. A row without a state has `none'.

-type fields() :: #{Name :: binary() => value()}.
%% The result of an entity's `index/1'.

-type value() :: nil | boolean() | number() | binary().
%% The value of a field. Atoms, dates and times have become strings.

-type rank() :: binary().
%% What a query compares in place of a value; see {@link rank/1}.

-type query() :: #{
    where := [condition()],
    order_by := order(),
    'after' := position() | none,
    limit := pos_integer(),
    read := keys | data | versions | tokens,
    forms => [{Name :: binary(), Regex :: binary()}],
    expired_ms => integer(),
    last_key => key(),
    offset => non_neg_integer(),
    without_fields => true,
    if_marks => [{Kind :: binary(), Mark :: binary()}, ...]
}.
%% Asks for the first `limit' rows that meet all conditions and come after a position. A query that
%% names a field leaves out the rows without fields. `forms' has a regular expression for the rank
%% of each field that is compared with a date or a time. A store may ignore it, as holt checks the
%% states. holt needs the data of the rows that are due by `expired_ms', or else peeks at each.
%% A custom store is never asked for `tokens', and gets none of the last four keys.

-type condition() ::
    {Name :: binary(), in, [rank()]} | {Name :: binary(), '<' | '<=' | '>' | '>=', rank()}.
%% Compares the bytes of a field's rank. A missing field has the rank of `nil'.

-type order() :: {asc | desc, Name :: binary()} | none.
%% Sorts the rows by their {@link position()}. With `none' it ascends.

-type position() :: {rank(), key()}.
%% The rank of the field of `order_by', which is empty if there is none, and the key.

-type row() :: #{
    key := key(),
    due := due(),
    rank := rank(),
    data => binary() | none,
    version => term()
}.
%% A row with the rank of its position. It must have `data' unless the query reads only `keys', and
%% a `version' if it reads `versions'. That is any term that changes with each save.

-type update() :: {key(), Version :: term(), index()}.
%% The index of a row, computed from the data of that version.

-type skipped() :: {key(), changed | {error, Reason :: term()}}.
%% A row that needed its new index and did not get it. holt reads it again if it has changed or is
%% locked, and reports an error that concerns only this row.

-callback init(Options :: map(), context()) -> {ok, handle()} | {error, refusal()}.
-callback acquire(handle(), key(), LeaseMs :: pos_integer() | none) ->
    {ok, token(), Data :: binary() | none} | {error, held | term()}.
-callback save(handle(), key(), token(), Data :: binary(), due()) ->
    {ok, token()} | {error, fenced | term()}.
-callback save(handle(), key(), token(), Data :: binary(), due(), index()) ->
    {ok, token()} | {error, fenced | term()}.
-callback renew(handle(), key(), token(), LeaseMs :: non_neg_integer() | none) ->
    ok | {error, fenced | term()}.
-callback delete(handle(), key(), token()) -> ok | {error, fenced | term()}.
-callback due(handle(), Now :: integer(), After :: alarm(), Max :: pos_integer()) ->
    {ok, [alarm()]} | {error, term()}.
-callback list(handle(), After :: key(), Max :: pos_integer()) ->
    {ok, [{key(), due()}]} | {error, term()}.
-callback peek(handle(), key()) -> {ok, Data :: binary() | none} | {error, term()}.
-callback select(handle(), query()) -> {ok, [row()]} | {error, term()}.
-callback reindex(handle(), [update(), ...]) -> {ok, [skipped()]} | {error, term()}.
-callback child_specs(handle()) -> [supervisor:child_spec()].
-callback release(handle()) -> ok | {error, term()}.
-callback batch(handle(), operation(), Calls :: [[term()], ...]) -> Results :: [term()].
-callback classify(handle(), Reason :: term()) -> error_class().
-callback put_probe(handle(), Key :: binary()) -> ok | {error, term()}.
-callback find_probe(handle(), Key :: binary()) -> {ok, boolean()} | {error, term()}.
-callback delete_probe(handle(), Key :: binary()) -> ok | {error, term()}.

-optional_callbacks([put_probe/2, find_probe/2, delete_probe/2]).
-optional_callbacks([list/3, peek/2, child_specs/1, release/1, batch/3, classify/2]).
-optional_callbacks([save/6, select/2, reindex/2]).

%% @doc Returns the UTF-8 text by whose bytes a store compares and sorts a value.
%%
%% Booleans come first, then numbers, strings and `nil'.
%%
%% ```
%%   1> holt_store:rank(9) < holt_store:rank(10.5).
%%   true
%% '''
-spec rank(value()) -> rank().
rank(Value) ->
    holt_index_text:rank(Value).
