# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)
Code.require_file("../support/netsplit_helper.exs", __DIR__)

defmodule Holt.TwinsTest do
  @moduledoc """
  A netsplit cuts off node `c` while its start requests run on the other nodes. It retries them, so
  each call starts two processes. The one on the majority's side is the twin.
  """
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 240_000

  setup_all do: [nodes: cluster().nodes]

  defp cluster do
    children = [
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.Supervisor.child_spec(name: Lab.Unique, backoff: %{initial: 1000}),
      Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic)
    ]

    cluster = Lab.cluster(3, children: children, default: [redistribution: :passive])
    nodes = Kinds.ready(cluster.nodes)
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    cluster
  end

  setup %{nodes: nodes} do
    Netsplit.settle(nodes)
    :ok
  end

  test "a twin ends with the retry's child", %{nodes: [a, b, c] = nodes} do
    {twins, retries} = start_twice(nodes, [:terminated, :exited, :restarted, :moved])

    for {{_, {:restarted, _}} = key, pid} <- twins do
      Test.call(node(pid), Process, :exit, [pid, :kill])
      Lab.await(fn -> Map.new(Lab.alive([a, b]))[key] not in [nil, pid] end)
    end

    for {{:child, {:moved, _}} = key, pid} <- twins do
      [to] = [a, b] -- [node(pid)]
      {:ok, _} = Test.call(a, Holt.Supervisor, :move, [Lab.Unique, key, to])
    end

    for {key, pid} <- retries do
      case key do
        {_, {:exited, _}} -> :ok = Test.call(c, GenServer, :stop, [pid])
        _ -> terminate(c, key, pid)
      end
    end

    await_gone([c], Map.keys(retries))
    heal(nodes)
    await_gone(nodes, Map.keys(twins))
  end

  test "a twin ends although the caller's node has been replaced" do
    %{nodes: [a, b, c] = nodes} = cluster = cluster()
    Netsplit.settle(nodes)
    {twins, retries} = start_twice(nodes, [:terminated, :kept])
    for {{_, {:terminated, _}} = key, pid} <- retries, do: terminate(c, key, pid)

    d = Test.add_node(cluster, connect: false)
    :ok = Test.partition([a, b], [d])
    :ok = Test.heal(c, d)
    Netsplit.await_replicated([c, d])
    :ok = Test.kill(c)
    heal([a, b, d])

    {kept, terminated} = Enum.split_with(Map.keys(twins), &wanted?/1)
    await_gone([a, b, d], terminated)
    Kinds.once([a, b, d], kept)
  end

  test "a child that is still wanted runs once", %{nodes: [a, b, c] = nodes} do
    {twins, retries} = start_twice(nodes, [:kept, :started_again, :independent, :terminated])
    for {{_, {group, _}} = key, pid} <- retries, group != :kept, do: terminate(c, key, pid)
    for {{_, {:independent, _}} = key, pid} <- twins, do: terminate(a, key, pid)
    Netsplit.await_replicated([a, b])

    # The same specification again, from another call.
    start(c, for({kind, {:started_again, _}} = key <- Map.keys(twins), kind != :generated, do: key))
    independent = for {_, {:independent, _}} = key <- Map.keys(twins), do: key
    start(a, independent)
    pids = Kinds.once([a, b], independent)

    heal(nodes)
    await_gone(nodes, for({_, {:terminated, _}} = key <- Map.keys(twins), do: key))
    Netsplit.settle(nodes)
    assert Kinds.once(nodes, independent) == pids
    Kinds.once(nodes, Enum.filter(Map.keys(twins), &wanted?/1))
  end

  # Each instance notices a lost node by itself, so the supervisor's retry may come first.
  test "a retry waits until the registry has hidden the twin's name", %{nodes: [a, b, c] = nodes} do
    {key, names} = {key_placed_on(a), :holt_remote.process_name(Lab.Names)}
    refused = {:holt_dispute, :await_stale, 1}
    Test.call(c, Code, :ensure_loaded!, [:holt_dispute])
    1 = Test.call(c, :erlang, :trace_pattern, [refused, true, [:call_count]])
    Lab.set(a, :hold, true)
    starter = Task.async(fn -> start(c, [key]) end)
    whereis = fn -> Test.call(c, GenServer, :whereis, [Lab.Kinds.via(key)]) end
    Lab.await(fn -> is_pid(whereis.()) end)
    twin = whereis.()
    Lab.await(fn -> Test.call(a, Lab.Twins, :held?, [twin]) end)
    Lab.set(a, :hold, false)

    :ok = Test.call(c, :sys, :suspend, [names])
    Netsplit.split([[a, b], [c]])
    count = fn -> Test.call(c, :erlang, :trace_info, [refused, :call_count]) end
    Lab.await(fn -> count.() != {:call_count, 0} end)
    :ok = Test.call(c, :sys, :resume, [names])
    assert [{:ok, pid}] = Task.await(starter, 60_000)
    assert node(pid) == c

    Test.call(a, :erlang, :send, [twin, :go])
    heal(nodes)
    Kinds.once(nodes, [key])
  end

  test "a retry that finds its own child returns it", %{nodes: [_, _, c] = nodes} do
    {key, caller, first} = lose_answer(nodes)
    assert Test.call(c, Lab.Twins, :resume, [caller]) == {:ok, first}
    assert Kinds.once(nodes, [key]) == %{key => first}
  end

  test "a retry waits for its own child in a backoff", %{nodes: [a, _, c] = nodes} do
    {key, caller, _first} = lose_answer(nodes)

    Lab.await(fn ->
      for {_, pid} <- alive([a], [key]), do: Test.call(a, Process, :exit, [pid, :kill])
      Netsplit.await_replicated(nodes)
      match?({_, :restarting, _}, Test.call(c, :holt_child, :read, [Lab.Unique, key]))
    end)

    assert {:ok, pid} = Test.call(c, Lab.Twins, :resume, [caller])
    assert Kinds.once(nodes, [key]) == %{key => pid}
  end

  # A caller on `c` starts a child on `a`. It is suspended until `c` has the child's record.
  defp lose_answer([a, b, c] = nodes) do
    key = key_placed_on(a)
    Lab.set(a, :hold, true)
    caller = Test.call(c, Lab.Twins, :spawn_caller, [key])
    Lab.await(fn -> is_map_key(alive([a], [key]), key) end)
    %{^key => first} = alive([a], [key])
    Lab.await(fn -> Test.call(a, Lab.Twins, :held?, [first]) end)
    Lab.set(a, :hold, false)

    holder = Test.call(c, Lab.Twins, :suspend, [caller])
    Netsplit.split([[a, b], [c]])
    Test.call(a, :erlang, :send, [first, :go])
    Lab.await(fn -> Test.call(a, :holt_child, :read, [Lab.Unique, key]) != :none end)
    heal(nodes)
    Netsplit.settle(nodes)
    {key, {caller, holder}, first}
  end

  defp key_placed_on(node) do
    keys = Stream.repeatedly(fn -> {:child, {:own, System.unique_integer()}} end)
    owner = &Test.call(node, :holt_nif, :child_line, [Lab.Unique, &1, 1])
    Enum.find(keys, &(owner.(&1) == [{Lab.Unique, node}]))
  end

  defp wanted?({kind, {:started_again, _}}), do: kind != :generated
  defp wanted?({_kind, {group, _}}), do: group == :kept

  # Returns the twins and the retries' processes by key. Some children belong on `c`, and have none.
  defp start_twice([a, b, c] = nodes, groups) do
    test = System.unique_integer()

    keys =
      for kind <- [:child, :generated, :named], group <- groups, n <- 1..6 do
        {kind, {group, {test, n}}}
      end

    for node <- [a, b], do: Lab.set(node, :hold, true)
    starter = Task.async(fn -> start(c, keys) end)
    Lab.await(fn -> map_size(alive(nodes, keys)) == length(keys) end)
    twins = alive([a, b], keys)
    for {_, pid} <- twins, do: Lab.await(fn -> Test.call(node(pid), Lab.Twins, :held?, [pid]) end)
    for node <- [a, b], do: Lab.set(node, :hold, false)

    Netsplit.split([[a, b], [c]])
    Task.await(starter, 60_000)
    for {_, pid} <- twins, do: Test.call(node(pid), :erlang, :send, [pid, :go])
    assert Kinds.once([a, b], Map.keys(twins)) == twins
    {twins, alive([c], Map.keys(twins))}
  end

  defp start(node, keys) do
    options = [restart: :transient, in_init: {Lab.Twins, :hold, []}]
    for result <- Kinds.start(node, keys, options), do: {:ok, _} = result
  end

  defp terminate(node, {:named, _} = key, _pid),
    do: :ok = Test.call(node, Holt, :unregister_name, [key, [stop: true]])

  defp terminate(node, {:child, _} = key, _pid),
    do: :ok = Test.call(node, Holt.Supervisor, :terminate_child, [Lab.Unique, key])

  defp terminate(node, {:generated, _}, pid),
    do: :ok = Test.call(node, Holt.DynamicSupervisor, :terminate_child, [Lab.Dynamic, pid])

  defp heal(nodes) do
    :ok = Test.heal()
    Netsplit.await_replicated(nodes)
  end

  defp alive(nodes, keys), do: Map.take(Map.new(Lab.alive(nodes)), keys)

  defp await_gone(nodes, keys),
    do: Lab.await(fn -> with([] <- Map.keys(alive(nodes, keys)), do: true) end, 20_000)
end
