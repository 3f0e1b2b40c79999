# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Store.SQLite do
  @moduledoc """
  Stores entities and leases in a SQLite file, for the nodes of one machine.

      config :holt, entity_defaults: [store: {Holt.Store.SQLite, path: "/data/holt.db"}]

  Add the driver `:exqlite` to your dependencies; ProcessOne's `:sqlite3` works too. holt creates
  the file and its tables. Entity types and singletons with one path share its connections.

  A save returns once it is on the disk. The file issues the fencing tokens, so no acknowledged
  change is lost in a crash, or when two OS processes use it during a deploy.

  ## Options

    * `:path` - the file, in an existing directory on a local disk. Required.
    * `:indexes` - the indexes for `Holt.Entity.list/2`, each a list of up to four fields: first
      those that `:where` tests for equality, then that of `:order_by`. Defaults to `[]`.
    * `:unique` - the fields in which no two entities of a type may have the same value, except for
      `nil`. Defaults to `[]`.

  holt builds a missing index when the type starts, and drops none.
  """

  @behaviour Holt.Store
  @behaviour Holt.Store.Check
  @behaviour Holt.Store.Index

  @typedoc "Why a file cannot be used. The `:reason` is for example `:locked` or `:disk_full`."
  @type error :: :holt_store_sqlite.error()

  @doc """
  Writes a consistent copy of a store to the new file `:to`, also while the store serves.

  The copy is a store by itself, and has every change that was acknowledged before the call. If
  `:to` exists, the error's reason is `:eexist`. An invalid argument raises `ArgumentError`.

      :ok = Holt.Store.SQLite.backup("/data/holt.db", to: "backup.db")
  """
  @spec backup(Path.t(), to: Path.t()) :: :ok | {:error, error()}
  defdelegate backup(path, options), to: :holt_store_sqlite

  @doc false
  @spec holt_features(Holt.Store.handle()) :: :holt_store_features.features()
  def holt_features(handle), do: %{:holt_store_sqlite.holt_features(handle) | store: __MODULE__}

  @impl true
  defdelegate init(options, context), to: :holt_store_sqlite

  @impl true
  defdelegate child_specs(handle), to: :holt_store_sqlite

  @impl true
  defdelegate classify(handle, reason), to: :holt_store_sqlite

  @impl true
  defdelegate acquire(handle, key, lease_ms), to: :holt_store_sqlite

  @impl true
  defdelegate save(handle, key, token, data, due), to: :holt_store_sqlite

  @impl true
  defdelegate save(handle, key, token, data, due, index), to: :holt_store_sqlite

  @impl true
  defdelegate renew(handle, key, token, lease_ms), to: :holt_store_sqlite

  @impl true
  defdelegate delete(handle, key, token), to: :holt_store_sqlite

  @impl true
  defdelegate batch(handle, operation, calls), to: :holt_store_sqlite

  @impl true
  defdelegate due(handle, now, previous, max), to: :holt_store_sqlite

  @impl true
  defdelegate list(handle, previous, max), to: :holt_store_sqlite

  @impl true
  defdelegate peek(handle, key), to: :holt_store_sqlite

  @impl true
  defdelegate select(handle, query), to: :holt_store_sqlite

  @impl true
  defdelegate reindex(handle, updates), to: :holt_store_sqlite

  @impl true
  defdelegate put_probe(handle, key), to: :holt_store_sqlite

  @impl true
  defdelegate find_probe(handle, key), to: :holt_store_sqlite

  @impl true
  defdelegate delete_probe(handle, key), to: :holt_store_sqlite
end
