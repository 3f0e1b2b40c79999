# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Relay do
  @moduledoc false
  # Listens to both sides of a registry, and notifies the user's listeners as one registry would.
  # Horde sends its messages here. holt calls the functions below, which tells the two apart.
  use GenServer

  alias Holt.FromHorde.{Board, Instance, Rules}

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance, name: instance.relay)

  @spec on_process_registered(atom(), term(), pid(), term(), term()) :: :ok
  def on_process_registered(registry, key, pid, value, _why) do
    from_holt(registry, key, {:register, pid, value})
  end

  @spec on_registry_process_updated(atom(), term(), pid(), term(), term()) :: :ok
  def on_registry_process_updated(registry, key, pid, value, _why) do
    from_holt(registry, key, {:register, pid, value})
  end

  @spec on_process_unregistered(atom(), term(), pid(), term(), term()) :: :ok
  def on_process_unregistered(registry, key, pid, _value, _why) do
    from_holt(registry, key, {:unregister, pid})
  end

  defp from_holt(registry, key, change) do
    case Instance.get(registry) do
      nil -> :ok
      instance -> GenServer.cast(instance.relay, {key, change})
    end
  end

  @impl true
  def init(instance), do: {:ok, {instance, %{}}}

  @impl true
  def handle_cast({key, change}, state), do: relay(:holt, key, change, state)

  @impl true
  def handle_info({:register, _registry, key, pid, value}, state) do
    relay(:horde, key, {:register, pid, value}, state)
  end

  def handle_info({:unregister, _registry, key, pid}, state) do
    relay(:horde, key, {:unregister, pid}, state)
  end

  def handle_info(_message, state), do: {:noreply, state}

  defp relay(side, key, change, {instance, keys}) do
    {news, holders} =
      Rules.announce(Map.get(keys, key, %{}), side, change, Board.in_charge(instance))

    for change <- news, listener <- instance.flags.listeners, pid = Process.whereis(listener) do
      send(pid, message(change, instance.name, key))
    end

    keys = if holders == %{}, do: Map.delete(keys, key), else: Map.put(keys, key, holders)
    {:noreply, {instance, keys}}
  end

  defp message({:register, pid, value}, registry, key), do: {:register, registry, key, pid, value}
  defp message({:unregister, pid}, registry, key), do: {:unregister, registry, key, pid}
end
