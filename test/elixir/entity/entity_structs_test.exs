# SPDX-License-Identifier: Apache-2.0
defmodule Holt.EntityStructsTest do
  # A struct that lacks fields is what an earlier release of its module has stored.
  use ExUnit.Case

  @moduletag :capture_log

  defmodule Item do
    defstruct [:name, taxed: true]
  end

  defmodule Price do
    @enforce_keys [:currency]
    defstruct [:currency, cents: 0]
  end

  defmodule Shelf do
    use Holt.Entity, store: Holt.Store.Map, settle_ms: 1

    def init(_id), do: {:ok, nil}
    def handle_call({:put, state}, _from, _state), do: {:reply, :ok, state}
    def handle_call(:get, _from, state), do: {:reply, state, state}
    def handle_call({:send, to, item}, _from, _state), do: {:reply, cast(to, item), :sent}

    def handle_call({:work, item}, _from, _state),
      do: {:reply, :ok, :busy, {:task, :work, {__MODULE__, :work, [item]}}}

    def handle_cast(item, _state), do: {:noreply, item.taxed}
    def handle_info({:holt_task, :work, {:ok, {seen, item}}}, _), do: {:noreply, {seen, item.taxed}}
    def load({:packed, binary}), do: :erlang.binary_to_term(binary)
    def load(state), do: state
    def work(item), do: {item.taxed, Map.delete(item, :taxed)}
  end

  setup do
    start_supervised!(Shelf)
    on_exit(fn -> :ets.match_delete(:holt_conditions, {{:struct_mismatch, :_, :_}, :_, :_}) end)
  end

  test "structs at any depth get their defaults, without a save" do
    nest = &%{list: [1, {&1.(:a)} | &1.(:b)], set: MapSet.new([&1.(:c)]), in: &1.(&1.(:d))}
    :ok = Shelf.call(1, {:put, nest.(&old/1)})
    :ok = Shelf.stop(1)
    expected = nest.(&%Item{name: &1})
    assert Shelf.peek(1) == {:ok, expected}
    assert Shelf.list(states: true) == {[{1, expected}], nil}
    assert Shelf.call(1, :get) == expected
    :ok = Shelf.stop(1)
    assert {_, _, 1} = List.keyfind(:holt_entity_metrics.samples(Shelf), :entity_saves, 0)
  end

  test "so do those that load/1 returns" do
    assert reloaded({:packed, :erlang.term_to_binary(old(:a))}) == %Item{name: :a}
  end

  test "so do those of stored casts and of tasks" do
    :ok = Shelf.call(1, {:send, 2, old(:a)})
    :ok = Shelf.call(3, {:work, old(:a)})
    eventually(fn -> {Shelf.peek(2), Shelf.peek(3)} == {{:ok, true}, {:ok, {true, true}}} end)
  end

  test "a key that is taken keeps its value" do
    both = %{old(:a) => 1, %Item{name: :a} => 2}
    assert reloaded(both) == both
  end

  test "a term that needs nothing is not copied" do
    term = [%Item{}, Map.put(%Item{}, :removed, 1), %{__struct__: Gone}, %{__struct__: "text"}]
    assert :erts_debug.same(:holt_entity_structs.complete(term, {Shelf, 1}), term)
    assert :holt_conditions.find({:struct_mismatch, Shelf, Item}) == :error
  end

  test "a struct whose field may have been renamed stays, and is a problem" do
    renamed = %{__struct__: Item, name: old(:inner), exempt: true}
    unpriced = %{__struct__: Price, cents: 5}
    priced = %{__struct__: Price, currency: :eur}

    assert reloaded([renamed, unpriced, priced]) ==
             [%{renamed | name: %Item{name: :inner}}, unpriced, %Price{currency: :eur}]

    problems = fn ->
      for %{kind: :struct_mismatch} = it <- Holt.Cluster.status().problems, do: it
    end

    eventually(fn -> length(problems.()) == 2 end)
    assert [Shelf, Shelf] == Enum.map(problems.(), & &1.subject)
    text = Enum.map_join(problems.(), "\n", & &1.message)
    assert text =~ ~r/Item .* lacks \[:taxed\] and has \[:exempt\]/
    assert text =~ ~r/Price .* lacks \[:currency\]/
  end

  defp old(name), do: %{__struct__: Item, name: name}

  defp reloaded(state) do
    :ok = Shelf.call(1, {:put, state})
    :ok = Shelf.stop(1)
    Shelf.call(1, :get)
  end

  defp eventually(condition),
    do: :holt_test.wait_until(condition, System.monotonic_time(:millisecond) + 30_000)
end
