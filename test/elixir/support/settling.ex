# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Settling do
  @moduledoc "Ways in which a `Lab.Worker` can load its list from the map, beside `Lab.Saving`'s."

  def options(:plain), do: Lab.Saving.options()
  def options(:no_map), do: [restart: :permanent]
  def options(how), do: Keyword.put(Lab.Saving.options(), :in_init, {__MODULE__, :load, [how]})

  def load(how), do: Process.put(Lab.Saving, read(how, Process.get(Lab)))

  defp read(:task, key) do
    task = Task.async(fn -> get(key) end)
    pid = task.pid
    receive do: ({:EXIT, ^pid, :normal} -> Task.await(task))
  end

  defp read(:whole, key), do: Map.get(Holt.Crdt.to_map(Lab.Saved), key, [])

  defp read(:spawn, key) do
    {_, monitor} = spawn_monitor(fn -> exit({:items, get(key)}) end)
    receive do: ({:DOWN, ^monitor, _, _, {:items, items}} -> items)
  end

  defp read(:many_keys, key) do
    for n <- 1..20, do: get({:setting, n})
    get(key)
  end

  # The process takes its state out of the map, as a handoff through the map does.
  defp read(:take, key), do: tap(get(key), fn _ -> Holt.Crdt.delete(Lab.Saved, key) end)

  # The first start that finds nothing waits for `:go`.
  defp read(:slow, key) do
    with [] <- get(key), do: receive(do: (:go -> []))
  end

  defp get(key), do: Holt.Crdt.get(Lab.Saved, key, [])

  @doc "Counts the checks after a netsplit that are waiting for a map to catch up."
  def awaiting_maps do
    Enum.count(Process.list(), fn pid ->
      {_, stack} = Process.info(pid, :current_stacktrace) || {:current_stacktrace, []}
      Enum.any?(stack, &match?({:holt_settling, :catch_up, _, _}, &1))
    end)
  end

  @doc "Starts a named process through a local supervisor, so that no keeper is its ancestor."
  def register_local(key),
    do: Holt.register(key, {Lab.Worker, :start_local, [[key: key] ++ Lab.Saving.options()]}, [])
end
