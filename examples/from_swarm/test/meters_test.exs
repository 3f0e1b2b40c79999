# SPDX-License-Identifier: Apache-2.0
defmodule MetersTest do
  use ExUnit.Case

  import ClusterHelpers
  import Holt.Test, only: [call: 4]

  @serials for n <- 1..60, do: "meter #{n}"

  setup do
    %{nodes: [a | _] = nodes} = cluster = start_cluster(:meters, :holt_default)
    for serial <- @serials, do: :ok = call(a, Meters, :install, [serial])
    for serial <- @serials, do: 5 = call(a, Meters, :record, [serial, 5])
    await_meters(nodes, 5)
    cluster
  end

  test "meters fail over, then move to a new node with their readings", cluster do
    [a, b, c] = cluster.nodes
    assert {:error, {:already_registered, _}} = call(b, Meters, :install, [hd(@serials)])

    :ok = Holt.Test.kill(c)
    eventually(fn -> assert length(call(a, Meters, :readings, [])) == length(@serials) end)
    :ok = call(a, Meters, :reset_all, [])
    await_meters([a, b], 0)

    for serial <- @serials, do: 7 = call(b, Meters, :record, [serial, 7])
    await_meters([a, b, Holt.Test.add_node(cluster)], 7)
  end

  test "a node that shuts down hands off its readings", %{nodes: [a, b, c]} do
    :ok = Holt.Test.shutdown(c)
    await_meters([a, b], 5)
  end

  test "readings from both sides of a netsplit are added up", %{nodes: [a, b, c]} do
    :ok = Holt.Test.partition([a, b], [c])

    for [node | _] = side <- [[a, b], [c]] do
      eventually(fn -> assert hosts(node, &Meters.whereis/1, @serials) == side end)
      for serial <- @serials, do: call(node, Meters, :record, [serial, 1])
    end

    :ok = Holt.Test.heal()
    await_meters([a, b, c], 7)
  end

  defp await_meters(nodes, reading) do
    for node <- nodes do
      eventually(fn ->
        assert hosts(node, &Meters.whereis/1, @serials) == nodes
        assert Enum.frequencies(call(node, Meters, :readings, [])) == %{reading => 60}
      end)
    end
  end
end
