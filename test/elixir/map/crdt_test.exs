# SPDX-License-Identifier: Apache-2.0
defmodule Holt.CrdtTest do
  # A map as Elixir writes it; what it does is tested in Erlang, and its documentation by itself.
  use ExUnit.Case, async: true

  import ExUnit.CaptureLog

  defp eventually(fun), do: Holt.Eventually.eventually(fun, 5_000)

  test "in a supervision tree, with a name of its own or that of the module" do
    children = [{Holt.Crdt, name: CrdtTest.Flags}, Holt.Crdt]

    start_supervised!(%{
      id: :top,
      start: {Supervisor, :start_link, [children, [strategy: :one_for_one]]}
    })

    assert Holt.Crdt.put(CrdtTest.Flags, :a, 1) == :ok
    assert Holt.Crdt.count(CrdtTest.Flags) == 1
    assert Holt.Crdt.count(Holt.Crdt) == 0
    assert Holt.Crdt.stop(Holt.Crdt) == :ok
  end

  # The calls of DeltaCrdt, as its documentation shows them.
  test "for who knows DeltaCrdt" do
    options = [crdt: DeltaCrdt.AWLWWMap, sync_interval: 3, max_sync_size: :infinite]

    [crdt1, crdt2] =
      for name <- [CrdtTest.One, CrdtTest.Two] do
        {pid, _log} = with_log(fn -> start_supervised!({Holt.Crdt, [name: name] ++ options}) end)
        pid
      end

    Holt.Crdt.set_neighbours(crdt1, [crdt2])
    Holt.Crdt.set_neighbours(crdt2, [crdt1])
    assert Holt.Crdt.to_map(crdt1) == %{}
    Holt.Crdt.put(crdt1, "CRDT", "is magic!")
    eventually(fn -> Holt.Crdt.to_map(crdt2) == %{"CRDT" => "is magic!"} end)
    assert Holt.Crdt.get(crdt2, "CRDT") == "is magic!"
    Holt.Crdt.delete(crdt2, "CRDT")
    eventually(fn -> Holt.Crdt.get(crdt1, "CRDT") == nil end)
  end

  def tell(pid, diffs), do: send(pid, diffs)

  test "on_diffs: {module, function, arguments}" do
    start_supervised!({Holt.Crdt, name: CrdtTest.Told, on_diffs: {__MODULE__, :tell, [self()]}})
    Holt.Crdt.put(CrdtTest.Told, :a, 1)
    assert_receive [{:put, :a, 1}]
    Holt.Crdt.delete(CrdtTest.Told, :a)
    assert_receive [{:delete, :a}]
  end

  test "wrong use names the argument and the reason" do
    start_supervised!({Holt.Crdt, name: CrdtTest.Wrong})

    for {nth, text, use} <- [
          {"1st", "no map named Nowhere on this node", fn -> Holt.Crdt.get(Nowhere, 1) end},
          {"1st", "CrdtTest.Wrong is a map, not a registry",
           fn -> Holt.Registry.lookup(CrdtTest.Wrong, 1) end},
          {"1st", "there is no option keys",
           fn -> Holt.Crdt.start_link(name: X, keys: :unique) end},
          {"2nd", "a key cannot hold a fun",
           fn -> Holt.Crdt.put(CrdtTest.Wrong, fn -> 1 end, 1) end}
        ] do
      error = assert_raise ArgumentError, use
      assert Exception.message(error) =~ "* #{nth} argument: #{text}"
    end

    assert_raise ArgumentError, ~r/^the 3rd argument must be a function/, fn ->
      Holt.Crdt.fold(CrdtTest.Wrong, fn _, acc -> acc end, 0)
    end
  end
end
