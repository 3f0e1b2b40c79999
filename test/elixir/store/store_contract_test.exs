# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/drivers_helper.exs", __DIR__)
Code.require_file("../support/postgres_proxy_helper.exs", __DIR__)

defmodule Holt.StoreContractTest do
  @moduledoc "What the PostgreSQL store promises with each driver, through a faulty network."
  use ExUnit.Case

  import Holt.Eventually
  alias Holt.{Drivers, PostgresProxy}

  @moduletag timeout: 180_000

  defmodule Cart do
    use Holt.Entity, settle_ms: 1, poll_ms: 100, store_ms: 30_000

    def init(_id), do: {:ok, []}

    def handle_call({:add, item}, _from, items), do: {:reply, :ok, items ++ [item]}
    def handle_call(:items, _from, items), do: {:reply, items, items}
    def handle_call(:close, _from, items), do: {:reply, delete(Holt.Entity.id()), items}
  end

  # Compresses each row, and so cannot read one that it has not written.
  defmodule Packed do
    alias Holt.Store.Postgres

    defdelegate renew(handle, key, token, ms), to: Postgres
    defdelegate delete(handle, key, token), to: Postgres
    defdelegate due(handle, now, previous, max), to: Postgres
    defdelegate list(handle, previous, max), to: Postgres
    defdelegate classify(handle, reason), to: Postgres

    def init(%{inner: {module, options}}, context), do: module.init(Map.new(options), context)
    def acquire(handle, key, ms), do: unpack(Postgres.acquire(handle, key, ms))
    def peek(handle, key), do: unpack(Postgres.peek(handle, key))

    def batch(handle, operation, calls),
      do: handle |> Postgres.batch(operation, Enum.map(calls, &pack/1)) |> Enum.map(&unpack/1)

    defp pack([key, token, data, due]), do: [key, token, :zlib.zip(data), due]
    defp pack(call), do: call

    defp unpack({:ok, token, <<data::binary>>}), do: {:ok, token, :zlib.unzip(data)}
    defp unpack({:ok, <<data::binary>>}), do: {:ok, :zlib.unzip(data)}
    defp unpack(result), do: result
  end

  setup_all do: %{db: Holt.TestDatabase.start()}

  setup %{db: db, driver: driver} do
    for statement <- ["DROP TABLE holt_store" | Holt.Store.Postgres.schema()],
        do: sql(db, statement)

    start_supervised!({PostgresProxy, db.port})
    store = Drivers.start(driver, PostgresProxy.port())
    start_supervised!({Cart, store: store})
    %{store: store}
  end

  for driver <- Drivers.found() do
    describe "#{driver}:" do
      @describetag driver: driver

      test "the store keeps its contract", %{db: db, store: store} do
        for statement <- Holt.Store.Postgres.schema(from: 1, version: 2), do: sql(db, statement)
        assert Holt.Test.check_store(store) == :ok
      end

      test "the driver takes the largest batches" do
        assert each(1..200, &call(&1, {:add, :tea})) == [:ok]
        assert each(1..200, &Cart.delete/1) == [:ok]
      end

      test "the health check tells a writable table from a missing one", %{db: db} do
        %{store: store} = :holt_entity_config.find(Cart)
        eventually(fn -> :holt_entity_store.check(store, :first, :infinity) == :ok end, 30_000)
        sql(db, "ALTER TABLE holt_store RENAME TO renamed")
        result = :holt_entity_store.check(store, :first, :infinity)
        sql(db, "ALTER TABLE renamed RENAME TO holt_store")
        assert result == {:error, {:missing_table, "holt_store"}}
      end

      if driver == :ecto do
        test "the query event marks holt's statements" do
          handler =
            :telemetry_test.attach_event_handlers(self(), [[:holt, :drivers, :repo, :query]])

          on_exit(fn -> :telemetry.detach(handler) end)
          assert_receive {_event, ^handler, _measurements, %{options: [holt: true]}}, 30_000
        end
      end

      test "a lease keeps its token, and is released over a new connection", context do
        child = %{id: :leased, start: {:gen_event, :start_link, []}}
        singleton = {Holt.Singleton, child: child, store: context.store, lease_ms: 600_000}
        start_supervised!(singleton, id: :singleton)
        {:ok, _} = Holt.Singleton.await(:leased, 30_000)
        {:ok, token} = Holt.Singleton.token(:leased)
        close_connections(context.db)
        stop_supervised!(:singleton)
        released = "SELECT token FROM holt_store WHERE kind = '$singleton' AND lease_until <= now()"
        assert sql(context.db, released) == [[token]]
      end

      test "a late save overwrites nothing" do
        :ok = call(1, {:add, "first"})
        PostgresProxy.plan("slow item", [:hold])
        for item <- ["slow item", "last"], do: assert(call(1, {:add, item}) == :ok)
        assert PostgresProxy.deliver_held() == 1
        assert Cart.peek(1) == {:ok, ["first", "slow item", "last"]}
        assert call(1, {:add, "more"}) == :ok
      end

      test "no statement of a first save brings back a deleted state" do
        [] = call("new cart", :items)
        PostgresProxy.plan("new cart", [:hold, :pass, :hold])
        assert call("new cart", {:add, :tea}) == :ok
        :ok = Cart.delete("new cart")
        assert PostgresProxy.deliver_held() == 2
        assert {Cart.peek("new cart"), Cart.list()} == {:error, {[], nil}}
        assert call("new cart", {:add, :milk}) == :ok
        assert Cart.peek("new cart") == {:ok, [:milk]}
      end

      test "a late delete leaves a newer state" do
        :ok = call("old cart", {:add, :tea})
        PostgresProxy.plan("old cart", [:hold])
        assert call("old cart", :close) == :ok
        :ok = call("old cart", {:add, :milk})
        assert PostgresProxy.deliver_held() == 1
        assert Cart.peek("old cart") == {:ok, [:milk]}
      end

      test "a stored change whose reply is lost is never called refused" do
        for item <- ["first item", "second item"] do
          PostgresProxy.plan(item, [:lose_reply])
          assert {:failed, {:outcome_unknown, _}} = call(1, {:add, item})
        end

        PostgresProxy.plan("third item", [:lose_reply])
        assert call(1, {:add, "third item"}, retry: true) == :ok
        assert call(1, :items) == ["first item", "second item", "third item"]
      end

      test "a first save succeeds although the reply to its insert is lost" do
        PostgresProxy.plan(:holt_entity_row.placeholder(), [:lose_reply])
        assert call(1, {:add, :tea}) == :ok
        assert {PostgresProxy.faults_left(), Cart.peek(1)} == {[], {:ok, [:tea]}}
      end

      test "a wrapping store never gets the placeholder of a first save", %{db: db} = context do
        restart = fn poll_ms ->
          stop_supervised!(Cart)
          start_supervised!({Cart, store: {Packed, inner: context.store}, poll_ms: poll_ms})
        end

        rows = fn -> sql(db, "SELECT count(*) FROM holt_store WHERE lease_until IS NULL") end
        restart.(3_600_000)
        :ok = call(0, {:add, :tea})
        sql(db, "ALTER TABLE holt_store ADD CHECK (length(data) < 1000)")
        assert [{:failed, _} | _] = each(1..6, &call(&1, {:add, :rand.bytes(2000)}))
        assert rows.() == [[7]]

        assert {Cart.peek(1), Cart.list()} == {:error, {[0], nil}}
        assert each(1..4, &call(&1, {:add, :milk})) == [:ok]
        assert each(1..4, &Cart.peek/1) == [{:ok, [:milk]}]
        assert Cart.delete(5) == :ok

        sql(db, "UPDATE holt_store SET due_ms = 1 WHERE due_ms IS NOT NULL")
        restart.(100)
        eventually(fn -> rows.() == [[5]] end, 30_000)
      end

      # The database rejects the repeat, and then accepts the original.
      test "a change that is yet to arrive is never called refused", %{db: db} do
        :ok = call(1, {:add, :tea})
        sql(db, "CREATE SEQUENCE attempts OWNED BY holt_store.data")
        check = "position('slow' IN data) = 0 OR nextval('attempts') > 1000"
        sql(db, "ALTER TABLE holt_store ADD CHECK (#{check}) NOT VALID")
        PostgresProxy.plan("slow item", [:hold])
        assert {:failed, {:outcome_unknown, _}} = call(1, {:add, "slow item"})
        sql(db, "SELECT setval('attempts', 1000)")
        assert PostgresProxy.deliver_held() == 1
        assert call(1, :items) == [:tea, "slow item"]
      end

      test "a refusal is reported as one only if the driver sends once", context do
        for id <- [1, 2], do: :ok = call(id, {:add, :tea})
        sql(context.db, "ALTER TABLE holt_store ADD CHECK (length(data) < 1000)")
        assert {:store_error, _} = refusal(call(1, {:add, <<0::8000>>}), context)
        sql(context.db, "UPDATE holt_store SET token = DEFAULT")
        assert refusal(call(2, {:add, :milk}), context) == :fenced
        assert each([1, 2], &call(&1, :items)) == [[:tea]]
      end

      test "nothing fails after the server has closed idle connections", %{db: db} do
        assert each(1..20, &call(&1, {:add, :tea})) == [:ok]
        :ok = Cart.stop(1)
        close_connections(db)
        assert call(1, :items) == [:tea]
        close_connections(db)
        assert call(2, {:add, :milk}) == :ok
        close_connections(db)
        assert Cart.peek(2) == {:ok, [:tea, :milk]}
        PostgresProxy.plan("passive cart", [:drop, :lose_reply, :drop, :drop, :drop])
        assert {call("passive cart", :items), PostgresProxy.faults_left()} == {[], []}
      end

      test "a lone save skips a locked row until it is free", %{db: db} do
        :ok = call(1, {:add, :tea})
        lock = lock_rows(db)
        PostgresProxy.plan("patient item", [:pass, :pass, :pass])
        task = Task.async(fn -> call(1, {:add, "patient item"}) end)
        eventually(fn -> PostgresProxy.faults_left() == [] end, 20_000)
        Process.exit(lock, :kill)
        assert {Task.await(task, 60_000), Cart.peek(1)} == {:ok, {:ok, [:tea, "patient item"]}}
      end

      test "through random faults, each result is true" do
        :rand.seed(:exsss, ExUnit.configuration()[:seed])
        kinds = [:drop, :lose_reply, :hold, {:delay, 20}] ++ List.duplicate(:pass, 16)
        PostgresProxy.plan("busy cart", for(_ <- 1..200, do: Enum.random(kinds)))
        clients = each(1..12, &shop("busy cart #{rem(&1, 6)}", &1, 1))
        PostgresProxy.deliver_held()

        for {id, results} <- Enum.group_by(Enum.concat(clients), &elem(&1, 0)) do
          {:ok, items} = Cart.peek(id)

          for {_id, item, result} <- results,
              do: assert(Enum.count(items, &(&1 == item)) in copies(result), inspect(result))
        end
      end

      # The plans are made while the table has one page.
      test "rows are found by key after the table has grown", %{db: db} do
        sql(db, "ALTER TABLE holt_store SET (autovacuum_enabled = false)")
        :ok = call(1, {:add, :tea})
        sql(db, "ANALYZE holt_store")
        for _ <- 1..80, do: [:tea] = call(1, :items, confirm: true)
        for _ <- 1..80, do: :ok = call(2, {:add, 0})
        sql(db, "INSERT INTO holt_store SELECT 'other', int4send(generate_series(1, 20000))")
        for _ <- 1..30, do: :ok = call(3, {:add, :tea})

        # A session reports its statistics when it ends.  The first load may have scanned.
        close_connections(db)
        [[scanned]] = sql(db, "SELECT seq_tup_read FROM pg_stat_user_tables")
        assert scanned < 10 * 20_000
      end
    end
  end

  defp shop(id, client, number) do
    result = call(id, {:add, {client, number}}, retry: rem(client, 4) == 0)
    if rem(number, 5) == 0, do: PostgresProxy.deliver_held()
    more = if PostgresProxy.faults_left() == [], do: [], else: shop(id, client, number + 1)
    [{id, {client, number}, result} | more]
  end

  defp copies(:ok), do: [1]
  defp copies({:failed, {:outcome_unknown, _}}), do: [0, 1]
  defp copies({:failed, {:store_error, _}}), do: [0]
  defp copies({:failed, :fenced}), do: [0]

  defp refusal({:failed, why}, %{driver: driver}) do
    if Drivers.resends?(driver) do
      assert {:outcome_unknown, cause} = why
      cause
    else
      why
    end
  end

  defp call(id, request, options \\ []) do
    Cart.call(id, request, [timeout: 60_000] ++ options)
  catch
    :exit, {why, {:holt_entity, :call, _}} -> {:failed, why}
  end

  defp each(ids, fun) do
    tasks = for id <- ids, do: Task.async(fn -> fun.(id) end)
    tasks |> Task.await_many(:infinity) |> Enum.uniq()
  end

  defp sql(db, statement) do
    {:ok, rows} = :holt_ct_postgres.sql(db, statement)
    rows
  end

  defp lock_rows(db) do
    {{:ok, _}, open} = :holt_ct_postgres.execute("BEGIN", [], :holt_ct_postgres.connect(db.port))
    lock = "SELECT token FROM holt_store FOR UPDATE"
    {{:ok, [_ | _]}, {connection, _}} = :holt_ct_postgres.execute(lock, [], open)
    on_exit(fn -> Process.exit(connection, :kill) end)
    connection
  end

  defp close_connections(db) do
    others = "FROM pg_stat_activity WHERE client_port > 0 AND pid <> pg_backend_pid()"

    closed =
      for [pid, _] <- sql(db, "SELECT pid::bigint, pg_terminate_backend(pid) #{others}"), do: [pid]

    eventually(fn -> closed -- sql(db, "SELECT pid::bigint #{others}") == closed end, 30_000)
  end
end
