# SPDX-License-Identifier: Apache-2.0
defmodule Holt.IndexReleasesTest do
  @moduledoc "The rows of the releases that tools/build-released builds, in both tables."
  use ExUnit.Case, async: true
  import :holt_ct_release, only: [args: 1]
  alias Holt.Test
  alias Lab.Growing

  @lot :holt_ct_lot

  @moduletag timeout: 300_000
  @moduletag skip: :holt_ct_release.missing("0.3.0")

  test "rows of each release open in both tables, and a rollback leaves only stale fields" do
    db = :holt_ct_postgres.start()
    on_exit(fn -> :holt_ct_postgres.stop(db) end)
    cluster = Lab.cluster(1, children: [:holt_ct_postgres.pool(db)], args: args("0.3.0"))
    put(start(hd(cluster.nodes), %{}), 3)
    Test.shutdown(hd(cluster.nodes))
    run(cluster, args("0.4.0"), %{}, &put(&1, 4))
    run(cluster, args("0.5.0"), %{}, &put(&1, 5))
    run(cluster, args("0.6.0"), %{}, &put(&1, 2))

    run(cluster, [], %{}, fn node ->
      assert entity(node, :list, [[states: true]]) == {lots(2..5), :none}
    end)

    run(cluster, args("0.5.0"), %{}, fn node ->
      assert entity(node, :peek, [5]) == {:ok, %{price: 5}}
      [upgrade] = Holt.Store.Postgres.schema(from: 1, version: 2)
      {:ok, []} = :holt_ct_postgres.sql(db, upgrade)
      put(node, 6)
    end)

    run(cluster, [], %{index: true}, fn node ->
      assert entity(node, :reindex, []) == :ok
      assert by_price(node) == lots(2..6)
      for id <- 3..6, do: :ok = entity(node, :call, [id, :bid])
    end)

    run(cluster, args(:holt_ct_release.previous()), %{index: true}, fn node ->
      assert Enum.map(by_price(node), &elem(&1, 0)) == [2, 3, 4, 5, 6]
      :ok = entity(node, :call, [2, {:put, %{price: 8}}])
    end)

    run(cluster, [], %{index: true}, fn node ->
      assert List.last(by_price(node)) == {2, %{price: 8}}
      :ok = entity(node, :delete, [2])
    end)

    run(cluster, args("0.5.0"), %{}, fn node ->
      :ok = entity(node, :call, [3, {:put, %{price: 9}}])
      :ok = entity(node, :call, [4, :bid, [retry: true]])
      :ok = entity(node, :delete, [6])
    end)

    run(cluster, [], %{index: true}, fn node ->
      assert by_price(node) == [{3, %{price: 9}}, {4, %{price: 6}}, {5, %{price: 6}}]
      assert entity(node, :reindex, []) == :ok
      assert Enum.map(by_price(node), &elem(&1, 0)) == [4, 5, 3]
    end)
  end

  test "a named alarm that 0.6.0 has set is refused by 0.5.0, and runs on this release" do
    db = :holt_ct_postgres.start()
    on_exit(fn -> :holt_ct_postgres.stop(db) end)
    [upgrade] = Holt.Store.Postgres.schema(from: 1, version: 2)
    {:ok, []} = :holt_ct_postgres.sql(db, upgrade)
    children = [:holt_ct_postgres.pool(db), Growing.child_spec(Lab.Changes.store(), "0.6.0")]
    cluster = Lab.cluster(1, children: children, args: args("0.6.0"))
    [setter] = Lab.ready(cluster.nodes, [Growing])
    :ok = Test.call(setter, Growing, :add, [1, :op, :timer.hours(1)])
    :ok = Test.shutdown(setter)

    [old] = Lab.ready([Test.add_node(cluster, args: args("0.5.0"))], [Growing])
    refusal = Test.call(old, Lab, :attempt, [Growing, :add, [1, :refused, 300]])
    assert {:exit, {:newer_version, _, 1}} = refusal
    :ok = Test.shutdown(old)

    [new] = Lab.ready([Test.add_node(cluster, args: [])], [Growing])
    assert Test.call(new, :holt_entity, :fire_alarm, [Growing, 1, :op]) == :ok
    assert {:ok, %{ops: [:op], fired: [:op]}} = Test.call(new, :holt_entity, :peek, [Growing, 1])
  end

  defp run(cluster, args, options, fun) do
    node = start(Test.add_node(cluster, args: args), options)
    fun.(node)
    :ok = Test.shutdown(node)
  end

  defp start(node, options) do
    type = :holt_entity.child_spec(@lot, Map.put(options, :store, Lab.Changes.store()))
    {:ok, _} = Test.call(node, :supervisor, :start_child, [:kernel_safe_sup, type])
    hd(Lab.ready([node], [@lot]))
  end

  defp lots(ids), do: for(id <- ids, do: {id, %{price: id}})
  defp put(node, id), do: :ok = entity(node, :call, [id, {:put, %{price: id}}])
  defp by_price(node), do: elem(entity(node, :list, [[order_by: :price, states: true]]), 0)
  defp entity(node, name, arguments), do: Test.call(node, :holt_entity, name, [@lot | arguments])
end
