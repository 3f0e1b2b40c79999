# SPDX-License-Identifier: Apache-2.0
defmodule HoltTest do
  use ExUnit.Case

  defmodule Processes do
    use Holt, settle_ms: 1, restart: :permanent, handoff_ms: 1
  end

  test "use Holt makes a module an instance and a via module" do
    start_supervised!(Processes)
    assert {:ok, pid} = Processes.register_name(:a, Agent, :start_link, [fn -> 1 end])
    Agent.cast({:via, Processes, :a}, &(&1 + 1))
    assert Agent.get({:via, Processes, :a}, & &1) == 2
    assert Holt.whereis_name(:a) == :undefined

    assert Processes.register_name(:me) == :yes
    assert Enum.sort(Processes.registered()) == [a: pid, me: self()]
    assert Processes.join(:group) == :ok
    assert Processes.publish(:group, :news) == :ok
    assert_receive :news, 10_000
    assert Processes.leave(:group) == :ok
    assert Processes.members(:group) == []

    assert Holt.Supervisor.move(Processes.supervisor(), :a, node()) == {:ok, pid}
    assert Holt.DynamicSupervisor.rebalance(Processes.supervisor(), :plan) == {:ok, []}
  end

  test "start options override the configuration, which overrides use" do
    Application.put_env(:holt, Processes, handoff: true, handoff_ms: 2, max_restarts: 2)
    on_exit(fn -> Application.delete_env(:holt, Processes) end)
    start_supervised!({Processes, max_restarts: 9})

    assert %{handoff: true, handoff_tag: Processes, handoff_ms: 2, max_restarts: 9} =
             :holt_children.config(Processes.supervisor())
  end

  test "an instance that does not run is named in the error" do
    assert_raise ArgumentError, ~r/no instance named HoltTest.Processes/, &Processes.registered/0
  end
end
