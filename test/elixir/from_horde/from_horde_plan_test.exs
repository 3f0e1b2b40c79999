# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHordePlanTest do
  # Runs the bridge's plan in a seeded simulation of three movers. All steps interleave at random.
  #
  # Children restart, end, and are taken down by the moves of others. Then a node is killed, or its
  # Horde crashes. A side may fail over a child that has already left it, and Horde may fail over a
  # child twice or not at all.
  use ExUnit.Case, async: true

  alias Holt.FromHorde.{Pace, Plan, Record, Recovery, Side, Switch, Witness}

  @sole Enum.to_list(1..9)
  @twins [:twin, :twin, :twin]

  for to <- [:holt, :horde] do
    for fault <- [:kill, :crash] do
      test "on the way to #{to}, a #{fault} loses no child and leaves no sole one doubled" do
        for seed <- 1..:holt_ct.extended(300, 60) do
          {wanted, running} = simulate(unquote(to), seed, unquote(fault))
          assert {seed, wanted -- running} == {seed, []}
          assert {seed, Enum.reject(running -- wanted, &(&1 == :twin))} == {seed, []}
        end
      end
    end

    test "on the way to #{to}, exactly the children that have not ended arrive" do
      for seed <- 1..:holt_ct.extended(100, 20) do
        {wanted, running} = simulate(unquote(to), seed, :none)
        assert {seed, running} == {seed, wanted}
      end
    end
  end

  test "a child that cannot start is kept and retried ever more slowly" do
    fail = &%{&1 | phase: Plan.after_start(&1, {:error, :down}, false, 0)}
    entries = entry() |> Stream.iterate(fail) |> Enum.slice(1..25)
    delays = for %{phase: {:failed, {:error, :down}, _, at}} <- entries, do: at
    assert Enum.take(delays, 6) == [200, 400, 800, 1_600, 3_200, 5_000]
    assert List.last(delays) == 5_000
  end

  test "a child is dropped if another process has its name, or if it keeps declining" do
    assert Plan.after_start(entry(), {:error, :taken}, true, 0) == :dropped
    assert {:failed, :ignore, 1, _} = Plan.after_start(entry(), :ignore, false, 0)
    declining = %{entry() | phase: {:failed, :ignore, 4, 0}}
    assert Plan.after_start(declining, :ignore, false, 0) == :dropped

    below = {:error, {:shutdown, {:failed_to_start_child, :id, {:already_started, self()}}}}
    assert Plan.holder(below) == self()
  end

  test "a child that Horde fails over a second time is a copy" do
    %{identity: identity} = own = child(:horde, 1, :a)
    world = %{add(new(:holt), own) | marks: %{identity => pid(:b, 0)}}
    kind = fn world -> for {:a, _, {:move, kind}} <- plan(world, :a).jobs, do: kind end
    assert kind.(add(world, child(:horde, 1, :lost))) == [:copy]
    assert kind.(world) == [:sole]
  end

  test "only an exit that a move may have caused brings a child back" do
    call = {:shutdown, {GenServer, :call, [:callee, :request, 5_000]}}
    judge = &Witness.judge(&1, %{restart: &2, successor?: true}, &3)
    assert judge.(call, :transient, false) == :hit
    assert judge.(:shutdown, :transient, true) == :hit
    assert judge.(:shutdown, :transient, false) == {:crashed, :shutdown}
    assert judge.(:normal, :transient, true) == :ended
    assert judge.({:shutdown, :idle}, :temporary, true) == :ended
    assert judge.(call, :temporary, true) == {:crashed, call}
    assert judge.(:noproc, :transient, true) == :hit
    assert Witness.judge(:noproc, %{restart: :transient, successor?: false}, true) == :unknown
  end

  test "a switch without a timeout waits as long as it makes progress" do
    wait = %{timeout: nil, least_left: 500, deadline: 60_000, ignored: []}
    deadline = &Switch.extend(&1, %{left: &2, unreachable: &3}, 50_000).deadline
    assert deadline.(wait, 499, []) == 110_000
    assert deadline.(wait, 500, []) == 60_000
    assert deadline.(wait, 300, [:silent]) == 60_000
    assert deadline.(%{wait | timeout: 60_000}, 499, []) == 60_000
  end

  test "the pace rises while Horde keeps up, and drops when a replica does not" do
    budgets = Enum.take(Stream.iterate(0, &Pace.next(&1, [0, 2, 9])), 20)
    assert budgets == Enum.sort(budgets) and Enum.take(budgets, -2) == [96, 96]
    assert Pace.next(96, [0, 10, 0]) == 1
    assert Pace.next(96, [0, :silent, 0]) == 1
  end

  # A pid of a node that does not exist.
  defp pid(node, number) do
    name = Atom.to_string(node)

    :erlang.binary_to_term(
      <<131, 88, 119, byte_size(name), name::binary, number::32, 0::32, 1::32>>
    )
  end

  defp number do
    Process.put(:last_number, Process.get(:last_number, 0) + 1)
    Process.get(:last_number)
  end

  defp spec(name), do: %{start: {Child, :start_link, [name]}}
  defp name(%{spec: %{start: {_, _, [name]}}}), do: name
  defp entry, do: Record.new_entry(spec(1), :horde, nil, nil)

  defp child(side, name, node) do
    %{identity: identity, spec: spec} = Record.new_entry(spec(name), side, nil, nil)
    child = %{key: {side, number()}, pid: pid(node, number()), node: node, process: :supervised}
    Map.merge(child, %{spec: spec, identity: identity})
  end

  defp add(world, child), do: put_in(world.children[child.key], child)
  defp remove(world, key), do: %{world | children: Map.delete(world.children, key)}

  defp new(to) do
    %{to: to, now: 0, movers: Map.new([:a, :b, :c], &{&1, pid(&1, 0)}), children: %{}, record: %{}}
    |> Map.merge(%{marks: %{}, matched: MapSet.new(), hit: MapSet.new(), doubted: %{}})
    |> Map.merge(%{jobs: [], stopped: [], wanted: @sole ++ @twins})
  end

  defp nodes(world), do: Map.keys(world.movers)

  # Returns the children that should run, and those that do once the movers have finished.
  defp simulate(to, seed, fault) do
    Process.put(:last_number, 0)
    :rand.seed(:exsss, seed)
    world = new(to)
    children = Enum.map(world.wanted, &child(Side.other(to), &1, Enum.random(nodes(world))))
    world = Enum.reduce(children, world, &add(&2, &1))
    world = Enum.reduce(nodes(world), world, &write(&2, &1, Plan.updates(view(&2, &1), :present)))
    world = Enum.reduce(1..:rand.uniform(70), world, fn _, world -> step(disturb(world)) end)
    world = finish(fault(world, fault, Enum.random(nodes(world))), 5_000)
    assert Enum.all?(Map.keys(world.children), &(elem(&1, 0) == to))
    {Enum.sort(world.wanted), Enum.sort(Enum.map(Map.values(world.children), &name/1))}
  end

  defp finish(world, steps) do
    assert steps > 0

    if world.jobs == [] and Enum.all?(nodes(world), &Plan.arrived?(view(world, &1))),
      do: world,
      else: finish(step(world), steps - 1)
  end

  defp step(world) do
    world = %{world | now: world.now + 50}

    case {:rand.uniform(8), world.jobs} do
      {1, _} -> %{world | stopped: Enum.drop(world.stopped, -1)}
      {n, jobs} when n in 2..4 or jobs == [] -> plan(world, Enum.random(nodes(world)))
      {_, jobs} -> work(world, Enum.random(jobs))
    end
  end

  # The witness knows only the processes that are in the record.
  defp disturb(world) do
    watched =
      for {key, child} <- world.children,
          match?(%{phase: :runs}, world.record[key]) and world.record[key].pid == child.pid,
          do: child

    case {:rand.uniform(30), watched != [] && Enum.random(watched)} do
      {1, %{} = child} -> add(world, %{child | pid: pid(child.node, number())})
      {2, %{} = child} -> %{remove(world, child.key) | hit: MapSet.put(world.hit, child.pid)}
      {3, %{} = child} -> finish_child(world, child)
      _other -> world
    end
  end

  defp finish_child(world, child) do
    world = %{remove(world, child.key) | wanted: world.wanted -- [name(child)]}
    %{world | record: Map.delete(world.record, child.key)}
  end

  defp view(world, node) do
    Map.merge(Map.take(world, [:to, :now, :children, :record, :marks, :matched, :hit]), %{
      me: world.movers[node],
      movers: Map.values(world.movers),
      busy: for({^node, key, _} <- world.jobs, do: key),
      doubted: Map.get(world.doubted, node, %{})
    })
  end

  defp write(world, node, writes) do
    Map.merge(world, Map.take(Plan.apply_writes(view(world, node), writes), [:record, :matched]))
  end

  defp plan(world, node) do
    world = write(world, node, Plan.updates(view(world, node), :found))
    {writes, recoveries} = Recovery.steps(view(world, node))
    world = write(world, node, writes)
    view = view(world, node)
    planned = recoveries ++ Plan.jobs(view)

    %{
      world
      | marks: Enum.into(Plan.to_mark(planned, view), world.marks, &{&1, view.me}),
        jobs: world.jobs ++ for({step, key, more} <- planned, do: {node, key, {step, more}}),
        doubted: Map.put(world.doubted, node, Recovery.doubted(view))
    }
  end

  # Takes one step of a job, as Holt.FromHorde.Job does.
  defp work(world, {node, key, step} = job) do
    world = %{world | jobs: world.jobs -- [job]}
    {world, next} = perform(step, key, world.record[key], world.movers[node], world)
    %{world | jobs: world.jobs ++ for(step <- next, do: {node, key, step})}
  end

  defp perform({:move, kind}, key, %{owner: me, phase: :runs} = entry, me, world) do
    moving = %{entry | phase: :moving, sole?: kind != :twin}

    case world.children[key] do
      nil ->
        {world, []}

      child ->
        world = %{remove(world, key) | stopped: [child | world.stopped]}

        if kind == :copy,
          do: {put_in(world.record[key], Plan.orphan(moving)), []},
          else: {put_in(world.record[key], moving), [{:launch, moving}]}
    end
  end

  defp perform({:start, entry}, key, entry, me, world) do
    claimed = %{entry | owner: me, phase: :moving}
    {put_in(world.record[key], claimed), [{:launch, claimed}]}
  end

  defp perform({:launch, entry}, _key, _entry, _me, world) do
    child = child(world.to, name(entry), Enum.random(nodes(world)))

    landed =
      Plan.landed(
        %{entry | starts: entry.starts + 1},
        world.to,
        child.pid,
        Map.values(world.movers)
      )

    {add(world, child), [{:land, landed}]}
  end

  defp perform({:land, entry}, key, _entry, _me, world) do
    {%{world | record: Map.put(Map.delete(world.record, key), {:landed, entry.pid}, entry)}, []}
  end

  defp perform({:end, entry}, key, entry, _me, world),
    do: {%{world | record: Map.delete(world.record, key)}, []}

  defp perform(_outdated, _key, _entry, _me, world), do: {world, []}

  defp fault(world, :none, _victim), do: world

  defp fault(world, fault, victim) do
    movers =
      if fault == :kill,
        do: Map.delete(world.movers, victim),
        else: Map.put(world.movers, victim, pid(victim, number()))

    affected? = &(&1.node == victim and (fault == :kill or elem(&1.key, 0) == :horde))
    down = Enum.filter(Map.values(world.children), affected?)
    copies = Enum.filter(world.stopped, &(affected?.(&1) and name(&1) in world.wanted))
    world = Enum.reduce(down, %{world | movers: movers}, &remove(&2, &1.key))
    world = %{world | jobs: Enum.reject(world.jobs, &(elem(&1, 0) == victim))}
    Enum.reduce(down ++ copies, world, &fail_over/2)
  end

  defp fail_over(%{key: {:holt, _}} = child, world),
    do: add(world, %{child(:holt, name(child), Enum.random(nodes(world))) | key: child.key})

  defp fail_over(child, world) do
    most = if world.to == :holt and world.marks[child.identity], do: 2, else: 1

    Enum.reduce(1..Enum.random(0..most)//1, world, fn _, world ->
      add(world, child(:horde, name(child), Enum.random(nodes(world))))
    end)
  end
end
