# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Notebook do
  @moduledoc "A child that reads a setting, and saves its lines in a map."
  use GenServer

  def tree(setting) do
    [
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.Crdt.child_spec(name: Lab.Saved),
      %{id: :setting, start: {__MODULE__, :configure, [setting]}},
      Holt.Supervisor.child_spec(name: Lab.Unique)
    ]
  end

  def configure(setting) do
    :ok = Holt.Crdt.put(Lab.Saved, :setting, setting)
    :ignore
  end

  def start(key) do
    start = {GenServer, :start_link, [__MODULE__, key]}
    {:ok, _} = Holt.Supervisor.start_child(Lab.Unique, %{id: key, start: start})
  end

  @doc "Starts two workers. The second hangs in its start on any node but `home`."
  def start_tree(home, book) do
    note = {Lab, :note, [book, Holt, :duplicate?, []]}
    options = [[key: :first, in_terminate: note], [key: :second, init_ms: init_ms(home)]]
    specs = for each <- options, do: %{id: each[:key], start: {Lab.Worker, :start_link, [each]}}
    Supervisor.start_link(specs, strategy: :one_for_one)
  end

  defp init_ms(home) when home == node(), do: 0
  defp init_ms(_home), do: :infinity

  @doc "Starts a child as soon as the map has greeted a peer."
  def start_on_greeting(key) do
    case :holt_nif.members(Lab.Saved) do
      [_alone] -> Process.sleep(1) && start_on_greeting(key)
      _ -> start(key)
    end
  end

  def call(key, request), do: Holt.Supervisor.call(Lab.Unique, key, request, 60_000)

  @doc "What the map and the registry's metadata hold for a child."
  def saved(key), do: {Holt.Crdt.get(Lab.Saved, key), Holt.Registry.meta(Lab.Names, key)}

  @impl true
  def init(key) do
    Process.flag(:trap_exit, true)
    Process.put(Lab, key)
    Holt.Crdt.get(Lab.Saved, :setting)
    {:ok, {key, Holt.Crdt.get(Lab.Saved, key, [])}}
  end

  @impl true
  def handle_call({:add, line}, _from, {key, lines}) do
    :ok = Holt.Crdt.put(Lab.Saved, key, [line | lines])
    :ok = Holt.Registry.put_meta(Lab.Names, key, line)
    {:reply, [line | lines], {key, [line | lines]}}
  end

  def handle_call({:after_pause, write, book}, from, {key, _} = state) do
    Process.put(:book, book)
    now = System.os_time(:millisecond)
    GenServer.reply(from, :ok)
    await_pause(now)
    send(book, {key, write(write, key)})
    {:noreply, state}
  end

  @impl true
  def terminate(_reason, {key, _}) do
    if book = Process.get(:book), do: send(book, {key, duplicate: Holt.duplicate?()})
  end

  defp await_pause(last) do
    Process.sleep(20)
    now = System.os_time(:millisecond)
    if now - last < 3 * :holt_heartbeat.late_ms(), do: await_pause(now)
  end

  defp write(:put, key), do: Holt.Crdt.put(Lab.Saved, key, [:late])
  defp write(:delete, key), do: Holt.Crdt.delete(Lab.Saved, key)
  defp write(:put_meta, key), do: Holt.Registry.put_meta(Lab.Names, key, :late)
  defp write(:delete_meta, key), do: Holt.Registry.delete_meta(Lab.Names, key)
  defp write(:await, _key), do: Holt.Crdt.await_replication(Lab.Saved, 30_000)
  defp write(:by_task, key), do: Task.await(Task.async(fn -> write(:put, key) end), :infinity)
end
