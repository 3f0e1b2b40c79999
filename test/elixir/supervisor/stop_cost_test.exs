# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StopCostTest do
  @moduledoc "What a member that stops does for each idle child, by counts of calls."
  use ExUnit.Case
  alias Holt.Test

  @sup StopCost.Sup
  @children 200
  @counted [
    {:holt_nif, :child_get, 2},
    {:holt_nif, :child_origin, 2},
    {:holt_nif, :child_run, 4},
    {:holt_nif, :child_give, 3},
    {:holt_nif, :child_pass, 5},
    {:holt_child, :encode, 2},
    {:holt_handoff, :barrier, 1},
    {:holt_placement, :starts_here, 4},
    {:holt_placement, :place, 6},
    {:holt_keepers, :tree, 1},
    {:holt_patience, :backlog, 1}
  ]

  test "an idle child is placed once, and its source reads and writes the record once" do
    [a, b] = nodes = start_pair()
    child = %{id: :idle, start: {Agent, :start_link, [Map, :new, []]}}
    for _ <- 1..@children, do: {:ok, _} = Test.call(a, Holt.Supervisor, :start_child, [@sup, child])

    for node <- nodes, {module, _, _} = mfa <- @counted do
      {:module, _} = Test.call(node, Code, :ensure_loaded, [module])
      1 = Test.call(node, :erlang, :trace_pattern, [mfa, true, [:call_count]])
    end

    :ok = Test.call(a, :supervisor, :terminate_child, [:kernel_sup, @sup])
    calls = Map.new(@counted, &{elem(&1, 1), call_count(a, &1)})

    assert %{child_pass: @children, child_run: 0, child_give: 0, child_origin: 0} = calls
    assert %{encode: 0, barrier: 0} = calls
    # On a slow machine a child may be placed again, or have its mailbox measured.
    assert calls.child_get - calls.place < 0.5 * @children
    assert calls.tree == calls.backlog
    Lab.await(fn -> Test.call(b, Holt.Supervisor, :count_children, [@sup]).active == @children end)
    assert call_count(b, {:holt_placement, :starts_here, 4}) < 0.5 * @children
  end

  test "a record that has changed since the child was placed is not overwritten" do
    start_supervised!({Holt.Supervisor, name: @sup, settle_ms: 1})
    child = %{id: :idle, start: {Agent, :start_link, [Map, :new, []]}}
    {:ok, pid} = Holt.Supervisor.start_child(@sup, child)
    earlier = elem(:holt_nif.child_get(@sup, :idle), 1)
    {:here, ^pid, spec} = :holt_child.read(@sup, :idle)
    {:ok, _} = :holt_child.write(@sup, :idle, pid, %{spec | shutdown: 1}, false)

    assert :holt_child.pass_unchanged(@sup, :idle, {:moving, :line}, earlier, 0) == :error
    assert {:here, ^pid, %{shutdown: 1}} = :holt_child.read(@sup, :idle)
  end

  test "a server that waits inside a callback is not idle" do
    {:ok, agent} = Agent.start_link(Map, :new, [])
    Lab.await(fn -> :holt_probe.is_idle(agent) end)
    test = self()

    Agent.cast(agent, fn _ ->
      send(test, :inside)
      receive do: (state -> state)
    end)

    assert_receive :inside, 5000
    Lab.await(fn -> Process.info(agent, :status) == {:status, :waiting} end)
    refute :holt_probe.is_idle(agent)
  end

  test "a verdict that is renewed late still counts in a hand-over, and only there" do
    start_supervised!({Holt.Supervisor, name: @sup, settle_ms: 1})
    config = :holt_children.config(@sup)
    {member, need} = {{:peer, node()}, {{:gen_event, :start_link, 0}, []}}
    :ok = :sys.suspend(config.process)

    :holt_keepers.set_fact(
      config,
      {:member, member, need},
      {:ready, :holt_deadline.now_ms() - 2000}
    )

    for {handing_over, verdict} <- [true: :ready, false: :unknown] do
      :holt_keepers.set_fact(config, :handing_over, handing_over)
      assert :holt_readiness.verdict(@sup, member, need) == verdict
    end

    :holt_readiness.reset(@sup, [])
    :ok = :sys.resume(config.process)
  end

  defp start_pair do
    %{nodes: [a, _] = nodes} = Lab.cluster(2)
    options = [name: @sup, distribution: :local, ids: :generated]
    spec = %{id: @sup, start: {Holt.Supervisor, :start_link, [options]}, type: :supervisor}

    for node <- nodes,
        do: {:ok, _} = Test.call(node, :supervisor, :start_child, [:kernel_sup, spec])

    Lab.await(fn -> length(Test.call(a, :holt_placement, :takers, [@sup])) == 2 end)
    nodes
  end

  defp call_count(node, mfa) do
    {:call_count, count} = Test.call(node, :erlang, :trace_info, [mfa, :call_count])
    count
  end
end
