# SPDX-License-Identifier: Apache-2.0
defmodule Holt.PortedClusterTest do
  @moduledoc "Code that was written for Horde, Swarm or syn, on real nodes."
  use ExUnit.Case
  alias Holt.Test

  @tag :extended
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
    assert members(new) == [a, new]
    assert effective_members(new) == nodes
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
    assert members(new) == [a, new]
    Lab.await(fn -> members(a) == [a, new] and Lab.alive([b]) == [] end)
  end

  @tag :extended
  test "a later list does not bring back a member whose removal waits" do
    options = [children: [supervisor(members: [])]]
    %{nodes: [a, b] = nodes} = Test.start_cluster(2, options)
    set_members(a, [:"absent@127.0.0.1" | nodes])
    Lab.await(fn -> length(members(b)) == 3 end)
    set_members(b, nodes)
    for _ <- 1..100, do: set_members(b, members(b))
    assert members(b) == nodes
    Lab.await(fn -> members(a) == nodes end, 30_000)
  end

  @tag :extended
  test "extra keys change neither the size limit nor the choice of UniformDistribution" do
    tree = [supervisor(distribution_strategy: Lab.Ported, spec_bytes_max: 1000)]
    %{nodes: [node]} = Test.start_cluster(1, children: tree)
    book = Lab.book(node)
    Lab.record_logs(node, book)
    extra = %{prefer: [node], notes: String.duplicate("a", 1000)}
    assert is_pid(start_child(node, Map.merge(Lab.Worker.child_spec(key: 1), extra)))
    assert Lab.logs(book, "exceed spec_bytes_max") == [node]

    members = for n <- 1..8, do: %{name: {Lab.Dynamic, :"n#{n}@host"}, status: :alive}
    choose = &Holt.UniformDistribution.choose_node(&1, members)

    for n <- 1..50 do
      start = {Agent, :start_link, [n]}
      spec = %{start: start, restart: :permanent, shutdown: 5000, type: :worker, modules: [Agent]}
      options = %{ids: :generated, extra_keys: true}
      {:ok, id, child} = :holt_child.parse(Map.put(spec, :tenant, n), options)
      {_, stored} = :holt_child.decode(:holt_child.encode(:restarting, child))

      for each <- [child, stored],
          do: assert(choose.(:holt_strategy.spec(id, each)) == choose.(spec))
    end

    # A strategy may pass keys of its own to be hashed.
    assert length(Enum.uniq(for n <- 1..50, do: choose.(%{tenant: n}))) > 1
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

  @tag :extended
  test "a slow loser hides no other name, and gets its exit after its names are gone" do
    tree = [{Holt.Registry, name: Lab.Names, members: :auto}, supervisor(members: :auto)]
    options = [children: tree, env: [holt: [compat: :horde]]]
    %{nodes: [a, b, c] = nodes} = Test.start_cluster(3, options)
    Lab.ready(nodes, [Lab.Names, Lab.Dynamic])
    :ok = Test.call(c, Holt.Cluster, :attributes, [Lab.Dynamic, [weight: 0]])
    for key <- [:stops, :tree], do: start_child(c, Lab.Ported.spec(key))
    :ok = Test.call(c, Holt.Cluster, :attributes, [Lab.Dynamic, [weight: 1]])
    Lab.ready(nodes, [Lab.Names, Lab.Dynamic])
    winners = Lab.alive([a, b])
    :ok = Test.partition([a, b], [c])
    Lab.await(fn -> length(Lab.alive([c])) == 2 end)
    losers = Lab.alive([c])

    name = Lab.Ported.via(:other)
    {:ok, other} = Test.call(c, Agent, :start, [Map, :new, [], [name: name]])
    holder = Test.call(c, Lab.Heal, :hold_keepers, [])
    :ok = Test.heal()
    Lab.await(fn -> Test.call(a, GenServer, :whereis, [name]) == other end, 20_000)
    assert Lab.alive([c]) == losers

    for {key, _} <- losers do
      claims = Test.call(c, :holt_nif, :explain, [Lab.Names, key])
      assert Enum.filter(claims, &(node(&1.pid) == c)) == []
    end

    Test.call(c, Process, :exit, [holder, :kill])
    Lab.await(fn -> Lab.alive(nodes) == winners end)
    assert [below: _, stops: _] = Enum.sort(winners)

    for {_, pid} <- winners,
        do: assert(Test.call(a, :sys, :get_state, [pid]) == Enum.sort([node(pid), c]))
  end

  @tag :extended
  test "a conflict waits for the winner's record, and not for the registry's next check" do
    tree = [{Holt.Registry, name: Lab.Names, members: []}, supervisor(members: [])]
    options = [children: tree, env: [holt: [compat: :horde]]]
    %{nodes: [a, b] = nodes} = Test.start_cluster(2, options)
    winner = start_child(b, Lab.Ported.spec(:stops))
    start_child(a, Lab.Ported.spec(:stops))
    [{id, _, _}] = Test.call(b, :holt_keepers, :all, [Lab.Dynamic])
    replica = :holt_remote.process_name(Lab.Dynamic)
    :ok = Test.call(b, :sys, :suspend, [replica])
    set_members(a, nodes)
    :ok = Test.call(a, Holt.Cluster, :set_members, [Lab.Names, nodes])

    waiter = {{Lab.Dynamic, id, :_}, :_}
    Lab.await(fn -> Test.call(a, :ets, :match_object, [:holt_wait, waiter]) != [] end, 30_000)
    assert length(Lab.alive(nodes)) == 2
    :ok = Test.call(b, :sys, :resume, [replica])
    Lab.await(fn -> Lab.alive(nodes) == [stops: winner] end)
  end

  @tag :extended
  test "as in Horde, an instance with an empty member list is alone and waits for no peer" do
    options = [name: Lab.Dynamic, compat: :horde, members: [], settle_ms: 3_600_000]
    tree = [{Holt.DynamicSupervisor, options}]

    for node <- Test.start_cluster(2, children: tree).nodes do
      assert node(start_child(node, {Lab.Worker, key: 1})) == node
      assert members(node) == [node]
    end
  end

  @tag :extended
  test "a start on a node that denies itself logs the remedy" do
    %{nodes: [node]} = Test.start_cluster(1, env: [holt: [node_deny: ["."]]])
    book = Lab.book(node)
    Lab.record_logs(node, book)
    arguments = [:key, Lab.Worker, :start_link, [[]]]
    assert Test.call(node, Holt, :register_name, arguments) == {:error, :no_node_available}
    Lab.await(fn -> Lab.logs(book, "weight: 0") == [node] end)
  end

  @tag :extended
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

  defp effective_members(node) do
    {:ok, members} = Test.call(node, :holt_members, :load, [Lab.Dynamic])
    Keyword.values(:holt_members.list(members))
  end

  defp members(node), do: Keyword.values(Test.call(node, Holt.Cluster, :members, [Lab.Dynamic]))
end
