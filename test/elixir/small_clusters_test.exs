# SPDX-License-Identifier: Apache-2.0
defmodule Holt.SmallClustersTest do
  @moduledoc "Which processes stay in a cluster of one node or two."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Notebook

  @moduletag timeout: 120_000

  @keys Enum.to_list(1..48)
  @writes [:put, :delete, :put_meta, :delete_meta, :await, :by_task]
  @silence_ms 2000

  test "a lone node keeps its children beside a new one, and after a freeze its successors stay" do
    %{nodes: [a]} = cluster = cluster(1)
    before = running([a])
    b = Test.add_node(cluster, children: Notebook.tree(:changed))
    assert running([a, b]) == before
    assert_successors_stay(a, [b], fn -> :ok end)
  end

  @tag :extended
  test "the successors of a majority stay" do
    %{nodes: [a | others]} = cluster(3)
    assert_successors_stay(a, others, fn -> :ok end)
  end

  @tag :extended
  test "the successors stay if the connection was closed during the freeze" do
    %{nodes: [a, b]} = cluster(2)
    assert_successors_stay(a, [b], fn -> true = Test.call(b, Node, :disconnect, [a]) end)
  end

  @tag :extended
  test "a cluster that was paused as a whole writes on, and so does a survivor" do
    %{nodes: [a, b] = nodes} = cluster(2)
    before = running(nodes)
    pause(nodes, fn -> :ok end)
    assert add(a, :milk) == [[:milk, :tea]]
    assert running(nodes) == before

    own = Lab.alive([a])
    pause([a], fn -> Test.kill(b) end)
    assert add(a, :jam) == [[:jam, :milk, :tea]]
    assert own -- running([a]) == []
    Lab.await(fn -> Test.call(a, :holt_nif, :is_awake, []) end)
  end

  @tag :extended
  test "a pair whose newer voter has crashed keeps its processes through a disconnect" do
    %{nodes: [first, a]} = cluster = cluster(2)
    b = Test.add_node(cluster)
    running([first, a, b])
    :ok = Test.shutdown(first)
    :ok = Test.kill(b)
    c = Test.add_node(cluster, children: Notebook.tree(:changed))
    before = running([a, c])
    assert Test.call(a, :holt_nif, :census, [Lab.Unique]) == {2, 1}

    :ok = Test.partition([a], [c])
    assert add(c, :milk) == [[:milk, :tea]]
    :ok = Test.heal()
    assert running([a, c]) == before
  end

  @tag :extended
  test "a worker of a losing copy that is still starting knows that it is a duplicate" do
    children = [Holt.Supervisor.child_spec(name: Lab.Unique, distribution: :local)]
    %{nodes: [a, b] = nodes} = Test.start_cluster(2, children: children)
    Lab.ready(nodes, [Lab.Unique])
    book = Lab.book(b)
    spec = %{id: :tree, start: {Notebook, :start_tree, [a, book]}, type: :supervisor}
    {:ok, _} = Test.call(a, Holt.Supervisor, :start_child, [Lab.Unique, spec])

    :ok = Test.partition([a], [b])
    Lab.await(fn -> length(Lab.alive([b])) == 2 end)
    :ok = Test.heal()
    Lab.await(fn -> Lab.notes(book) != [] end)
    assert Lab.notes(book) == [result: true]
  end

  @tag :extended
  test "a start on a node that joins late waits for the map" do
    local = Holt.Supervisor.child_spec(name: Lab.Unique, distribution: :local)
    children = [Holt.Crdt.child_spec(name: Lab.Saved), local]
    %{nodes: [a, b]} = Test.start_cluster(2, children: children, connect: false)
    :ok = Test.call(a, Lab, :fill, [Lab.Saved, 300_000, [:tea]])

    Lab.await(fn ->
      :ok = Test.call(b, :holt_causal, :await_restored, [])
      not Test.call(b, :holt_causal, :has_new_map, [])
    end)

    starting = Task.async(fn -> Test.call(b, Notebook, :start_on_greeting, [7]) end)
    :ok = Test.heal()
    {:ok, pid} = Task.await(starting, 60_000)
    assert Test.call(b, :sys, :get_state, [pid]) == {7, [:tea]}
  end

  defp cluster(count) do
    env = [holt: [silence_ms: @silence_ms]]
    %{nodes: nodes} = cluster = Test.start_cluster(count, children: Notebook.tree(:first), env: env)
    Lab.ready(nodes, [Lab.Unique, Lab.Saved, Lab.Names])
    Lab.all(hd(nodes), {Notebook, :start}, Enum.map(@keys, &[&1]))
    assert add(hd(nodes), :tea) == [[:tea]]
    running(nodes)
    cluster
  end

  # Each frozen child tries to write as soon as it runs again, and has to exit instead.
  defp assert_successors_stay(frozen, [other | _] = others, before_thaw) do
    book = Lab.book(frozen)
    replaced = Lab.alive([frozen])

    for {{_, pid}, write} <- Enum.zip(replaced, Stream.cycle(@writes)),
        do: Test.call(frozen, GenServer, :call, [pid, {:after_pause, write, book}])

    :ok = Test.call(frozen, :logger, :set_primary_config, [:level, :none])
    :ok = Test.freeze(frozen)
    Lab.await(fn -> length(Lab.alive(others)) == length(@keys) end)
    assert add(other, :milk) == [[:milk, :tea]]
    successors = Enum.sort(Lab.alive(others))
    before_thaw.()
    :ok = Test.thaw(frozen)

    assert running([frozen | others]) == successors
    expected = for {key, _} <- replaced, do: {key, duplicate: true}
    assert Enum.sort(Lab.notes(book)) == Enum.sort(expected)
    saved = Lab.all(other, {Notebook, :saved}, Enum.map(@keys, &[&1]))
    assert Enum.uniq(saved) == [{[:milk, :tea], {:ok, :milk}}]
    Lab.await(fn -> Test.call(frozen, :holt_nif, :is_awake, []) end)
  end

  defp pause(nodes, meanwhile) do
    Enum.each(nodes, &Test.freeze/1)
    meanwhile.()
    Process.sleep(@silence_ms)
    Enum.each(nodes, &Test.thaw/1)
  end

  defp add(node, line),
    do: Enum.uniq(Lab.all(node, {Notebook, :call}, Enum.map(@keys, &[&1, {:add, line}])))

  # The processes, once each member has settled and each child runs once.
  defp running(nodes) do
    Lab.ready(nodes, [Lab.Unique, Lab.Saved, Lab.Names])

    for node <- nodes do
      deadline = Test.call(node, :holt_deadline, :new, [30_000])
      :ok = Test.call(node, :holt_settling, :settle, [[Lab.Unique], deadline])
    end

    Lab.await(fn -> Enum.sort(for {key, _} <- Lab.alive(nodes), do: key) == @keys end)
    for instance <- [Lab.Unique, Lab.Saved], do: :ok = Test.await_in_sync(instance, 30_000)
    Enum.sort(Lab.alive(nodes))
  end
end
