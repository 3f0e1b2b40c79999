# SPDX-License-Identifier: Apache-2.0
defmodule Holt.TreeNamesTest do
  @moduledoc "A worker inside a child never gives way to a name's holder that is about to exit."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Trees

  @moduletag timeout: 240_000

  setup do
    children = [
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic, distribution: :local, handoff: true)
    ]

    nodes = Lab.Shared.start(children: children, default: false)
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    Lab.ready(nodes, [Lab.Names, Lab.Dynamic])
    # A member's first start needs its replica process, which the tests suspend.
    ignored = %{id: 0, start: {Function, :identity, [:ignore]}}
    for node <- nodes, do: :ignore = on(node, :start_child, [ignored])
    %{nodes: nodes}
  end

  test "of two trees that each win one name, one stays whole", %{nodes: [a, b] = nodes} do
    # The newer registration wins: the room of b, and the worker of a.
    replicas(nodes, :suspend)
    start_without_worker(a, :via)
    worker = start_until(b, {Trees, :via}, :worker)
    room = whereis(b, :room)
    Lab.set(a, :hold, [:stop])
    Lab.await(fn -> whereis(a, :worker) != nil end)

    verdicts = trace_returns(b, {:holt_dispute, :is_deferred, 4})
    replicas(nodes, :resume)
    Lab.await(fn -> verdicts.() != [] end)
    Lab.set(a, :hold, [])
    assert await_whole(nodes) == {room, worker}
  end

  for how <- [:via, :claim] do
    if how == :via, do: @tag(:extended)

    test "a worker waits for that of a losing tree (#{how})", %{nodes: [a, b] = nodes} do
      replicas(nodes, :suspend)
      Lab.set(a, :hold, [:stop])
      start_until(a, {Trees, unquote(how)}, :worker)
      room = start_without_worker(b, unquote(how))
      replicas(nodes, :resume)
      Lab.await(fn -> whereis(b, :worker) != nil end)
      Lab.set(b, :hold, [])

      release_holder(a, b)
      assert {^room, _} = await_whole(nodes)
    end

    @tag :extended
    test "a restarted tree waits for its former worker (#{how})", %{nodes: [a, _] = nodes} do
      Lab.set(a, :hold, [:stop])
      {:ok, room} = on(a, :start_child, [{Trees, unquote(how)}])
      Test.call(a, Process, :exit, [room, :kill])
      release_holder(a, a)
      await_whole(nodes)
    end
  end

  test "a moved tree waits for a worker that outlasts the shutdown", %{nodes: [a, b] = nodes} do
    Lab.set(a, :hold, [:stop])
    {:ok, room} = on(a, :start_child, [Supervisor.child_spec({Trees, :via}, shutdown: 10)])
    move = Task.async(fn -> Test.call(a, :holt_supervisor, :move, [Lab.Dynamic, room, b]) end)
    release_holder(a, b)
    {:ok, moved} = Task.await(move, 60_000)
    assert {^moved, _} = await_whole(nodes)
  end

  @tag :extended
  test "a worker gives way to a holder that stays", %{nodes: [a, b]} do
    # The holder was started inside a child that has ended, but without a link.
    {:ok, child} = on(a, :start_child, [{Lab.Worker, []}])
    start = [Lab.Worker, [terminate_ms: 0], [name: Trees.via(:worker)]]
    {:ok, holder} = Test.call(a, GenServer, :call, [child, {:apply, GenServer, :start, start}])
    :ok = on(a, :terminate_child, [child])
    Lab.await(fn -> whereis(b, :worker) == holder end)

    verdicts = trace_returns(b, {:holt_fate, :is_leaving, 2})
    {:ok, room} = on(b, :start_child, [{Trees, :via}])
    assert workers(room) == [:undefined]
    Lab.await(fn -> verdicts.() == [false] || verdicts.() end)
  end

  @tag :extended
  test "a duplicate leaves the name to its original during a move", %{nodes: [a, b] = nodes} do
    spec = %{id: 1, start: {Lab.Named, :start_via, [1]}}
    replicas(nodes, :suspend)
    duplicate = start_until(a, spec, 1)
    original = start_until(b, spec, 1)
    :ok = Test.call(b, GenServer, :call, [original, {:add, :kept}])

    # The duplicate's keeper learns of its loss only when the original is between two processes.
    %{keeper: keeper} = Test.call(a, :holt_lineage, :child_of, [duplicate])
    %{id: id} = Test.call(b, :holt_lineage, :child_of, [original])
    :ok = Test.call(a, :sys, :suspend, [keeper])
    replicas(nodes, :resume)
    Lab.await(fn -> Lab.alive(nodes) == [{1, original}] end)
    Lab.set(a, :hold, true)
    move = Task.async(fn -> Test.call(b, :holt_supervisor, :move, [Lab.Dynamic, original, a]) end)
    Lab.await(fn -> match?({:here, _, _}, Test.call(a, :holt_child, :read, [Lab.Dynamic, id])) end)

    verdicts = trace_returns(a, {:holt_dispute, :judge, 3})
    :ok = Test.call(a, :sys, :resume, [keeper])
    Lab.await(fn -> Enum.any?(verdicts.(), &match?({:taken, _}, &1)) end)
    Lab.set(a, :hold, false)
    {:ok, moved} = Task.await(move, 60_000)
    assert Test.call(a, GenServer, :call, [moved, :ops]) == %{kept: 1}
  end

  # Returns a room whose start is held before its worker.
  defp start_without_worker(node, how) do
    Lab.set(node, :hold, [:start])
    start_until(node, {Trees, how}, :room)
  end

  # Returns the holder of a name that a start takes. Its reply has to wait for the replicas.
  defp start_until(node, spec, key) do
    Test.call(node, :erlang, :spawn, [Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, spec]])
    Lab.await(fn -> whereis(node, key) != nil end)
    # The next registration gets a later timestamp, on any node.
    Process.sleep(5)
    whereis(node, key)
  end

  # Lets the worker on one node exit, once a start on the other waits for its name.
  defp release_holder(holding, starting) do
    Lab.await(fn -> Test.call(starting, Lab.Named, :waiting, []) == 1 end)
    Lab.set(holding, :hold, [])
  end

  # Waits until the only worker is that of the room, and all nodes find both.
  defp await_whole([node | _] = nodes) do
    names = &{whereis(&1, :room), whereis(&1, :worker)}

    Lab.await(fn ->
      with [{room, worker}] when is_pid(room) <- Enum.uniq(Enum.map(nodes, names)),
           [worker: ^worker] <- Lab.alive(nodes),
           do: workers(room) == [worker]
    end)

    names.(node)
  end

  defp workers(room),
    do: for({_, pid, _, _} <- Test.call(node(room), Supervisor, :which_children, [room]), do: pid)

  # Returns a function that lists what new processes have got from a function so far.
  defp trace_returns(node, {module, _, _} = function) do
    book = Lab.book(node)
    Test.call(node, Code, :ensure_loaded!, [module])

    1 =
      Test.call(node, :erlang, :trace_pattern, [function, [{:_, [], [{:return_trace}]}], [:local]])

    Test.call(node, :erlang, :trace, [:new_processes, true, [:call, tracer: book]])
    fn -> for {:trace, _, :return_from, ^function, result} <- Lab.notes(book), do: result end
  end

  defp replicas(nodes, action) do
    for node <- nodes,
        instance <- [Lab.Names, Lab.Dynamic],
        do: :ok = Test.call(node, :sys, action, [:holt_replica.process_name(instance)])
  end

  defp whereis(node, key), do: Test.call(node, GenServer, :whereis, [Trees.via(key)])

  defp on(node, function, arguments),
    do: Test.call(node, Holt.DynamicSupervisor, function, [Lab.Dynamic | arguments])
end

defmodule Holt.TreeNamesTest.Race do
  @moduledoc "The same conflicts in the order that chance gives them, between three copies."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Trees

  @tag :extended
  @tag timeout: 240_000
  test "trees that three nodes start at once each keep their worker" do
    children = [
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic, distribution: :local)
    ]

    nodes = Lab.ready(Lab.cluster(3, children: children).nodes, [Lab.Names, Lab.Dynamic])
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    numbers = Enum.to_list(1..1000)

    for batch <- Enum.chunk_every(numbers, 100) do
      arguments = for number <- batch, do: [Lab.Dynamic, Trees.numbered(number)]
      start = &Task.async(Lab, :all, [&1, {Holt.DynamicSupervisor, :start_child}, arguments])
      Task.await_many(Enum.map(nodes, start), :infinity)
    end

    count = fn -> Test.call(hd(nodes), Holt.DynamicSupervisor, :count_children, [Lab.Dynamic]) end
    Lab.await(fn -> match?(%{specs: 1000, active: 1000}, count.()) || count.() end, 180_000)
    assert Enum.sort(for {number, _pid} <- Lab.alive(nodes), do: number) == numbers
  end
end
