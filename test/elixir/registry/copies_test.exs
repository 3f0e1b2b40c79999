# SPDX-License-Identifier: Apache-2.0
defmodule Holt.CopiesTest do
  @moduledoc "What becomes of names when two processes want one, on real nodes."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 240_000

  test "a loser that unregisters in terminate/2 leaves the winner's name alone" do
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: Lab.tree())
    Lab.ready(nodes, Lab.instances())

    for k <- 1..20,
        do:
          Lab.register(a, [k], {Lab.Worker, :start_link},
            in_terminate: {Holt, :unregister_name, [k]}
          )

    for k <- 21..40 do
      options = [key: k, name: via(k), in_terminate: {Holt.Registry, :unregister, [Lab.Names, k]}]
      {:ok, _} = start_child(a, options)
    end

    :ok = Test.partition([a], [b])

    for node <- nodes, k <- 41..60 do
      options = [key: k, in_terminate: {Holt, :unregister_name, [k]}]
      arguments = [Lab.Loser, options, [name: {:via, Holt, k}]]
      {:ok, _} = Test.call(node, GenServer, :start, arguments)
    end

    Lab.await(fn -> length(Lab.alive(nodes)) == 120 end)
    :ok = Test.heal()
    Lab.await(fn -> length(Lab.alive(nodes)) == 60 end)
    names = Enum.map(1..60, &if(&1 in 21..40, do: [via(&1)], else: [{:via, Holt, &1}]))

    for node <- nodes do
      pids = fn -> for {_, pid} <- Enum.sort(Lab.alive(nodes)), do: pid end
      Lab.await(fn -> Lab.all(node, {GenServer, :whereis}, names) == pids.() end)
    end
  end

  test "a terminated child does not return through its duplicate" do
    %{nodes: [a, b, c] = nodes} = Lab.cluster(3, children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    :ok = Test.partition([a, b], [c])
    for node <- [a, c], k <- 1..20, do: {:ok, _} = start_child(node, key: k, name: via(k))
    :ok = Test.heal()
    Lab.await(fn -> length(Lab.alive(nodes)) == 20 end)

    for {_, pid} <- Lab.alive(nodes),
        do: :ok = Test.call(node(pid), Holt.DynamicSupervisor, :terminate_child, [Lab.Dynamic, pid])

    Lab.await(fn ->
      assert Lab.alive(nodes) == []

      Enum.all?(
        nodes,
        &(Test.call(&1, Holt.DynamicSupervisor, :which_children, [Lab.Dynamic]) == [])
      )
    end)
  end

  test "a duplicate is not listed as running while it waits for its removal" do
    %{nodes: [a, b, c] = nodes} = Lab.cluster(3, children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    :ok = Test.partition([a, b], [c])
    for node <- [a, c], k <- 1..20, do: {:ok, _} = start_child(node, key: k, name: via(k))
    scheduler = Test.call(c, :holt_children, :process_name, [Lab.Dynamic])
    :ok = Test.heal()
    Lab.ready(nodes, [Lab.Dynamic])
    :ok = Test.call(c, :sys, :suspend, [scheduler])
    Lab.await(fn -> length(Lab.alive(nodes)) == 20 end)

    active = fn -> Test.call(a, Holt.DynamicSupervisor, :count_children, [Lab.Dynamic]).active end
    Lab.await(fn -> with 20 <- active.(), do: true end)
    :ok = Test.call(c, :sys, :resume, [scheduler])
  end

  for event <- [:shutdown, :kill] do
    test "a new child does not take the name of one that is between processes after a #{event}" do
      %{nodes: [a, _, c] = nodes} = Lab.cluster(3, children: Lab.tree())
      Lab.ready(nodes, Lab.instances())
      spec = &[Lab.Dynamic, named_spec(&1, &2)]
      start = &Lab.all(a, {Holt.DynamicSupervisor, :start_child}, &1)
      started = start.(for key <- 1..60, do: spec.(key, 2000))
      keys = for {{:ok, pid}, key} <- Enum.with_index(started, 1), node(pid) == c, do: key
      stop = Task.async(Test, unquote(event), [c])
      names = for key <- keys, do: [via(key)]
      Lab.await(fn -> nil in Lab.all(a, {GenServer, :whereis}, names) end)
      refusals = for key <- keys, do: if(rem(key, 3) == 0, do: {:error, :normal}, else: :ignore)
      assert start.(for key <- keys, do: spec.(key, 0)) == refusals
      :ok = Task.await(stop, 60_000)
      assert Test.call(a, Holt.DynamicSupervisor, :count_children, [Lab.Dynamic]).specs == 60
    end
  end

  test "the survivor keeps the name if the conflict function stops the other and raises" do
    registry = Holt.Registry.child_spec(name: Lab.Names, conflict: {Lab.Loser, :stop_and_raise})
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: [registry])
    Lab.ready(nodes, [Lab.Names])
    :ok = Test.partition([a], [b])

    for node <- nodes,
        k <- 1..30,
        do: {:ok, _} = Test.call(node, GenServer, :start, [Lab.Worker, [key: k], [name: via(k)]])

    :ok = Test.heal()
    Lab.await(fn -> Lab.metric(a, :contests_failed) + Lab.metric(b, :contests_failed) == 30 end)
    :ok = Test.await_in_sync(Lab.Names, 30_000)
    pids = for {_, pid} <- Enum.sort(Lab.alive(nodes)), do: pid
    assert length(pids) == 30

    for node <- nodes,
        do: assert(Lab.all(node, {GenServer, :whereis}, Enum.map(1..30, &[via(&1)])) == pids)
  end

  test "all callers get the pid of a process whose init takes over ten seconds" do
    %{nodes: nodes} = Lab.cluster(2)
    arguments = [:slow, Lab.Worker, :start_link, [[init_ms: 10_500]]]
    find = &Task.async(Test, :call, [&1, Holt, :whereis_or_register_name, arguments])
    assert [{:ok, _}] = (nodes ++ nodes) |> Enum.map(find) |> Task.await_many(60_000) |> Enum.uniq()
  end

  test "failed starts leave no monitors" do
    options = [name: Lab.Dynamic, quarantine_ms: 10, backoff: %{initial: 1, max: 2}]
    %{nodes: [a]} = Lab.cluster(1, children: [Holt.DynamicSupervisor.child_spec(options)])
    root = Test.call(a, Process, :whereis, [Lab.Dynamic])
    Lab.set(a, :database, true)
    book = Lab.book(a)
    {:ok, pid} = start_child(a, key: 1, in_init: {Lab, :needs, [:database, book]})
    before = Test.call(a, Process, :info, [root, :monitored_by])
    Lab.set(a, :database, false)
    Test.call(a, Process, :exit, [pid, :kill])
    Lab.await(fn -> length(Lab.notes(book)) > 30 end)
    assert Test.call(a, Process, :info, [root, :monitored_by]) == before
  end

  # A child that registers in init/1, has a via name, or is the supervisor of a named process.
  defp named_spec(key, ms) do
    {type, function, options} =
      case rem(key, 3) do
        0 -> {:worker, :start_after, [in_init: {Lab, :claim, [key]}]}
        1 -> {:worker, :start_after, [name: via(key)]}
        2 -> {:supervisor, :start_tree_after, [name: via(key)]}
      end

    %{id: key, type: type, start: {Lab.Worker, function, [ms, options]}}
  end

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}

  defp start_child(node, options),
    do: Test.call(node, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, {Lab.Worker, options}])
end
