# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Ported do
  @moduledoc "A worker, a strategy and a resolver as they are written for Horde and syn."
  use GenServer

  def via(key), do: {:via, Holt.Registry, {Lab.Names, key, :value}}

  def start_link(:tree), do: Supervisor.start_link([spec(:below)], strategy: :one_for_one)
  def start_link(key), do: GenServer.start_link(__MODULE__, key, name: via(key))

  def spec(key), do: %{id: key, start: {__MODULE__, :start_link, [key]}, restart: :transient}

  @impl true
  def init(key) do
    Process.put(Lab, key)
    Process.flag(:trap_exit, true)
    {:ok, [node()]}
  end

  @impl true
  def handle_call({:set_members, members}, _from, _items), do: {:reply, :ok, members}
  def handle_call(:members, _from, items), do: {:reply, items, items}
  def handle_call({:merge, more}, _from, items), do: {:reply, :ok, Enum.sort(more ++ items)}

  @impl true
  def handle_info({:EXIT, _, {:name_conflict, {key, :value}, Lab.Names, winner}}, items) do
    if key == :terminates, do: :ok = Holt.DynamicSupervisor.terminate_child(Lab.Dynamic, self())
    :ok = GenServer.call(winner, {:merge, items})
    if key == :stays, do: {:noreply, items}, else: {:stop, :normal, items}
  end

  @doc "Fails a start while the setting `:judge` names a process, and notifies that process."
  def ask_judge do
    if judge = Application.get_env(:lab, :judge) do
      exit({:shutdown, send(judge, {:attempt, System.unique_integer()})})
    end
  end

  def has_quorum?(_members), do: true

  @doc "Chooses the first living node of the specification's key `prefer`."
  def choose_node(spec, members) do
    preferred = Map.get(spec, :prefer, [])

    case for(node <- preferred, %{name: {_, ^node}, status: :alive} = m <- members, do: m) do
      [member | _] -> {:ok, member}
      [] -> {:error, :no_alive_nodes}
    end
  end

  @doc "Keeps the process on the node that the key names, and stops the other one if it is local."
  def resolve(_registry, key, {one, _, _}, {other, _, _}) do
    {[winner], [loser]} = Enum.split_with([one, other], &(node(&1) == key))
    if node(loser) == node(), do: Process.exit(loser, :kill)
    winner
  end
end
