# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FeatureDeployTest do
  @moduledoc "A deploy from an earlier release that turns the newer features of entities on."
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Growing

  @release :holt_ct_release.previous()
  @old :holt_ct_release.args(@release)
  @held [:held | Enum.to_list(11..29)]
  @hour :timer.hours(1)

  @moduletag timeout: 300_000
  @moduletag skip: :holt_ct_release.missing(@release)

  test "no state, cast or alarm is lost in the migration, the deploy and its rollback" do
    db = :holt_ct_postgres.start()
    on_exit(fn -> :holt_ct_postgres.stop(db) end)
    children = [:holt_ct_postgres.pool(db), Growing.child_spec(Lab.Changes.store(), version([]))]
    cluster = Lab.cluster(2, children: children, args: @old)
    [_, old] = nodes = Lab.ready(cluster.nodes, [Growing])
    client = Lab.client(old, Enum.to_list(1..8), {Growing, :add, [300]})
    [upgrade] = Holt.Store.Postgres.schema(from: 1, version: 2)
    {:ok, []} = :holt_ct_postgres.sql(db, upgrade)

    # An old node reaches the entities that have named alarms.
    {[^old, new] = nodes, first} = replace(cluster, nodes, [])
    forward = Lab.results(client) ++ first
    {[^new, _] = nodes, second} = replace(cluster, nodes, [])
    assert failures(forward ++ second) == []

    # These have a named alarm throughout the rollback, and the first also a stored cast.
    for id <- @held, do: :ok = Test.call(new, Growing, :add, [id, 1, @hour])
    {[_, old] = nodes, third} = replace(cluster, nodes, @old)
    {nodes, fourth} = replace(cluster, nodes, @old)
    assert Test.call(old, Growing, :add, [:held, 2, 300]) == :ok
    for node <- nodes, do: Test.call(node, :persistent_term, :put, [Growing, true])
    Lab.await(fn -> unsent(db, :held) == [] end)

    # Some of these entities begin on the old node.
    {[old, new], fifth} = replace(cluster, nodes, [])
    fired = Lab.all(new, {:holt_entity, :fire_alarm}, for(id <- @held, do: [Growing, id, 1]))
    assert Enum.uniq(fired) == [:ok]
    assert failures(third ++ fourth ++ fifth) == []

    assert Test.call(new, :holt_entity, :reindex, [Growing]) == {:error, {:older_members, [old]}}
    :ok = Test.shutdown(old)

    held = [{:held, 2, :ok} | for(id <- @held, do: {id, 1, :ok})]
    results = Enum.concat([held, forward, second, third, fourth, fifth])
    audit(new, for({id, op, :ok} <- results, do: {id, op}))
  end

  for {from, to} <- [new: :new, new: :old, old: :new] do
    @tag :extended
    test "a stopping #{from} node passes its casts to a #{to} one with their context" do
      args = %{old: @old, new: []}
      children = [Growing.child_spec(:holt_store_map, @release)]
      cluster = Lab.cluster(1, children: children, args: args[unquote(to)])
      nodes = cluster.nodes ++ [add_node(cluster, args[unquote(from)])]
      [stays, stops] = Lab.ready(nodes, [Growing])
      {id, pid} = Test.call(stays, Growing, :suspended_here, [])
      :ok = Test.call(stops, Growing, :report_twice, [id])
      :ok = Test.shutdown(stops)
      :ok = Test.call(stays, :sys, :resume, [pid])
      seen = fn -> Test.call(stays, :sys, :get_state, [pid]).ops end
      Lab.await(fn -> seen.() == [7, 7] || seen.() end)
    end
  end

  for {from, to} <- [new: :new, new: :old, old: :new] do
    @tag :extended
    test "a stopping #{from} node leaves its backlog and a failing alarm to a #{to} one" do
      args = %{old: @old, new: []}
      file = Path.join(System.tmp_dir!(), "holt-jobs-#{System.pid()}-#{System.unique_integer()}")
      on_exit(fn -> File.rm(file) end)
      types = [:holt_ct_jobs, :holt_ct_entity]
      children = for type <- types, do: :holt_entity.child_spec(type, %{concurrency: 1})
      env = [:holt_ct_jobs.env(file, 500)]
      cluster = Lab.cluster(1, children: children, env: env, args: args[unquote(from)])
      [stops] = Lab.ready(cluster.nodes, types)
      stuck? = &match?([%{attempts: _}], Test.call(&1, :holt_entity, :stuck, [:holt_ct_entity]))

      for request <- [{:set, :on_alarm, &:erlang.exit/1}, {:alarm, 0}],
          do: :ok = Test.call(stops, :holt_entity, :call, [:holt_ct_entity, 1, request])

      Lab.await(fn -> stuck?.(stops) end)
      [_, stays] = Lab.ready([stops, add_node(cluster, args[unquote(to)])], types)
      ids = for n <- 1..100, do: {:cast, Enum.at([:stateful, :stateless], rem(n, 2)), n}
      Lab.all(stops, {:holt_entity, :cast}, for(id <- ids, do: [:holt_ct_jobs, id, elem(id, 2)]))
      :ok = Test.shutdown(stops)
      assert map_size(:holt_ct_jobs.runs(file)) < 100

      :ok = Test.call(stays, :holt_ct_jobs, :hurry, [])
      Lab.await(fn -> Test.call(stays, :holt_outbox, :longest, [:holt_target_entity, 1]) == [] end)
      runs = for {_job, runs} <- :holt_ct_jobs.runs(file), do: length(runs)
      assert runs == List.duplicate(1, 100)
      Lab.await(fn -> stuck?.(stays) end)
    end
  end

  for {from, to} <- [new: :old, old: :new] do
    @tag :extended
    test "#{from} nodes activate entities on #{to} ones, and pass casts, before a greeting" do
      args = %{old: @old, new: []}
      children = [Growing.child_spec(:holt_store_map, @release)]
      cluster = Lab.cluster(1, children: children, args: args[unquote(to)])
      nodes = cluster.nodes ++ [add_node(cluster, args[unquote(from)])]
      [stays, stops] = Lab.ready(nodes, [:holt_default, Growing])
      :ok = Test.call(stops, :holt_node_facts, :put, [{:holt_release, stays}, :none])

      entities = Lab.all(stops, {:holt_entity, :call}, for(id <- 1..40, do: [Growing, id, :pid]))
      {id, pid} = Enum.find(entities, fn {_id, pid} -> node(pid) == stays end)
      :ok = Test.call(stays, :sys, :suspend, [pid])
      :ok = Test.call(stops, Growing, :report_twice, [id])
      :ok = Test.shutdown(stops)
      :ok = Test.call(stays, :sys, :resume, [pid])
      seen = fn -> Test.call(stays, :sys, :get_state, [pid]).ops end
      Lab.await(fn -> seen.() == [7, 7] || seen.() end)
    end
  end

  # Replaces the older of two nodes, while the other one makes calls.
  defp replace(cluster, [oldest, stays], args) do
    client = Lab.client(stays, Enum.to_list(1..8), {Growing, :add, [300]})
    new = add_node(cluster, args)
    Lab.ready([oldest, stays, new], [Growing])
    :ok = Test.shutdown(oldest)
    {[stays, new], Lab.results(client)}
  end

  defp add_node(cluster, args) do
    node = Test.add_node(cluster, args: args)
    assert Test.call(node, Application, :spec, [:holt, :vsn]) == ~c"#{version(args)}"
    node
  end

  defp version(@old), do: @release
  defp version([]), do: "#{Application.spec(:holt, :vsn)}"

  defp audit(node, acknowledged) do
    for {id, ops} <- Enum.group_by(acknowledged, &elem(&1, 0), &elem(&1, 1)) do
      sorted = Enum.sort(ops)

      Lab.await(fn ->
        with {:ok, state} <- Test.call(node, :holt_entity, :peek, [Growing, id]),
             {:ok, copy} <- Test.call(node, :holt_entity, :peek, [Growing, {:copy, id}]) do
          Enum.sort(state.ops) == sorted and Enum.sort(state.fired) == sorted and
            copy.ops == state.ops
        end == true
      end)
    end

    :ok = Test.call(node, :holt_entity, :reindex, [Growing])
    {states, _} = Test.call(node, :holt_entity, :list, [Growing, [order_by: :count, states: true]])
    counts = for {_id, state} <- states, do: length(state.ops)
    assert {length(counts), counts} == {2 * (8 + length(@held)), Enum.sort(counts)}
  end

  defp failures(results), do: for({_, _, reply} <- results, reply != :ok, do: reply)

  defp unsent(db, id) do
    sql = "SELECT data FROM holt_store WHERE key = $1"
    {:ok, [[data]]} = :holt_ct_postgres.sql(db, sql, [:holt_entity_key.encode(id)])
    {:ok, %{outbox: outbox}} = :holt_entity_row.decode(data)
    :holt_stored_casts.unsent(outbox)
  end
end
