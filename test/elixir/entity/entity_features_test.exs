# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

defmodule Holt.EntityFeaturesTest do
  # Named alarms, contexts and erasure through the Elixir interface.
  use ExUnit.Case

  import Holt.Manual

  @guide "docs/guides/recipes.md"

  defmodule Timer do
    use Holt.Entity, settle_ms: 1, concurrency: 1

    @impl true
    def init(_id), do: {:ok, []}

    @impl true
    def handle_call({:set, actions}, _from, fired), do: {:reply, :ok, fired, actions}
    def handle_call(:alarms, _from, fired), do: {:reply, Holt.Entity.alarms(), fired}

    @impl true
    def handle_alarm(name, fired), do: {:noreply, fired ++ [name]}
  end

  defmodule Customer do
    use Holt.Entity, settle_ms: 1

    @impl true
    def init(_id), do: {:ok, nil}

    @impl true
    def handle_call({:subscribe, ids}, _from, _old) do
      subscription = Holt.EntityFeaturesTest.Subscription
      for id <- ids, do: Holt.Entity.cast(subscription, id, Holt.Entity.id())
      {:reply, :ok, ids}
    end
  end

  defmodule Subscription do
    use Holt.Entity, settle_ms: 1, index: [:customer]

    @impl true
    def init(_id), do: {:ok, nil}

    @impl true
    def index(customer), do: %{customer: customer}

    @impl true
    def handle_cast(customer, _old) do
      if Holt.Entity.id() == :down, do: raise("the provider is down")
      {:noreply, customer}
    end
  end

  test "a sandbox runs due alarms with their call, and fires others by name" do
    start_supervised!({Timer, sandbox: true})
    at = ~U[2100-01-01 00:00:00.000Z]
    due = [{:alarm, :second, {:at, 2}}, {:alarm, :first, {:at, 1}}]
    :ok = Timer.call(1, {:set, [{:alarm, :close, {:at, at}}, {:alarm, :never, 2 ** 61} | due]})
    assert Timer.peek(1) == {:ok, [:first, :second]}
    assert %{close: ^at, never: %DateTime{year: 9999}} = Timer.call(1, :alarms)
    assert Timer.fire_alarm(1, :close) == :ok
    assert Timer.fire_alarm(1, :close) == {:error, :no_alarm}
    assert Timer.peek(1) == {:ok, [:first, :second, :close]}
  end

  test "delete/2 yields to the module's own" do
    [{module, _}] =
      Code.compile_string("""
      defmodule #{inspect(__MODULE__)}.Own do
        use Holt.Entity
        def init(_id), do: {:ok, nil}
        def delete(id, reason), do: {id, reason}
      end
      """)

    assert module.delete(1, :spam) == {1, :spam}
  end

  test "the guide's context follows a cast" do
    [%{code: use}] = blocks(@guide, "context")

    [{module, _}] =
      Code.compile_string("""
      defmodule #{inspect(__MODULE__)}.Traced do
        #{use}
        def init(_id), do: {:ok, nil}
        def handle_cast(pid, _), do: {:noreply, send(pid, Logger.metadata()[:request_id])}
      end
      """)

    start_supervised!({module, settle_ms: 1})
    Logger.metadata(request_id: "r1")
    :ok = module.cast(1, self())
    assert_receive "r1", 30_000
  end

  @tag :capture_log
  test "the guide's recipe erases a customer" do
    Enum.each([Customer, Subscription], &start_supervised!/1)
    :ok = Customer.call("ann", {:subscribe, [1, 2, :down]})
    :ok = Customer.call("bob", {:subscribe, [3]})
    Lab.await(fn -> Subscription.count() == 3 and Customer.stuck() != [] end)

    [%{code: recipe}] = blocks(@guide, "erase")
    Code.eval_string(String.replace(recipe, "MyApp", inspect(__MODULE__)), customer: "ann")
    assert {Customer.list(), Subscription.list()} == {{["bob"], nil}, {[3], nil}}
    Lab.await(fn -> Customer.stuck() == [] end)
  end
end
