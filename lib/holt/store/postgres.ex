# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Store.Postgres do
  @moduledoc """
  Stores entities and leases in one PostgreSQL table, through your Ecto repository or driver.

  The database issues the fencing tokens and refuses writes of a stale copy, so no acknowledged
  change is lost in a crash, a freeze or a netsplit. All nodes must use the same primary. A failover
  to an asynchronous replica can lose changes and rewind tokens, and so can a crash of the server
  with `synchronous_commit = off`.

  Create the table with `Holt.Migration`, or with the statements of `schema/1`. Several entity types
  and singletons can share it.

  ## Options

    * `:repo` - an Ecto repository with the PostgreSQL adapter. Start it before the entity type.
      Its query events have `holt: true` in the `:options` of their metadata for holt's statements.
    * `:query` - instead of `:repo`, `{module, function, arguments}`, such as
      `{Postgrex, :query, [MyPool]}`. It is called with the SQL text and a list of parameters,
      integers and binaries, appended to the arguments. It runs the statement in a transaction of
      its own and returns `{:ok, rows}`, `{:error, reason}`, or the result of Postgrex, pgo or
      epgsql. With `:repo` and with that Postgrex function, holt keeps its statements prepared.
    * `:resends` - whether a statement may be sent more than once. Nothing is lost either way, but
      with `true` a save that fails has an unknown outcome. Defaults to `false` with `:repo`, that
      Postgrex function and `{:pgo, :query, []}`, and otherwise to `true`.
    * `:table` - the table's name, with an optional schema: lower-case letters, digits and
      underscores. Defaults to `"holt_store"`.
  """

  @behaviour Holt.Store
  @behaviour Holt.Store.Check
  @behaviour Holt.Store.Index

  @doc ~S"""
  Returns the SQL statements that create or upgrade the table, for your migration.

  An invalid option raises `ArgumentError`.

      iex> [table, _index] = Holt.Store.Postgres.schema(table: "carts")
      iex> String.starts_with?(table, ~s(CREATE TABLE "carts"))
      true

  ## Options

    * `:table` - the table's name. Defaults to `"holt_store"`.
    * `:version` - 1 or 2. Version 2 adds the columns `fields`, `id` and `updated_at`, which the
      entity types with an index need and write. Defaults to 1.
    * `:from` - 1, to upgrade an existing table to version 2. That rewrites no row.
  """
  @spec schema(keyword()) :: [String.t()]
  defdelegate schema(options \\ []), to: :holt_store_postgres

  @doc ~S"""
  Returns the SQL statements that create an expression index for `Holt.Entity.list/2`.

  Name up to four fields: first those that `:where` tests for equality, then that of `:order_by`.
  The index serves both directions and every entity type in the table. It is named after the table
  and the fields. An invalid argument raises `ArgumentError`.

      iex> [index, _analyze] = Holt.Store.Postgres.index([:status, :price])
      iex> String.starts_with?(index, ~s(CREATE INDEX "holt_store_status_price_))
      true

  ## Options

    * `:table` - the table's name. Defaults to `"holt_store"`.
    * `:concurrently` - if `true`, saves go on while the index is built, and the statements must run
      outside a transaction. Defaults to `false`.
  """
  @spec index([atom() | String.t(), ...], keyword()) :: [String.t()]
  defdelegate index(fields, options \\ []), to: :holt_store_postgres

  @impl true
  def init(%{repo: _, query: query}, _context),
    do: {:error, {:options_exclude, :repo, :query, query}}

  def init(%{repo: repo} = options, context) do
    if is_atom(repo) and Code.ensure_loaded?(repo) and function_exported?(repo, :query, 3) do
      init_driver(Map.delete(options, :repo), [repo], context)
    else
      {:error, {:bad_option, :repo, repo, ~c"an Ecto repository with the PostgreSQL adapter"}}
    end
  end

  def init(%{query: {Postgrex, :query, [pool]}} = options, context) do
    if Code.ensure_loaded?(Postgrex) do
      init_driver(options, [Postgrex, pool], context)
    else
      :holt_store_postgres.init(options, context)
    end
  end

  def init(%{query: _} = options, context), do: :holt_store_postgres.init(options, context)

  def init(_options, _context),
    do: {:error, {:bad_option, :repo, nil, ~c"an Ecto repository, unless query is given"}}

  @spec init_driver(map(), [term()], :holt_store.context()) ::
          {:ok, :holt_store.handle()} | {:error, :holt_store.refusal()}
  defp init_driver(options, arguments, context) do
    options
    |> Map.put(:query, {__MODULE__, :query, arguments ++ [context.timeout]})
    |> Map.put_new(:resends, false)
    |> :holt_store_postgres.init(context)
  end

  @doc false
  # The query log would hold every state.
  @spec query(module(), timeout(), String.t(), [term()]) :: {:ok, map()} | {:error, term()}
  def query(repo, timeout, sql, parameters) do
    options = [log: false, telemetry_options: [holt: true]] ++ query_options(sql, timeout)
    repo.query(sql, parameters, options)
  end

  @doc false
  @spec query(module(), term(), timeout(), String.t(), [term()]) :: {:ok, map()} | {:error, term()}
  def query(driver, pool, timeout, sql, parameters),
    do: driver.query(pool, sql, parameters, query_options(sql, timeout))

  # A cached statement saves a round trip. Without `checkout_retries: 0`, Postgrex sends a statement
  # again when its connection closes, and reports only the last attempt.
  @spec query_options(String.t(), timeout()) :: keyword()
  defp query_options(sql, timeout) do
    [timeout: timeout, checkout_retries: 0] ++ cache(:holt_postgres_facts.without_size(sql))
  end

  # `:erlang.md5/1` would give up the scheduler after each 100 bytes, which is slow on a busy node.
  # If two statements get one name, the driver only prepares them more often.
  @spec cache(String.t() | :none) :: keyword()
  defp cache(:none), do: []
  defp cache(sql), do: [cache_statement: "holt_#{:erlang.phash2(sql, 2 ** 32)}"]

  @impl true
  defdelegate acquire(handle, key, lease_ms), to: :holt_store_postgres

  @impl true
  defdelegate save(handle, key, token, data, due), to: :holt_store_postgres

  @impl true
  defdelegate save(handle, key, token, data, due, index), to: :holt_store_postgres

  @impl true
  defdelegate renew(handle, key, token, lease_ms), to: :holt_store_postgres

  @impl true
  defdelegate delete(handle, key, token), to: :holt_store_postgres

  @impl true
  defdelegate due(handle, now, previous, max), to: :holt_store_postgres

  @impl true
  defdelegate list(handle, previous, max), to: :holt_store_postgres

  @impl true
  defdelegate peek(handle, key), to: :holt_store_postgres

  @impl true
  defdelegate select(handle, query), to: :holt_store_postgres

  @impl true
  defdelegate reindex(handle, updates), to: :holt_store_postgres

  @impl true
  defdelegate batch(handle, operation, calls), to: :holt_store_postgres

  @impl true
  defdelegate put_probe(handle, key), to: :holt_store_postgres

  @impl true
  defdelegate find_probe(handle, key), to: :holt_store_postgres

  @impl true
  defdelegate delete_probe(handle, key), to: :holt_store_postgres

  @impl true
  defdelegate classify(handle, reason), to: :holt_store_postgres

  @doc false
  @spec holt_features(Holt.Store.handle()) :: :holt_store_features.features()
  def holt_features(handle), do: %{:holt_store_postgres.holt_features(handle) | store: __MODULE__}
end
