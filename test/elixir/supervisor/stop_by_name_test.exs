# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StopByNameTest do
  @moduledoc "A child can be stopped from any node although it has no process."
  use ExUnit.Case
  alias Holt.Test

  @slow [distribution: :local, backoff: %{initial: 600_000, max: 600_000}, quarantine_ms: 600_000]

  setup do
    children = [
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.DynamicSupervisor.child_spec([name: Lab.Dynamic] ++ @slow),
      Holt.Supervisor.child_spec([name: Lab.Unique, max_restarts: 0] ++ @slow)
    ]

    nodes = Lab.Shared.start(children: children, default: [backoff: @slow[:backoff]])
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    [a, b] = Lab.ready(nodes, [Lab.Names, Lab.Dynamic, Lab.Unique])
    %{a: a, b: b}
  end

  test "a via tuple finds a child that runs, restarts or is in quarantine", %{a: a, b: b} do
    for api <- [Holt.DynamicSupervisor, Holt.Supervisor, :holt_supervisor, :supervisor],
        {sup, down} <- [{Lab.Dynamic, :restarting}, {Lab.Unique, :undefined}],
        crashes? <- [false, true] do
      start(a, sup, :poller, name: via(:poller))
      if crashes?, do: crash(b, sup, down)
      assert Test.call(b, api, :terminate_child, [sup, via(:poller)]) == :ok
      assert on(a, :which_children, [sup]) == []
      assert Test.call(b, api, :terminate_child, [sup, via(:poller)]) == {:error, :not_found}
    end

    start(a, Lab.Dynamic, :poller, name: via(:poller))
    crash(b, Lab.Dynamic, :restarting)
    assert {:ok, _} = on(b, :restart_child, [Lab.Dynamic, via(:poller)])
    assert on(b, :delete_child, [Lab.Dynamic, via(:poller)]) == {:error, :running}
    crash(b, Lab.Dynamic, :restarting)
    assert on(b, :delete_child, [Lab.Dynamic, via(:poller)]) == :ok

    for {module, function, arguments} <- [
          {Holt, :unregister_name, [:poller]},
          {Holt.Supervisor, :terminate_child, [:holt_default, {:via, Holt, :poller}]}
        ] do
      Lab.register(a, [:poller], {Lab.Worker, :start_link}, restart: :permanent)
      crash(b, :holt_default, :restarting)
      assert Test.call(b, module, function, arguments) == :ok
      Lab.await(fn -> on(a, :which_children, [:holt_default]) == [] end)
    end
  end

  test "a via tuple stops no other child", %{a: a, b: b} do
    named = start(a, Lab.Unique, :named, name: via(1))
    start(a, Lab.Unique, via(1), [])
    assert on(b, :terminate_child, [Lab.Unique, via(1)]) == :ok
    assert on(b, :terminate_child, [Lab.Dynamic, via(1)]) == {:error, :not_found}

    # The child gives its name up, and then a process outside the supervisor takes it.
    :ok = Test.call(a, Agent, :get, [named, Holt.Registry, :unregister, [1]])
    assert on(a, :terminate_child, [Lab.Unique, via(1)]) == {:error, :not_found}
    {:ok, _} = Test.call(a, Agent, :start, [Map, :new, [], [name: via(1)]])
    assert on(a, :terminate_child, [Lab.Unique, via(1)]) == {:error, :not_found}
    assert [{:named, ^named, _, _}] = on(a, :which_children, [Lab.Unique])
  end

  test "the name of a worker below a child stops nothing, like its pid", %{a: a, b: b} do
    worker = %{id: :worker, start: {Agent, :start_link, [Map, :new, [], [name: via(:worker)]]}}
    start = {Supervisor, :start_link, [[worker], [strategy: :one_for_one, name: via(:tree)]]}
    {:ok, _} = on(a, :start_child, [Lab.Unique, %{id: :tree, start: start, type: :supervisor}])
    pid = Test.call(a, GenServer, :whereis, [via(:worker)])
    Lab.await(fn -> on(b, :which_children, [Lab.Unique]) != [] end)

    for worker <- [pid, via(:worker)],
        do: assert(on(b, :terminate_child, [Lab.Unique, worker]) == {:error, :not_found})

    crash(b, Lab.Unique, :undefined)
    assert on(b, :terminate_child, [Lab.Unique, via(:worker)]) == {:error, :not_found}
    assert on(b, :terminate_child, [Lab.Unique, via(:tree)]) == :ok
  end

  test "a test clears a supervisor by its pid or its node", %{a: a, b: b} do
    for sup <- [Test.call(a, Process, :whereis, [Lab.Dynamic]), {Lab.Dynamic, a}], from <- [a, b] do
      start(a, Lab.Dynamic, :running, [])
      assert Test.call(from, Test, :terminate_children, [sup]) == :ok
      assert on(a, :which_children, [Lab.Dynamic]) == []
    end
  end

  test "a test clears a supervisor whose children have neither pid nor name", %{a: a, b: b} do
    start(a, Lab.Dynamic, :crashing, [])
    crash(b, Lab.Dynamic, :restarting)
    running = start(b, Lab.Dynamic, :running, [])
    assert Test.call(b, Test, :terminate_children, [Lab.Dynamic]) == :ok
    assert on(a, :which_children, [Lab.Dynamic]) == []
    refute Test.call(b, Process, :alive?, [running])
  end

  test "bad arguments are explained" do
    start_supervised!({Holt.DynamicSupervisor, name: Lab.Dynamic, settle_ms: 1})
    start_supervised!({Holt.Supervisor, name: Lab.Unique, settle_ms: 1})

    assert_raise ArgumentError, ~r/2nd argument.*Lab.Names.*registry is not running/s, fn ->
      Holt.DynamicSupervisor.terminate_child(Lab.Dynamic, via(1))
    end

    # Here the tuple may be the id of a child that has ended.
    assert Holt.Supervisor.terminate_child(Lab.Unique, via(1)) == {:error, :not_found}

    assert_raise ArgumentError, ~r/1st argument: no supervisor named.*Typo/s, fn ->
      Test.terminate_children(Typo)
    end
  end

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}
  defp on(node, function, arguments), do: Test.call(node, :holt_supervisor, function, arguments)

  defp start(node, sup, id, options) do
    spec = %{id: id, start: {Agent, :start_link, [Function, :identity, [Lab.Names], options]}}
    {:ok, pid} = on(node, :start_child, [sup, spec])
    pid
  end

  # Kills the only child until it stays down.
  defp crash(node, sup, down) do
    Lab.await(fn ->
      [{_, pid, _, _}] = on(node, :which_children, [sup])
      if is_pid(pid), do: Test.call(node, Process, :exit, [pid, :kill])
      pid == down || pid
    end)
  end
end
