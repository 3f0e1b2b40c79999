# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HordeSettingTest do
  @moduledoc "The setting `compat: :horde`, and Horde's call forms, on one node."
  use ExUnit.Case
  import ExUnit.CaptureLog

  setup do
    Application.put_env(:holt, :compat, :horde)
    on_exit(fn -> Application.delete_env(:holt, :compat) end)
  end

  test "lookup/1 and send/2 follow the registry's mode" do
    for {options, found, sent} <- [{[], [{self(), 1}], :hi}, {[compat: :none], self(), self()}] do
      start_supervised!({Holt.Registry, [name: Ported] ++ options})
      {:ok, _} = Holt.Registry.register(Ported, :key, 1)
      assert Holt.Registry.lookup({:via, Holt.Registry, {Ported, :key}}) == found
      assert Holt.Registry.send({Ported, :key}, :hi) == sent
      assert_received :hi
      stop_supervised!(Ported)
    end
  end

  test "ignored options are named in one warning, and children keep their shutdown time" do
    options = [name: Ported, shutdown: 0, keys: :unique, colour: :red, settle_ms: 1]
    log = capture_log(fn -> start_supervised!({Holt.DynamicSupervisor, options}) end)
    assert log =~ ~r/as in Horde: \W+colour\W+keys\W+shutdown\]/
    worker = {Lab.Worker, terminate_ms: 100}
    {:ok, child} = Holt.DynamicSupervisor.start_child(Ported, worker)
    monitor = Process.monitor(child)
    stop_supervised!(Ported)
    assert_receive {:DOWN, ^monitor, _, _, :shutdown}
  end

  test "invalid values are still refused, and other kinds of instance stay strict" do
    assert_raise ArgumentError, ~r/compat.*horde or none/, fn ->
      Holt.Registry.start_link(name: Ported, compat: :swarm)
    end

    assert_raise ArgumentError, ~r/max_restarts/, fn ->
      Holt.DynamicSupervisor.start_link(name: Ported, max_restarts: -1)
    end

    for module <- [Holt.Supervisor, Holt.Names, Holt.Group] do
      assert_raise ArgumentError, ~r/colour/, fn -> module.start_link(name: Ported, colour: 1) end
    end
  end

  test "a node listener may start before a server of the user's, and sets its members" do
    listener = start_supervised!({Holt.NodeListener, Ported})
    assert :sys.get_state(listener) == Ported
    start_supervised!(%{id: 1, start: {GenServer, :start_link, [Lab.Ported, 1, [name: Ported]]}})
    GenServer.cast(listener, :initial_set)
    Lab.await(fn -> {Ported, node()} in Holt.Cluster.members(Ported) end)
  end

  test "Horde's other call forms need no setting" do
    Application.delete_env(:holt, :compat)
    options = [name: Ported, meta: nil, distribution_strategy: Holt.UniformDistribution]
    {:ok, root} = Holt.Registry.start_link(options)
    assert Holt.Cluster.set_members({Ported, node()}, [Ported, Second]) == :ok
    assert Holt.Cluster.members(root) == [{Ported, node()}, {Second, node()}]
    assert Holt.Registry.stop(root) == :ok
    assert_raise ArgumentError, fn -> Holt.Cluster.members(root) end

    start_supervised!({Holt.DynamicSupervisor, name: Ported, settle_ms: 1})
    assert {:ok, child} = Supervisor.start_child(Ported, {Agent, &Map.new/0})
    assert DynamicSupervisor.terminate_child(Ported, child) == :ok
    refute Process.alive?(child)
    assert DynamicSupervisor.terminate_child(Ported, child) == {:error, :not_found}
  end
end
