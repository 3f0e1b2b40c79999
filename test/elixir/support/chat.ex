# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Chat do
  @moduledoc """
  An application with a map, a registry, supervisors, entities and a singleton, all with default
  options. Each node writes a setting when it boots. It also runs on the previous release.

  A target is `{kind, number}`, and counts the requests of each node.
  """
  alias Lab.Chat.Room

  @doc "A room that stops as a duplicate appends a line to the file `journal`."
  def tree(journal) do
    [
      :holt_crdt.child_spec(%{name: Lab.Saved}),
      %{id: :settings, start: {__MODULE__, :configure, [journal]}},
      :holt_registry.child_spec(%{name: Lab.Names}),
      :holt_supervisor.child_spec(%{name: Lab.Unique}),
      :holt_supervisor.child_spec(%{name: Lab.Dynamic, ids: :generated}),
      :holt_entity.child_spec(Lab.Tally, %{}),
      :holt_singleton.child_spec(%{child: Room.child_spec({:singleton, 1})})
    ]
  end

  def configure(journal) do
    Application.put_env(:lab, :journal, journal)
    :ok = :holt_crdt.put(Lab.Saved, :increment, 1)
    :ignore
  end

  def open({:child, _} = room), do: :holt_supervisor.start_child(Lab.Unique, Room.child_spec(room))
  def open({:via, _} = room), do: :holt_supervisor.start_child(Lab.Dynamic, Room.child_spec(room))

  @doc "For `Lab.client/3`: adds to a target, or to a new room of a kind, and returns the target."
  def add({:new, kind}, op) do
    # Every later deploy has to move this room, so their number is kept down.
    Process.sleep(150)
    with {:ok, _} <- open({kind, op}), do: add({kind, op}, op)
  end

  def add(target, _op), do: with(:ok <- call(target, {:add, node()}), do: {:ok, target})

  def counts(target), do: call(target, :ops)

  defp call({:via, _} = room, request), do: Lab.Deploy.call({:via, room}, request)
  defp call(target, request), do: Lab.Deploy.call(target, request)
end

defmodule Lab.Chat.Room do
  @moduledoc "Reads the setting for each request, and saves at its stop unless it is a duplicate."
  use GenServer

  def child_spec(key), do: %{id: key, start: {__MODULE__, :start_link, [key]}, restart: :transient}

  def start_link(key) do
    result = GenServer.start_link(__MODULE__, key, name: Lab.Deploy.via(key))
    with {:error, {:already_started, _}} <- result, do: :ignore
  end

  @impl true
  def init(key) do
    Process.flag(:trap_exit, true)
    Process.put(Lab, key)
    {:ok, {key, :holt_crdt.get(Lab.Saved, key, %{})}}
  end

  @impl true
  def handle_call(:ops, _from, {_key, counts} = state), do: {:reply, counts, state}

  def handle_call({:add, node}, _from, {key, counts}) do
    increment = :holt_crdt.get(Lab.Saved, :increment, :missing)
    {:reply, :ok, {key, Map.put(counts, node, Map.get(counts, node, 0) + increment)}}
  end

  @impl true
  def terminate(reason, {key, counts}) do
    if :holt.is_duplicate() do
      line = "#{inspect(key)} stopped as a duplicate on #{node()}: #{inspect(reason)}\n"
      File.write!(Application.fetch_env!(:lab, :journal), line, [:append])
    else
      :ok = :holt_crdt.put(Lab.Saved, key, counts)
    end
  end
end
