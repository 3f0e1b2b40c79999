# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.LastStarts do
  @moduledoc false
  # Empties the record into holt when the last node with the bridge stops during a switch.
  #
  # The record would end with that node. This process stops after Horde, which has then stopped all
  # its children at once, so a slow `terminate/2` is paid only once.
  use GenServer, shutdown: 9_000

  alias Holt.FromHorde.{Board, Instance, Job, Record, Recovery, Side, Switch, View}

  # Less than `:shutdown` above.
  @starts_ms 8_000
  @starts_max 64

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance)

  @impl true
  def init(instance) do
    Process.flag(:trap_exit, true)
    {:ok, instance}
  end

  @impl true
  def handle_info(_message, instance), do: {:noreply, instance}

  @impl true
  def terminate(_reason, instance) do
    if Side.attempt(false, fn -> last?(instance) end) do
      task = Task.async(fn -> start_all(instance) end)
      _ = Task.yield(task, @starts_ms) || Task.shutdown(task, :brutal_kill)
      report(instance, Map.values(remaining(instance)))
    end
  end

  defp last?(instance) do
    Record.open?(instance) and Board.in_charge(instance) == :holt and
      Enum.all?(Record.movers(instance), &(node(&1) == node())) and
      length(:holt_cluster.members(instance.name)) > 1
  end

  defp start_all(instance) do
    me = self()

    view(instance)
    |> Recovery.last_steps()
    |> Task.async_stream(&Side.attempt(:ok, fn -> Job.run(&1, instance, me) end),
      max_concurrency: @starts_max,
      timeout: :infinity
    )
    |> Stream.run()
  end

  # What runs in holt needs no entry any more, and must not hold up an orphan that is alike.
  defp view(instance) do
    View.new(instance, :holt, self(), remaining(instance), Side.children(:holt, instance))
  end

  defp remaining(instance) do
    Map.reject(Record.all(instance), &match?({_key, %{side: :holt, phase: :runs}}, &1))
  end

  defp report(_instance, []), do: :ok

  defp report(instance, entries) do
    Switch.log(
      :error,
      "#{inspect(instance.name)}: the last node with Holt.FromHorde is stopping before the " <>
        "switch has finished, and #{length(entries)} children may be lost. Start them again: " <>
        Enum.map_join(Enum.take(entries, 20), ", ", &Switch.describe/1)
    )
  end
end
