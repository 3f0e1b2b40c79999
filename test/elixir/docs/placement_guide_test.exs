# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

defmodule Holt.PlacementGuideTest do
  @moduledoc "Runs the clustering guide's recipes for roles and regions."
  use ExUnit.Case, async: true

  import Holt.Eventually

  alias Holt.{DynamicSupervisor, Manual, Test}

  @page "docs/guides/clustering.md"

  test "children run on the nodes of their role or region, and return there" do
    [role] = Manual.blocks(@page, "by_role")
    [region, start] = Manual.blocks(@page, "by_region")
    %{nodes: [web, worker]} = Test.start_cluster(2, applications: [:elixir])
    boot(web, %{"ROLE" => "web", "REGION" => "us"}, [role, region])
    boot(worker, %{"ROLE" => "worker", "REGION" => "eu"}, [role, region])

    for name <- [MyApp.Encoders, MyApp.Games] do
      :ok = Test.call(web, Holt.Cluster, :await_ready, [name, [members: 2, timeout: 30_000]])
    end

    for n <- 1..10, do: assert({:ok, _} = start_child(web, MyApp.Encoders, n, []))
    for n <- 1..10, do: assert({:ok, _} = start_child(web, MyApp.Games, n, region: "eu"))
    assert {{:ok, _}, _binding} = Test.call(web, Code, :eval_string, [start.code])
    assert hosts(web, MyApp.Encoders) == %{worker => 10}
    assert hosts(web, MyApp.Games) == %{worker => 11}
    for n <- 11..20, do: assert({:ok, _} = start_child(worker, MyApp.Games, n, region: "us"))
    await_hosts(web, MyApp.Games, %{worker => 11, web => 10})

    :ok = Test.kill(worker)
    await_hosts(web, MyApp.Games, %{web => 21})
    assert hosts(web, MyApp.Encoders) == %{}
    assert start_child(web, MyApp.Encoders, 11, []) == {:error, :no_alive_nodes}

    :ok = Test.restart(worker)
    boot(worker, %{"ROLE" => "worker", "REGION" => "eu"}, [role, region])
    await_hosts(web, MyApp.Encoders, %{worker => 10})
    :ok = Test.call(web, Holt.Cluster, :await_ready, [MyApp.Games, [members: 2, timeout: 30_000]])
    assert {:ok, %{failed: []}} = Test.call(web, DynamicSupervisor, :rebalance, [MyApp.Games, :run])
    await_hosts(web, MyApp.Games, %{worker => 11, web => 10})
  end

  # An agent evaluates each block and lives on, so that the linked supervisors survive.
  defp boot(node, env, blocks) do
    :ok = Test.call(node, System, :put_env, [env])

    for %{code: code} <- blocks,
        do: {:ok, _} = Test.call(node, Agent, :start, [Code, :eval_string, [code]])
  end

  defp start_child(node, supervisor, n, keys) do
    spec = Enum.into(keys, %{id: n, start: {Agent, :start_link, [List, :wrap, [n]]}})
    Test.call(node, DynamicSupervisor, :start_child, [supervisor, spec])
  end

  defp await_hosts(node, supervisor, counts) do
    eventually(fn -> hosts(node, supervisor) == counts end, 30_000)
  end

  defp hosts(node, supervisor) do
    children = Test.call(node, DynamicSupervisor, :list_children, [supervisor])
    Enum.frequencies(for %{state: :running, node: host} <- children, do: host)
  end
end
