# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Store do
  @moduledoc """
  The behaviour of a store for `Holt.Entity` and `Holt.Singleton`.

  holt decides where a process runs, and the store decides which copy may write. `c:acquire/3`
  issues a token for a key. Every later operation on that key presents the token, and fails with
  `{:error, :fenced}` once another copy has taken over. Each operation must be atomic.

  holt has three stores: `Holt.Store.Map`, `Holt.Store.SQLite` and `Holt.Store.Postgres`.

  Pass your own as `store: {module, options}`. The operations run in temporary processes, which are
  killed at the time limit. An exception counts as `{:error, reason}`. The entities of a node run
  only a few operations at once, as set by `:store_concurrency`.

  With the callbacks of `Holt.Store.Check`, holt refuses a node whose rows differ from its peers'.

  If a write fails because of the row's own data, return `{:error, {:invalid_row, detail}}` or
  PostgreSQL's error. That ends a call's `retry` and drops an ordinary cast. After any other error,
  holt repeats both. It gives up on a cast after five minutes if `c:classify/2` returns `:rejected`
  while the store passes its health checks.

  To tell an invalid row from an outage after a PostgreSQL error, holt saves the row again without
  the change. If that fails with the same code, and no other entity's save succeeds, the store has
  an outage and casts wait.

  An entity type with an index also needs the callbacks of `Holt.Store.Index`.
  """

  @type handle :: term()
  @type key :: :holt_store.key()
  @type token :: :holt_store.token()
  @type alarm :: :holt_store.alarm()

  @doc """
  Checks the options, without contacting the store. The context's `:kind` is the namespace of the
  keys.
  """
  @callback init(options :: map(), :holt_store.context()) ::
              {:ok, handle()} | {:error, :holt_store.refusal()}

  @doc """
  Takes over an entity's row, if `lease_ms` is `:none`, or else takes a lease.

  The data is `:none` for a lease, and if there is no row; then no row is created. A lease is
  refused with `{:error, :held}` until the previous one has expired by the store's clock, and its
  tokens must grow.

  holt checks that a node can write by acquiring the id `:"$holt_check"`, which has no row. A store
  that answers `c:due/4` may refuse that id, with an exception or an error that is not `:transient`.
  The node is then ready, and holt uses `c:due/4` and the entities' writes as its health check.
  """
  @callback acquire(handle(), key(), lease_ms :: pos_integer() | :none) ::
              {:ok, token(), binary() | :none} | {:error, term()}

  @doc """
  Writes the data and the alarm's time, and returns the next token. With the token of a missing row
  it succeeds only while there is none.
  """
  @callback save(handle(), key(), token(), binary(), :holt_store.due()) ::
              {:ok, token()} | {:error, term()}

  @doc "Extends a lease that has not expired; 0 releases it. With `:none` it only checks the token."
  @callback renew(handle(), key(), token(), lease_ms :: non_neg_integer() | :none) ::
              :ok | {:error, term()}

  @doc "Removes the row."
  @callback delete(handle(), key(), token()) :: :ok | {:error, term()}

  @doc "Returns the first `max` alarms that are greater than `previous` and due at `now`, in order."
  @callback due(handle(), now :: integer(), previous :: alarm(), max :: pos_integer()) ::
              {:ok, [alarm()]} | {:error, term()}

  @doc """
  Returns the first `max` keys that are greater than `previous`, in the order of their bytes, each
  with the time that it was saved with. `Holt.Entity.list/2` needs this callback and `c:peek/2`.
  """
  @callback list(handle(), previous :: key(), max :: pos_integer()) ::
              {:ok, [{key(), :holt_store.due()}]} | {:error, term()}

  @doc "Returns a row's data and leaves its token alone, for `Holt.Entity.peek/2`."
  @callback peek(handle(), key()) :: {:ok, binary() | :none} | {:error, term()}

  @doc "Returns the processes that the store needs on each node."
  @callback child_specs(handle()) :: [:supervisor.child_spec()]

  @doc "Runs before an entity exits, and returns once every node can read that entity's writes."
  @callback release(handle()) :: :ok | {:error, term()}

  @doc """
  Performs up to 128 calls of one callback for entities, and returns their results in order.

  Each call is the list of its arguments after the handle, and no two have the same key. It should
  not wait for a row that is locked.
  """
  @callback batch(handle(), :holt_store.operation(), calls :: [[term()], ...]) :: [term()]

  @doc """
  Returns what the reason of a failed operation proves. Without this callback it is `:unknown`.

  After `:transient` and `:rejected` the operation has certainly changed nothing. holt repeats it
  after `:transient`, until its callers give up.
  """
  @callback classify(handle(), reason :: term()) :: :holt_store.error_class()

  @optional_callbacks list: 3, peek: 2, child_specs: 1, release: 1, batch: 3, classify: 2

  @doc "Returns the text by whose bytes a store compares and sorts the value of a field."
  @spec rank(:holt_store.value()) :: :holt_store.rank()
  defdelegate rank(value), to: :holt_store
end
