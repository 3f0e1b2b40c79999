# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)
Code.require_file("../support/netsplit_helper.exs", __DIR__)

defmodule Holt.SettlingTest do
  @moduledoc """
  After a netsplit, a minority's process without a rival restarts if it has missed a write, and
  runs on otherwise.

  The writes that it misses are those of a majority's copy that has ended before the heal.
  """
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Settling

  @moduletag timeout: 240_000

  setup_all do
    children = [
      Holt.Crdt.child_spec(name: Lab.Saved),
      DynamicSupervisor.child_spec(name: Lab.Local),
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.Supervisor.child_spec(name: Lab.Unique, handoff: true),
      Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic)
    ]

    cluster = Lab.cluster(3, children: children, default: [redistribution: :passive])
    nodes = cluster.nodes |> Kinds.ready() |> Lab.ready([Lab.Saved])
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    [nodes: nodes]
  end

  setup %{nodes: nodes} do
    Netsplit.settle(nodes)
    :ok
  end

  test "a process restarts before the majority's callers reach it", %{nodes: [a, b, c] = nodes} do
    split(nodes)
    hows = [:plain, :task, :spawn, :whole, :many_keys]
    started = for how <- hows, do: start(c, keys(how), how)
    {:ok, local} = Test.call(c, Settling, :register_local, [{:named, :local}])
    stale = Enum.reduce(started, %{{:named, :local} => local}, &Map.merge/2)
    keys = Map.keys(stale)
    save(a, keys)

    heal([a, b], c)
    assert without_item(b, keys) == []
    assert for({key, pid} <- Kinds.once(nodes, keys), stale[key] == pid, do: key) == []
    # No stale process has saved in `terminate/2`.
    assert Enum.uniq(Lab.all(c, {Holt.Crdt, :get}, for(key <- keys, do: [Lab.Saved, key]))) ==
             [[:saved]]
  end

  @tag :extended
  test "a process restarts if the map heals after the supervisor", %{nodes: [a, b, c] = nodes} do
    split(nodes)
    keys = keys(:late_map)
    stale = start(c, keys, :plain)
    save(a, keys)

    replica = :holt_replica.process_name(Lab.Saved)
    :ok = Test.call(c, :sys, :suspend, [replica])
    :ok = Test.heal()
    Lab.await(fn -> Test.call(c, Settling, :awaiting_maps, []) > 0 end)
    :ok = Test.call(c, :sys, :resume, [replica])

    Netsplit.await_replicated(nodes)
    assert without_item(b, keys) == []
    assert for({key, pid} <- Kinds.once(nodes, keys), stale[key] == pid, do: key) == []
  end

  @tag :extended
  test "a process runs on if it has missed nothing", %{nodes: [a, b, c] = nodes} do
    save(a, keys(:take))
    Netsplit.await_replicated(nodes)
    split(nodes)
    started = for {name, how} <- [no_map: :no_map, own: :plain, take: :take], do: {keys(name), how}

    pids =
      started |> Enum.map(fn {keys, how} -> start(c, keys, how) end) |> Enum.reduce(&Map.merge/2)

    Kinds.call(c, keys(:own), {:apply, Lab.Saving, :add, [:own]})
    save(a, [:unrelated | keys(:no_map)])

    heal([a, b], c)
    Netsplit.settle(nodes)
    Lab.ready(nodes, [Lab.Names, :holt_default])
    assert Kinds.once(nodes, Map.keys(pids)) == pids
  end

  @tag :extended
  test "a start that outlasts the heal is repeated", %{nodes: [a, b, c] = nodes} do
    [key, other] = [{:child, :slow}, {:child, :beside_slow}]
    split(nodes)
    start(c, [other], :plain)
    starter = Task.async(fn -> Kinds.start(c, [key], Settling.options(:slow)) end)
    Lab.await(fn -> List.keymember?(Lab.alive([c]), key, 0) end)
    {^key, first} = List.keyfind(Lab.alive([c]), key, 0)
    Lab.await(fn -> Test.call(c, Process, :info, [first, :status]) == {:status, :waiting} end)
    save(a, [key])

    # The slow start holds up no other name, and its own stays hidden.
    heal([a, b], c)
    Lab.await(fn -> is_pid(whereis(a, other)) end)
    assert whereis(a, key) == nil
    Test.call(c, :erlang, :send, [first, :go])
    assert [{:ok, second}] = Task.await(starter, 60_000)
    assert second != first
    assert without_item(a, [key]) == []
  end

  @tag :extended
  test "a copy that the majority has ended saves nothing", %{nodes: [a, b, c] = nodes} do
    cut_off = start_some_on(c, a, :ended)
    Netsplit.settle(nodes)
    split(nodes)
    Kinds.once([a, b], cut_off)
    Kinds.call(a, cut_off, {:apply, Lab.Saving, :add, [:saved]})
    for key <- cut_off, do: :ok = Test.call(a, Holt.Supervisor, :terminate_child, [Lab.Unique, key])

    heal([a, b], c)
    Lab.await(fn -> not Enum.any?(Lab.alive(nodes), &(elem(&1, 0) in cut_off)) end)
    Netsplit.await_replicated(nodes)
    saved = Lab.all(a, {Holt.Crdt, :get}, for(key <- cut_off, do: [Lab.Saved, key]))
    assert Enum.uniq(saved) == [[:saved]]
  end

  defp keys(name), do: for(kind <- Kinds.dynamic(), do: {kind, name})
  defp split([a, b, c]), do: Netsplit.split([[a, b], [c]])
  defp whereis(node, key), do: Test.call(node, GenServer, :whereis, [Lab.Kinds.via(key)])

  defp heal(majority, minority) do
    :ok = Test.heal()
    Netsplit.await_replicated([minority | majority])
  end

  defp start(node, keys, how) do
    for result <- Kinds.start(node, keys, Settling.options(how)), do: {:ok, _} = result
    for key <- keys, do: Lab.await(fn -> is_pid(whereis(node, key)) end)
    Map.new(keys, &{&1, whereis(node, &1)})
  end

  # Placement depends on the random node names, and passes over a node that seems to have frozen.
  defp start_some_on(host, starter, name) do
    hosted = fn -> for {{:child, {^name, _}} = key, _pid} <- Lab.alive([host]), do: key end

    Lab.await(fn ->
      start(starter, for(_ <- 1..20, do: {:child, {name, System.unique_integer()}}), :plain)
      hosted.() != []
    end)

    hosted.()
  end

  defp save(node, keys) do
    Lab.all(node, {Holt.Crdt, :put}, for(key <- keys, do: [Lab.Saved, key, [:saved]]))
    :ok = Test.call(node, :holt_replica, :barrier, [Lab.Saved, 60_000])
  end

  defp without_item(node, keys) do
    items = Kinds.call(node, keys, {:apply, Lab.Saving, :items, []})
    Enum.reject(keys, &(items[&1] == [:saved]))
  end
end
