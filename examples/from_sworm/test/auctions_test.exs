# SPDX-License-Identifier: Apache-2.0
defmodule AuctionsTest do
  use ExUnit.Case

  import ClusterHelpers
  import Holt.Test, only: [call: 4]

  @lots for n <- 1..60, do: "lot #{n}"

  test "auctions keep their bids through a rolling deploy" do
    %{nodes: [a, b, _] = nodes} = cluster = start_cluster(:auctions, Auctions.Lots)
    for lot <- @lots, do: assert(call(a, Auctions, :bid, [lot, 20]) == 20)
    for lot <- @lots, do: assert(call(b, Auctions, :bid, [lot, 10]) == 20)
    eventually(fn -> assert lot_hosts(a) == nodes end)

    [d | _] = new_nodes = Enum.map(nodes, &replace(cluster, &1))
    eventually(fn -> assert lot_hosts(d) -- new_nodes == [] end)
    for lot <- @lots, do: assert(call(d, Auctions, :highest, [lot]) == 20)
    eventually(fn -> assert call(d, Auctions, :count_open, []) == 60 end)

    pid = call(d, Auctions.Lots, :whereis_name, [hd(@lots)])
    assert call(d, Auctions, :close, [hd(@lots)]) == :ok
    refute call(node(pid), Process, :alive?, [pid])
    eventually(fn -> assert call(d, Auctions, :count_open, []) == 59 end)
  end

  defp replace(cluster, old) do
    new = Holt.Test.add_node(cluster)
    :ok = call(new, Holt.Cluster, :await_ready, [Auctions.Lots, [members: 4, timeout: 30_000]])
    :ok = Holt.Test.shutdown(old)
    new
  end

  defp lot_hosts(node), do: hosts(node, &Auctions.Lots.whereis_name/1, @lots)
end
