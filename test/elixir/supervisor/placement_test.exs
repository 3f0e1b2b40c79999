# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)

defmodule Holt.PlacementTest do
  @moduledoc "Where each kind of process goes when its node has gone, and that it starts there."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 180_000
  setup_all do: Kinds.database()

  @tag :extended
  test "ignore after a move or a failover is repeated, and a removal is logged", %{db: db} do
    keys = Kinds.keys(1)
    worker = [restart: :permanent, in_init: {Lab.Starts, :ignore, []}]
    options = [worker: worker, lease: [lease_ms: 3000, poll_ms: 100]]
    %{nodes: [a]} = cluster = Kinds.cluster(1, db, keys, options)
    b = Kinds.add_node(cluster, [a], ignores: 3)
    :ok = Test.shutdown(a)
    Kinds.once([b], keys)

    c = Kinds.add_node(cluster, [b], ignores: 3)
    :ok = Test.kill(b)
    Kinds.once([c], keys)

    d = Kinds.add_node(cluster, [c], ignores: 1000)
    Lab.record_logs(d, logs = Lab.book(d))
    :ok = Test.kill(c)
    Lab.await(fn -> length(Lab.logs(logs, "is removed")) >= length(Kinds.dynamic()) end)

    for name <- [:holt_default, Lab.Unique, Lab.Dynamic],
        do: Lab.await(fn -> Test.call(d, Holt.Supervisor, :which_children, [name]) == [] end)
  end

  @tag :extended
  test "a member that has stopped is no reason to repeat an ignored start for longer" do
    %{nodes: [a, stopped, crashed] = nodes} = Lab.cluster(3)
    spec = Map.put(Holt.Supervisor.child_spec(name: Lab.Unique), :restart, :temporary)
    for node <- nodes, do: Test.call(node, DynamicSupervisor, :start_child, [Lab.Local, spec])
    Lab.ready(nodes, [Lab.Unique])
    config = Test.call(a, :holt_children, :config, [Lab.Unique])

    # The scheduler reports a member like this if it has missed the drain.
    may_hold_names? = fn node ->
      Lab.await(fn -> {Lab.Unique, node} not in Test.call(a, :holt_nif, :members, [Lab.Unique]) end)
      :ok = Test.call(a, :holt_lost_nodes, :add, [[{Lab.Unique, node}], config])
      Test.call(a, :holt_lost_nodes, :may_hold_names, [config])
    end

    :ok = Test.call(stopped, Holt.Supervisor, :stop, [Lab.Unique])
    refute may_hold_names?.(stopped)
    root = Test.call(crashed, Process, :whereis, [Lab.Unique])
    Test.call(crashed, Process, :exit, [root, :kill])
    assert may_hold_names?.(crashed)
  end

  @tag :extended
  test "a first start that overruns start_ms is tried on another member" do
    %{nodes: [a, b]} = Lab.cluster(2, default: [start_ms: 1000, redistribution: :passive])
    Lab.set(b, :init_ms, :infinity)
    assert Lab.register(a, 1..20) == Lab.once([a], 1..20)
  end

  @tag :extended
  test "children wait while their strategy refuses every member", %{db: db} do
    keys = Kinds.keys(1, Kinds.all() -- [:leased])
    options = [supervisor: [distribution: Lab.Starts], default: [redistribution: :passive]]
    %{nodes: [first]} = cluster = Kinds.cluster(1, db, keys, options)
    web = Kinds.add_node(cluster, [first])
    for node <- [first, web], do: Lab.set(node, :excluded, [web])

    Enum.reduce([:kill, :shutdown], first, fn how, large ->
      :ok = apply(Test, how, [large])
      Lab.await(fn -> with 6 <- count_refused(web), do: true end)
      next = Kinds.add_node(cluster, [web], excluded: [web])
      Kinds.once([next], keys)
      next
    end)

    assert Lab.metric(web, :child_starts) == 0
  end

  defp count_refused(node) do
    keepers =
      for {name, _} <- Test.call(node, :holt_nif, :instances, []),
          Test.call(node, :holt_keepers, :has_any, [name]),
          {_id, keeper, _} <- Test.call(node, :holt_keepers, :all, [name]),
          do: Test.call(node, :holt_keeper, :call, [keeper, :info])

    Enum.count(keepers, &match?(%{state: :waiting, reason: :no_node_available}, &1))
  end

  test "a start that waits for another child does not keep it from starting", %{db: db} do
    %{nodes: [a]} = cluster = Kinds.cluster(1, db, [], default: [redistribution: :passive])
    keys = Kinds.keys(200, Kinds.dynamic())

    for {_, level} <- Enum.sort(Enum.group_by(keys, &length(Integer.digits(elem(&1, 1))))),
        result <- Kinds.start(a, level, in_init: {Lab.Starts, :call_parent, []}),
        do: assert({:ok, _} = result)

    b = Kinds.add_node(cluster, [a])
    :ok = Test.kill(a)
    Lab.await(fn -> Lab.metric(b, :child_starts) == length(keys) end)
    assert Lab.metric(b, :child_start_failures) == 0
  end

  @tag :extended
  test "a stop gives its children to the member that has the fewest", %{db: db} do
    %{nodes: [a, b]} = cluster = Kinds.cluster(2, db, [], default: [redistribution: :passive])
    keys = Kinds.keys(400, Kinds.dynamic())
    for result <- Kinds.start(a, keys, []), do: {:ok, _} = result
    new = Kinds.add_node(cluster, [a, b])
    :ok = Test.shutdown(a)
    Lab.await(fn -> length(Lab.alive([b, new])) == length(keys) end)

    # Hashing would give it 100 of each kind.
    counts = Enum.frequencies(for {{kind, _}, _} <- Lab.alive([new]), do: kind)
    for kind <- Kinds.dynamic(), do: assert(counts[kind] in 150..250)
  end
end
