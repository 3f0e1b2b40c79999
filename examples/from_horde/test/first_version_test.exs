# SPDX-License-Identifier: Apache-2.0
defmodule FirstVersionTest do
  # The calls of Horde 0.1, as its README showed them: supervisors of different names that are
  # joined, and left; children by their ids; names that are looked up by via.
  use ExUnit.Case

  @wait_ms 30_000

  defmodule Counter do
    use GenServer

    def start_link(options), do: GenServer.start_link(__MODULE__, 0, options)

    @impl true
    def init(count), do: {:ok, count}

    @impl true
    def handle_call(:next, _from, count), do: {:reply, {count + 1, node()}, count + 1}
  end

  defp eventually(fun, deadline \\ System.monotonic_time(:millisecond) + @wait_ms) do
    cond do
      fun.() -> :ok
      System.monotonic_time(:millisecond) > deadline -> flunk("never came true")
      true -> Process.sleep(5) && eventually(fun, deadline)
    end
  end

  test "two hordes are joined, and one is left" do
    {:ok, supervisor_1} =
      Holt.Supervisor.start_link([], name: :distributed_supervisor_1, strategy: :one_for_one)

    {:ok, supervisor_2} =
      Holt.Supervisor.start_link([], name: :distributed_supervisor_2, strategy: :one_for_one)

    for name <- [:registry_1, :registry_2], do: {:ok, _} = Holt.Registry.start_link(name: name)
    true = Holt.Tracker.join_hordes(supervisor_1, supervisor_2)
    true = Holt.Tracker.join_hordes(:registry_1, :registry_2)

    name = {:via, Holt.Registry, {:registry_1, "counter"}}
    spec = %{id: :gen_server, start: {Counter, :start_link, [[name: name]]}}
    {:ok, pid} = Holt.Supervisor.start_child(:distributed_supervisor_1, spec)

    # Whichever of the two is asked.
    eventually(fn -> match?([_], Holt.Supervisor.which_children(supervisor_2)) end)
    {:error, {:already_started, ^pid}} = Holt.Supervisor.start_child(supervisor_2, spec)

    eventually(fn ->
      is_pid(Holt.Registry.lookup({:via, Holt.Registry, {:registry_2, "counter"}}))
    end)

    ^pid = Holt.Registry.lookup(name)
    assert {1, _} = GenServer.call(name, :next)

    # Its children are picked up by the others.
    :ok = Holt.Tracker.leave_hordes(supervisor_2)
    eventually(fn -> is_pid(Holt.Registry.lookup(name)) end)
    assert {_, _} = GenServer.call(name, :next)
    eventually(fn -> Holt.Supervisor.count_children(supervisor_1).active == 1 end)
    :ok = Holt.Supervisor.terminate_child(supervisor_1, :gen_server)
    assert Holt.Registry.lookup(name) == :undefined
  end
end
