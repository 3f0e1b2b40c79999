# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/drivers_helper.exs", __DIR__)

defmodule Holt.MigrationTest do
  @moduledoc "`Holt.Migration` on PostgreSQL: run by Ecto if that is on `ERL_LIBS`."
  use ExUnit.Case

  alias Holt.{Drivers, Migration}

  @compile {:no_warn_undefined, :pgsql}

  @table {:none, "holt_store"}
  @version_1 ~w(kind key token data due_ms lease_until)
  @version_2 @version_1 ++ ~w(fields id updated_at)

  defmodule Lot do
    use Holt.Entity, index: [:price], settle_ms: 1, store_ms: 30_000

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
    :ok = :logger.add_handler(__MODULE__, __MODULE__, %{config: self(), level: :warning})
    on_exit(fn -> :logger.remove_handler(__MODULE__) end)
    sql(["DROP TABLE IF EXISTS holt_store", "DROP SCHEMA IF EXISTS private CASCADE"])
  end

  test "a released table is upgraded and reverted twice, and keeps its rows" do
    table = {:none, "holt_store"}
    sql(Holt.Store.Postgres.schema())
    sql(["INSERT INTO holt_store (kind, key, data) VALUES ('kind', 'key', 'state')"])

    for version <- [1, 2, 2, 1], do: migrate(:holt_postgres_schema.up(table, version))
    assert {columns("holt_store"), length(indexes("holt_store"))} == {@version_2, 2}

    for _ <- 1..2, do: migrate(:holt_postgres_schema.ensure_index(table, ["price"], false))
    assert [_, _, "holt_store_price_" <> _] = indexes("holt_store")

    for _ <- 1..2, do: migrate(:holt_postgres_schema.down(table, 2))
    assert {columns("holt_store"), length(indexes("holt_store"))} == {@version_1, 2}
    assert select("convert_from(data, 'UTF8') FROM holt_store") == ["state"]

    for version <- [1, 1, 2], do: migrate(:holt_postgres_schema.down(table, version))
    assert columns("holt_store") == []
  end

  test "an invalid index is built again, and similar fields have indexes of their own" do
    table = {"private", "lots"}
    migrate(:holt_postgres_schema.up(table, 2))
    migrate(:holt_postgres_schema.ensure_index(table, ["price"], true))
    assert [_, _, index] = indexes("private.lots")
    sql(["UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'private.#{index}'::regclass"])
    refute index in indexes("private.lots")
    migrate(:holt_postgres_schema.ensure_index(table, ["price"], true))
    assert index in indexes("private.lots")

    long = for last <- ["a", "b"], do: [String.duplicate("x", 60), last]
    alike = long ++ [["seller_id"], ["seller", "id"], ["pkey"]]
    for fields <- alike, do: migrate(:holt_postgres_schema.ensure_index(table, fields, false))
    assert length(indexes("private.lots")) == 8
    for fields <- alike ++ alike, do: migrate(:holt_postgres_schema.drop_index(table, fields, true))
    assert length(indexes("private.lots")) == 3
  end

  test "a repeat takes no lock on the table, and an index needs version 2", %{db: db} do
    migrate(:holt_postgres_schema.up(@table, 1))
    index = :holt_postgres_schema.ensure_index(@table, ["price"], false)
    assert inspect(run(index)) =~ "call Holt.Migration.up(version: 2)"

    steps = :holt_postgres_schema.up(@table, 2) ++ index
    migrate(steps)
    transaction(db, "LOCK holt_store IN ACCESS EXCLUSIVE MODE")
    assert run(steps, timeout: 0) == :ok
  end

  test "each change that blocks saves waits for another session without its lock", %{db: db} do
    migrate(:holt_postgres_schema.up(@table, 1))

    for {steps, lock} <- [
          {:holt_postgres_schema.up(@table, 2), "ACCESS SHARE"},
          {:holt_postgres_schema.ensure_index(@table, ["price"], false), "ROW EXCLUSIVE"},
          {:holt_postgres_schema.drop_index(@table, ["price"], false), "ACCESS SHARE"},
          {:holt_postgres_schema.down(@table, 2), "ACCESS SHARE"},
          {:holt_postgres_schema.down(@table, 1), "ACCESS SHARE"}
        ] do
      before = {columns("holt_store"), indexes("holt_store")}
      {backup, pid} = transaction(db, "LOCK holt_store IN #{lock} MODE")
      migration = Task.async(fn -> run(steps) end)
      await_warning("holt_store is in use by the session with pid #{pid};")
      assert select("count(*) FROM pg_locks WHERE NOT granted") == [0]
      :holt_ct.kill(backup)
      assert Task.await(migration, 30_000) == :ok
      assert {columns("holt_store"), indexes("holt_store")} != before
    end
  end

  test "each change cancels an autovacuum, and meanwhile holds up no save", %{db: db} do
    start_slow_vacuums()
    await_vacuum("oid")
    {session, _pid} = transaction(db, "SET lock_timeout = 200; SET deadlock_timeout = '1h'")
    [upgrade] = Holt.Store.Postgres.schema(from: 1, version: 2)
    by_hand = Task.async(fn -> within(session).(upgrade) end)
    :holt_ct.wait_until(fn -> select("mode FROM pg_locks WHERE NOT granted") != [] end)
    sql(["INSERT INTO holt_store (kind, key) VALUES ('kind', 'key')"])
    assert select("pg_cancel_backend(pid)::text FROM pg_locks WHERE NOT granted") == ["true"]
    assert {:error, _cancelled} = Task.await(by_hand, 30_000)

    for {steps, vacuumed} <- [
          {:holt_postgres_schema.up(@table, 2), "oid"},
          {:holt_postgres_schema.ensure_index(@table, ["price"], false), "oid"},
          {:holt_postgres_schema.drop_index(@table, ["price"], false), "oid"},
          {:holt_postgres_schema.ensure_index(@table, ["price"], true), "oid"},
          {:holt_postgres_schema.drop_index(@table, ["price"], true), "oid"},
          {:holt_postgres_schema.down(@table, 2), "oid"},
          {:holt_postgres_schema.down(@table, 1), "reltoastrelid"}
        ] do
      before = {columns("holt_store"), indexes("holt_store")}
      await_vacuum(vacuumed)
      assert run(steps, timeout: 20_000) == :ok
      assert {columns("holt_store"), indexes("holt_store")} != before
    end
  end

  test "a migration gives up at its timeout, and leaves the user's setting", %{db: db} do
    migrate(:holt_postgres_schema.up(@table, 1))
    {backup, pid} = transaction(db, "LOCK holt_store IN ACCESS SHARE MODE")
    code = "def up, do: Holt.Migration.up(lock_timeout: 10, timeout: 100)"
    message = ~r/pid #{pid}, and the migration's timeout of 100 ms is over/
    assert_raise RuntimeError, message, fn -> Drivers.migrate(db, code, [:up]) end
    :holt_ct.kill(backup)

    {session, _pid} = transaction(db, "SET LOCAL lock_timeout = '7s'")
    upgrade = :holt_postgres_schema.up(@table, 2)
    assert run(upgrade, query: within(session), lock_timeout: 30_000) == :ok
    assert within(session).("SELECT current_setting('lock_timeout')") == {:ok, [["7s"]]}
  end

  test "a transaction that already holds up saves does not wait", %{db: db} do
    migrate(:holt_postgres_schema.up(@table, 1))
    {_backup, pid} = transaction(db, "LOCK holt_store IN ACCESS SHARE MODE")
    {session, _pid} = transaction(db, "LOCK holt_store IN SHARE MODE")

    query = fn sql ->
      for [_, ms] <- Regex.scan(~r/'lock_timeout', '(\d+)'/, sql), do: send(self(), {:attempt, ms})
      within(session).(sql)
    end

    assert {:refused, why} = run(:holt_postgres_schema.up(@table, 2), query: query)
    assert_received {:attempt, "10"}
    refute_received {:attempt, _ms}
    assert why =~ ~r/pid #{pid}, .* give this step a migration of its own/
  end

  test "a migration does not wait for a session that waits for it", %{db: db} do
    migrate(:holt_postgres_schema.up(@table, 1))
    {backup, pid} = transaction(db, "LOCK holt_store IN ACCESS SHARE MODE")
    {session, _pid} = transaction(db, "SELECT pg_advisory_lock(1)::text")
    spawn(:pgsql, :squery, [backup, "SELECT pg_advisory_lock(1)::text"])
    assert {:refused, why} = run(:holt_postgres_schema.up(@table, 2), query: within(session))
    assert why =~ ~r/pid #{pid}, .* its earlier statements hold up that session/
  end

  test "a migration does not wait for a session that waits for it through a third", %{db: db} do
    migrate(:holt_postgres_schema.up(@table, 1))
    {backup, pid} = transaction(db, "LOCK holt_store IN ACCESS SHARE MODE")
    {third, _pid} = transaction(db, "SELECT pg_advisory_lock(2)::text")
    {session, _pid} = transaction(db, "SELECT pg_advisory_lock(3)::text")
    spawn(:pgsql, :squery, [backup, "SELECT pg_advisory_lock(2)::text"])
    spawn(:pgsql, :squery, [third, "SELECT pg_advisory_lock(3)::text"])
    upgrade = :holt_postgres_schema.up(@table, 2)
    assert {:refused, why} = run(upgrade, query: within(session), timeout: 30_000)
    assert why =~ ~r/pid #{pid}, .* its earlier statements hold up that session/
  end

  test "a second pod waits for the index that the first is building", %{db: db} do
    migrate(:holt_postgres_schema.up(@table, 2))
    steps = :holt_postgres_schema.ensure_index(@table, ["price"], true)
    {writer, _pid} = transaction(db, "LOCK holt_store IN ROW EXCLUSIVE MODE")
    first = Task.async(fn -> run(steps) end)
    on_fields = "indexrelid::bigint FROM pg_index WHERE indexprs IS NOT NULL"
    :holt_ct.wait_until(fn -> select(on_fields) != [] end)
    begun = select(on_fields)

    second = Task.async(fn -> run(steps) end)
    await_warning("holt_store is in use by the session with pid")
    sql(["INSERT INTO holt_store (kind, key) VALUES ('kind', 'key')"])
    :holt_ct.kill(writer)
    assert Task.await_many([first, second], 30_000) == [:ok, :ok]
    assert select(on_fields <> " AND indisvalid") == begun
  end

  test "the rollback of a tenant drops no data outside its schema", %{db: db} do
    sql(["CREATE SCHEMA private"])

    roll_back = fn options ->
      code = "def up, do: Holt.Migration.up()\ndef down, do: Holt.Migration.down(#{options})"
      Drivers.migrate(db, code, [:up, :down], "private")
    end

    roll_back.("version: 1")
    assert columns("holt_store") == []
    migrate(:holt_postgres_schema.up(@table, 2))
    sql(["INSERT INTO holt_store (kind, key, fields) VALUES ('kind', 'key', '{}')"])

    for version <- [1, 2] do
      assert inspect(catch_error(roll_back.("version: #{version}"))) =~ ~r/pass prefix: ..public/
    end

    assert columns("holt_store") == @version_2
    migrate(:holt_postgres_schema.refuse_outside("public", @table, 1))
    roll_back.(~s(version: 1, prefix: "public"))
    assert columns("holt_store") == []
  end

  test "a bad option is named with its value and the fix" do
    for {run, message} <- [
          {fn -> Migration.up(version: 3) end, ~r/:version .* is 3; pass 1 or 2/},
          {fn -> Migration.down(version: 0) end, ~r/:version .* is 0; pass 1 or 2/},
          {fn -> Migration.up(table: "a'b") end, ~r/:table .* is "a'b"; pass a name of lower/},
          {fn -> Migration.up(prefix: "a.b") end, ~r/:prefix .* is "a.b"; pass a name of lower/},
          {fn -> Migration.up(prefix: "a", table: "b.c") end, ~r/:table .* is "b.c"/},
          {fn -> Migration.up(lock_timeout: 0) end, ~r/:lock_timeout .* is 0; pass milli/},
          {fn -> Migration.up(timeout: :never) end, ~r/:timeout .* is :never; pass milli/},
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

  def log(%{msg: {format, arguments}}, %{config: test}) when is_list(format),
    do: send(test, {:warning, to_string(:io_lib.format(format, arguments))})

  def log(_event, _config), do: :ok

  defp await_warning(part) do
    assert_receive {:warning, text}, 30_000
    text =~ part or await_warning(part)
  end

  # Each vacuum would take minutes.
  defp start_slow_vacuums do
    slow =
      for part <- ["", "toast."], setting <- ["delay = 100", "limit = 1"] do
        "ALTER TABLE holt_store SET (#{part}autovacuum_vacuum_cost_#{setting})"
      end

    sql(Holt.Store.Postgres.schema() ++ slow)

    sql([
      "ALTER TABLE holt_store SET (fillfactor = 10), ALTER data SET STORAGE EXTERNAL",
      "INSERT INTO holt_store (kind, key, data) SELECT 'kind', int4send(i), " <>
        "repeat('x', 2500)::bytea FROM generate_series(1, 10000) AS i",
      "ALTER SYSTEM SET autovacuum_naptime = 1",
      "ALTER SYSTEM SET deadlock_timeout = 200",
      "SELECT pg_reload_conf()::text"
    ])
  end

  defp await_vacuum(column) do
    running = "phase FROM pg_stat_progress_vacuum, pg_class WHERE relname = 'holt_store'"
    :holt_ct.wait_until(fn -> select("#{running} AND relid = #{column}") != [] end, 60_000)
  end

  defp migrate(steps), do: :ok = run(steps)

  defp run(steps, options \\ []) do
    query = &:holt_ct_postgres.query(&1, [])
    defaults = %{query: query, table: @table, lock_timeout: 10, timeout: :infinity}
    :holt_postgres_migration.run(steps, Enum.into(options, defaults))
  end

  # Returns a connection with an open transaction, and the server's pid for it.
  defp transaction(db, statement) do
    {session, _prepared} = :holt_ct_postgres.connect(db.port)
    on_exit(fn -> Process.exit(session, :kill) end)
    {:ok, ["BEGIN" | _done]} = :pgsql.squery(session, "BEGIN; " <> statement)
    {:ok, [[pid]]} = within(session).("SELECT pg_backend_pid()::bigint")
    {session, pid}
  end

  defp within(session) do
    fn
      "SELECT" <> _ = sql ->
        elem(:holt_ct_postgres.execute(sql, [], {session, %{}}), 0)

      sql ->
        # p1_pgsql rolls the transaction back after an error.
        case :pgsql.squery(session, sql) do
          {:ok, [{:error, reason}]} -> {:error, reason}
          {:ok, ["DO"]} -> {:ok, []}
        end
    end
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
