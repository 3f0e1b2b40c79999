# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ListChildrenTest do
  @moduledoc "`list_children/1` shows the children that a registry does not."
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Booting

  test "a child that is down is listed with its specification, and can be terminated by its id" do
    start_supervised!({Holt.DynamicSupervisor, name: __MODULE__, settle_ms: 1, max_restarts: 0})
    start = {Agent, :start_link, [Map, :new, [[tenant: 7]]]}
    {:ok, pid} = Holt.DynamicSupervisor.start_child(__MODULE__, %{id: 1, start: start, shutdown: 9})
    assert [%{id: id} = child] = Holt.DynamicSupervisor.list_children(__MODULE__)

    spec = %{start: start, restart: :permanent, shutdown: 9, type: :worker, modules: [Agent]}
    assert child == Map.merge(spec, %{id: id, pid: pid, state: :running, node: node()})

    Process.exit(pid, :kill)
    down = %{child | pid: :undefined, state: :quarantined}
    Lab.await(fn -> :holt_supervisor.list_children(__MODULE__) == [down] end)
    assert Holt.DynamicSupervisor.terminate_child(__MODULE__, id) == :ok
    assert Holt.Supervisor.list_children(__MODULE__) == []
    assert_raise ArgumentError, fn -> Holt.Supervisor.list_children(:not_running) end
  end

  test "the children of another node are listed, also in their failover, and so are entities" do
    cluster = Test.start_cluster(2, children: Booting.tree())
    [here, there] = Lab.ready(cluster.nodes, [Lab.Unique, Lab.Dynamic, Lab.Seat])
    pid = Test.call(here, Booting, :open, [{:entity, 1}])
    assert [%{id: 1, pid: ^pid, state: :running} = entity] = list(here, Lab.Seat)
    assert entity.node == node(pid)

    for node <- cluster.nodes, do: Lab.set(node, :database, :up)
    in_init = {Lab, :needs, [:database, Lab.book(here)]}

    for tenant <- 1..20 do
      spec = %{id: tenant, start: {Lab.Worker, :start_link, [[key: tenant, in_init: in_init]]}}
      {:ok, _} = Test.call(here, :holt_supervisor, :start_child, [Lab.Dynamic, spec])
    end

    running = list(here, Lab.Dynamic)
    assert Enum.sort(for %{pid: pid} <- running, do: pid) == pids(cluster.nodes)
    assert Enum.all?(running, &(&1.state == :running and &1.node == node(&1.pid)))
    assert Enum.sort(list(there, {Lab.Dynamic, here})) == Enum.sort(running)

    Lab.set(here, :database, :recovering)
    :ok = Test.kill(there)
    Lab.await(fn -> Enum.any?(list(here, Lab.Dynamic), &(&1.state != :running)) end)
    listed = list(here, Lab.Dynamic)
    assert tenants(listed) == Enum.to_list(1..20)

    for %{id: id} <- listed,
        do: :ok = Test.call(here, :holt_supervisor, :terminate_child, [Lab.Dynamic, id])

    Lab.set(here, :database, :up)
    assert {list(here, Lab.Dynamic), pids([here])} == {[], []}
  end

  defp list(node, supervisor), do: Test.call(node, :holt_supervisor, :list_children, [supervisor])
  defp pids(nodes), do: Enum.sort(for {_key, pid} <- Lab.alive(nodes), do: pid)
  defp tenants(listed), do: Enum.sort(for %{start: {_, _, [options]}} <- listed, do: options[:key])
end
