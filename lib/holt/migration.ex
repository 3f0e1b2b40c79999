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

  holt does not depend on Ecto; your application does. See the
  [Phoenix guide](docs/guides/phoenix.md#migrations).

  ## Options of every function

    * `:table` - the table's name. Defaults to `"holt_store"`.
    * `:prefix` - the table's PostgreSQL schema, which `up/1` creates if it is missing. The store
      then needs `table: "prefix.holt_store"`. Without it, the connection's search path decides,
      whatever the prefix of the migration is.
  """

  @compile {:no_warn_undefined, Ecto.Migration}

  @latest 2
  @common [table: "holt_store", prefix: nil]

  @doc """
  Brings the table to `:version`, which defaults to the latest, #{@latest}.

  Version 1 is the table, and version 2 adds the columns for `index: true`. An upgrade rewrites no
  row, and a table of a later version stays as it is.
  """
  @spec up(keyword()) :: :ok
  def up(options \\ []) do
    options = with_defaults(options, version: @latest)
    execute(:holt_postgres_schema.up(table(options), version(options)))
  end

  @doc """
  Reverts `:version`, which defaults to 1, and every later version.

  `version: 2` drops the columns for `index: true` with their indexes, and keeps every state.
  **`version: 1` drops the table, with every state in it.** The schema of `:prefix` stays.
  """
  @spec down(keyword()) :: :ok
  def down(options \\ []) do
    options = with_defaults(options, version: 1)
    execute(:holt_postgres_schema.down(table(options), version(options)))
  end

  @doc """
  Creates the expression index that `Holt.Entity.list/2` uses for these fields.

  Name up to four: first those that `:where` tests for equality, then that of `:order_by`. With
  `concurrently: true`, saves go on while the index is built; the migration then needs
  `@disable_ddl_transaction true` and `@disable_migration_lock true`. An index that an interrupted
  build has left invalid is built again.
  """
  @spec create_index([atom() | String.t(), ...], keyword()) :: :ok
  def create_index(fields, options \\ []) do
    options = with_defaults(options, concurrently: false)
    table = table(options)
    execute(:holt_postgres_schema.ensure_index(table, fields(fields), concurrently(options)))
  end

  @doc "Drops an index of `create_index/2`, and takes the same options."
  @spec drop_index([atom() | String.t(), ...], keyword()) :: :ok
  def drop_index(fields, options \\ []) do
    options = with_defaults(options, concurrently: false)
    table = table(options)
    execute(:holt_postgres_schema.drop_index(table, fields(fields), concurrently(options)))
  end

  @spec with_defaults(term(), keyword()) :: keyword()
  defp with_defaults(options, defaults) when is_list(options),
    do: Keyword.validate!(options, defaults ++ @common)

  defp with_defaults(other, _defaults),
    do: raise(ArgumentError, "the options are #{inspect(other)}; pass a keyword list")

  @spec execute([String.t()]) :: :ok
  defp execute(statements), do: Enum.each(statements, &Ecto.Migration.execute/1)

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
