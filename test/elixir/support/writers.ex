# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Writers do
  @moduledoc "Reads and writes of a map or of a registry's metadata, for the tests on nodes."
  use GenServer

  @doc "Starts a `Lab.Worker` that stops when it loses its name."
  def start_link(options), do: Lab.Worker.start_link(__MODULE__, options)

  @impl true
  defdelegate init(options), to: Lab.Worker

  @impl true
  defdelegate handle_call(request, from, state), to: Lab.Worker

  @impl true
  def handle_info({:EXIT, _, :normal}, state), do: {:noreply, state}
  def handle_info({:EXIT, _, _conflict}, state), do: {:stop, :shutdown, state}

  @impl true
  defdelegate terminate(reason, state), to: Lab.Worker

  def instance(:map), do: Lab.Saved
  def instance(:meta), do: Lab.Names

  def spec(kind, options \\ [])
  def spec(:map, options), do: Holt.Crdt.child_spec([name: Lab.Saved] ++ options)
  def spec(:meta, options), do: Holt.Registry.child_spec([name: Lab.Names] ++ options)

  def start(kind, options \\ []),
    do: {:ok, _} = DynamicSupervisor.start_child(Lab.Local, spec(kind, options))

  def stop(kind),
    do: :ok = DynamicSupervisor.terminate_child(Lab.Local, Process.whereis(instance(kind)))

  @doc "Runs the steps in the calling process, and returns their results."
  def run(kind, steps), do: Enum.map(steps, &step(kind, &1))

  defp step(:map, {:get, key}), do: Holt.Crdt.get(Lab.Saved, key)
  defp step(:map, {:put, key, value}), do: Holt.Crdt.put(Lab.Saved, key, value)
  defp step(:map, {:delete, key}), do: Holt.Crdt.delete(Lab.Saved, key)
  defp step(:map, :count), do: Holt.Crdt.count(Lab.Saved)
  defp step(:map, :to_list), do: Holt.Crdt.to_list(Lab.Saved)
  defp step(:map, :fold), do: Holt.Crdt.fold(Lab.Saved, [], &[&1 | &2])
  defp step(:meta, {:put, key, value}), do: Holt.Registry.put_meta(Lab.Names, key, value)
  defp step(:meta, {:delete, key}), do: Holt.Registry.delete_meta(Lab.Names, key)

  defp step(:meta, {:get, key}) do
    case Holt.Registry.meta(Lab.Names, key) do
      {:ok, value} -> value
      :error -> nil
    end
  end

  defp step(kind, {:task, steps}), do: Task.await(Task.async(fn -> run(kind, steps) end), :infinity)

  @doc "Runs the same steps on the map and on the metadata."
  def run_both(steps), do: for(kind <- [:map, :meta], do: run(kind, steps))

  @doc "Runs the steps in a new process, and returns when that has ended or is waiting."
  def begin(kind, steps, book) do
    pid = spawn(fn -> send(book, {kind, steps, run(kind, steps)}) end)

    Lab.await(fn ->
      Process.info(pid, :current_function) in [nil, {:current_function, {:gen, :do_call, 4}}]
    end)
  end

  @doc "Returns the result of a call, and how often this node has waited for peers during it."
  def count_waits(module, function, arguments) do
    wait = {:holt_replica, :await_ready, 3}
    1 = :erlang.trace_pattern(wait, true, [:call_count])
    result = apply(module, function, arguments)
    {:call_count, count} = :erlang.trace_info(wait, :call_count)
    :erlang.trace_pattern(wait, false, [:call_count])
    {result, count}
  end

  @doc "Starts an instance, reads a missing key, and returns whether no deadline has passed."
  def boot_in_time?(kind) do
    start(kind)
    [nil] = run(kind, [{:get, :unknown}])
    map = if kind == :map, do: Lab.Saved, else: :holt_meta.name(Lab.Names)
    {run, _} = :holt_nif.version(instance(kind))
    match?({^run, _}, :holt_node_facts.get({:holt_first_copy, map}))
  end

  @doc "Starts an instance and runs each step in a task, while its peer is slow to answer."
  def boot_beside(peer, kind, steps) do
    replica = {:holt_replica.process_name(instance(kind)), peer}
    :ok = :sys.suspend(replica)
    start(kind)
    tasks = for step <- steps, do: Task.async(fn -> step(kind, step) end)
    early = Task.yield_many(tasks, 200)
    :ok = :sys.resume(replica)
    for {task, result} <- early, do: elem(result || Task.yield(task, :infinity), 1)
  end

  @doc "Returns the size of the process dictionary after a miss of each key."
  def miss(keys) do
    Enum.each(keys, &Holt.Crdt.get(Lab.Saved, &1))
    :erlang.external_size(Process.get())
  end
end
