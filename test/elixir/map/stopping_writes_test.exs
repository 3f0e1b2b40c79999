# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StoppingWritesTest do
  @moduledoc "An instance that has flushed its writes in a graceful stop accepts no more."
  use ExUnit.Case

  test "a supervisor refuses changes of its records after the final fence" do
    start_supervised!({Holt.Supervisor, name: Stopping.Sup})
    :holt_nif.fence(Stopping.Sup, true)
    assert :holt_nif.child_run(Stopping.Sup, :id, <<>>, true) == {:invalid, :no_instance}
    assert :holt_nif.child_end(Stopping.Sup, :id) == {:invalid, :no_instance}
    assert :holt_nif.child_give(Stopping.Sup, :id, 0) == {:invalid, :no_instance}
  end

  test "a map refuses writes after its flush for a stop, but not after one for a pause" do
    start_supervised!({Holt.Crdt, name: Stopping.Map})
    :ok = :holt_causal.flush(Stopping.Map, :pause)
    Holt.Crdt.put(Stopping.Map, :key, 1)
    :ok = :holt_causal.flush(Stopping.Map, :stop)
    assert_raise ArgumentError, fn -> Holt.Crdt.put(Stopping.Map, :key, 2) end
    assert_raise ArgumentError, fn -> Holt.Crdt.delete(Stopping.Map, :key) end
    assert Holt.Crdt.get(Stopping.Map, :key) == 1
  end

  test "a registry refuses to delete metadata once the map that holds it is stopping" do
    meta = :holt_meta.name(Stopping.Names)
    start_supervised!({Holt.Registry, name: Stopping.Names, meta: [key: 1]})
    :holt_nif.fence(meta, true)
    assert_raise ArgumentError, fn -> Holt.Registry.delete_meta(Stopping.Names, :key) end
    :ok = :holt_nif.close(meta)
    assert_raise ArgumentError, fn -> Holt.Registry.delete_meta(Stopping.Names, :key) end

    stop_supervised!(Stopping.Names)
    start_supervised!({Holt.Registry, name: Stopping.Names})
    assert Holt.Registry.delete_meta(Stopping.Names, :key) == :ok
  end
end
