# SPDX-License-Identifier: Apache-2.0
defmodule Holt.EntityObserveTest do
  # What the usual tools show of an entity.
  use ExUnit.Case

  defmodule Cart do
    use Holt.Entity, settle_ms: 1

    def init(_id), do: {:ok, [:tea]}
    def handle_call({:add, item}, _from, items), do: {:reply, :ok, [item | items]}
    def handle_call({:run, fun}, _from, items), do: {:reply, fun.(), items}
    def handle_cast({:add, item}, items), do: {:noreply, [item | items]}
  end

  defmodule Vault do
    use Holt.Entity, settle_ms: 1

    def init(_id), do: {:ok, :secret}
    def handle_call(:touch, _from, state), do: {:reply, list(1, 2), state}
    def format_status(status), do: %{status | state: :hidden}

    # Functions of the module take precedence over those of `use`.
    def peek(_id), do: :own
    defp list(first, second), do: [first, second]
  end

  setup do
    test = self()
    handler = fn event, measurements, metadata -> send(test, {event, measurements, metadata}) end
    Application.put_env(:holt, :telemetry, {handler, [[:holt, :entity, :call]]})
    on_exit(fn -> Application.delete_env(:holt, :telemetry) end)
    start_supervised!(Cart)
    :ok
  end

  def log(event, %{config: test}), do: send(test, {:log, event})

  test "the process names its entity" do
    assert %{entity: Cart, entity_id: 7} = Cart.call(7, {:run, &:logger.get_process_metadata/0})
    pid = Cart.whereis(7)
    assert :proc_lib.translate_initial_call(pid) == {Cart, :init, 1}
    {:dictionary, dictionary} = Process.info(pid, :dictionary)
    assert {_, {Cart, 7}} = List.keyfind(dictionary, :"$process_label", 0)
  end

  test "the status shows the state and nothing of holt's" do
    :ok = Cart.call(7, {:add, :milk})
    status = inspect(:sys.get_status(Cart.whereis(7)), limit: :infinity)
    assert status =~ "[:milk, :tea]"
    refute status =~ "state_bytes_max"

    start_supervised!(Vault)
    assert {Vault.call(1, :touch), Vault.peek(1)} == {[1, 2], :own}
    status = inspect(:sys.get_status(Vault.whereis(1)), limit: :infinity)
    assert status =~ ":hidden"
    refute status =~ ":secret"
  end

  @tag :capture_log
  test "a crash has its reason and its entity in the log" do
    :ok = :logger.add_handler(__MODULE__, __MODULE__, %{config: self(), level: :error})
    on_exit(fn -> :logger.remove_handler(__MODULE__) end)
    catch_exit(Cart.call(7, {:run, fn -> :erlang.error(:badarith) end}))
    assert_receive {:log, %{meta: %{entity: Cart, entity_id: 7} = meta}}, 30_000

    assert {%ArithmeticError{}, [{__MODULE__, _, _, _}, {Cart, :handle_call, 3, _}]} =
             meta.crash_reason
  end

  @tag :capture_log
  test "a call is a span in its caller" do
    :ok = Cart.call(7, {:add, :milk})

    assert_received {[_, _, :call, :start], %{system_time: _},
                     %{telemetry_span_context: span} = meta}

    assert %{name: Cart, id: 7, request: {:add, :milk}} = meta
    assert_received {[_, _, :call, :stop], %{duration: _}, %{telemetry_span_context: ^span}}

    catch_exit(Cart.call(7, {:run, fn -> exit(:boom) end}))
    assert_received {[_, _, :call, :exception], _, %{kind: :exit, reason: {:crashed, :boom}}}
    refute_received {[_, _, :call, :stop], _, _}
  end

  test "the metrics count active entities and saves" do
    for id <- 1..3, do: :ok = Cart.call(id, {:add, :milk})
    :ok = Cart.stop(3)
    expected = %{entities_active: 2, entity_saves: 3, entity_store_queue: 0}
    :holt_test.wait_until(fn -> Map.take(metrics(), Map.keys(expected)) == expected end, deadline())
  end

  test "top puts the longest mailbox first" do
    test = self()
    for id <- 1..5, do: :ok = Cart.call(id, {:add, :milk})
    block = fn -> send(test, :blocked) && receive(do: (:go -> :ok)) end
    first = Task.async(fn -> Cart.call(3, {:run, block}, 30_000) end)
    assert_receive :blocked, 30_000
    others = for _ <- 1..3, do: Task.async(fn -> Cart.call(3, {:add, :jam}, 30_000) end)
    pid = Cart.whereis(3)
    :holt_test.wait_until(fn -> match?([%{message_queue_len: 3} | _], Cart.top(2)) end, deadline())
    assert [%{id: 3, pid: ^pid}, %{message_queue_len: 0}] = Cart.top(2)
    send(pid, :go)
    assert Task.await_many([first | others]) == [:ok, :ok, :ok, :ok]
  end

  test "the dashboard counts the casts that wait for an entity" do
    for id <- 1..3, do: :ok = Cart.call(id, {:add, :milk})
    pids = Enum.map(1..3, &Cart.whereis/1)
    Enum.each(pids, &:sys.suspend/1)
    for {id, count} <- [{1, 20}, {2, 500}, {3, 5}], _ <- 1..count, do: Cart.cast(id, {:add, :jam})

    assert {[%{entity: {Cart, 2}, casts: 500}, %{entity: {Cart, 1}, casts: 20}], []} =
             :holt_dashboard.busiest([{Cart, node()}], 2)

    Enum.each(pids, &:sys.resume/1)
    :holt_test.wait_until(fn -> :holt_outbox.longest(:holt_target_entity, 3) == [] end, deadline())
  end

  defp metrics do
    for %{labels: %{name: Cart}, name: name, value: value} <- :holt_metrics.collect(),
        into: %{},
        do: {name, value}
  end

  defp deadline, do: System.monotonic_time(:millisecond) + 30_000
end
