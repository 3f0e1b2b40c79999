# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HordeCompatTest do
  @moduledoc "What Horde's users expect of `compat: :horde`, on real nodes and without Horde."
  use ExUnit.Case
  alias Holt.Test

  @hour 3_600_000
  @supervisors [
    {Holt.DynamicSupervisor, Lab.Dynamic},
    {Holt.Supervisor, Lab.Unique}
  ]

  setup_all do
    backoff = %{initial: @hour, max: @hour, factor: 1}
    common = [compat: :horde, members: :auto, settle_ms: 1, backoff: backoff]

    tree = [
      {Holt.Registry, name: Lab.Names, members: :auto},
      {Holt.DynamicSupervisor, [name: Lab.Dynamic] ++ common},
      {Holt.DynamicSupervisor, [name: Strict, max_restarts: 0, quarantine_ms: :infinity] ++ common},
      {Holt.Supervisor, [name: Lab.Unique] ++ common}
    ]

    env = [holt: [compat: :horde]]
    %{nodes: nodes} = Test.start_cluster(2, children: tree, env: env)
    Lab.ready(nodes, [Lab.Names, Lab.Dynamic, Strict, Lab.Unique])
    %{nodes: nodes}
  end

  test "a start restarts a child in backoff or quarantine", %{nodes: nodes} do
    for supervisor <- [{Holt.DynamicSupervisor, Strict} | @supervisors], node <- nodes do
      key = {:crashes, supervisor, node}
      {:ok, _} = start(node, supervisor, spec(key))
      crash(nodes, supervisor, key)

      assert {:error, {:already_started, pid}} = start(node, supervisor, spec(key))
      assert whereis(node, key) == pid
      assert for({^key, pid} <- Lab.alive(nodes), do: pid) == [pid]
    end
  end

  test "a start that answers a taken name with :ignore restarts it too", %{nodes: nodes} do
    for node <- nodes, key = {:ignores, node} do
      spec = {Lab.Worker, key: key, name: via(key)}
      {:ok, _} = start(node, hd(@supervisors), spec)
      crash(nodes, hd(@supervisors), key)

      assert start(node, hd(@supervisors), spec) == :ignore
      assert is_pid(whereis(node, key))
    end
  end

  test "concurrent starts share one attempt, and its error or its process", %{nodes: nodes} do
    for {_module, name} = supervisor <- @supervisors, key = {:fails, name} do
      {:ok, pid} = start(hd(nodes), supervisor, spec(key, in_init: {Lab.Ported, :ask_judge, []}))
      crash(nodes, supervisor, key)
      {owner, keeper} = {node(pid), keeper(node(pid), name, key)}
      judge = Lab.book(owner)
      Lab.set(owner, :judge, judge)

      # The keeper is held until all requests have reached it.
      start_all = fn ->
        :ok = Test.call(owner, :sys, :suspend, [keeper])
        spec = spec(key, in_init: {Lab.Ported, :ask_judge, []})

        tasks =
          for node <- nodes, _ <- 1..5, do: Task.async(fn -> start(node, supervisor, spec) end)

        Lab.await(fn -> Enum.count(Lab.notes(keeper), &(elem(&1, 0) == :"$gen_call")) == 10 end)
        :ok = Test.call(owner, :sys, :resume, [keeper])
        Enum.uniq(Task.await_many(tasks, :infinity))
      end

      # Each attempt fails with a reason of its own.
      assert [{:error, {:shutdown, {:attempt, _}}}] = start_all.()

      # A restart begins the count anew, so the next attempt has no backoff.
      Lab.await(fn -> length(Lab.notes(judge)) == 2 end)
      await_down(nodes, name, key)
      Lab.set(owner, :judge, nil)
      assert [{:error, {:already_started, pid}}] = start_all.()
      assert whereis(owner, key) == pid
    end
  end

  test "an instance without members joins its peers, and says so once", %{nodes: [a, b] = nodes} do
    books = for node <- nodes, book = Lab.book(node), Lab.record_logs(node, book), do: book
    instances = [{Plain, []}, {Auto, [members: :auto]}, {Single, [members: []]}]
    for node <- nodes, {name, options} <- instances, do: add(node, name, options)
    for node <- nodes, name <- [Plain, Auto], do: Lab.await(fn -> members(node, name) == nodes end)
    assert members(a, Single) == [a]

    # The child outlasts its member, which then joins a second time.
    {:ok, pid} = start(a, {Holt.DynamicSupervisor, Plain}, spec(:plain))
    [other] = nodes -- [node(pid)]
    :ok = Test.call(node(pid), :supervisor, :terminate_child, [:kernel_safe_sup, Plain])
    Lab.await(fn -> List.keymember?(Lab.alive([other]), :plain, 0) end)
    {:ok, _} = Test.call(node(pid), :supervisor, :restart_child, [:kernel_safe_sup, Plain])
    Lab.await(fn -> members(a, Plain) == nodes and members(b, Plain) == nodes end)

    book = Enum.find(books, &(node(&1) == other))
    warnings = for {:log, _, text} <- Lab.notes(book), text =~ "no option members", do: text
    assert [warning] = warnings
    assert warning =~ ~r/Plain has joined #{node(pid)}.*members(:| =>) \[\]/
  end

  test "an instance without members works until a list includes it", %{nodes: [a, b] = nodes} do
    add(a, Listed, [])
    :ok = Test.call(a, Holt.Cluster, :set_members, [Listed, [a]])
    add(b, Listed, [])
    Lab.await(fn -> {:ok, [{Listed, b}]} == list(b, Listed) end)
    Lab.await(fn -> Test.call(b, Holt.Cluster, :ready?, []) end)

    assert {:ok, pid} = start(b, {Holt.DynamicSupervisor, Listed}, spec(:early))
    assert node(pid) == b
    :ok = Test.call(b, Holt.Cluster, :set_members, [Listed, nodes])
    Lab.await(fn -> listed(a, Listed, :early)[:pid] == pid end)
  end

  defp add(node, name, options) do
    spec = Holt.DynamicSupervisor.child_spec([name: name] ++ options)
    {:ok, _} = Test.call(node, :supervisor, :start_child, [:kernel_safe_sup, spec])
  end

  defp list(node, name) do
    with {:ok, members} <- Test.call(node, :holt_members, :load, [name]),
         do: {:ok, :holt_members.list(members)}
  end

  defp members(node, name), do: Keyword.values(Test.call(node, Holt.Cluster, :members, [name]))

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}
  defp whereis(node, key), do: Test.call(node, GenServer, :whereis, [via(key)])

  defp spec(key, more \\ []) do
    %{id: key, start: {GenServer, :start_link, [Lab.Worker, [key: key] ++ more, [name: via(key)]]}}
  end

  defp start(node, {module, name}, spec), do: Test.call(node, module, :start_child, [name, spec])

  defp listed(node, name, key) do
    children = Test.call(node, :holt_supervisor, :list_children, [name])
    Enum.find(children, &(inspect(&1.start, limit: :infinity) =~ inspect(key)))
  end

  defp keeper(node, name, key) do
    {:ok, keeper} = Test.call(node, :holt_keepers, :find, [name, listed(node, name, key).id])
    keeper
  end

  # The second crash begins a backoff.
  defp crash([node | _] = nodes, {_module, name}, key) do
    Enum.reduce(1..if(name == Strict, do: 1, else: 2), nil, fn _, former ->
      new? = &(is_pid(&1) and &1 != former)
      Lab.await(fn -> new?.(listed(node, name, key)[:pid]) end)
      %{pid: pid} = listed(node, name, key)
      Test.call(node, Process, :exit, [pid, :kill]) && pid
    end)

    await_down(nodes, name, key)
  end

  defp await_down(nodes, name, key) do
    for node <- nodes do
      Lab.await(fn ->
        listed(node, name, key)[:state] in [:restarting, :quarantined] and whereis(node, key) == nil
      end)
    end
  end
end
