# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Finding do
  @moduledoc "Callers of `find_or_start`. The children also run on the previous release."

  def tree(options \\ []) do
    [
      :holt_registry.child_spec(%{name: Lab.Names}),
      :holt_supervisor.child_spec([name: Lab.Unique] ++ options),
      :holt_supervisor.child_spec([name: Lab.Dynamic, ids: :generated] ++ options)
    ]
  end

  def via(key), do: {:via, :holt_registry, {Lab.Names, key}}

  @doc "A key is `{:id | :name, term}`. The worker answers a taken name with `:ignore`."
  def spec({kind, _} = key, options \\ []) do
    name = if kind == :name, do: [name: via(key)], else: []
    %{id: key, start: {Lab.Worker, :start_link, [[key: key] ++ name ++ options]}}
  end

  def find(key, options \\ [], timeout \\ 60_000)

  def find({:id, _} = key, options, timeout),
    do: Holt.Supervisor.find_or_start(Lab.Unique, spec(key, options), timeout)

  def find({:name, _} = key, options, timeout),
    do: Holt.DynamicSupervisor.find_or_start(Lab.Dynamic, via(key), spec(key, options), timeout)

  def supervisor({:id, _}), do: Lab.Unique
  def supervisor({:name, _}), do: Lab.Dynamic
  def child({:id, _} = key), do: key
  def child({:name, _} = key), do: via(key)

  @doc "Asks for all keys at once from these nodes, each with a specification of its own."
  def race(nodes, keys, book) do
    calls = for key <- keys, node <- nodes, _twice <- 1..2, do: {node, key}

    find = fn {node, key} ->
      options = [asker: node, init_ms: 20, in_init: {:erlang, :send, [book, {:started, key}]}]
      {key, :erpc.call(node, __MODULE__, :find, [key, options])}
    end

    calls
    |> Task.async_stream(find, max_concurrency: length(calls), timeout: :infinity)
    |> Enum.group_by(fn {:ok, {key, _}} -> key end, fn {:ok, {_, result}} -> result end)
    |> Map.new(fn {key, results} -> {key, Enum.uniq(results)} end)
  end

  @doc "For `in_init` and `in_terminate`: reports to a book, and then does what it is told."
  def obey(book) do
    send(book, {:held, self()})

    receive do
      :go -> :ok
      {:exit, reason} -> exit(reason)
      {:find, key, options} -> send(book, {:found, key, find(key, options)}) && obey(book)
      {:run, tag, {m, f, a}} -> send(book, {:ran, tag, apply(m, f, a)}) && obey(book)
    end
  end

  def obey_on(node, book), do: node == node() and obey(book)

  @doc "For `:sys.replace_state/2`: does the same inside a running server."
  def obeying(book), do: fn state -> obey(book) && state end

  def in_task({m, f, a}), do: Task.await(Task.async(m, f, a), :infinity)

  @doc "Returns the result of a lookup, and whatever its caller has sent or spawned."
  def traced(key) do
    parent = self()

    {pid, monitor} = spawn_monitor(fn -> receive(do: (^parent -> exit({:shutdown, find(key)}))) end)

    :erlang.trace(pid, true, [:send, :procs])
    send(pid, parent)
    result = receive do: ({:DOWN, ^monitor, _, _, {:shutdown, result}} -> result)
    delivered = :erlang.trace_delivered(:all)
    receive do: ({:trace_delivered, _, ^delivered} -> :ok)
    {:messages, traces} = Process.info(self(), :messages)
    {result, for(trace <- traces, elem(trace, 2) != :exit, do: trace)}
  end
end
