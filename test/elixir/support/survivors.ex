# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Resolver do
  @moduledoc "A conflict function that stops the newer process, which takes its time."

  def resolve(_registry, :plain, {older, _, _}, {newer, _, _}) do
    monitor = Process.monitor(newer)
    send(newer, :stop)
    receive do: ({:DOWN, ^monitor, _, _, _} -> older)
  end

  def resolve(_registry, key, {older, _, _}, {newer, _, _}) do
    GenServer.stop(newer, :normal, if(key == :impatient, do: 100, else: :infinity))
    older
  end

  def start(registry, :plain, stop_ms) do
    pid = spawn(fn -> receive do: (:stop -> Process.sleep(stop_ms)) end)
    :yes = Holt.Registry.register_name({registry, :plain}, pid)
    pid
  end

  def start(registry, key, stop_ms) do
    name = {:via, Holt.Registry, {registry, key}}
    {:ok, pid} = GenServer.start(Lab.Worker, [terminate_ms: stop_ms], name: name)
    pid
  end
end

defmodule Lab.Tally do
  @moduledoc "An entity that counts how often each operation was applied."
  @behaviour :holt_entity

  @impl true
  def init(_id), do: {:ok, %{}}

  @impl true
  def handle_call({:add, op}, _, ops), do: {:reply, :ok, Map.update(ops, op, 1, &(&1 + 1))}
  def handle_call(:ops, _, ops), do: {:reply, ops, ops}
end

defmodule Lab.Deploy do
  @moduledoc "Requests that also run on nodes of earlier releases, which lack the Elixir API."

  def start({:named, name} = key), do: :holt.register(name, worker(key: key), [])

  def start({:via, name} = key) do
    spec = %{id: key, start: worker(key: key, name: via(name))}
    :holt_supervisor.start_child(Lab.Dynamic, spec)
  end

  def start({:singleton, _} = id), do: :holt_singleton.await(id, 60_000)
  def start(id), do: :holt_supervisor.start_child(Lab.Unique, %{id: id, start: worker(key: id)})

  def singleton(key) do
    id = {:singleton, key}
    :holt_singleton.child_spec(%{child: %{id: id, start: worker(key: id)}})
  end

  def add({:map, key}, op), do: :holt_crdt.put(Lab.Saved, {key, op}, 1)

  # A singleton hands no state over, so it keeps its operations in the map.
  def add({:singleton, _} = id, op), do: call(id, {:apply, __MODULE__, :add, [{:map, id}, op]})
  def add(target, op), do: call(target, {:add, op})

  def ops({:singleton, _} = id), do: ops({:map, id})

  def ops({:map, key}),
    do: for({{^key, op}, n} <- :holt_crdt.to_list(Lab.Saved), into: %{}, do: {op, n})

  def ops(target), do: call(target, :ops)

  def via(key), do: {:via, :holt_registry, {Lab.Names, key}}

  def call({:named, key}, request), do: :holt.call(key, request, 60_000)
  def call({:child, _} = id, request), do: :holt_supervisor.call(Lab.Unique, id, request, 60_000)
  def call({:via, key}, request), do: :holt_supervisor.call(Lab.Dynamic, via(key), request, 60_000)
  def call({:singleton, _} = id, request), do: :holt_singleton.call(id, request, 60_000)
  def call({:entity, key}, request), do: :holt_entity.call(Lab.Tally, key, request, 60_000)

  defp worker(options), do: {Lab.Worker, :start_link, [options]}
end
