# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Saving do
  @moduledoc "Makes a `Lab.Worker` keep a list in the map `Lab.Saved`, as the guide's cart does."

  def options,
    do: [
      restart: :permanent,
      in_init: {__MODULE__, :load, []},
      in_terminate: {__MODULE__, :stop, []}
    ]

  @doc "Adds an item by holt's call or by a plain one."
  def add(key, item, :holt), do: Lab.Kinds.call(key, {:apply, __MODULE__, :add, [item]})

  def add(key, item, :via),
    do: GenServer.call(Lab.Kinds.via(key), {:apply, __MODULE__, :add, [item]}, 60_000)

  def load, do: Process.put(__MODULE__, Holt.Crdt.get(Lab.Saved, Process.get(Lab), []))
  def items, do: Process.get(__MODULE__)
  def stop, do: Holt.duplicate?() || save()

  def add(item) do
    Process.put(__MODULE__, [item | items()])
    save()
  end

  defp save, do: Holt.Crdt.put(Lab.Saved, Process.get(Lab), items())
end
