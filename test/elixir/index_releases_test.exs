# SPDX-License-Identifier: Apache-2.0
defmodule Holt.IndexReleasesTest do
  @moduledoc "The rows of the releases that tools/build-released builds, in both tables."
  use ExUnit.Case, async: true
  alias Holt.Test

  @releases System.get_env("HOLT_RELEASES", "none")
  @lot :holt_ct_lot

  @moduletag timeout: 300_000
  @moduletag skip:
               not File.dir?("#{@releases}/0.3.0/holt/ebin") &&
                 "git lacks the releases; run git fetch --unshallow"

  test "rows of each release open in both tables, and a rollback leaves only stale fields" do
    db = :holt_ct_postgres.start()
    on_exit(fn -> :holt_ct_postgres.stop(db) end)
    cluster = Lab.cluster(1, children: [:holt_ct_postgres.pool(db)], args: args("0.3.0"))
    put(start(hd(cluster.nodes), %{}), 3)
    Test.shutdown(hd(cluster.nodes))
    run(cluster, args("0.4.0"), %{}, &put(&1, 4))
    run(cluster, args("0.5.0"), %{}, &put(&1, 5))

    run(cluster, [], %{}, fn node ->
      assert entity(node, :list, [[states: true]]) == {lots(3..5), :none}
    end)

    run(cluster, args("0.5.0"), %{}, fn node ->
      assert entity(node, :peek, [5]) == {:ok, %{price: 5}}
      [upgrade] = Holt.Store.Postgres.schema(from: 1, version: 2)
      {:ok, []} = :holt_ct_postgres.sql(db, upgrade)
      put(node, 6)
    end)

    run(cluster, [], %{index: true}, fn node ->
      assert entity(node, :reindex, []) == :ok
      assert by_price(node) == lots(3..6)
      for id <- 3..6, do: :ok = entity(node, :call, [id, :bid])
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
  defp args(release), do: [~c"-pa", ~c"#{@releases}/#{release}/holt/ebin"]
end
