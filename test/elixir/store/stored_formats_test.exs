# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StoredFormatsTest do
  @moduledoc """
  What earlier releases have stored opens whole.

  Each `.sql` file in `formats/` is the `pg_dump --column-inserts` of a database that real nodes of
  those releases have written. Never regenerate one: it stands for the data that users have.
  docs/internals/testing.md lists the files of all formats.
  """
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Changes.Kept
  alias Lab.{Growing, Tasks}

  @lot :holt_ct_lot
  @previous :holt_ct_release.previous()

  @moduletag timeout: 300_000

  setup_all do: [db: Holt.TestDatabase.start()]

  test "the rows of 0.3.0 to 0.9.0 open in table 1, and take a change", %{db: db} do
    restore(db, "table_1.sql")
    start(db, Kept)

    for release <- Enum.map(3..9, &"0.#{&1}.0") do
      assert :holt_entity.peek(Kept, release) == {:ok, [before: release]}
      change = :holt_entity.call(Kept, release, {:add, :after})
      assert :holt_entity.peek(Kept, release) == {:ok, [{:before, release}, change]}
    end
  end

  test "the rows of table 1 are indexed after its migration", %{db: db} do
    restore(db, "table_1.sql")
    start(db, @lot)
    assert :holt_entity.list(@lot, states: true) == {lots(3..9), :none}

    for statement <- Holt.Store.Postgres.schema(from: 1, version: 2), do: sql(db, statement)
    :ok = :holt_entity.call(@lot, 2, {:put, %{price: 2}})
    stop_supervised!(:type)
    start_type(@lot, %{index: [:price]})
    assert :holt_entity.reindex(@lot) == :ok
    assert by_price() == lots(2..9)
  end

  # Release 0.6.0 has indexed the lots 3 to 6, each with its id as its price. After a rollback,
  # 0.5.0 has changed 3 and 4, deleted 6 and created 7, all without their fields.
  test "table 2 keeps its index, and a reindex mends the fields that a rollback left", %{db: db} do
    restore(db, "table_2.sql")
    start(db, @lot, %{index: [:price]})
    assert {{:needs_reindex, :price}, _} = catch_exit(by_price())
    stored = "SELECT fields->>'price' FROM holt_store WHERE kind = '#{@lot}' AND fields IS NOT NULL"
    assert Enum.sort(sql(db, stored)) == [["3"], ["4"], ["5"]]

    assert :holt_entity.reindex(@lot) == :ok
    assert Enum.map(by_price(), &elem(&1, 0)) == [4, 5, 7, 3]
  end

  @tag extended: true, skip: :holt_ct_release.missing(@previous)
  test "the previous release and this one read each other's index", %{db: db} do
    restore(db, "table_2.sql")
    start(db, @lot, %{index: [:price]})
    :ok = :holt_entity.reindex(@lot)
    :ok = :holt_entity.call(@lot, 4, {:put, %{price: 8}})
    stop_supervised!(:type)
    # The next list is then the first, which a run of the previous release does not drop.
    sql(db, "DELETE FROM holt_store WHERE kind = '$holt_types'")

    children = [:holt_ct_postgres.pool(db), type(@lot, %{index: true})]
    cluster = Lab.cluster(1, children: children, args: :holt_ct_release.args(@previous))
    [old] = Lab.ready(cluster.nodes, [@lot])
    assert Test.call(old, :holt_entity, :list, [@lot, [order_by: :price]]) == {[5, 7, 4, 3], :none}
    :ok = Test.call(old, :holt_entity, :call, [@lot, 5, {:put, %{price: 10}}])
    :ok = Test.shutdown(old)

    start_type(@lot, %{index: [:price]})
    assert List.last(by_price()) == {5, %{price: 10}}
  end

  # Release 0.5.0 has refused a change of this entity in between.
  test "a named alarm that 0.6.0 has set runs", %{db: db} do
    restore(db, "table_2.sql")
    start(db, Growing, %{index: [:count]})
    assert :holt_entity.fire_alarm(Growing, 1, :op) == :ok
    assert :holt_entity.peek(Growing, 1) == {:ok, %{ops: [:op], pending: [], fired: [:op]}}
  end

  # The node has stopped while the task ran, which has one attempt.
  test "a task that 0.8.0 has left in a row of format 2 runs", %{db: db} do
    restore(db, "row_2.sql")
    assert [[<<"holt", 2, _::binary>>]] = sql(db, "SELECT data FROM holt_store WHERE due_ms > 0")
    Application.put_env(:lab, :finish, true)
    start(db, Tasks, %{poll_ms: 200})

    Lab.await(fn -> :holt_entity.peek(Tasks, :running) != {:ok, [:set]} end)
    assert :holt_entity.peek(Tasks, :running) == {:ok, [{:ok, :finished}, :set]}
    assert :holt_entity.peek(Tasks, :ended) == {:ok, [{:ok, 1}, :set]}
  end

  test "a task that 0.11.0 has put off for lack of a place runs", %{db: db} do
    restore(db, "row_2_waits.sql")
    assert [[data]] = sql(db, "SELECT data FROM holt_store WHERE due_ms > 0")
    assert data =~ "waits"
    start(db, Tasks, %{poll_ms: 200})

    Lab.await(fn -> :holt_entity.peek(Tasks, :put_off) != {:ok, [:set]} end)
    assert :holt_entity.peek(Tasks, :put_off) == {:ok, [{:ok, 1}, :set]}
  end

  @tag extended: true, skip: :holt_ct_release.missing(@previous)
  test "the previous release runs that task too", %{db: db} do
    restore(db, "row_2_waits.sql")
    children = [:holt_ct_postgres.pool(db), type(Tasks, %{poll_ms: 200})]
    cluster = Lab.cluster(1, children: children, args: :holt_ct_release.args(@previous))
    [old] = Lab.ready(cluster.nodes, [Tasks])
    peek = fn -> Test.call(old, :holt_entity, :peek, [Tasks, :put_off]) end

    Lab.await(fn -> peek.() != {:ok, [:set]} end)
    assert peek.() == {:ok, [{:ok, 1}, :set]}
    :ok = Test.shutdown(old)
  end

  test "the marks of a copy by 0.8.0 open its target, and close its source", %{db: db} do
    restore(db, "copy_marks_1.sql")
    start(db, @lot, %{store: :holt_ct_postgres.store(%{table: :target})})
    assert :holt_entity.call(@lot, 1, :bid) == :ok
    assert :holt_entity.list(@lot, states: true) == {[{1, %{price: 2}}, {2, %{price: 2}}], :none}
    stop_supervised!(:type)

    start_supervised!(type(@lot, %{}))
    assert {{:store_error, :moved}, _} = catch_exit(:holt_entity.call(@lot, 1, :bid))
    assert :holt_entity.reopen([@lot]) == :ok
    assert :holt_entity.list(@lot, states: true) == {lots(1..2), :none}
  end

  test "a signature of 0.7.0 stops migrate_all until it is a minute old", %{db: db} do
    restore(db, "signature_1.sql")
    sign = &sql(db, "UPDATE holt_store SET lease_until = #{&1} WHERE kind = '$holt_nodes'")
    sign.("now() + interval '1 hour'")
    start(db, @lot, %{version: 2})
    assert :holt_entity.migrate_all(@lot) == {:error, {:unconnected_nodes, 1}}

    sign.("now() - interval '61 s'")
    assert :holt_entity.migrate_all(@lot) == :ok
    assert :holt_entity.peek(@lot, 1) == {:ok, %{price: 2, migrated: 1}}
  end

  test "holtd accepts a configuration with each setting of 0.1.0" do
    cookie = Path.join(System.tmp_dir!(), "holt-formats-#{System.pid()}")
    File.write!(cookie, "cookie")
    File.chmod!(cookie, 0o600)
    on_exit(fn -> File.rm(cookie) end)

    arguments = ["--config", fixture("holtd_1.conf"), "--cookie-file", cookie, "--check"]
    holtd = to_string(:holt_test_daemon.program(~c"holtd"))
    assert {_output, 0} = System.cmd(holtd, arguments, stderr_to_stdout: true)
  end

  defp fixture(name), do: Path.join([__DIR__, "formats", name])

  defp restore(db, name) do
    tables = sql(db, "SELECT tablename::text FROM pg_tables WHERE schemaname = 'public'")
    for [table] <- tables, do: sql(db, "DROP TABLE #{table}")

    for statement <- String.split(File.read!(fixture(name)), ";\n", trim: true),
        do: sql(db, statement)
  end

  defp sql(db, statement) do
    assert {:ok, rows} = :holt_ct_postgres.sql(db, statement)
    rows
  end

  defp start(db, module, options \\ %{}) do
    start_supervised!(:holt_ct_postgres.pool(db))
    start_type(module, options)
  end

  defp start_type(module, options) do
    start_supervised!(type(module, options))
    :ok = :holt_entity.await_ready(module, %{timeout: 60_000})
  end

  defp type(module, options) do
    options = Map.merge(%{store: Lab.Changes.store(), settle_ms: 1}, options)
    %{:holt_entity.child_spec(module, options) | id: :type}
  end

  defp lots(ids), do: for(id <- ids, do: {id, %{price: id}})
  defp by_price, do: elem(:holt_entity.list(@lot, order_by: :price, states: true), 0)
end
