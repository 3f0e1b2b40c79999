# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHordePlanTest do
  # Runs the bridge's plan in a seeded simulation of three movers, one of which is killed.
  #
  # The two sides are lists of children. A side may fail over a child that the lost node has already
  # stopped, fail over a child twice, and lose one that not all nodes know yet. All steps interleave
  # at random.
  use ExUnit.Case, async: true

  alias Holt.FromHorde.Plan

  @sole Enum.to_list(1..9)
  @twins [:twin, :twin, :twin]

  for to <- [:holt, :horde] do
    test "on the way to #{to}, no child is lost and no sole child stays doubled" do
      for seed <- 1..300 do
        world = simulate(unquote(to), seed, :kill)
        ended = identities(world.target)
        assert {seed, world.source, world.notes} == {seed, [], %{}}
        assert {seed, (@sole ++ @twins) -- ended} == {seed, []}
        assert {seed, Enum.reject(ended -- @sole, &(&1 == :twin))} == {seed, []}
      end
    end

    test "on the way to #{to}, each child moves once if no node is lost" do
      for seed <- 1..30 do
        assert identities(simulate(unquote(to), seed, :no_kill).target) == @sole ++ @twins
      end
    end
  end

  test "a child that cannot start is kept and retried ever more slowly" do
    fail = &%{&1 | phase: Plan.after_start(&1, :holt, {:error, :down}, false, 0)}
    notes = note(1, true, mover(:a)) |> Stream.iterate(fail) |> Enum.slice(1..25)
    delays = for %{phase: {:failed, {:error, :down}, _, at}} <- notes, do: at
    assert Enum.take(delays, 6) == [200, 400, 800, 1_600, 3_200, 5_000]
    assert List.last(delays) == 5_000
  end

  test "a child is dropped if another process has its name, or if it keeps declining" do
    note = note(1, true, mover(:a))
    assert Plan.after_start(note, :holt, {:error, :taken}, true, 0) == :done
    assert {:failed, :ignore, 1, _} = Plan.after_start(note, :holt, :ignore, false, 0)

    assert Plan.after_start(%{note | phase: {:failed, :ignore, 4, 0}}, :holt, :ignore, false, 0) ==
             :done

    below = {:error, {:shutdown, {:failed_to_start_child, :id, {:already_started, self()}}}}
    assert Plan.holder(below) == self()
  end

  test "a child that Horde fails over a second time is a copy" do
    world = %{new(:holt) | source: [child(1, :a), child(1, :lost)], marks: %{1 => mover(:b)}}
    assert [{:move, %{node: :a}, :copy}] = Plan.moves(view(world, :a))
    assert [{:move, _, :sole}] = Plan.moves(view(%{world | source: [child(1, :a)]}, :a))
  end

  defp identities(children), do: Enum.sort(Enum.map(children, & &1.identity))

  # A pid of a node that does not exist.
  defp pid(node, number) do
    name = Atom.to_string(node)

    :erlang.binary_to_term(
      <<131, 88, 119, byte_size(name), name::binary, number::32, 0::32, 1::32>>
    )
  end

  defp mover(node), do: pid(node, 0)

  defp child(identity, node) do
    id = Process.get(:last_id, 0) + 1
    Process.put(:last_id, id)
    %{id: id, pid: pid(node, id), node: node, spec: %{}, identity: identity, state: :settled}
  end

  defp note(identity, sole?, owner) do
    %{spec: %{}, identity: identity, names: [], sole?: sole?, owner: owner, phase: :moving}
  end

  defp new(to) do
    %{to: to, now: 0, nodes: [:a, :b, :c], source: [], target: [], notes: %{}, marks: %{}}
    |> Map.merge(%{doubted: %{}, jobs: [], stopped: [], unreplicated: []})
  end

  defp simulate(to, seed, kill) do
    Process.put(:last_id, 0)
    :rand.seed(:exsss, seed)
    world = new(to)
    world = %{world | source: Enum.map(@sole ++ @twins, &child(&1, Enum.random(world.nodes)))}
    world = Enum.reduce(1..:rand.uniform(70), world, fn _, world -> step(world) end)
    finish(if(kill == :kill, do: kill(world), else: world), 5_000)
  end

  defp finish(%{source: [], jobs: [], notes: notes} = world, _) when notes == %{}, do: world
  defp finish(world, 0), do: world
  defp finish(world, steps), do: finish(step(world), steps - 1)

  defp step(world) do
    world = %{world | now: world.now + 100}

    case {:rand.uniform(8), world.jobs} do
      {1, _} -> %{world | stopped: Enum.drop(world.stopped, -1)}
      {2, _} -> %{world | unreplicated: Enum.drop(world.unreplicated, -1)}
      {n, jobs} when n == 3 or jobs == [] -> plan(world, Enum.random(world.nodes))
      {_, jobs} -> work(world, Enum.random(jobs))
    end
  end

  defp view(world, node) do
    known = fn asked ->
      for child <- world.target,
          child.node == asked or child.pid not in world.unreplicated,
          do: child.pid
    end

    Map.merge(Map.take(world, [:to, :now, :source, :notes, :target, :marks]), %{
      me: mover(node),
      movers: Enum.map(world.nodes, &mover/1),
      busy: for({^node, id, _} <- world.jobs, do: id),
      doubted: Map.get(world.doubted, node, %{}),
      known: Map.new(world.nodes, &{&1, known.(&1)})
    })
  end

  defp plan(world, node) do
    view = view(world, node)

    moves = Plan.moves(view)
    world = %{world | marks: Enum.into(Plan.to_mark(moves, view), world.marks, &{&1, view.me})}

    jobs =
      Enum.map(Plan.follow_ups(view) ++ moves, fn
        {:move, child, _kind} = move -> {node, child.id, move}
        {step, id, note} -> {node, id, {step, note}}
      end)

    %{world | jobs: world.jobs ++ jobs, doubted: Map.put(world.doubted, node, Plan.doubted(view))}
  end

  # Takes one step of a job, as Holt.FromHorde.Job does.
  defp work(world, {node, id, step} = job) do
    {world, next} = perform(step, id, mover(node), %{world | jobs: world.jobs -- [job]})
    %{world | jobs: world.jobs ++ for(step <- next, do: {node, id, step})}
  end

  defp perform({:move, child, kind}, id, me, world) do
    note = note(child.identity, kind != :twin, me)
    {put_in(world.notes[id], note), [{:stop, child, kind, note}]}
  end

  defp perform({:stop, child, kind, note}, _id, _me, world) do
    world = %{world | source: world.source -- [child], stopped: [child | world.stopped]}
    {world, [{if(kind == :copy, do: :give_up, else: :launch), note}]}
  end

  defp perform({:start, note}, id, me, world) do
    {put_in(world.notes[id], %{note | owner: me}), [{:launch, %{note | owner: me}}]}
  end

  defp perform({:launch, note}, _id, _me, world) do
    child = child(note.identity, Enum.random(world.nodes))
    unreplicated = if world.to == :horde, do: [child.pid | world.unreplicated], else: []
    world = %{world | target: [child | world.target], unreplicated: unreplicated}

    case Plan.after_start(note, world.to, {:ok, child.pid}, false, world.now) do
      :done -> {world, [{:delete, note}]}
      phase -> {world, [{:keep, %{note | phase: phase}}]}
    end
  end

  defp perform({:keep, note}, id, me, world), do: {put_in(world.notes[id], %{note | owner: me}), []}

  defp perform({:give_up, note}, id, _, world),
    do: {put_in(world.notes[id], %{note | owner: nil}), []}

  defp perform({:delete, _}, id, _, world), do: {%{world | notes: Map.delete(world.notes, id)}, []}

  defp kill(world) do
    victim = Enum.random(world.nodes)
    nodes = world.nodes -- [victim]
    fail_over = &if(&1.node == victim, do: child(&1.identity, Enum.random(nodes)), else: &1)
    twice = Enum.filter(world.source, &(world.marks[&1.identity] && :rand.uniform(2) == 1))
    copies = Enum.filter(world.stopped ++ twice, &(&1.node == victim))
    lost = Enum.filter(world.target, &(&1.node == victim and &1.pid in world.unreplicated))

    %{
      world
      | nodes: nodes,
        jobs: Enum.reject(world.jobs, &(elem(&1, 0) == victim)),
        source: Enum.map(world.source ++ copies, fail_over),
        target: Enum.map(world.target -- lost, fail_over)
    }
  end
end
