# SPDX-License-Identifier: Apache-2.0
Code.require_file("drivers_helper.exs", __DIR__)

defmodule Holt.MigrationTest do
  @moduledoc "`Holt.Migration` on PostgreSQL: run by Ecto if that is on `ERL_LIBS`."
  use ExUnit.Case

  alias Holt.{Drivers, Migration}

  @version_1 ~w(kind key token data due_ms lease_until)
  @version_2 @version_1 ++ ~w(fields id updated_at)

  defmodule Lot do
    use Holt.Entity, index: true, settle_ms: 1, store_ms: 30_000

    def init(_id), do: {:ok, %{}}
    def handle_call({:put, lot}, _from, _old), do: {:reply, :ok, lot}
    def index(lot), do: lot
  end

  setup_all do
    db = Holt.TestDatabase.start()
    # p1_pgsql closes its connection after a notice.
    {:ok, _} = :holt_ct_postgres.sql(db, "ALTER ROLE postgres SET client_min_messages = warning")
    %{db: db}
  end

  setup %{db: db} do
    start_supervised!(:holt_ct_postgres.pool(db))
    sql(["DROP TABLE IF EXISTS holt_store", "DROP SCHEMA IF EXISTS private CASCADE"])
  end

  test "a released table is upgraded and reverted twice, and keeps its rows" do
    table = {:none, "holt_store"}
    sql(Holt.Store.Postgres.schema())
    sql(["INSERT INTO holt_store (kind, key, data) VALUES ('kind', 'key', 'state')"])

    for version <- [1, 2, 2, 1], do: sql(:holt_postgres_schema.up(table, version))
    assert {columns("holt_store"), length(indexes("holt_store"))} == {@version_2, 2}

    for _ <- 1..2, do: sql(:holt_postgres_schema.ensure_index(table, ["price"], false))
    assert [_, _, "holt_store_price_" <> _] = indexes("holt_store")

    for _ <- 1..2, do: sql(:holt_postgres_schema.down(table, 2))
    assert {columns("holt_store"), length(indexes("holt_store"))} == {@version_1, 2}
    assert select("convert_from(data, 'UTF8') FROM holt_store") == ["state"]

    for version <- [1, 1, 2], do: sql(:holt_postgres_schema.down(table, version))
    assert columns("holt_store") == []
  end

  test "an invalid index is built again, and similar fields have indexes of their own" do
    table = {"private", "lots"}
    sql(:holt_postgres_schema.up(table, 2))
    sql(:holt_postgres_schema.ensure_index(table, ["price"], true))
    assert [_, _, index] = indexes("private.lots")
    sql(["UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'private.#{index}'::regclass"])
    refute index in indexes("private.lots")
    sql(:holt_postgres_schema.ensure_index(table, ["price"], true))
    assert index in indexes("private.lots")

    long = for last <- ["a", "b"], do: [String.duplicate("x", 60), last]
    alike = long ++ [["seller_id"], ["seller", "id"], ["pkey"]]
    for fields <- alike, do: sql(:holt_postgres_schema.ensure_index(table, fields, false))
    assert length(indexes("private.lots")) == 8
    for fields <- alike ++ alike, do: sql(:holt_postgres_schema.drop_index(table, fields, true))
    assert length(indexes("private.lots")) == 3
  end

  test "a repeat takes no lock on the table, and an index needs version 2" do
    table = {:none, "holt_store"}
    sql(:holt_postgres_schema.up(table, 1))
    [check | _] = index = :holt_postgres_schema.ensure_index(table, ["price"], false)
    assert inspect(:holt_ct_postgres.query(check, [])) =~ "call Holt.Migration.up(version: 2)"

    statements = :holt_postgres_schema.up(table, 2) ++ index
    sql(statements)
    locks = "SELECT 1 FROM pg_locks WHERE relation = 'holt_store'::regclass AND mode LIKE 'Share%'"
    locks = locks <> " OR mode = 'AccessExclusiveLock' AND relation IS NOT NULL"
    body = Enum.map_join(statements, &"EXECUTE $sql$#{&1}$sql$;")
    sql(["DO $all$ BEGIN #{body} ASSERT NOT EXISTS (#{locks}); END $all$"])
  end

  test "a bad option is named with its value and the fix" do
    for {run, message} <- [
          {fn -> Migration.up(version: 3) end, ~r/:version .* is 3; pass 1 or 2/},
          {fn -> Migration.down(version: 0) end, ~r/:version .* is 0; pass 1 or 2/},
          {fn -> Migration.up(table: "a'b") end, ~r/:table .* is "a'b"; pass a name of lower/},
          {fn -> Migration.up(prefix: "a.b") end, ~r/:prefix .* is "a.b"; pass a name of lower/},
          {fn -> Migration.up(prefix: "a", table: "b.c") end, ~r/:table .* is "b.c"/},
          {fn -> Migration.up(2) end, ~r/options are 2; pass a keyword list/},
          {fn -> Migration.up(tabel: "a") end, ~r/unknown keys \[:tabel\]/},
          {fn -> Migration.create_index(["a'b"]) end, ~r/are \["a'b"\]; pass a list of one to/},
          {fn -> Migration.drop_index([:a], concurrently: 1) end, ~r/is 1; pass true or false/}
        ],
        do: assert_raise(ArgumentError, message, run)
  end

  test "the guide's migration creates and drops the table", %{db: db} do
    [%{code: code} | _] = Holt.Manual.blocks("docs/guides/phoenix.md", "phoenix")
    Drivers.migrate(db, code, [:up, :down])
    assert columns("holt_store") == []
    Drivers.migrate(db, code, [:up])
    assert columns("holt_store") == @version_2
  end

  test "entities use a table with a prefix, after two migrations", %{db: db} do
    code = """
    def up do
      Holt.Migration.up(prefix: "private", table: "lots")
      Holt.Migration.create_index([:price], prefix: "private", table: "lots")
    end
    """

    for _ <- 1..2, do: Drivers.migrate(db, code, [:up])
    assert {columns("private.lots"), length(indexes("private.lots"))} == {@version_2, 3}

    start_supervised!({Lot, store: :holt_ct_postgres.store(%{table: "private.lots"})})
    :ok = Lot.call(7, {:put, %{price: 5}}, 30_000)
    assert Lot.list(where: [price: 5]) == {[7], nil}
  end

  defp sql(statements), do: Enum.each(statements, &({:ok, _} = :holt_ct_postgres.query(&1, [])))

  defp select(rest) do
    {:ok, rows} = :holt_ct_postgres.query("SELECT " <> rest, [])
    for [value] <- rows, do: value
  end

  defp columns(table) do
    select(
      "attname::text FROM pg_attribute WHERE attrelid = to_regclass('#{table}') " <>
        "AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
    )
  end

  defp indexes(table) do
    select(
      "relname::text FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid " <>
        "WHERE indrelid = to_regclass('#{table}') AND indisvalid ORDER BY indexrelid"
    )
  end
end
