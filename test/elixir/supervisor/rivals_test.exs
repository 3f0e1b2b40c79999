# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)
Code.require_file("../support/netsplit_helper.exs", __DIR__)

defmodule Holt.RivalsTest do
  @moduledoc """
  Both sides of a netsplit start a child with the same name. The ids are generated, so these are two
  children, of which one is dropped.
  """
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 240_000

  setup context do
    children = [
      Holt.Registry.child_spec(name: Lab.Names, conflict: context[:conflict] || :keep_newest),
      Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic, distribution: :local)
    ]

    nodes = Lab.ready(Lab.cluster(3, children: children).nodes, [Lab.Names, Lab.Dynamic])
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    for node <- nodes, do: :ok = Test.call(node, :holt_orders, :await_ready, [Lab.Dynamic])
    Netsplit.settle(nodes)
    [nodes: nodes, book: Lab.book(hd(nodes))]
  end

  test "the majority's child stays if the minority has noticed the netsplit late", context do
    %{nodes: [a, b, c] = nodes, book: book} = context
    keys = keys(:running, 5) ++ keys(:starting, 5)
    Test.call(c, Lab.Heal, :control, [:suspend, :holt_replica])
    :ok = Test.partition([a, b], [c])
    winners = start(a, keys, book)

    Lab.set(c, :slow_init, true)
    spawn_starts(c, keys(:running, 5), book, [])
    spawn_starts(c, keys(:starting, 5), book, in_init: {Lab.Twins, :await_unset, [:slow_init]})
    Kinds.once([c], keys)
    Lab.await(fn -> specs(c) == 5 end)
    Test.call(c, Lab.Heal, :control, [:resume, :holt_replica])
    Lab.await(fn -> Test.call(c, :holt_nif, :census, [Lab.Dynamic]) == {3, 1} end)
    Lab.set(c, :slow_init, false)
    Lab.await(fn -> specs(c) == 10 end)

    heal(nodes, 10)
    assert Kinds.once(nodes, keys) == winners
  end

  @tag :extended
  @tag conflict: :keep_oldest
  test "the majority's child stays if the majority has noticed the netsplit late", context do
    %{nodes: [a, b, c] = nodes, book: book} = context
    keys = keys(:cart, 10)
    for node <- [a, b], do: Test.call(node, Lab.Heal, :control, [:suspend, :holt_replica])
    :ok = Test.partition([a, b], [c])
    Lab.await(fn -> Test.call(c, :holt_nif, :census, [Lab.Dynamic]) == {3, 1} end)
    start(c, keys, book)
    spawn_starts(a, keys, book, [])
    winners = Kinds.once([a], keys)
    for node <- [a, b], do: Test.call(node, Lab.Heal, :control, [:resume, :holt_replica])
    Lab.await(fn -> Test.call(a, :holt_nif, :census, [Lab.Dynamic]) == {3, 2} end)

    heal(nodes, 10)
    assert Kinds.once(nodes, keys) == winners
  end

  test "a child survives the drop of the rival that it was waiting for", context do
    %{nodes: [a, b, c] = nodes, book: book} = context
    keys = keys(:cart, 30)
    Lab.set(a, :slow_stop, true)
    start_apart(nodes, keys, book, in_terminate: {Lab.Twins, :await_unset, [:slow_stop]})
    heal(nodes, 60)

    # Node b takes both children over, and either gets the name. The majority keeps those on c.
    Netsplit.split([[a, c], [b]])
    Kinds.once([b], keys)
    Lab.await(fn -> Test.call(b, Lab.Twins, :waiting_for_names, []) == 30 end)
    Lab.set(a, :slow_stop, false)
    Lab.await(fn -> specs(a) == 30 end)

    Test.call(a, Lab.Heal, :control, [:suspend, :holt_children])
    :ok = Test.kill(c)
    :ok = Test.heal(a, b)
    Netsplit.await_replicated([a, b])
    Test.call(a, Lab.Heal, :control, [:resume, :holt_children])
    Kinds.once([a, b], keys)
    assert specs(a) == 30
  end

  test "losers delay no failover, and end with a winner that is terminated", context do
    %{nodes: [a, b, c] = nodes, book: book} = context
    {older, keys} = {keys(:older, 20), keys(:cart, 200)}
    start(b, older, book)
    Netsplit.await_replicated(nodes)
    winners = start_apart(nodes, keys, book, in_init: {:erlang, :send, [book, :init]})
    Lab.set(a, :cart, true)
    wait = {:holt_drop, :await_other_record, 3}
    Test.call(a, Code, :ensure_loaded!, [:holt_drop])
    1 = Test.call(a, :erlang, :trace_pattern, [wait, true, [:call_count]])
    heal(nodes, 420)
    Kinds.once(nodes, older ++ keys)
    Lab.await(fn -> length(waiting(book)) >= 32 end)
    # No loser waits for the record of a winner that has its name.
    assert Test.call(a, :erlang, :trace_info, [wait, :call_count]) == {:call_count, 0}

    :ok = Test.kill(b)
    Kinds.once([a, c], older)

    # These losers have seen their winners run, and are about to ask for the names.
    ended = waiting(book)

    for key <- ended do
      :ok = Test.call(c, Holt.DynamicSupervisor, :terminate_child, [Lab.Dynamic, winners[key]])
    end

    Netsplit.await_replicated([a, c])
    Lab.set(a, :cart, false)
    Lab.await(fn -> specs(a) == 220 - length(ended) end)
    assert Kinds.once([a, c], keys -- ended) == Map.drop(winners, ended)
    # The book has the first start of each loser, and none from the other side.
    assert Enum.count(Lab.notes(book), &(&1 == :init)) == 200
  end

  defp keys(group, count), do: for(n <- 1..count, do: {:generated, {group, n}})
  defp waiting(book), do: for({:waits, key} <- Lab.notes(book), do: key)
  defp specs(node), do: elem(Test.call(node, :holt_nif, :children_count, [Lab.Dynamic]), 0)

  # The start of a child waits while its node has the setting of its group.
  defp start_arguments({_, {group, _}} = key, book, options) do
    worker = [key: key, name: Lab.Kinds.via(key)] ++ options
    start = {Lab.Twins, :start_unless, [group, book, worker]}
    [Lab.Dynamic, %{id: key, start: start, restart: :transient, shutdown: 200_000}]
  end

  defp start(node, keys, book, options \\ []) do
    arguments = for key <- keys, do: start_arguments(key, book, options)
    results = Lab.all(node, {Holt.DynamicSupervisor, :start_child}, arguments)
    Map.new(Enum.zip(keys, results), fn {key, {:ok, pid}} -> {key, pid} end)
  end

  # Such a start is not acknowledged until its node has noticed the netsplit.
  defp spawn_starts(node, keys, book, options) do
    for key <- keys do
      call = [Holt.DynamicSupervisor, :start_child, start_arguments(key, book, options)]
      Test.call(node, :erlang, :spawn, call)
    end
  end

  # The losers are on a, and the winners, which this returns, on c.
  defp start_apart([a, b, c], keys, book, options) do
    Netsplit.split([[a], [b, c]])
    start(a, keys, book, options)
    start(c, keys, book, options)
  end

  defp heal(nodes, count) do
    :ok = Test.heal()
    Netsplit.await_replicated(nodes)
    for node <- nodes, do: Lab.await(fn -> specs(node) == count end)
  end
end
