# SPDX-License-Identifier: Apache-2.0
defmodule Holt.CombinationTest do
  @moduledoc """
  Each seed draws a worker, a trait, an instance, an event, a size and a few odd children among the
  healthy ones. Callers call, find or start, terminate and list throughout the event. The oracle is
  the documented guarantees, which hold for a healthy child whatever its neighbours do. Seeds that
  have drawn the same event go through it together, on the same nodes.

  `SEED` is the first seed, and `COMBINATIONS` their number. `SEEDS` lists them instead.
  """
  use ExUnit.Case
  alias Holt.Test
  alias Lab.{Callers, Population}

  @together 8
  @supervisors [:holt_default, Lab.Own, Lab.Unique, Lab.Dynamic]
  # A node that is blamed for a failed start is avoided for 30 s, so moves have less time than that.
  @move_ms 25_000

  @tag timeout: :infinity
  test "the guarantees hold for each combination" do
    seeds = seeds()
    by_event = seeds |> Enum.map(&Population.draw/1) |> Enum.group_by(& &1.event) |> Map.values()

    rounds =
      by_event |> Enum.flat_map(&Enum.chunk_every(&1, @together)) |> Enum.sort_by(&hd(&1).seed)

    cluster = Lab.cluster(3, children: Lab.tree())
    Enum.reduce(rounds, cluster.nodes, &play_or_report(&1, cluster, &2))
    IO.puts("\n#{length(seeds)} combinations from seed #{hd(seeds)} hold")
  end

  defp seeds do
    case System.get_env("SEEDS", "") do
      "" ->
        first = String.to_integer(System.get_env("SEED", "1"))
        count = String.to_integer(System.get_env("COMBINATIONS", :holt_ct.extended("36", "12")))
        Enum.to_list(first..(first + count - 1))

      list ->
        list |> String.split(",") |> Enum.map(&String.to_integer/1)
    end
  end

  defp play_or_report([%{event: event} | _] = plans, cluster, nodes) do
    seeds = Enum.map_join(plans, ",", & &1.seed)

    try do
      {us, left} = :timer.tc(fn -> play(plans, cluster, nodes) end)
      IO.puts("#{event}: #{seeds} (#{div(us, 1000)} ms)")
      left
    catch
      kind, error ->
        replay = "replay: make test ONLY=combination_test SEEDS=#{seeds}"
        Enum.each(plans, &IO.puts(inspect(&1)))
        IO.puts(Exception.format(kind, error, __STACKTRACE__) <> replay)

        case error do
          %ExUnit.AssertionError{} -> :holt_ct_watch.violation({replay, error.message})
          _ -> :erlang.raise(kind, error, __STACKTRACE__)
        end
    end
  end

  defp play([%{event: event} | _] = plans, cluster, nodes) do
    [front | _] = nodes = nodes |> resize(event, cluster) |> Lab.ready(Lab.instances())
    Enum.each(nodes, &load(&1, plans))
    Enum.each(nodes, &prepare(&1, rows_deleted: false))
    assert Enum.reject(each(front, :start, plans), &match?({:ok, _}, &1)) == []
    before = at_rest(nodes, plans)
    Enum.each(nodes, &Lab.set(&1, :rows_deleted, true))
    bad_ids = Enum.flat_map(plans, &Test.call(front, Population, :spoil, [&1]))
    Enum.each(plans, &Test.call(front, Population, :link, [&1]))

    clients =
      for plan <- plans, do: Lab.client(front, Population.keys(plan), {Population, :work, [plan]})

    callers = for plan <- plans, do: Test.call(front, Callers, :start, [plan])
    disturb = fn -> for plan <- plans, do: Test.call(front, Population, :disturb, [plan]) end
    {left, more} = happen(event, nodes, cluster, plans, disturb)
    at_rest(left, plans)
    results = Enum.map(clients, &Lab.results/1)
    complaints = Enum.flat_map(callers, &Test.call(front, Callers, :stop, [&1]))
    assert complaints == [], "callers got wrong answers: #{inspect(complaints, limit: 30)}"
    now = at_rest(left, plans)

    for {plan, results} <- Enum.zip(plans, results) do
      keys = Population.calm_keys(plan)
      results = for {key, _, _} = result <- results ++ more, key in keys, do: result
      check(plan, keys, results, Map.take(before, keys), Map.take(now, keys), left)
    end

    await_only(left, plans, &Population.all_keys/1)
    :ok = :holt_ct_rest.check_clusters()
    findings = :holt_ct_rest.take_findings()
    assert findings == [], "holt is not at rest: #{inspect(findings)}"

    for id <- bad_ids, do: Test.call(front, :holt_supervisor, :terminate_child, [Lab.Dynamic, id])
    Lab.await(fn -> stop(front, plans) end)
    await_only(left, plans, fn _plan -> [] end)
    left
  end

  # A child may be moving while it is looked up.
  defp stop(front, plans) do
    each(front, :stop, plans)
    with [] <- Enum.filter(plans, &(Test.call(front, Population, :listed, [&1]) > 0)), do: true
  end

  # Every node lists one child for each of these keys, and nothing else runs. So no child was lost
  # or doubled, and none has returned after its termination.
  defp await_only(nodes, plans, keys_of) do
    keys = MapSet.new(Enum.flat_map(plans, keys_of))

    Lab.await(
      fn ->
        strays = for {key, _} = child <- Lab.alive(nodes), key not in keys, do: child

        counts =
          for plan <- plans,
              node <- nodes,
              listed = Test.call(node, Population, :listed, [plan]),
              listed != length(keys_of.(plan)),
              do: [seed: plan.seed, listed: listed, expected: length(keys_of.(plan))]

        with [] <- strays ++ Enum.uniq(counts), do: true
      end,
      @move_ms
    )
  end

  defp check(plan, keys, results, before, now, [front | _] = nodes) do
    moved = for key <- keys, before[key] != now[key], do: key
    failed = for {_, _, result} = one <- results, result not in [:ok, {:cast, :ok}], do: one
    holds = &assert(&1, "#{&2}: #{inspect(&3, limit: 8)} in #{inspect(plan)}")

    if Population.graceful?(plan), do: holds.(failed == [], "calls failed", failed)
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
      sure = if Population.graceful?(plan), do: [:ok, {:cast, :ok}], else: [:ok]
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
  defp happen(:drain, nodes, _cluster, plans, disturb) do
    victim = Enum.at(nodes, 1)
    disturb.()
    # A child that can start nowhere else may stay, so its supervisor's drain need not return.
    mixed = Enum.uniq(for plan <- plans, :bad in plan.oddities, do: plan.instance)
    for name <- mixed, do: Test.call(victim, Holt.Supervisor, :drain, [name, [timeout: 0]])

    for name <- @supervisors -- mixed,
        do: assert(Test.call(victim, Holt.Supervisor, :drain, [name, [timeout: @move_ms]]) == :ok)

    staying = fn -> Enum.reject(Lab.alive([victim]), &(Population.kind(elem(&1, 0)) == :bad)) end
    Lab.await(fn -> staying.() == [] || {:not_drained, staying.()} end, @move_ms)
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
    prepare(new, rows_deleted: true)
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
      keys = Population.keys(plan)

      Lab.await(
        fn ->
          {:ok, steps} = Test.call(front, Holt.Supervisor, :rebalance, [plan.instance, :plan])
          due = Enum.filter(steps, &(elem(&1, 0) in keys))
          due == [] || {:not_moved, due}
        end,
        @move_ms
      )
    end
  end

  # An event that removes a node finds four, and one that adds a node finds three.
  defp resize([_, _, _] = nodes, event, cluster) when event in [:sigterm, :sigkill],
    do: nodes ++ [Test.add_node(cluster)]

  defp resize([front, oldest, c, d], event, _cluster)
       when event in [:join, :new_code, :slow_boot, :broken_node],
       do: Test.shutdown(oldest) && [front, c, d]

  defp resize(nodes, _event, _cluster), do: nodes

  # Children crash on purpose, and their reports would bury a failure.
  defp prepare(node, rows_deleted: deleted) do
    :ok = Test.call(node, :logger, :set_primary_config, [:level, :critical])
    Lab.set(node, :rows_deleted, deleted)
  end

  defp load(node, plans) do
    for plan <- plans do
      arguments = [Population.module(plan), ~c"lab", Population.load(plan)]
      {:module, _} = Test.call(node, :code, :load_binary, arguments)
    end
  end

  defp each(node, function, plans) do
    arguments = for plan <- plans, key <- Population.all_keys(plan), do: [key, plan]
    Lab.all(node, {Population, function}, arguments)
  end

  # Each child that can run does so once, and every node that has its instance finds it.
  defp at_rest(nodes, plans) do
    booted = Enum.filter(nodes, &Test.call(&1, Process, :whereis, [Lab.Dynamic]))
    find = &Test.call(&1, Population, :find, [&2, Population.running_keys(&2)])

    Lab.await(
      fn ->
        alive = Enum.reject(Lab.alive(nodes), &(Population.kind(elem(&1, 0)) in [:bad, :brief]))
        views = for node <- booted, do: Enum.flat_map(plans, &find.(node, &1))
        wrong = Enum.flat_map(views, &((&1 -- alive) ++ (alive -- &1)))
        wrong == [] || {:not_running_once, Enum.uniq(wrong)}
      end,
      @move_ms
    )

    Map.new(Lab.alive(nodes))
  end
end
