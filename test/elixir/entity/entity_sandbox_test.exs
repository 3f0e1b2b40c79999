# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/drivers_helper.exs", __DIR__)

defmodule Holt.EntitySandboxTest do
  use ExUnit.Case

  defmodule WithoutEcto do
    # The ownership rules of Ecto's sandbox, on a real database: an owner has one connection with an
    # open transaction, which a process may use if it is the owner or has it among its callers.
    def start(db), do: :ets.insert(:ets.new(__MODULE__, [:named_table, :public]), {:db, db})

    def checkout do
      fresh = :holt_ct_postgres.connect(:ets.lookup_element(__MODULE__, :db, 2).port)
      {{:ok, _}, connection} = :holt_ct_postgres.execute("BEGIN", [], fresh)
      {:ok, agent} = Agent.start_link(fn -> connection end)
      :ets.insert(__MODULE__, {self(), agent})
    end

    def query(sql, parameters, _options) do
      case Enum.flat_map([self() | Process.get(:"$callers", [])], &:ets.lookup(__MODULE__, &1)) do
        [{_owner, agent} | _] ->
          Agent.get_and_update(agent, &:holt_ct_postgres.execute(sql, parameters, &1))

        [] ->
          raise "cannot find ownership process"
      end
    end
  end

  defmodule WithEcto do
    alias Ecto.Adapters.SQL.Sandbox
    @compile {:no_warn_undefined, [Sandbox, Holt.Drivers.Repo]}

    def start(db) do
      Holt.Drivers.start_repo(db.port, pool: Sandbox)
      Sandbox.mode(Holt.Drivers.Repo, :manual)
    end

    def checkout, do: :ok = Sandbox.checkout(Holt.Drivers.Repo)

    def query(sql, parameters, options) do
      case Holt.Drivers.Repo.query(sql, parameters, options) do
        {:ok, result} -> {:ok, result.rows}
        {:error, exception} -> raise exception
      end
    end
  end

  # Records the statements for which the sandbox has no connection.
  defmodule Repo do
    @sandbox if :ecto in Holt.Drivers.found(), do: WithEcto, else: WithoutEcto

    defdelegate start(db), to: @sandbox
    defdelegate checkout, to: @sandbox

    def query(sql, parameters, options \\ []) do
      @sandbox.query(sql, parameters, options)
    rescue
      exception ->
        :ets.insert(__MODULE__, {:refused, sql})
        reraise exception, __STACKTRACE__
    end
  end

  defmodule Cart do
    use Holt.Entity, poll_ms: 10

    def init(id), do: {:ok, %{id: id, items: []}}

    def handle_call({:add, item}, _from, cart), do: {:reply, :ok, add(cart, item)}
    def handle_call(:items, _from, cart), do: {:reply, cart.items, cart}
    def handle_call(:remind, _from, cart), do: {:reply, :ok, cart, {:alarm, :timer.hours(1)}}
    def handle_call({:run, fun}, _from, cart), do: {:reply, fun.(), add(cart, :ran)}
    def handle_call({:then, fun}, _from, cart), do: {:reply, :ok, cart, {:continue, fun}}

    def handle_call({:alarm, fun}, _from, cart), do: {:reply, :ok, add(cart, fun), {:alarm, 0}}
    def handle_continue(fun, cart), do: handle_cast({:run, fun}, cart)

    def handle_cast({:add, item}, cart), do: {:noreply, add(cart, item)}
    def handle_cast({:run, fun}, cart), do: fun.() && {:noreply, add(cart, :ran)}

    def handle_alarm(%{items: [fun | _]} = cart) when is_function(fun),
      do: handle_cast({:run, fun}, cart)

    def handle_alarm(cart), do: {:noreply, add(cart, :reminder)}

    defp add(cart, item), do: %{cart | items: [item | cart.items]}
  end

  defmodule Meter do
    use Holt.Entity, expire_ms: :timer.hours(24)

    def init(_id), do: {:ok, 0}
    def handle_call(:start, _from, count), do: {:reply, :ok, count, {:alarm, :timer.hours(1)}}

    def handle_continue(:finish, 2), do: {:noreply, 3}
    def after_save(count), do: send(hd(Process.get(:"$callers")), {count, Holt.Entity.now()})

    def handle_alarm(2), do: {:noreply, 2, {:continue, :finish}}

    def handle_alarm(count) do
      Cart.cast(1, {:add, Holt.Entity.now() - Holt.Entity.due_at()})
      {:noreply, count + 1, {:alarm, {:at, Holt.Entity.due_at() + :timer.hours(1)}}}
    end
  end

  setup_all do
    db = Holt.TestDatabase.start()
    :persistent_term.put(Repo, db)
  end

  setup context do
    :ets.new(Repo, [:named_table, :public])
    Repo.start(:persistent_term.get(Repo))
    store = context[:store] || {Holt.Store.Postgres, repo: Repo}
    start_supervised!({Cart, store: store, sandbox: true, settle_ms: 1})
    :ok
  end

  for store <- [nil, Holt.Store.Map] do
    @tag store: store
    test "tests that run together have their own entities, with the store #{inspect(store)}" do
      parent = self()

      tests =
        for item <- 1..4 do
          as_test(fn ->
            :ok = Cart.call(7, {:add, item})
            :ok = Cart.call(item, {:add, :own})
            send(parent, :added)
            assert_receive :all_added, 30_000
            :ok = Cart.stop(7)
            {Cart.call(7, :items), Cart.peek(7), Enum.sort(Cart.stream())}
          end)
        end

      for _ <- tests, do: assert_receive(:added, 30_000)
      for {pid, _monitor} <- tests, do: send(pid, :all_added)

      assert Enum.map(tests, &result/1) ==
               for(item <- 1..4, do: {[item], {:ok, %{id: 7, items: [item]}}, [item, 7]})

      assert result(as_test(fn -> {Cart.call(7, :items), Cart.list()} end)) == {[], {[], nil}}
      assert :ets.lookup(Repo, :refused) == []
    end
  end

  test "entities stop with their test, and do not use the store after it" do
    test =
      as_test(fn ->
        :ok = Cart.call(1, {:run, fn -> Cart.cast(2, {:add, :tea}) end})
        [Cart.whereis(1), Cart.whereis(2)]
      end)

    for pid <- result(test) do
      monitor = Process.monitor(pid)
      assert_receive {:DOWN, ^monitor, _, _, _}, 30_000
    end

    assert :ets.lookup(Repo, :refused) == []
  end

  test "a call returns after the casts that it has caused" do
    Repo.checkout()
    slow_query = fn -> Repo.query("SELECT 1 FROM pg_sleep(0.02)", []) end
    relay = fn -> slow_query.() && Cart.cast(3, {:add, :tea}) end

    for {way, count} <- [run: 1, then: 2, alarm: 3] do
      :ok = Cart.call(1, {way, fn -> slow_query.() && Cart.cast(2, {:run, relay}) end})
      assert Cart.peek(3) == {:ok, %{id: 3, items: List.duplicate(:tea, count)}}
    end
  end

  @tag :capture_log
  test "a call does not wait for a cast that has failed, but await_casts does" do
    Repo.checkout()
    gate = :atomics.new(1, [])
    guarded = fn -> 1 = :atomics.get(gate, 1) end
    :ok = Cart.call(1, {:run, fn -> Cart.cast(2, {:run, guarded}) end})
    assert [%{sender: {Cart, 1}, receiver: {Cart, 2}, ref: ref}] = Cart.stuck()
    assert result(as_test(fn -> {Cart.stuck(), Cart.await_casts(0)} end)) == {[], :ok}
    assert Cart.await_casts(20) == {:error, :timeout}
    :atomics.put(gate, 1, 1)
    Cart.retry_cast(ref)
    assert {Cart.await_casts(30_000), Cart.peek(2)} == {:ok, {:ok, %{id: 2, items: [:ran]}}}
  end

  test "a call waits for a slow cast only so long, and await_casts covers ordinary casts" do
    Repo.checkout()
    test = self()
    slow = fn -> send(test, {:running, self()}) && receive(do: (:go -> :ok)) end
    :ok = Cart.call(1, {:run, fn -> Cart.cast(2, {:run, slow}) end})
    :ok = Cart.cast(2, {:run, fn -> Cart.cast(3, {:add, :tea}) end})
    assert_receive {:running, pid}, 30_000
    send(pid, :go)
    assert Cart.await_casts(30_000) == :ok
    assert Cart.peek(3) == {:ok, %{id: 3, items: [:tea]}}
  end

  # The callbacks of on_exit run in reverse order, and Phoenix returns the connection in one.
  @tag store: Holt.Store.Map
  test "a test's entities exit before its earlier on_exit callbacks run" do
    test = self()
    {:ok, agent} = Agent.start(fn -> nil end)
    stop_supervised!(Cart)
    {:ok, type} = Cart.start_link(sandbox: true, settle_ms: 1)
    Process.unlink(type)
    on_exit(fn -> Supervisor.stop(type) && Agent.stop(agent) end)
    on_exit(fn -> refute Process.alive?(Agent.get(agent, & &1)) end)
    Cart.cast(1, {:run, fn -> send(test, {:running, self()}) && Process.sleep(200) end})
    assert_receive {:running, pid}, 30_000
    Agent.update(agent, fn _ -> pid end)
  end

  test "a handler's queries run in the test's transaction" do
    Repo.checkout()
    count = fn -> Repo.query("SELECT count(*) FROM holt_store", []) end
    :ok = Cart.call(1, {:add, :tea})
    assert Cart.call(2, {:run, count}) == {:ok, [[1]]}
    assert Cart.call(2, {:run, &Holt.Entity.id/0}) == 2
    db = :persistent_term.get(Repo)
    assert :holt_ct_postgres.sql(db, "SELECT count(*) FROM holt_store") == {:ok, [[0]]}
  end

  test "tasks and allowed processes share the test's entities" do
    Repo.checkout()
    :ok = Cart.call(1, {:add, :tea})
    items = fn -> Cart.call(1, :items) end
    in_task = fn fun -> fn -> Task.await(Task.async(fun)) end end
    assert in_task.(in_task.(items)).() == [:tea]
    assert Cart.call(2, {:run, items}) == [:tea]

    agent = start_supervised!({Agent, fn -> Process.delete(:"$callers") end})
    assert Agent.get(agent, fn _ -> Cart.whereis(1) end) == nil
    assert Cart.allow(self(), agent) == :ok
    assert Agent.get(agent, fn _ -> {items.(), in_task.(items).()} end) == {[:tea], [:tea]}
    assert_raise ArgumentError, ~r/not a pid/, fn -> Cart.allow(self(), :name) end
  end

  test "fire_alarm runs an alarm now" do
    Repo.checkout()
    :ok = Cart.call(1, :remind)
    assert Cart.fire_alarm(1) == :ok
    assert Cart.call(1, :items) == [:reminder]
    assert Cart.fire_alarm(1) == {:error, :no_alarm}
  end

  test "tests that run together advance their own clocks, on their own connections" do
    start_supervised!(
      {Meter, store: {Holt.Store.Postgres, repo: Repo}, sandbox: true, settle_ms: 1}
    )

    tests =
      for hours <- [0, 1, 26, 27] do
        as_test(fn ->
          began = Holt.Entity.now()
          :ok = Meter.call(1, :start)
          :ok = Meter.stop(1)
          :ok = Holt.Entity.advance(Cart, :timer.hours(hours))
          assert div(Task.await(Task.async(&Holt.Entity.now/0)) - began, :timer.hours(1)) == hours
          {Meter.peek(1), Meter.count(), Cart.call(1, :items, retry: true)}
        end)
      end

    assert Enum.map(tests, &result/1) ==
             [{{:ok, 0}, 1, []}, {{:ok, 1}, 1, [0]}, {{:ok, 3}, 1, [0, 0]}, {:error, 0, [0, 0]}]

    assert :ets.lookup(Repo, :refused) == []
  end

  test "the clock waits for the save of an alarm's continuation" do
    Repo.checkout()
    store = {Holt.Store.Postgres, repo: Repo}
    start_supervised!({Meter, store: store, sandbox: true, settle_ms: 1})
    :ok = Meter.call(1, :start)
    :ok = Holt.Entity.advance(Meter, :timer.hours(4))
    assert_received {1, first}
    assert_received {3, last}
    assert last - first == :timer.hours(2)
  end

  # The rest of the guide's block is Ecto's own set-up, for which Repo.checkout/0 stands.
  test "the guide's configuration gives each test its entities" do
    [%{code: code}] = Holt.Manual.blocks("docs/guides/testing.md", "sandbox")
    [config, application | _] = String.split(code, "\n\n")
    Application.put_all_env(Config.Reader.eval!("test.exs", "import Config\n" <> config))
    on_exit(fn -> Application.delete_env(:my_app, :entities) end)
    {[Repo, cart], _} = Code.eval_string(String.replace(application, "MyApp", inspect(__MODULE__)))
    stop_supervised!(Cart)
    start_supervised!(cart)
    add = fn -> Cart.call(1, {:add, :tea}) && Cart.call(1, :items) end
    assert [result(as_test(add)), result(as_test(add))] == [[:tea], [:tea]]
  end

  defp as_test(body) do
    spawn_monitor(fn ->
      Repo.checkout()
      exit({:shutdown, body.()})
    end)
  end

  defp result({_pid, monitor}) do
    assert_receive {:DOWN, ^monitor, _, _, reason}, 30_000
    assert {:shutdown, result} = reason
    result
  end
end
