# SPDX-License-Identifier: Apache-2.0
defmodule PrintersTest do
  use ExUnit.Case

  import ClusterHelpers
  import Holt.Test, only: [call: 4]

  @names for n <- 1..60, do: "printer #{n}"

  test "queues keep their documents when a node leaves and another joins" do
    %{nodes: [a, b, c]} = cluster = start_cluster(:printers, :holt_default)
    for name <- @names, do: :ok = call(a, Printers, :add, [name, :ground])
    assert {:error, {:already_registered, _}} = call(b, Printers, :add, [hd(@names), :ground])
    for name <- @names, do: :ok = call(a, Printers, :print, [name, "for #{name}"])
    await_queues([a, b, c])

    :ok = Holt.Test.shutdown(c)
    await_queues([a, b])
    await_queues([a, b, Holt.Test.add_node(cluster)])
  end

  defp await_queues(nodes) do
    for node <- nodes do
      eventually(fn ->
        assert hosts(node, &Printers.whereis/1, @names) == nodes
        assert length(call(node, Printers, :on_floor, [:ground])) == 60
        for name <- @names, do: assert(call(node, Printers, :queue, [name]) == ["for #{name}"])
      end)
    end
  end
end
