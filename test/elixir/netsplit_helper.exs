# SPDX-License-Identifier: Apache-2.0
defmodule Netsplit do
  @moduledoc "Steps that the tests of netsplits share."
  alias Holt.Test

  @doc "Waits until all nodes are voters, and have each other's records and names."
  def settle(nodes) do
    votes = [{length(nodes), length(nodes)}]
    for node <- nodes, do: Lab.await(fn -> Test.call(node, Lab.Heal, :votes, []) == votes end)
    await_confirmed(nodes)

    for node <- nodes,
        instance <- Test.call(node, Lab.Heal, :instances, []),
        do: :ok = Test.call(node, :holt_replica, :barrier, [instance, 60_000])
  end

  @doc "Waits until a majority has confirmed the claims of these nodes."
  def await_confirmed(nodes),
    do: for(node <- nodes, do: Lab.await(fn -> Test.call(node, Lab.Heal, :confirmed?, []) end))

  @doc "Returns the keys whose winners lack an acknowledged write."
  def lost(results, winners) do
    ops = Map.new(winners, fn {key, pid} -> {key, ops(pid)} end)
    for {key, op, :ok} <- results, ops[key][op] != 1, uniq: true, do: key
  end

  defp ops(pid), do: Test.call(node(pid), GenServer, :call, [pid, :ops])
end
