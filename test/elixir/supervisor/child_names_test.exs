# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ChildNamesTest do
  @moduledoc "The names and groups of supervised children, on real nodes."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 240_000

  @tag :extended
  test "the first children of a node write no persistent term" do
    %{nodes: [a]} = Lab.cluster(1, children: [Holt.Crdt.child_spec(name: Lab.Saved) | tree()])
    Lab.await(fn -> not Test.call(a, :holt_causal, :is_incomplete, [Lab.Saved]) end)
    terms = fn -> Test.call(a, :persistent_term, :get, []) end
    before = terms.()
    {:ok, _} = on(a, :start_child, [{Lab.Worker, name: via(1)}])
    refute Test.call(a, :holt_causal, :has_new_map, [])
    assert for({key, _} <- terms.() -- before, inspect(key) =~ "holt", do: key) == []
  end

  @tag :extended
  test "replace_failing lets a start take the name of a child that cannot start" do
    start_supervised!({Holt.Registry, name: Lab.Names, members: []})
    options = [name: Lab.Dynamic, members: [], replace_failing: true, backoff: %{initial: 30_000}]
    start_supervised!({Holt.DynamicSupervisor, options})
    start = &Holt.DynamicSupervisor.start_child(Lab.Dynamic, {Lab.Worker, [name: via(1)] ++ &1})
    table = :ets.new(:release, [])
    stale = [in_init: {:ets, :first, [table]}]
    {:ok, old} = start.(stale)

    :ets.delete(table)
    Process.exit(old, :kill)
    children = fn -> Holt.DynamicSupervisor.which_children(Lab.Dynamic) end
    Lab.await(fn -> match?([{_, :restarting, _, _}], children.()) end)

    # This worker answers a taken name with `:ignore`.
    assert start.(stale) == :ignore
    assert {:ok, new} = start.([])
    assert [{_, ^new, _, _}] = children.()
  end

  @tag :extended
  test "a start function that returns another child's process adds no child" do
    %{nodes: [a, b] = nodes} = cluster(2, distribution: :local)
    spec = %{id: 1, start: {Lab.Named, :start_or_share, [1]}}
    assert {:ok, holder} = on(a, :start_child, [spec])
    links = Test.call(a, Process, :info, [holder, :links])

    for node <- nodes, spec <- [spec, %{id: 1, start: {Lab.Named, :share, [holder]}}] do
      assert on(node, :start_child, [spec]) == {:ok, holder}
      assert on(node, :count_children, []).specs == 1
    end

    Lab.await(fn -> Test.call(a, Process, :info, [holder, :links]) == links end)

    # Each side of a netsplit starts one.  The restart of the loser returns the winner.
    second = %{id: 2, start: {Lab.Named, :start_or_share, [2]}}
    :ok = Test.partition([a], [b])
    for node <- nodes, do: {:ok, _} = on(node, :start_child, [second])
    :ok = Test.heal()
    await_children(nodes, 2)
    for {_, pid} <- Lab.alive(nodes), do: :ok = on(a, :terminate_child, [pid])
    await_children(nodes, 0)
  end

  test "a child keeps its names from new children of its supervisor while it is down" do
    options = [distribution: :local, backoff: %{initial: 1, max: 1}, quarantine_ms: :infinity]
    %{nodes: [a, b] = nodes} = cluster(2, options)
    start = &on(&1, :start_child, [%{id: 1, start: {Lab.Named, &2, [&3]}}])

    # Waiting: the start function of the successor has yet to take the name.
    for function <- [:start_via, :start_claiming, :start_tree] do
      {:ok, first} = start.(a, function, function)
      Lab.await(fn -> whereis(b, function) != nil and on(b, :count_children, []).specs == 1 end)
      Lab.set(a, :hold, true)
      :ok = Test.call(a, GenServer, :stop, [first])
      Lab.await(fn -> whereis(b, function) == nil end)
      second = Task.async(fn -> start.(b, function, function) end)
      Lab.await(fn -> Test.call(b, Lab.Named, :waiting, []) == 1 end)
      Lab.set(a, :hold, false)
      assert Task.await(second, 20_000) == :ignore
      Lab.await(fn -> match?([{_, pid, _, _}] when pid != first, on(b, :which_children, [])) end)
      [{_, successor, _, _}] = on(b, :which_children, [])
      :ok = on(b, :terminate_child, [successor])
      await_children(nodes, 0)
    end

    # A child that runs has not reserved a name that it has given up.
    {:ok, pid} = start.(a, :start_via, :freed)

    :ok =
      Test.call(a, GenServer, :call, [
        pid,
        {:apply, Holt.Registry, :unregister, [Lab.Names, :freed]}
      ])

    Lab.await(fn -> whereis(b, :freed) == nil and on(b, :count_children, []).specs == 1 end)
    assert {:ok, _} = start.(b, :start_via, :freed)

    # Refusal: the child crashes right after each start, and is quarantined.
    {:ok, _} = start.(a, :start_crashing, :bad)
    Lab.await(fn -> Lab.metric(a, :child_quarantines) > 0 end)
    :ok = Test.await_in_sync(Lab.Dynamic, 30_000)

    for node <- nodes do
      assert start.(node, :start_via, :bad) == :ignore
      assert start.(node, :start_claiming, :bad) == :ignore
      assert start.(node, :start_plain, :bad) == {:error, :already_present}
      assert start.(node, :start_or_share, :bad) == {:error, :already_present}
    end

    assert on(b, :count_children, []).specs == 3
    assert {:ok, _} = Test.call(b, Holt.Registry, :register, [Lab.Names, :bad, nil])
  end

  @tag :extended
  test "a start that waits for a lost child gets the name when that is terminated" do
    %{nodes: [a, b]} = cluster(2, distribution: :local)
    spec = &%{id: 1, start: {Lab.Named, &1, [1]}}
    {:ok, _} = on(a, :start_child, [spec.(:start_tree)])
    Lab.await(fn -> on(b, :count_children, []).specs == 1 end)
    Lab.set(b, :hold, true)
    :ok = Test.kill(a)
    Lab.await(fn -> whereis(b, 1) == nil end)
    second = Task.async(fn -> on(b, :start_child, [spec.(:start_plain)]) end)
    Lab.await(fn -> Test.call(b, Lab.Named, :waiting, []) == 1 end)
    [{id, _, _}] = elem(Test.call(b, :holt_nif, :children, [Lab.Dynamic, 0]), 0)
    :ok = Test.call(b, :holt_orders, :give, [Lab.Dynamic, id, :stop])
    assert {:ok, pid} = Task.await(second, 20_000)
    assert whereis(b, 1) == pid
  end

  @tag :extended
  test "a termination that arrives just before a restart does not wait for that restart" do
    %{nodes: [a]} = cluster(1, distribution: :local)
    {:ok, pid} = on(a, :start_child, [%{id: 1, start: {Lab.Named, :start_via, [1]}}])
    {:ok, id, keeper} = Test.call(a, :holt_keepers, :child_of, [Lab.Dynamic, pid])
    queued = fn -> elem(Test.call(a, Process, :info, [keeper, :message_queue_len]), 1) end
    Lab.set(a, :hold, true)
    # The keeper finds the scheduler's permission to restart, and the termination behind it.
    scheduler = Test.call(a, :holt_children, :process_name, [Lab.Dynamic])
    :ok = Test.call(a, :sys, :suspend, [scheduler])
    true = Test.call(a, Process, :exit, [pid, :kill])
    Lab.await(fn -> Test.call(a, :holt_keeper, :call, [keeper, :whereis]) != {:ok, pid} end)
    :ok = Test.call(a, :sys, :suspend, [keeper])
    :ok = Test.call(a, :sys, :resume, [scheduler])
    Lab.await(fn -> queued.() == 1 end)
    stop = Task.async(fn -> Test.call(a, :holt_orders, :give, [Lab.Dynamic, id, :stop]) end)
    Lab.await(fn -> queued.() == 2 end)
    :ok = Test.call(a, :sys, :resume, [keeper])
    assert Task.await(stop, 20_000) == :ok
    assert on(a, :count_children, []).specs == 0
  end

  @tag :extended
  test "a registry that starts again gives the children their names back" do
    %{nodes: [a, b] = nodes} = cluster(2, distribution: :local)
    Lab.record_logs(a, book = Lab.book(a))
    {:ok, _} = on(a, :start_child, [%{id: 1, start: {Lab.Named, :start_tree, [1]}}])
    valued = {:via, Holt.Registry, {Lab.Names, 2, :value}}
    {:ok, _} = on(a, :start_child, [{Lab.Worker, key: 2, name: valued}])
    {:ok, _} = Test.call(a, GenServer, :start, [Lab.Worker, [], [name: via(:unsupervised)]])
    lookups = &Lab.all(&1, {Holt.Registry, :lookup}, [[Lab.Names, 1], [Lab.Names, 2]])
    assert [[{_, _}], [{_, :value}]] = before = lookups.(a)

    for options <- [[], [quorum: 2]] do
      :ok = Test.call(a, Holt.Registry, :stop, [Lab.Names])
      Lab.await(fn -> lookups.(b) == [[], []] end)
      second = Task.async(fn -> on(b, :start_child, [{Lab.Worker, name: via(2)}]) end)
      Lab.await(fn -> Test.call(b, Lab.Named, :waiting, []) == 1 end)
      {:ok, _} = Test.call(a, Supervisor, :start_child, [:kernel_safe_sup, registry(options)])
      for node <- nodes, do: Lab.await(fn -> lookups.(node) == before end)
      assert Task.await(second, 20_000) == :ignore
    end

    assert whereis(a, :unsupervised) == nil
    assert [^a | _] = Lab.logs(book, ~r/Dynamic.*without their names until.*Names/)
  end

  @tag :extended
  test "each half of a netsplit drops a duplicate, and one child is left when it heals" do
    %{nodes: [a, b] = nodes} = cluster(2, distribution: :local)
    # The supervisors exchange their records, while each registry has a holder of its own.
    restart_registry(b, members: [{Lab.Names, b}])
    :ok = Test.partition([a], [b])
    for node <- nodes, k <- 1..10, do: {:ok, _} = on(node, :start_child, [named(k)])
    :ok = Test.heal()
    await_children(nodes, 20)

    :ok = Test.partition([a], [b])
    for node <- nodes, do: await_children([node], 10)
    restart_registry(b, [])
    :ok = Test.heal()
    :ok = Test.await_in_sync(Lab.Dynamic, 30_000)
    await_children(nodes, 10)
    for {_, pid} <- Lab.alive(nodes), do: :ok = on(a, :terminate_child, [pid])
    await_children(nodes, 0)
  end

  @tag :extended
  test "a child does not give way to a duplicate that was dropped during a netsplit" do
    %{nodes: [a, b] = nodes} = cluster(2, distribution: :local)
    {:ok, rival} = on(b, :start_child, [named(1)])
    {:ok, own} = on(a, :start_child, [named(2)])
    child = Test.call(a, :holt_lineage, :child_of, [own])
    %{id: id} = Test.call(b, :holt_lineage, :child_of, [rival])
    waits = fn -> Test.call(a, :holt_dispute, :are_copies, [child, Lab.Names, 1, rival]) end
    await_children(nodes, 2)
    refute waits.()

    # Only the registries are in touch, as for a moment when a netsplit heals.
    replica = Test.call(b, :holt_replica, :process_name, [Lab.Dynamic])
    :ok = Test.partition([a], [b])
    :ok = Test.call(b, :sys, :suspend, [replica])
    Lab.await(fn -> Test.call(a, :holt_orders, :give, [Lab.Dynamic, id, :stop]) == :ok end)
    :ok = Test.heal()
    Lab.await(fn -> whereis(a, 1) == rival end)
    assert waits.()
    :ok = Test.call(b, :sys, :resume, [replica])
    await_children(nodes, 1)
  end

  @tag :extended
  test "a join does not rewrite a record with large arguments, and survives a failover" do
    %{nodes: [a, b]} = Lab.cluster(2, default: [distribution: :local, redistribution: :passive])
    %{1 => pid} = Lab.register(a, [1], {Lab.Worker, :start_link}, large: :binary.copy("x", 9000))
    supervisor = :"holt_default.processes"
    version = fn -> Test.call(a, :holt_nif, :version, [supervisor]) end

    # The confirmation of the first start writes the record too.
    Lab.await(fn ->
      match?({_, _, _, _, _, _, true}, Test.call(a, :holt_nif, :child_get, [supervisor, 1]))
    end)

    before = version.()
    for group <- [:kept, :left], do: :ok = Test.call(a, Holt, :join, [group, pid])
    :ok = Test.call(a, Holt, :leave, [:left, pid])
    assert version.() == before
    :ok = Test.kill(a)
    %{1 => next} = Lab.once([b], [1])
    assert Lab.all(b, {Holt, :members}, [[:kept], [:left]]) == [[next], []]
  end

  defp restart_registry(node, options) do
    :ok = Test.call(node, Holt.Registry, :stop, [Lab.Names])
    {:ok, _} = Test.call(node, Supervisor, :start_child, [:kernel_safe_sup, registry(options)])
  end

  defp named(key), do: {Lab.Worker, key: key, name: via(key)}

  defp cluster(count, options) do
    cluster = Lab.cluster(count, children: tree(options))
    for node <- cluster.nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    Lab.ready(cluster.nodes, [Lab.Names, Lab.Dynamic])
    cluster
  end

  defp await_children(nodes, count) do
    Lab.await(fn ->
      specs = Enum.uniq(for node <- nodes, do: on(node, :count_children, []).specs)
      found = {specs, length(Lab.alive(nodes))}
      found == {[count], count} || found
    end)
  end

  defp whereis(node, key), do: Test.call(node, GenServer, :whereis, [via(key)])

  defp tree(options \\ []) do
    [
      registry([]),
      Holt.DynamicSupervisor.child_spec([name: Lab.Dynamic] ++ options)
    ]
  end

  defp registry(options),
    do: Map.put(Holt.Registry.child_spec([name: Lab.Names] ++ options), :restart, :temporary)

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}

  defp on(node, function, arguments),
    do: Test.call(node, Holt.DynamicSupervisor, function, [Lab.Dynamic | arguments])
end
