%% SPDX-License-Identifier: Apache-2.0
%% @doc The behaviour of a store for {@link holt_entity} and {@link holt_singleton}.
%%
%% holt decides where a process runs, and the store decides which copy may write. `acquire' issues
%% a token for a key. Every later operation on that key presents the token, and fails with
%% `{error, fenced}' once another copy has taken over. Each operation must be atomic.
%%
%% holt has two stores: {@link holt_store_map} and {@link holt_store_postgres}. Pass your own as
%% `store => {Module, Options}'. The operations run in temporary processes, which are killed at the
%% time limit. An exception counts as `{error, Reason}'. The entities of a node run only a few
%% operations at once, as set by `store_concurrency'.
%%
%% == Callbacks ==
%%
%% <ul>
%% <li>`init(Options, Context)' checks the options and returns `{ok, Handle}', without contacting
%%     the store. The context's `kind' is the namespace of the keys.</li>
%% <li>`acquire(Handle, Key, none)' takes over an entity's row and returns `{ok, Token, Data}'. If
%%     there is no row, `Data' is `none', `Token' is one that no row has, such as 0, and no row is
%%     created. holt checks that a node can write by acquiring the id `$holt_check'.</li>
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
-module(holt_store).

-compile({parse_transform, holt_doc}).

-export_type([handle/0, context/0, key/0, token/0, due/0, alarm/0, refusal/0]).
-export_type([operation/0, error_class/0]).

-type handle() :: term().
%% The result of `init/2'.

-type context() :: #{
    use := entities | lease,
    name := atom(),
    kind := binary(),
    timeout := pos_integer(),
    bytes_max => pos_integer(),
    members => map()
}.
%% What the store is opened for, with the time limit of an operation in milliseconds. For entities
%% it also has the size limit of a row and the type's membership options.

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

-callback init(Options :: map(), context()) -> {ok, handle()} | {error, refusal()}.
-callback acquire(handle(), key(), LeaseMs :: pos_integer() | none) ->
    {ok, token(), Data :: binary() | none} | {error, held | term()}.
-callback save(handle(), key(), token(), Data :: binary(), due()) ->
    {ok, token()} | {error, fenced | term()}.
-callback renew(handle(), key(), token(), LeaseMs :: non_neg_integer() | none) ->
    ok | {error, fenced | term()}.
-callback delete(handle(), key(), token()) -> ok | {error, fenced | term()}.
-callback due(handle(), Now :: integer(), After :: alarm(), Max :: pos_integer()) ->
    {ok, [alarm()]} | {error, term()}.
-callback list(handle(), After :: key(), Max :: pos_integer()) ->
    {ok, [{key(), due()}]} | {error, term()}.
-callback peek(handle(), key()) -> {ok, Data :: binary() | none} | {error, term()}.
-callback child_specs(handle()) -> [supervisor:child_spec()].
-callback release(handle()) -> ok | {error, term()}.
-callback batch(handle(), operation(), Calls :: [[term()], ...]) -> Results :: [term()].
-callback classify(handle(), Reason :: term()) -> error_class().

-optional_callbacks([list/3, peek/2, child_specs/1, release/1, batch/3, classify/2]).
