# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/drivers_helper.exs", __DIR__)

defmodule Holt.EntityCopyTest do
  @moduledoc "`Holt.Entity.copy_all/2` to and from PostgreSQL, with each driver."
  use ExUnit.Case

  import ExUnit.CaptureLog

  alias Holt.Drivers

  @moduletag :capture_log

  defmodule Cart do
    use Holt.Entity, index: [:total], settle_ms: 1

    def init(_id), do: {:ok, 0}
    def handle_call({:add, count}, _from, total), do: {:reply, total + count, total + count}
    def handle_cast({:add, count}, total), do: {:noreply, total + count}
    def index(total), do: %{total: total}
  end

  defmodule Order do
    use Holt.Entity, stored_as: "commandé", settle_ms: 1

    def init(_id), do: {:ok, 0}
    def handle_call(:next, _from, count), do: {:reply, count + 1, count + 1}
    def handle_call({:run, fun}, _from, count), do: {:reply, fun.(), count}
  end

  defmodule Clock do
    use Holt.Entity, settle_ms: 1, poll_ms: 100

    def init(_id), do: {:ok, 0}
    def handle_call(:start, _from, ticks), do: {:reply, :ok, ticks, {:alarm, 200}}
    def handle_alarm(ticks), do: {:noreply, ticks + 1, {:alarm, 200}}
  end

  setup_all do: %{db: Holt.TestDatabase.start()}

  setup %{db: db} do
    for sql <- ["DROP TABLE holt_store" | Holt.Store.Postgres.schema(version: 2)],
        do: {:ok, _} = :holt_ct_postgres.sql(db, sql)

    directory = Path.join(System.tmp_dir!(), "holt_copy_#{System.pid()}_#{System.os_time()}")
    File.mkdir!(directory)
    on_exit(fn -> File.rm_rf!(directory) end)
    %{sqlite: &{Holt.Store.SQLite, path: Path.join(directory, &1)}}
  end

  for driver <- Drivers.found(), not Drivers.resends?(driver) do
    test "states move from a file to #{driver} and on to a file", %{db: db, sqlite: sqlite} do
      postgres = Drivers.start(unquote(driver), db.port)
      deploy(sqlite.("first"))
      for id <- 1..20, do: Cart.call(id, {:add, id})
      assert Order.call(1, :next) == 1
      counts = %{Cart => 20, Order => 1}

      assert run_guide(postgres) == {:ok, counts}
      assert {{:store_error, :moved}, _} = catch_exit(Order.call(1, :next))
      deploy(postgres)
      assert Order.call(1, :next) == 2
      assert Cart.count(where: [total: {:>, 15}]) == 5

      assert Holt.Entity.copy_all([Order, Cart], to: sqlite.("second")) == {:ok, counts}
      deploy(sqlite.("second"))
      assert Order.call(1, :next) == 3
      assert Cart.count(where: [total: {:>, 15}]) == 5

      deploy(postgres)
      assert {{:store_error, :moved}, _} = catch_exit(Order.call(1, :next))
      assert Holt.Entity.reopen([Cart, Order]) == :ok
      assert Order.call(1, :next) == 3
    end
  end

  test "an alarm wakes its entity after a copy to each database", %{db: db, sqlite: sqlite} do
    start_supervised!({Clock, store: sqlite.("first")}, id: Clock)
    :ok = Clock.call(1, :start)

    for store <- [Drivers.start(:p1_pgsql, db.port), sqlite.("second")] do
      assert Holt.Entity.copy_all([Clock], to: store) == {:ok, %{Clock => 1}}
      stop_supervised!(Clock)
      start_supervised!({Clock, store: store}, id: Clock)

      # A peek activates no entity, so only the row's due time can.
      :ok = Holt.Entity.await_ready(Clock, timeout: 60_000)
      {:ok, ticks} = Clock.peek(1)
      Holt.Eventually.eventually(fn -> elem(Clock.peek(1), 1) > ticks end, 30_000)
    end
  end

  @tag :extended
  test "a type that is left out is logged, and serves on", %{sqlite: sqlite} do
    deploy(Holt.Store.Map)
    assert Order.call(1, :next) == 1
    copy = fn type -> fn -> {:ok, _} = Holt.Entity.copy_all([type], to: sqlite.("new")) end end
    assert capture_log(copy.(Cart)) =~ "has left #{inspect(Order)} in the old store"
    assert Order.call(1, :next) == 2

    both = fn ->
      assert Holt.Entity.copy_all([Cart, Order], to: sqlite.("new")) ==
               {:error, {:already_moved, Cart}}
    end

    assert capture_log(both) =~ "copy #{inspect(Order)} alone"
    refute capture_log(copy.(Order)) =~ "has left"
  end

  @tag :extended
  test "a call does not wait behind its caller's casts to a moved type", %{sqlite: sqlite} do
    deploy(sqlite.("first"))
    {:ok, _} = Holt.Entity.copy_all([Cart], to: sqlite.("second"))

    for run <- [& &1.(), &Order.call(1, {:run, &1}, timeout: :infinity)] do
      run.(fn -> Cart.cast(1, {:add, 1}) end)
      call = fn -> catch_exit(Cart.call(1, {:add, 10}, timeout: :infinity)) end
      assert {{:store_error, :moved}, _} = run.(call)
    end

    assert Holt.Entity.reopen([Cart]) == :ok
    :holt_ct.await_equal(2, fn -> Cart.call(1, {:add, 0}, timeout: :infinity) end)
  end

  @tag :extended
  test "a duplicate names its entity", %{db: db, sqlite: sqlite} do
    deploy(Holt.Store.Map)
    for id <- 1..20, do: Cart.call(id, {:add, id})
    Cart.call(9, {:add, -2})
    {:ok, _} = :holt_ct_postgres.sql(db, "CREATE UNIQUE INDEX ON holt_store ((fields->>'total'))")
    {module, options} = sqlite.("new")

    for to <- [{module, [unique: [:total]] ++ options}, Drivers.start(:p1_pgsql, db.port)] do
      {result, log} = with_log(fn -> Holt.Entity.copy_all([Cart], to: to) end)
      assert {:error, {:state_refused, {Cart, 9, _reason}}} = result
      assert log =~ "entity #{inspect(Cart)} 9"
    end
  end

  @tag :extended
  test "a unique field that the target lacks is logged", %{db: db, sqlite: sqlite} do
    postgres = Drivers.start(:p1_pgsql, db.port)
    copy = fn to -> capture_log(fn -> {:ok, _} = Holt.Entity.copy_all([Cart], to: to) end) end
    {module, options} = sqlite.("first")
    deploy({module, [unique: [:total]] ++ options})
    assert copy.(postgres) =~ "fields unique: total;"

    index = "CREATE UNIQUE INDEX ON holt_store ((fields->>'total')) WHERE kind = '#{Cart}'"
    {:ok, _} = :holt_ct_postgres.sql(db, index)
    refute copy.(postgres) =~ "fields unique"
    deploy(postgres)
    assert copy.(sqlite.("second")) =~ "fields unique: total;"
  end

  @tag :extended
  test "a key that is reserved for its first save is no row", %{db: db, sqlite: sqlite} do
    deploy(sqlite.("first"))
    %{store: store} = :holt_entity_config.find(Order)
    row = [:holt_entity_key.encode(1), 0, :holt_entity_row.placeholder(), :none]
    assert {:ok, _} = :holt_entity_store.call_repeatedly(store, :save, row)
    postgres = Drivers.start(:p1_pgsql, db.port)
    assert Holt.Entity.copy_all([Order], to: postgres) == {:ok, %{Order => 0}}
  end

  defp deploy(store) do
    for type <- [Cart, Order] do
      stop_supervised(type)
      start_supervised!({type, store: store}, id: type)
    end
  end

  defp run_guide(store) do
    [%{code: code}] = Holt.Manual.blocks("docs/guides/moving.md", "copy_all")
    code = String.replace(code, "{Holt.Store.Postgres, repo: MyApp.Repo}", "store")
    aliases = "alias Holt.EntityCopyTest.{Cart, Order}\n"
    elem(Code.eval_string(aliases <> code, store: store), 0)
  end
end
