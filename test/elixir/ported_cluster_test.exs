# SPDX-License-Identifier: Apache-2.0
defmodule Holt.PortedClusterTest do
  @moduledoc "Code that was written for Horde, Swarm or syn, on real nodes."
  use ExUnit.Case
  alias Holt.Test

  test "a joining node's partial member list removes no member, but a deliberate one does" do
    options = [children: [supervisor(members: [], distribution: :local)], connect: false]
    %{nodes: [a, b, new] = nodes} = Test.start_cluster(3, options)
    :ok = Test.cut(b, new)
    :ok = Test.heal(a, b)
    set_members(a, [a, b])
    Lab.ready([a, b], [Lab.Dynamic])
    child = start_child(b, {Lab.Worker, key: 1})

    :ok = Test.heal(a, new)
    set_members(a, nodes)
    Lab.await(fn -> members(new) == nodes end)
    set_members(new, [a, new])
    assert members(new) == nodes
    :ok = Test.heal(b, new)
    set_members(new, nodes)
    Lab.ready(nodes, [Lab.Dynamic])
    assert Lab.alive(nodes) == [{1, child}]

    # During a netsplit, the other side's listener has removed b. Then it reacts first to the heal.
    :ok = Test.partition([a, b], [new])
    set_members(a, [a, b])
    Lab.await(fn -> members(b) == [a, b] end)
    set_members(new, [new])
    Lab.await(fn -> members(new) == [new] end)
    :ok = Test.call(new, Holt.Cluster, :attributes, [Lab.Dynamic, [weight: 0]])
    :ok = Test.heal(a, new)
    set_members(new, [a, new])
    assert b in members(a)
    set_members(a, nodes)
    :ok = Test.heal(b, new)
    Lab.ready(nodes, [Lab.Dynamic])
    assert Lab.alive([b]) == [{1, child}]

    # No later list cancels this removal of a node that has just connected.
    :ok = Test.cut(b, new)
    :ok = Test.heal(b, new)
    set_members(new, [a, new])
    Lab.await(fn -> members(a) == [a, new] and Lab.alive([b]) == [] end)
  end

  test "a strategy gets extra keys at a start and at the failover of a temporary child" do
    tree = [supervisor(distribution_strategy: Lab.Ported, members: :auto, compat: :horde)]
    %{nodes: [a, b] = nodes} = Test.start_cluster(2, children: tree)
    Lab.ready(nodes, [Lab.Dynamic])
    spec = Map.merge(Lab.Worker.child_spec(key: 1), %{prefer: [b, a], restart: :temporary})
    assert node(start_child(a, spec)) == b

    root = Test.call(b, Process, :whereis, [Lab.Dynamic])
    assert Test.call(a, Holt.Cluster, :set_members, [root, :auto]) == :ok
    assert [{_, ^a}, {_, ^b}] = Test.call(a, Holt.Cluster, :members, [{Lab.Dynamic, b}])

    :ok = Test.kill(b)
    Lab.await(fn -> length(Lab.alive([a])) == 1 end)
  end

  test "after a netsplit, Horde's merge clause and syn's resolver deal with the duplicates" do
    tree = [
      {Holt.Registry, name: Lab.Names, members: :auto, conflict_grace_ms: 1000},
      {Holt.Registry,
       name: :scope, compat: :none, conflict: {Lab.Ported, :resolve}, conflict_exit: :none},
      supervisor(members: :auto)
    ]

    %{nodes: [a, b] = nodes} = Test.start_cluster(2, children: tree, env: [holt: [compat: :horde]])
    Lab.ready(nodes, [Lab.Names, Lab.Dynamic])
    for key <- [:stops, :stays, :terminates, :tree], do: start_child(a, Lab.Ported.spec(key))
    :ok = Test.partition([a], [b])

    for node <- nodes, key <- nodes do
      arguments = [Lab.Worker, [key: key], [name: {:via, Holt.Registry, {:scope, key}}]]
      {:ok, _} = Test.call(node, GenServer, :start, arguments)
    end

    Lab.await(fn -> length(Lab.alive(nodes)) == 12 end)
    :ok = Test.heal()
    Lab.await(fn -> length(Lab.alive(nodes)) == 6 || Lab.alive(nodes) end)
    survivors = Map.new(Lab.alive(nodes))
    for node <- nodes, do: assert(node(survivors[node]) == node)

    for key <- [:stops, :stays, :terminates, :below],
        do: assert(Test.call(a, :sys, :get_state, [survivors[key]]) == nodes)
  end

  test "as in Horde, an instance without members is alone and waits for no peer" do
    tree = [{Holt.DynamicSupervisor, name: Lab.Dynamic, compat: :horde, settle_ms: 3_600_000}]

    for node <- Test.start_cluster(2, children: tree).nodes do
      assert node(start_child(node, {Lab.Worker, key: 1})) == node
      assert members(node) == [node]
    end
  end

  test "a start on a node that denies itself logs the remedy" do
    %{nodes: [node]} = Test.start_cluster(1, env: [holt: [node_deny: ["."]]])
    book = Lab.book(node)
    Lab.record_logs(node, book)
    arguments = [:key, Lab.Worker, :start_link, [[]]]
    assert Test.call(node, Holt, :register_name, arguments) == {:error, :no_node_available}
    assert Lab.logs(book, "weight: 0") == [node]
  end

  test "without distribution or a running application, a ported supervisor works at once" do
    paths = for app <- [:holt, :elixir], do: :filename.join(:code.lib_dir(app), ~c"ebin")
    args = [~c"-kernel", ~c"logger_level", ~c"none", ~c"-pa" | paths]
    {:ok, peer, _} = :peer.start_link(%{connection: :standard_io, args: args})
    options = [name: Alone, members: :auto, compat: :horde, settle_ms: 3_600_000]
    spec = Holt.DynamicSupervisor.child_spec(options)
    assert {:ok, _} = :peer.call(peer, :supervisor, :start_child, [:kernel_safe_sup, spec], 30_000)
    arguments = [Alone, {Agent, &Map.new/0}]
    assert {:ok, _} = :peer.call(peer, Holt.DynamicSupervisor, :start_child, arguments, 30_000)
    :peer.stop(peer)
  end

  defp supervisor(more), do: {Holt.DynamicSupervisor, [name: Lab.Dynamic, settle_ms: 1] ++ more}

  defp start_child(node, spec) do
    {:ok, pid} = Test.call(node, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, spec])
    pid
  end

  defp set_members(node, nodes),
    do: :ok = Test.call(node, Holt.Cluster, :set_members, [Lab.Dynamic, nodes])

  defp members(node), do: Keyword.values(Test.call(node, Holt.Cluster, :members, [Lab.Dynamic]))
end
