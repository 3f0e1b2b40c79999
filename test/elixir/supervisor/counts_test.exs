# SPDX-License-Identifier: Apache-2.0
defmodule Holt.CountsTest do
  @moduledoc "`count_children/1` and `which_children/1` agree with `list_children/1`, cheaply."
  use ExUnit.Case, async: true
  alias Holt.Test

  @sup Lab.Unique
  @moduletag timeout: 300_000

  test "the counts agree with the list through crashes, a netsplit and a kill" do
    play(1, [:crash, :netsplit, :terminate, :kill])
  end

  for seed <- 2..4 do
    @tag :extended
    test "the counts agree with the list through random faults, seed #{seed}" do
      :rand.seed(:exsss, unquote(seed))
      faults = Enum.shuffle([:crash, :crash, :netsplit, :netsplit, :cut, :terminate, :move])
      play(unquote(seed), List.insert_at(faults, Enum.random(4..7), :kill))
    end
  end

  @tag :extended
  @tag skip: :holt_ct_release.missing(:holt_ct_release.previous())
  test "the counts agree beside the previous release" do
    cluster = Test.start_cluster(1, children: tree())
    old = Test.add_node(cluster, args: :holt_ct_release.args(:holt_ct_release.previous()))
    [new, _] = nodes = Lab.ready(cluster.nodes ++ [old], [@sup])
    :rand.seed(:exsss, 1)

    for fault <- [:crash, :move, :terminate] do
      start_some(nodes)
      fault(fault, nodes)
      agree(nodes)
    end

    :ok = Test.kill(old)
    agree([new])
  end

  test "a count, a list and the status read no start arguments" do
    [node] = Test.start_cluster(1, children: tree()).nodes
    :rand.seed(:exsss, 1)
    start_some([node])
    reads = [{:holt_nif, :children, 2}, {:holt_nif, :child_get, 2}, {:holt_child, :decode, 1}]
    book = Lab.book(node)
    for mfa <- reads, do: 1 = Test.call(node, :erlang, :trace_pattern, [mfa, true, [:local]])
    Test.call(node, :erlang, :trace, [:new_processes, true, [:call, :arity, tracer: book]])

    assert %{specs: 20} = on(node, :count_children)
    assert length(on(node, :which_children)) == 20
    assert {[_ | _], []} = on(node, :which_children, [1000])
    assert length(Test.call(node, :supervisor, :which_children, [@sup])) == 20
    Test.call(node, :holt_cluster, :overview, [])
    # This read shows that the trace works, and that the earlier ones would have arrived.
    :none = Test.call(node, :holt_nif, :child_get, [@sup, :unknown])
    Lab.await(fn -> Lab.notes(book) != [] end)
    assert [{:trace, _, :call, {:holt_nif, :child_get, 2}}] = Lab.notes(book)
  end

  defp tree, do: [:holt_supervisor.child_spec(%{name: @sup, max_restarts: 1, max_seconds: 600})]

  defp play(seed, faults) do
    nodes = Lab.ready(Test.start_cluster(3, children: tree()).nodes, [@sup])
    :rand.seed(:exsss, seed)

    Enum.reduce(faults, nodes, fn fault, nodes ->
      start_some(nodes)
      agree(nodes)
      left = fault(fault, nodes)
      agree(left)
      left
    end)
  end

  # Each form of a record occurs.  Some arguments look like the end of another form.
  defp start_some(nodes) do
    for _ <- 1..20 do
      argument = Enum.random([1, {:permanent, 5, :supervisor, [Map]}, Enum.to_list(1..2000)])
      start = {Agent, :start_link, [:erlang, :is_list, [argument]]}
      more = [[], [type: :supervisor], [modules: :dynamic], [shutdown: 5000], [restart: :temporary]]
      spec = Enum.into(Enum.random(more), %{id: :rand.uniform(10 ** 12), start: start})
      {:ok, _} = on(Enum.random(nodes), :start_child, [spec])
    end
  end

  # A second crash puts a child into quarantine.
  defp fault(:crash, [node | _] = nodes) do
    for %{id: id, pid: first} <- some(node) do
      Test.call(node, Process, :exit, [first, :kill])
      Lab.await(fn -> pid_of(node, id) != first end)
      second = pid_of(node, id)
      if is_pid(second) and rem(id, 2) == 0, do: Test.call(node, Process, :exit, [second, :kill])
    end

    nodes
  end

  defp fault(:terminate, [node | _] = nodes) do
    for %{pid: pid} <- some(node), do: :ok = on(node, :terminate_child, [pid])
    nodes
  end

  defp fault(:move, [node | _] = nodes) do
    for %{id: id} <- some(node), do: {:ok, _} = on(node, :move, [id, Enum.random(nodes)])
    nodes
  end

  defp fault(:netsplit, nodes) do
    [alone | others] = Enum.shuffle(nodes)
    :ok = Test.partition([alone], others)
    for side <- [[alone], others], do: agree(side) && start_some(side)
    :ok = Test.heal()
    Lab.ready(nodes, [@sup])
  end

  defp fault(:cut, [a, b | _] = nodes) do
    :ok = Test.cut(a, b)
    for node <- nodes, do: agree([node])
    :ok = Test.heal()
    Lab.ready(nodes, [@sup])
  end

  defp fault(:kill, nodes) do
    [lost | others] = Enum.shuffle(nodes)
    :ok = Test.kill(lost)
    others
  end

  defp some(node) do
    running = for %{state: :running} = child <- on(node, :list_children), do: child
    running |> Enum.sort_by(& &1.id) |> Enum.take_random(6)
  end

  defp pid_of(node, id), do: Enum.find_value(on(node, :list_children), &(&1.id == id && &1.pid))

  # The functions read at different moments, so they agree only between changes.
  defp agree(nodes) do
    Lab.await(fn ->
      views = for node <- nodes, do: view(node)
      with [{same, same}] <- Enum.uniq(views), do: true
    end)
  end

  defp view(node) do
    listed = on(node, :list_children)

    counts = %{
      specs: length(listed),
      active: Enum.count(listed, &(&1.state == :running)),
      workers: Enum.count(listed, &(&1.type == :worker)),
      supervisors: Enum.count(listed, &(&1.type == :supervisor))
    }

    children = for child <- listed, do: {child.id, process(child), child.type, child.modules}

    {{counts, Enum.sort(children)},
     {on(node, :count_children), Enum.sort(on(node, :which_children))}}
  end

  defp process(%{state: state, pid: pid}) when state in [:running, :quarantined], do: pid
  defp process(_child), do: :restarting

  defp on(node, function, arguments \\ []),
    do: Test.call(node, :holt_supervisor, function, [@sup | arguments])
end
