# SPDX-License-Identifier: Apache-2.0
defmodule RoomsTest do
  use ExUnit.Case

  @wait_ms 30_000
  # So many that each node gets some, whatever the nodes are called.
  @count 48
  @rooms for n <- 1..@count, do: "room #{n}"

  setup do
    # Three nodes that see each other but for a moment; those of an application are connected by
    # libcluster, say.
    %{nodes: nodes} = Holt.Test.start_cluster(3)
    for node <- nodes, do: {:ok, _} = call(node, Application, :ensure_all_started, [:rooms])

    for node <- nodes, name <- [Rooms.Registry, Rooms.Supervisor] do
      eventually(fn -> length(call(node, Holt.Cluster, :members, [name])) == 3 end)
    end

    %{nodes: nodes}
  end

  defp call(node, module, function, arguments) do
    Holt.Test.call(node, module, function, arguments)
  end

  defp eventually(fun, deadline \\ System.monotonic_time(:millisecond) + @wait_ms) do
    cond do
      fun.() -> :ok
      System.monotonic_time(:millisecond) > deadline -> flunk("never came true")
      true -> Process.sleep(5) && eventually(fun, deadline)
    end
  end

  # Where each room is that answers under its name.
  defp places(node) do
    for name <- @rooms,
        [{pid, _}] <- [call(node, Holt.Registry, :lookup, [Rooms.Registry, name])],
        into: %{},
        do: {name, node(pid)}
  end

  defp active(node) do
    call(node, Holt.DynamicSupervisor, :count_children, [Rooms.Supervisor]).active
  end

  test "a node is killed, and its rooms open again elsewhere", %{nodes: [a, b, c]} do
    for name <- @rooms, do: {:ok, _} = call(a, Rooms.Room, :open, [name])
    eventually(fn -> map_size(places(b)) == @count and map_size(places(c)) == @count end)
    assert places(b) |> Map.values() |> Enum.uniq() |> Enum.sort() == Enum.sort([a, b, c])
    for name <- @rooms, do: assert({1, _} = call(b, Rooms.Room, :enter, [name]))

    for node <- [a, b], name <- @rooms do
      eventually(fn -> call(node, Holt.Registry, :meta, [Rooms.Registry, name]) == {:ok, 1} end)
    end

    {_, lost} = {a, for({name, ^c} <- places(a), do: name)}
    assert lost != []
    :ok = Holt.Test.kill(c)
    eventually(fn -> map_size(places(a)) == @count and c not in Map.values(places(a)) end)
    for name <- @rooms, do: assert({2, _} = call(a, Rooms.Room, :enter, [name]))
    eventually(fn -> active(a) == @count and active(b) == @count end)

    # One that is stopped hands its rooms over before it ends.
    :ok = call(b, Application, :stop, [:rooms])
    eventually(fn -> Map.values(places(a)) == List.duplicate(a, @count) end)
    assert {3, ^a} = call(a, Rooms.Room, :enter, [hd(@rooms)])
  end

  test "a room that is opened from everywhere is there once", %{nodes: [a, _, c] = nodes} do
    tasks = for node <- nodes, do: Task.async(fn -> call(node, Rooms.Room, :open, ["all"]) end)
    answers = Task.await_many(tasks, @wait_ms)
    assert Enum.any?(answers, &match?({:ok, _}, &1))
    eventually(fn -> for(node <- nodes, do: active(node)) == [1, 1, 1] end)
    :ok = Holt.Test.await_in_sync(Rooms.Registry, @wait_ms)
    assert {1, _} = call(c, Rooms.Room, :enter, ["all"])
    assert call(a, Rooms.Room, :close, ["all"]) == :ok
    eventually(fn -> for(node <- nodes, do: active(node)) == [0, 0, 0] end)
  end
end
