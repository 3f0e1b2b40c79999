# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Migration do
  @moduledoc """
  Creates and upgrades the table of `Holt.Store.Postgres` in an Ecto migration.

      defmodule MyApp.Repo.Migrations.AddHolt do
        use Ecto.Migration

        def up, do: Holt.Migration.up(version: 2)
        def down, do: Holt.Migration.down(version: 1)
      end

  Every function is safe to repeat, and also works on a table that was created with
  `Holt.Store.Postgres.schema/1`. Call them from `up/0` and `down/0`, because Ecto cannot reverse
  them in `change/0`. An invalid option raises `ArgumentError`.

  If a backup or another session has the table in use, a change logs that session's pid and waits
  for it, while saves go on. An autovacuum is cancelled after the server's `deadlock_timeout`, 1 s
  by default, unless it runs to prevent a wraparound. Saves go on during that wait too.

  holt does not depend on Ecto; your application does. See the
  [Phoenix guide](docs/guides/phoenix.md#migrations).

  ## Options of every function

    * `:table` - the table's name. Defaults to `"holt_store"`.
    * `:prefix` - the table's PostgreSQL schema, which `up/1` creates if it is missing. The store
      then needs `table: "prefix.holt_store"`. Without it, the connection's search path decides,
      whatever the prefix of the migration is.
    * `:lock_timeout` - how many milliseconds one attempt waits for its lock, and so can hold up
      saves. Defaults to 200.
    * `:timeout` - the milliseconds after which the function raises instead of trying again.
      Defaults to `:infinity`.

  Neither timeout applies to your own statements, or to an index build that has begun.
  """

  @compile {:no_warn_undefined, Ecto.Migration}

  @latest 2
  @common [table: "holt_store", prefix: nil, lock_timeout: 200, timeout: :infinity]

  @doc """
  Brings the table to `:version`, which defaults to the latest, #{@latest}.

  Version 1 is the table, and version 2 adds the columns for an index. An upgrade rewrites no
  row, and a table of a later version stays as it is.
  """
  @spec up(keyword()) :: :ok
  def up(options \\ []) do
    options = with_defaults(options, version: @latest)
    execute(:holt_postgres_schema.up(table(options), version(options)), options)
  end

  @doc """
  Reverts `:version`, which defaults to 1, and every later version.

  `version: 2` drops the columns for an index with their indexes, and keeps every state.
  **`version: 1` drops the table, with every state in it.** The schema of `:prefix` stays.

  In a migration that runs for a prefix, such as a tenant's, it raises if it would drop data outside
  that prefix, unless the option `:prefix` names the table's schema.
  """
  @spec down(keyword()) :: :ok
  def down(options \\ []) do
    options = with_defaults(options, version: 1)
    steps = :holt_postgres_schema.down(table(options), version(options))
    execute(protect_other_tenants(options) ++ steps, options)
  end

  @spec protect_other_tenants(keyword()) :: [:holt_postgres_migration.step()]
  defp protect_other_tenants(options) do
    case {Ecto.Migration.prefix(), options[:prefix]} do
      {tenant, nil} when tenant != nil ->
        :holt_postgres_schema.refuse_outside(to_string(tenant), table(options), version(options))

      _ ->
        []
    end
  end

  @doc """
  Creates the expression index that `Holt.Entity.list/2` uses for these fields.

  Name up to four: first those that `:where` tests for equality, then that of `:order_by`. With
  `concurrently: true`, saves go on while the index is built; the migration then needs
  `@disable_ddl_transaction true` and `@disable_migration_lock true`. An index that an interrupted
  build has left invalid is built again, and one that another pod is building is waited for.
  """
  @spec create_index([atom() | String.t(), ...], keyword()) :: :ok
  def create_index(fields, options \\ []) do
    options = with_defaults(options, concurrently: false)
    table = table(options)
    steps = :holt_postgres_schema.ensure_index(table, fields(fields), concurrently(options))
    execute(steps, options)
  end

  @doc "Drops an index of `create_index/2`, and takes the same options."
  @spec drop_index([atom() | String.t(), ...], keyword()) :: :ok
  def drop_index(fields, options \\ []) do
    options = with_defaults(options, concurrently: false)
    table = table(options)
    execute(:holt_postgres_schema.drop_index(table, fields(fields), concurrently(options)), options)
  end

  @spec with_defaults(term(), keyword()) :: keyword()
  defp with_defaults(options, defaults) when is_list(options),
    do: Keyword.validate!(options, defaults ++ @common)

  defp with_defaults(other, _defaults),
    do: raise(ArgumentError, "the options are #{inspect(other)}; pass a keyword list")

  @spec execute([:holt_postgres_migration.step()], keyword()) :: :ok
  defp execute(steps, options) do
    context = %{
      query: &query/1,
      table: table(options),
      lock_timeout: lock_timeout(options),
      timeout: timeout(options)
    }

    Ecto.Migration.execute(fn ->
      case :holt_postgres_migration.run(steps, context) do
        :ok -> :ok
        {:error, exception} -> raise exception
        {:refused, message} -> raise message
      end
    end)

    :ok
  end

  @spec query(String.t()) :: :holt_postgres_query.result()
  defp query(sql) do
    repo = Ecto.Migration.repo()
    savepoint = if repo.in_transaction?(), do: [mode: :savepoint], else: []

    with {:ok, result} <- repo.query(sql, [], [log: false, timeout: :infinity] ++ savepoint),
         do: {:ok, result.rows || []}
  end

  @spec lock_timeout(keyword()) :: pos_integer()
  defp lock_timeout(options) do
    if options[:lock_timeout] in 1..3_600_000,
      do: options[:lock_timeout],
      else: invalid(:lock_timeout, options, "milliseconds from 1 to 3,600,000")
  end

  @spec timeout(keyword()) :: timeout()
  defp timeout(options) do
    if :holt_deadline.timeout_ms(options[:timeout]) == :error,
      do: invalid(:timeout, options, "milliseconds or :infinity"),
      else: options[:timeout]
  end

  @spec table(keyword()) :: :holt_postgres_schema.table()
  defp table(options) do
    expected = "a name of lower-case letters, digits and underscores"

    case {:holt_postgres_schema.table(options[:table]), options[:prefix]} do
      {{:ok, table}, nil} ->
        table

      {{:ok, {:none, name}}, prefix} ->
        case :holt_postgres_schema.table(prefix) do
          {:ok, {:none, schema}} -> {schema, name}
          _ -> invalid(:prefix, options, expected)
        end

      _ ->
        invalid(:table, options, expected)
    end
  end

  @spec version(keyword()) :: 1..2
  defp version(options) do
    if options[:version] in 1..@latest,
      do: options[:version],
      else: invalid(:version, options, "1 or 2")
  end

  @spec concurrently(keyword()) :: boolean()
  defp concurrently(options) do
    if is_boolean(options[:concurrently]),
      do: options[:concurrently],
      else: invalid(:concurrently, options, "true or false")
  end

  @spec fields(term()) :: [String.t(), ...]
  defp fields(fields) do
    with :error <- :holt_postgres_schema.fields(fields) do
      raise ArgumentError,
            "the fields of an index are #{inspect(fields)}; pass a list of one to four field " <>
              "names, such as [:status, :price]"
    end
  end

  @spec invalid(atom(), keyword(), String.t()) :: no_return()
  defp invalid(key, options, expected) do
    raise ArgumentError,
          "the option #{inspect(key)} of Holt.Migration is #{inspect(options[key])}; " <>
            "pass #{expected}"
  end
end
