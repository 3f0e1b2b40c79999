# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StartCycleTest do
  @moduledoc "A cycle of calls through the start of an entity fails at once."
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Billing.{Invoice, Order}

  @moduletag timeout: 180_000
  @previous :holt_ct_release.previous()

  setup_all do
    %{nodes: [a, b]} = cluster = Lab.cluster(2, children: [Order, Invoice])
    for node <- [a, b], do: Test.call(node, :logger, :set_primary_config, [:level, :critical])
    Lab.ready([a, b], [Order, Invoice])
    book = Lab.book(a)
    for node <- [a, b], do: Lab.set(node, :book, book)
    [a: a, b: b, book: book, cluster: cluster]
  end

  test "through init/1, its continuation or load/1", %{a: a} do
    assert Test.call(a, Invoice, :call, [{:load, 3}, :get]) == {:unloaded, 3}
    :ok = Test.call(a, Invoice, :stop, [{:load, 3}])

    for {_where, order} = invoice <- [init: 1, continue: 2, load: 3] do
      assert cycle(bill(a, invoice)) == [{Order, order}, {Invoice, invoice}, {Order, order}]
      assert Test.call(a, Invoice, :call, [invoice, :get]) == 7
    end
  end

  test "through a further entity", %{a: a} do
    path = [{Order, 4}, {Invoice, {:through, 4}}, {Order, :clerk}, {Order, 4}]
    assert bill(a, {:through, 4}) == {:exit, {:call_cycle, path}}
  end

  test "after another request has begun the start, which then succeeds", %{a: a} = context do
    {reader, invoice} = begin_start(context, 5)
    biller = Task.async(fn -> bill(a, {:held, 5}) end)
    release(invoice)
    assert cycle(Task.await(biller, :infinity)) == [{Order, 5}, {Invoice, {:held, 5}}, {Order, 5}]
    assert Task.await(reader, :infinity) == 7
  end

  test "a caller that has given up is in no cycle", %{a: a} = context do
    {reader, invoice} = begin_start(context, 6)
    assert bill(a, {:held, 6}, 200) == {:exit, :timeout}
    release(invoice)
    assert Task.await(reader, :infinity) == 7
    assert Test.call(context.b, Invoice, :whereis, [{:held, 6}]) == invoice
  end

  test "a caller that was killed is in no cycle", %{b: b} = context do
    {reader, invoice} = begin_start(context, 7)
    Test.call(b, :erlang, :spawn, [Lab, :attempt, [Order, :call, billing({:held, 7}, 60_000)]])
    await_call(invoice)
    Test.call(b, Process, :exit, [Test.call(b, Order, :whereis, [7]), :kill])
    release(invoice)
    assert Task.await(reader, :infinity) == 7
    assert Test.call(b, Invoice, :whereis, [{:held, 7}]) == invoice
  end

  @tag extended: true, skip: :holt_ct_release.missing(@previous)
  test "with an order on the previous release" do
    %{nodes: [b]} = cluster = Lab.cluster(1, children: [Order, Invoice])
    old = Test.add_node(cluster, args: :holt_ct_release.args(@previous))
    Lab.ready([b, old], [Order, Invoice])
    Lab.set(b, :book, book = Lab.book(b))
    Test.call(b, :logger, :set_primary_config, [:level, :critical])

    {reader, invoice} = begin_start(%{b: b, book: book}, 8)
    biller = Task.async(fn -> bill(old, {:held, 8}) end)
    release(invoice)
    assert cycle(Task.await(biller, :infinity)) == [{Order, 8}, {Invoice, {:held, 8}}, {Order, 8}]
    assert Task.await(reader, :infinity) == 7
    assert node(Test.call(b, Order, :whereis, [8])) == old
  end

  defp bill(node, invoice, ms \\ 20_000), do: Test.call(node, Order, :call, billing(invoice, ms))

  defp billing({_where, order} = invoice, ms),
    do: [order, {Invoice, :call, [invoice, :get, ms]}, 60_000]

  defp cycle({:exit, {:crashed, {{:call_cycle, path}, _call}}}), do: path
  defp cycle(other), do: other

  # Returns when an ordinary caller has started an invoice on the second node.
  defp begin_start(%{b: b, book: book}, order) do
    request = [Invoice, :call, [{:held, order}, :get, 60_000]]
    reader = Task.async(fn -> Test.call(b, Lab, :attempt, request) end)
    held = fn -> for {:held, ^order, pid} <- Lab.notes(book), do: pid end
    Lab.await(fn -> held.() != [] end)
    {reader, hd(held.())}
  end

  defp release(invoice) do
    await_call(invoice)
    Test.call(node(invoice), :erlang, :send, [invoice, :go])
  end

  defp await_call(pid) do
    messages = fn -> elem(Test.call(node(pid), Process, :info, [pid, :messages]), 1) end
    Lab.await(fn -> List.keymember?(messages.(), :"$gen_call", 0) end)
  end
end
