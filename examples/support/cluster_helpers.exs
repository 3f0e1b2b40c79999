# SPDX-License-Identifier: Apache-2.0
defmodule ClusterHelpers do
  @moduledoc "Shared by the tests of the projects ported from Swarm, Sworm and Distable."

  @wait_ms 30_000

  @doc "Starts three nodes that run `app`, and waits until they are members of `instance`."
  def start_cluster(app, instance) do
    env = [holt: Application.get_all_env(:holt)]
    cluster = Holt.Test.start_cluster(3, applications: [app], env: env)
    ready = [instance, [members: 3, timeout: @wait_ms]]
    for node <- cluster.nodes, do: :ok = Holt.Test.call(node, Holt.Cluster, :await_ready, ready)
    cluster
  end

  @doc "Returns the nodes on which `whereis`, called on `node`, finds the names."
  def hosts(node, whereis, names) do
    pids = Holt.Test.call(node, Enum, :map, [names, whereis])
    pids |> Enum.map(&if(is_pid(&1), do: node(&1), else: &1)) |> Enum.uniq() |> Enum.sort()
  end

  @doc "Retries `fun` until its assertions hold."
  def eventually(fun, deadline \\ System.monotonic_time(:millisecond) + @wait_ms) do
    fun.()
  rescue
    error in ExUnit.AssertionError ->
      if System.monotonic_time(:millisecond) > deadline, do: reraise(error, __STACKTRACE__)
      Process.sleep(20)
      eventually(fun, deadline)
  end
end
