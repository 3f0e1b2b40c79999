# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)
Code.require_file("../support/netsplit_helper.exs", __DIR__)

defmodule Holt.LostWinnerTest do
  @moduledoc """
  A minority's copy overwrites no saved state, even if it is the only one left.

  Node `c` is cut off, and the majority's copies on `b` save an item. A second fault then comes
  before the copies on `c` have stopped. The callers are on `a`.
  """
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 240_000
  @keys Kinds.keys(12, Kinds.dynamic()) ++ Kinds.keys(6, [:singleton])

  setup_all do: Kinds.database()

  setup %{db: db} do
    map = Holt.Crdt.child_spec(name: Lab.Saved)
    children = [map | Kinds.tree(db, @keys, worker: Lab.Saving.options())]
    cluster = Lab.cluster(3, children: children, default: [redistribution: :passive])
    [a, b, c] = nodes = cluster.nodes |> Kinds.ready() |> Lab.ready([Lab.Saved])
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    for result <- Kinds.start(a, @keys, Lab.Saving.options()), do: {:ok, _} = result
    Kinds.once(nodes, @keys)
    Netsplit.settle(nodes)

    Netsplit.split([[a, b], [c]])
    Kinds.once([a, b], @keys)
    Kinds.once([c], @keys)
    Netsplit.await_confirmed([a, b])
    keys = for {key, _} <- Lab.alive([b]), do: key
    save(nodes, keys, :first)
    [cluster: cluster, nodes: nodes, keys: keys]
  end

  test "the winners' node crashes during the netsplit", %{nodes: [a, b, c], keys: keys} do
    Test.call(a, Lab.Heal, :control, [:suspend, :holt_children])
    :ok = Test.kill(b)
    Test.call(a, Lab.Heal, :control, [:resume, :holt_children])
    Kinds.once([a], keys)
    assert_saved([a, c], keys, fn -> :ok = Test.heal(a, c) end)
  end

  @tag :extended
  test "the stale copies have moved to a node that joined the minority", context do
    %{cluster: cluster, nodes: [a, b, c], keys: keys} = context
    d = Test.add_node(cluster, connect: false)
    :ok = Test.partition([a, b], [d])
    :ok = Test.heal(c, d)
    Netsplit.await_replicated([c, d])
    # The singletons stay, because `c` would lose its vote with them.
    movable = Kinds.keys(12, Kinds.dynamic())
    Kinds.empty(c, movable)
    Kinds.once([d], movable)
    # The move has saved the stale states, and the map keeps the later value.
    save([a, b], keys, :second)

    Test.call(a, Lab.Heal, :control, [:suspend, :holt_children])
    :ok = Test.kill(b)
    Test.call(a, Lab.Heal, :control, [:resume, :holt_children])
    Kinds.once([a], keys)
    assert_saved([a, c, d], keys, fn -> :ok = Test.heal() end)
  end

  @tag :extended
  test "a keeper reviews its record just before it is told that its copy is stale", context do
    %{nodes: [a, b, c], keys: keys} = context
    Test.call(a, Lab.Heal, :control, [:suspend, :holt_children])
    :ok = Test.kill(b)
    Test.call(a, Lab.Heal, :control, [:resume, :holt_children])
    Kinds.once([a], keys)
    keepers = Test.call(c, Lab.Heal, :hold_keepers, [])
    Test.call(c, Lab.Heal, :request_reviews, [])
    # Both the stale copies and the newer ones, which have the lower rank, are slow to stop.
    holders = for node <- [a, c], do: Test.call(node, Lab.Heal, :hold_losers, [])

    assert_saved([a, c], keys, fn ->
      :ok = Test.heal(a, c)
      Lab.await(fn -> Test.call(c, Lab.Heal, :told_stale?, []) end)
      Test.call(c, Process, :exit, [keepers, :kill])
      items = Kinds.call(a, keys, {:apply, Lab.Saving, :items, []})
      assert Enum.reject(keys, &(:first in items[&1])) == []
      for holder <- holders, do: release(holder, a)
    end)

    assert Enum.reject(keys, &List.keymember?(Lab.alive([a]), &1, 0)) == []
  end

  @tag :extended
  test "it is cut off before it has restored its claims", %{nodes: [a, b, c], keys: keys} do
    children = Test.call(b, Lab.Heal, :children, [])
    Test.call(b, Lab.Heal, :control, [:suspend, :holt_replica])
    holder = Test.call(c, Lab.Heal, :hold_losers, [])
    :ok = Test.heal()
    Lab.await(fn -> {c, false} in Test.call(a, Lab.Heal, :claims, [children]) end)
    :ok = Test.partition([a, c], [b])
    assert_saved([a, c], keys, fn -> release(holder, a) end)
  end

  @tag :extended
  test "it is cut off after the decision", %{nodes: [a, b, c], keys: keys} do
    children = Test.call(b, Lab.Heal, :children, [])
    # No peer has the losers dismissed, so only their keepers can tell that they have lost.
    for node <- [a, b], do: Test.call(node, Lab.Heal, :admit_all, [])
    holder = Test.call(c, Lab.Heal, :hold_keepers, [])
    :ok = Test.heal()
    Lab.await(fn -> Test.call(c, Lab.Heal, :claims, [children]) == [{b, true}] end)
    :ok = Test.partition([a, c], [b])
    Lab.await(fn -> not List.keymember?(Test.call(c, Lab.Heal, :claims, [children]), b, 0) end)
    losers = Enum.filter(Lab.alive([c]), fn {key, _} -> key in keys end)
    Test.call(c, Process, :exit, [holder, :kill])

    Lab.await(fn -> Lab.alive([c]) -- losers == Lab.alive([c]) end)

    assert_saved([a, c], keys, fn -> :ok end)
  end

  @tag :extended
  test "losers that are cut off again know that they are duplicates", %{nodes: [a, b, c] = nodes} do
    children = Test.call(c, Lab.Heal, :children, [])
    holder = Test.call(c, Lab.Heal, :hold_keepers, [])
    :ok = Test.heal()
    Lab.ready(nodes, [Lab.Names, :holt_default])
    Netsplit.await_replicated(nodes)
    :ok = Test.partition([a, b], [c])
    Lab.await(fn -> Test.call(c, Lab.Heal, :claims, [children]) == [{c, false}] end)

    losers = Lab.alive([c])
    saved = Test.call(c, Holt.Crdt, :to_map, [Lab.Saved])
    Test.call(c, Process, :exit, [holder, :kill])
    Lab.await(fn -> Lab.alive([c]) -- losers == Lab.alive([c]) end)
    assert Test.call(c, Holt.Crdt, :to_map, [Lab.Saved]) == saved
  end

  @tag :extended
  test "a copy stays if it has missed no write", %{nodes: [a, b, c] = nodes} do
    :ok = Test.heal()
    Kinds.once(nodes, @keys)
    Netsplit.settle(nodes)
    Netsplit.split([[a], [b], [c]])
    copies = Lab.alive([a, c]) ++ Enum.flat_map([a, c], &Map.to_list(Kinds.once([&1], @keys)))
    :ok = Test.heal(a, c)
    Kinds.once([a, c], @keys)
    Netsplit.await_confirmed([a, c])
    for node <- [a, c], do: Lab.await(fn -> Test.call(node, Lab.Heal, :settled?, []) end)
    assert Map.to_list(Kinds.once([a, c], @keys)) -- copies == []
  end

  defp save([a, b | _], keys, item) do
    [:ok] = Enum.uniq(Lab.all(a, {Lab.Saving, :add}, for(key <- keys, do: [key, item, :holt])))
    :ok = Test.call(b, :holt_replica, :barrier, [Lab.Saved, 60_000])
  end

  # The stale copies go on running until the registries of `node` have admitted their member.
  defp release(holder, node) do
    for name <- [Lab.Names, :holt_default] do
      Lab.await(fn -> Test.call(node, :holt_admission, :pending, [name]) == [] end)
    end

    Test.call(node(holder), Process, :exit, [holder, :kill])
  end

  defp assert_saved([a | _] = nodes, keys, fun) do
    clients =
      for {_kind, keys} <- Enum.group_by(keys, &elem(&1, 0)),
          how <- [:holt, :via],
          do: Lab.client(a, keys, {Lab.Saving, :add, [how]})

    fun.()
    Kinds.once(nodes, keys)
    for node <- nodes, do: Lab.await(fn -> Test.call(node, Lab.Heal, :settled?, []) end)
    added = for client <- clients, {key, item, :ok} <- Lab.results(client), do: {key, item}
    items = Kinds.call(a, keys, {:apply, Lab.Saving, :items, []})
    expected = Enum.map(keys, &{&1, :first}) ++ added
    assert Enum.reject(expected, fn {key, item} -> item in items[key] end) == []
  end
end
