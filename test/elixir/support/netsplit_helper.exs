# SPDX-License-Identifier: Apache-2.0
defmodule Netsplit do
  @moduledoc "Steps that the tests of netsplits share."
  alias Holt.Test

  @doc "Waits until all nodes are voters, and have each other's records and names."
  def settle(nodes) do
    votes = [{length(nodes), length(nodes)}]
    for node <- nodes, do: Lab.await(fn -> Test.call(node, Lab.Heal, :votes, []) == votes end)
    await_confirmed(nodes)
    await_replicated(nodes)
  end

  @doc "Waits until the nodes have each other's writes, visible or not."
  def await_replicated(nodes) do
    for node <- nodes, instance <- Test.call(node, Lab.Heal, :instances, []) do
      Lab.await(fn -> length(Test.call(node, :holt_nif, :members, [instance])) >= length(nodes) end)
      :ok = Test.call(node, :holt_replica, :barrier, [instance, 60_000])
    end
  end

  @doc "Waits until a majority has confirmed the claims of these nodes."
  def await_confirmed(nodes),
    do: for(node <- nodes, do: Lab.await(fn -> Test.call(node, Lab.Heal, :confirmed?, []) end))

  @doc "Splits the cluster. The connections close one by one, and no member takes over in between."
  def split(sides, daemons \\ []) do
    nodes = Enum.concat(sides) -- daemons
    for node <- nodes, do: Test.call(node, Lab.Heal, :control, [:suspend, :holt_children])
    for left <- sides, right <- sides, left < right, do: :ok = Test.partition(left, right)

    for side <- sides, node <- side -- daemons do
      votes = [{length(nodes), length(side -- daemons)}]
      Lab.await(fn -> Test.call(node, Lab.Heal, :votes, []) == votes end)
      Test.call(node, Lab.Heal, :control, [:resume, :holt_children])
    end
  end

  @doc "Writes by holt's calls and by plain ones while `fun` runs, and returns the results."
  def writing(nodes, keys, fun) do
    clients =
      for node <- nodes,
          {_kind, keys} <- Enum.group_by(keys, &elem(&1, 0)),
          how <- [:holt, :via],
          do: Lab.client(node, keys, {Lab.Heal, :add, [how]})

    fun.()
    Enum.flat_map(clients, &Lab.results/1)
  end

  @doc "Returns the keys whose winners lack an acknowledged write."
  def lost(results, winners) do
    ops = Map.new(winners, fn {key, pid} -> {key, ops(pid)} end)
    for {key, op, :ok} <- results, ops[key][op] != 1, uniq: true, do: key
  end

  defp ops(pid), do: Test.call(node(pid), GenServer, :call, [pid, :ops])
end
