# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)
Code.require_file("../support/netsplit_helper.exs", __DIR__)

defmodule Holt.AdmissionTest do
  @moduledoc """
  No request reaches the loser of a netsplit, even while the winner has no process.

  The losers' keepers are suspended, so the losers run until a test has checked them.
  """
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 240_000
  @keys Kinds.keys(12, Kinds.dynamic()) ++ Kinds.keys(3, [:singleton])
  @registries [Lab.Names, :holt_default]

  setup_all do: Kinds.database()

  setup %{db: db} do
    options = [default: [redistribution: :passive], worker: [restart: :permanent]]
    %{nodes: [a, b, c] = nodes} = Kinds.cluster(3, db, @keys, options)
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    Netsplit.settle(nodes)
    Netsplit.split([[a, b], [c]])
    Kinds.once([a, b], @keys)
    losers = Kinds.once([c], @keys)
    Netsplit.await_confirmed([a, b])
    holder = Test.call(c, Lab.Heal, :hold_keepers, [])
    [nodes: nodes, losers: losers, holder: holder]
  end

  test "every call succeeds, and slow losers hide no other name", %{nodes: nodes} = context do
    [a, b, c] = nodes
    name = Lab.Kinds.via({:child, :unsupervised})
    {:ok, other} = Test.call(c, Agent, :start, [Map, :new, [], [name: name]])
    winners = Kinds.once([a, b], @keys)

    results =
      Netsplit.writing([a, b], @keys, fn ->
        :ok = Test.heal()
        Lab.await(fn -> Test.call(a, GenServer, :whereis, [name]) == other end, 20_000)
        Lab.ready(nodes, @registries)
      end)

    assert Enum.reject(results, &match?({_, _, :ok}, &1)) == []
    assert Netsplit.lost(results, winners) == []
    assert finish(context, nodes) == winners
  end

  @tag :extended
  test "winners crash during the heal", %{nodes: [a, b, _] = nodes} = context do
    Netsplit.writing([a, b], @keys, fn ->
      :ok = Test.heal()
      crash([a, b])
      Lab.ready(nodes, @registries)
      crash([a, b])
    end)

    finish(context, nodes)
  end

  @tag :extended
  test "a node without the supervisor hides the losers too", %{nodes: [a, b, c]} = context do
    keys = Kinds.keys(12, [:generated])

    {:parent, tree} =
      Test.call(b, Process, :info, [Test.call(b, Process, :whereis, [Lab.Dynamic]), :parent])

    :ok = Test.call(b, Supervisor, :terminate_child, [tree, Lab.Dynamic])
    winners = Kinds.once([a], keys)
    holder = Test.call(a, Lab.Heal, :hold_keepers, [])
    for {_, pid} <- winners, do: Test.call(a, Process, :exit, [pid, :kill])
    # Only the check that `b` asks for can remove the losers' names.
    Test.call(a, Lab.Heal, :admit_all, [])
    client = Lab.client(b, keys, {Lab.Heal, :add, [:via]})
    :ok = Test.heal()
    Lab.ready([a, b, c], @registries)
    Test.call(a, Process, :exit, [holder, :kill])
    Lab.results(client)
    finish(context, [a, b, c])
  end

  @tag :extended
  test "the names stay hidden while a supervisor is late to greet", %{nodes: nodes} = context do
    [a, _, c] = nodes
    Test.call(c, Lab.Heal, :control, [:suspend, :holt_replica])
    :ok = Test.heal()
    unadmitted = fn -> Test.call(a, :holt_admission, :pending, [Lab.Names]) end
    Lab.await(fn -> unadmitted.() != [] end)

    # A supervisor that has never been a peer is given up after three seconds.
    Process.sleep(4000)
    assert [{{Lab.Names, ^c}, _, _}] = unadmitted.()
    Test.call(c, Lab.Heal, :control, [:resume, :holt_replica])
    Lab.ready(nodes, @registries)
    finish(context, nodes)
  end

  @tag :extended
  test "moves wait for the check of a member", %{nodes: [a, b, c]} = context do
    keys = for {{:child, _} = key, _} <- Lab.alive([b]), do: key
    winners = Kinds.once([b], keys)
    check = Lab.book(b)
    :ok = Test.call(b, :holt_children, :notify, [Lab.Unique, {:healing, check}])
    drain = Task.async(fn -> Test.call(b, Holt.Supervisor, :drain, [Lab.Unique]) end)
    jobs = fn -> Test.call(b, :holt_children, :ask, [{Lab.Unique, b}, :jobs]) end
    Lab.await(fn -> match?(%{queued: queued, active: 0} when queued > 0, jobs.()) end)
    assert Kinds.once([b], keys) == winners

    Test.call(b, Process, :exit, [check, :kill])
    assert Task.await(drain, 60_000) == :ok
    Kinds.once([a], keys)
    :ok = Test.heal()
    finish(context, [a, b, c])
  end

  @tag :extended
  test "the heal begins while children move", %{nodes: [a, b, c] = nodes} = context do
    [_ | _] = moving = for {key, _} <- Lab.alive([b]), do: key
    Lab.set(a, :init_ms, 1000)

    Netsplit.writing([a], @keys, fn ->
      drain = Task.async(fn -> Kinds.empty(b, @keys) end)
      Lab.await(fn -> length(Lab.alive([b])) < length(moving) end)
      # One member of the majority reaches the minority only through the other.
      :ok = Test.heal(a, c)
      Lab.ready(nodes, @registries)
      Task.await(drain, 60_000)
    end)

    finish(context, [a, c])
  end

  @tag :extended
  test "a loser without its names restarts if the winner is lost", %{nodes: nodes} = context do
    [a, b, c] = nodes
    :ok = Test.heal()
    Lab.ready(nodes, @registries)
    for node <- [a, b], do: :ok = Test.kill(node)
    children = Test.call(c, Lab.Heal, :children, [])

    Lab.await(fn ->
      Test.call(c, Lab.Heal, :claims, [children]) -- [{c, false}, {c, true}] == []
    end)

    finish(context, [c])
  end

  @tag :extended
  test "a child that the majority starts keeps its name", %{nodes: [a, _, c] = nodes} = context do
    keys = for kind <- Kinds.dynamic(), do: {kind, :new}
    for node <- [a, c], result <- Kinds.start(node, keys, []), do: {:ok, _} = result
    winners = Kinds.once(nodes -- [c], keys)
    :ok = Test.heal()
    assert Kinds.once(nodes, keys) == winners
    finish(context, nodes)
  end

  defp crash(nodes) do
    for {_, pid} <- Kinds.once(nodes, @keys), do: Test.call(node(pid), Process, :exit, [pid, :kill])
    Kinds.once(nodes, @keys)
  end

  # Checks that no loser has had a write, lets them stop, and returns the survivors.
  defp finish(%{losers: losers, holder: holder}, nodes) do
    ops = fn pid -> Test.call(node(pid), GenServer, :call, [pid, :ops]) end
    assert for({key, pid} <- losers, ops.(pid) != %{}, do: key) == []
    Test.call(node(holder), Process, :exit, [holder, :kill])
    Lab.await(fn -> Lab.alive(nodes) -- Map.to_list(losers) == Lab.alive(nodes) end)
    Kinds.once(nodes, @keys)
  end
end
