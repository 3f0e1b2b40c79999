# SPDX-License-Identifier: Apache-2.0
defmodule Holt.CombinationTest do
  @moduledoc """
  Each seed draws a worker, a trait, an instance, an event and a size. The oracle is the documented
  guarantees. Seeds that have drawn the same event go through it together, on the same nodes.

  `SEED` is the first seed, and `COMBINATIONS` their number.
  """
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Population

  @together 8
  @graceful [:join, :drain, :sigterm, :freeze, :new_code, :slow_boot, :broken_node]
  @supervisors [:holt_default, Lab.Own, Lab.Unique, Lab.Dynamic]

  @tag timeout: :infinity
  test "the guarantees hold for each combination" do
    [first, count] =
      for {name, default} <- [{"SEED", "1"}, {"COMBINATIONS", "36"}],
          do: String.to_integer(System.get_env(name, default))

    plans = Enum.map(first..(first + count - 1), &Population.draw/1)
    by_event = plans |> Enum.group_by(& &1.event) |> Map.values()

    rounds =
      by_event |> Enum.flat_map(&Enum.chunk_every(&1, @together)) |> Enum.sort_by(&hd(&1).seed)

    quiet = [~c"-kernel", ~c"logger_level", ~c"critical"]
    cluster = Lab.cluster(3, children: Lab.tree(), args: quiet)
    Enum.reduce(rounds, cluster.nodes, &play(&1, cluster, &2))
    IO.puts("\n#{count} combinations from seed #{first} hold")
  rescue
    error in ExUnit.AssertionError ->
      IO.puts(Exception.format(:error, error, __STACKTRACE__))
      :holt_ct_watch.violation(error.message)
  end

  defp play([%{event: event} | _] = plans, cluster, nodes) do
    [front | _] = nodes = nodes |> resize(event, cluster) |> Lab.ready(Lab.instances())
    Enum.each(nodes, &load(&1, plans))
    for plan <- plans, do: assert(Enum.all?(each(front, :start, plan), &match?({:ok, _}, &1)))
    before = at_rest(nodes, plans)

    clients =
      for plan <- plans, do: Lab.client(front, Population.keys(plan), {Population, :work, [plan]})

    disturb = fn -> for plan <- plans, do: Test.call(front, Population, :disturb, [plan]) end
    {left, more} = happen(event, nodes, cluster, plans, disturb)
    at_rest(left, plans)
    results = Enum.map(clients, &Lab.results/1)
    now = at_rest(left, plans)

    for {plan, results} <- Enum.zip(plans, results) do
      calm = if plan.trait == :crashing, do: &(rem(elem(&1, 1), 3) != 1), else: & &1
      keys = Enum.filter(Population.keys(plan), calm)
      results = for {key, _, _} = result <- results ++ more, key in keys, do: result
      check(plan, keys, results, Map.take(before, keys), Map.take(now, keys), left)
    end

    for plan <- plans, do: Lab.await(fn -> stop(front, plan) end)
    Lab.await(fn -> Lab.alive(left) == [] || Lab.alive(left) end)
    left
  end

  # A child may be moving while it is looked up.
  defp stop(front, plan) do
    each(front, :stop, plan)

    Enum.all?(
      Test.call(front, Population, :find, [plan]),
      &(elem(&1, 1) in [nil, :none, :undefined])
    )
  end

  defp check(plan, keys, results, before, now, [front | _] = nodes) do
    moved = for key <- keys, before[key] != now[key], do: key
    failed = for {_, _, result} = one <- results, result not in [:ok, {:cast, :ok}], do: one
    holds = &assert(&1, "#{&2}: #{inspect(&3, limit: 8)} in #{inspect(plan)}")

    if plan.event in @graceful, do: holds.(failed == [], "calls failed", failed)
    if plan.event in [:freeze, :new_code], do: holds.(moved == [], "children moved", moved)

    if plan.event == :sigkill do
      bystanders = Enum.filter(moved, &(node(before[&1]) in nodes))
      holds.(bystanders == [], "children of survivors moved", bystanders)
    end

    if plan.event in [:join, :slow_boot, :broken_node] and not Population.aware?(plan) do
      most = if Population.handoff?(plan) and Population.counts?(plan), do: length(nodes), else: 0
      holds.(length(moved) <= most, "unaware children moved", moved)
    end

    if Population.counts?(plan) do
      hands_over = Population.aware?(plan) and Population.handoff?(plan) and plan.event != :sigkill
      kept = if hands_over, do: keys, else: keys -- moved
      kept = if plan.event == :netsplit and not hands_over, do: [], else: kept
      sure = if plan.event in @graceful, do: [:ok, {:cast, :ok}], else: [:ok]
      done = for {key, op, result} <- results, result in sure, do: {key, op}
      done = Enum.group_by(done, &elem(&1, 0), &elem(&1, 1))
      Lab.await(fn -> with [] <- not_once(front, plan, kept, done), do: true end)
    end
  end

  defp not_once(front, plan, keys, done) do
    states = Lab.all(front, {Population, :call}, for(key <- keys, do: [key, :ops, plan]))

    for {key, ops} <- Enum.zip(keys, states),
        op <- done[key] || [],
        not is_map(ops) or ops[op] != 1,
        do: {plan, key, op}
  end

  # Returns the nodes that are left, and the results of requests that the event has made itself.
  defp happen(:drain, nodes, _cluster, _plans, disturb) do
    victim = Enum.at(nodes, 1)
    disturb.()
    for name <- @supervisors, do: :ok = Test.call(victim, Holt.Supervisor, :drain, [name, []])
    assert Lab.alive([victim]) == []
    for name <- @supervisors, do: Test.call(victim, Holt.Cluster, :attributes, [name, [weight: 1]])
    {nodes, []}
  end

  defp happen(event, [front, victim | rest], _cluster, _plans, disturb)
       when event in [:sigterm, :sigkill] do
    disturb.()
    :ok = if event == :sigterm, do: Test.shutdown(victim), else: Test.kill(victim)
    {[front | rest], []}
  end

  defp happen(:freeze, [_, victim | _] = nodes, _cluster, _plans, disturb) do
    disturb.()
    :ok = Test.freeze(victim)
    Process.sleep(1500)
    :ok = Test.thaw(victim)
    {nodes, []}
  end

  defp happen(:netsplit, [_, victim | _] = nodes, _cluster, plans, disturb) do
    :ok = Test.partition([victim], nodes -- [victim])
    for side <- [[victim], nodes -- [victim]], do: at_rest(side, plans)

    results =
      for plan <- plans, Population.counts?(plan) do
        keys = Population.keys(plan)
        replies = Lab.all(victim, {Population, :work}, for(key <- keys, do: [key, -1, plan]))
        for {key, reply} <- Enum.zip(keys, replies), do: {key, -1, reply}
      end

    disturb.()
    :ok = Test.heal()
    {nodes, Enum.concat(results)}
  end

  # The other events add a node.
  defp happen(event, nodes, cluster, plans, disturb) do
    new =
      Test.add_node(cluster,
        connect: false,
        children: if(event == :slow_boot, do: [], else: Lab.tree())
      )

    if event != :new_code, do: load(new, plans)
    Lab.set(new, :broken, event == :broken_node)
    disturb.()
    for node <- nodes, do: true = Test.call(new, Node, :connect, [node])
    all = Lab.ready(nodes ++ [new])
    at_rest(all, plans)
    if event == :slow_boot, do: Test.call(new, Lab.Boot, :start, [Lab.tree()])
    Lab.ready(all, Lab.instances())
    if event == :join, do: await_share(all, plans)
    at_rest(all, plans)
    Lab.set(new, :broken, false)
    {all, []}
  end

  defp await_share([front | _], plans) do
    for plan <- plans, Population.aware?(plan), Population.handoff?(plan) do
      Lab.await(fn ->
        {:ok, steps} = Test.call(front, Holt.Supervisor, :rebalance, [plan.instance, :plan])

        with [] <- Enum.filter(steps, &match?({{seed, _}, _, _} when seed == plan.seed, &1)),
             do: true
      end)
    end
  end

  # An event that removes a node finds four, and one that adds a node finds three.
  defp resize([_, _, _] = nodes, event, cluster) when event in [:sigterm, :sigkill],
    do: nodes ++ [Test.add_node(cluster)]

  defp resize([front, oldest, c, d], event, _cluster)
       when event in [:join, :new_code, :slow_boot, :broken_node],
       do: Test.shutdown(oldest) && [front, c, d]

  defp resize(nodes, _event, _cluster), do: nodes

  defp load(node, plans) do
    for plan <- plans do
      arguments = [Population.module(plan), ~c"lab", Population.load(plan)]
      {:module, _} = Test.call(node, :code, :load_binary, arguments)
    end
  end

  defp each(node, function, plan),
    do: Lab.all(node, {Population, function}, for(key <- Population.keys(plan), do: [key, plan]))

  # Each child runs once, and every node that has its instance finds it.
  defp at_rest(nodes, plans) do
    booted = Enum.filter(nodes, &Test.call(&1, Process, :whereis, [Lab.Dynamic]))

    Lab.await(fn ->
      alive = Enum.sort(Lab.alive(nodes))

      views =
        for node <- booted,
            do: Enum.sort(Enum.flat_map(plans, &Test.call(node, Population, :find, [&1])))

      wrong = Enum.flat_map(views, &((&1 -- alive) ++ (alive -- &1)))
      seeds = for {{seed, _}, _} <- wrong, do: seed
      wrong == [] || {Enum.filter(plans, &(&1.seed in seeds)), Enum.uniq(wrong)}
    end)

    Map.new(Lab.alive(nodes))
  end
end
