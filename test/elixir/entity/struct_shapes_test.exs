# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StructShapesTest do
  # Each activation searches its state for structs that lack fields.
  use ExUnit.Case

  defmodule Line do
    defstruct a: 1, b: 2, c: 3, d: 4
  end

  test "structs of a known shape cause no garbage collection" do
    lines = complete(for i <- 1..1000, do: %Line{a: i, b: [i], c: %Line{a: i}})
    walk = fn -> receive do: (:go -> complete(lines)) end
    room = :erts_debug.flat_size(lines) + 1000
    {pid, monitor} = :erlang.spawn_opt(walk, [:monitor, min_heap_size: room])
    :erlang.trace(pid, true, [:garbage_collection])
    send(pid, :go)
    assert_receive {:DOWN, ^monitor, _, _, :normal}, 60_000
    delivered = :erlang.trace_delivered(pid)
    assert_receive {:trace_delivered, ^pid, ^delivered}, 60_000
    refute_received {:trace, ^pid, _, _}
  end

  test "shapes of one size are told apart, and so are the structs in each of their fields" do
    fields = [:a, :b, :c, :d]

    for first <- fields, second <- fields, holder <- fields -- [second] do
      outer = Map.delete(%Line{}, second)
      stored = [Map.delete(%Line{}, first), %{outer | holder => %{__struct__: Line}}]
      assert complete(stored) == [%Line{}, %{%Line{} | holder => %Line{}}]
    end
  end

  defp complete(term), do: :holt_entity_structs.complete(term, {__MODULE__, 1})
end
