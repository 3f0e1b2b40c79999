# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Journal do
  @moduledoc "An entity whose state is the list of what it was given, the latest first."
  use Holt.Entity

  def init(_id), do: {:ok, []}

  def handle_call(:list, _from, items), do: {:reply, Enum.reverse(items), items}
  def handle_call({:add, item}, _from, items), do: {:reply, :ok, [item | items]}
  def handle_call({:apply, m, f, a}, _from, items), do: {:reply, Lab.attempt(m, f, a), items}
  def handle_call(:poll, _from, items), do: {:noreply, items}

  def handle_cast({:add, item}, items), do: {:noreply, [item | items]}
  def handle_cast({:apply, m, f, a}, items), do: apply(m, f, a) && {:noreply, items}
end

defmodule Lab.Total do
  @moduledoc "An entity that counts."
  use Holt.Entity

  def init(_id), do: {:ok, 0}

  def handle_call(:get, _from, count), do: {:reply, count, count}
  def handle_call({:apply, m, f, a}, _from, count), do: {:reply, Lab.attempt(m, f, a), count}

  def handle_cast(:add, count), do: {:noreply, count + 1}
end

defmodule Lab.Sink do
  @moduledoc """
  A server that writes each item to a ledger before it handles the next request.

  Options: `key`, `ledger`, `name`, and `in_init`, which is `{m, f, a}`.
  """
  use GenServer

  def start_link(options), do: Lab.Worker.start_link(__MODULE__, options)

  def start_tree(options),
    do: Supervisor.start_link([{__MODULE__, options}], strategy: :one_for_one)

  @impl true
  def init(options) do
    with {m, f, a} <- options[:in_init], do: apply(m, f, a)
    {:ok, {options[:key], options[:ledger]}}
  end

  @impl true
  def handle_call({:add, item}, _from, state), do: {:reply, write(item, state), state}
  def handle_call({:holt, :begin_handoff}, _from, state), do: {:reply, :restart, state}

  @impl true
  def handle_cast({:add, item}, state), do: write(item, state) && {:noreply, state}
  def handle_cast({:add, item, _ballast}, state), do: handle_cast({:add, item}, state)

  @impl true
  def handle_info({:holt, :die}, state), do: {:stop, :shutdown, state}
  def handle_info({:add, _} = request, state), do: handle_cast(request, state)

  defp write(item, {key, ledger}), do: Lab.Ledger.write(ledger, key, item)
end

defmodule Lab.Ledger do
  @moduledoc "A process that keeps a list of items for each key."

  def start, do: elem({:ok, _} = Agent.start(Map, :new, []), 1)
  def write(ledger, key, item), do: Agent.update(ledger, __MODULE__, :put, [key, item], :infinity)
  def read(ledger, key), do: Enum.reverse(Agent.get(ledger, Map, :get, [key, []], :infinity))
  def put(items, key, item), do: Map.update(items, key, [item], &[item | &1])
end

defmodule Lab.SlowStore do
  @moduledoc """
  A store that keeps nothing. It notes how many operations run at once in the public table `table`.
  An operation on the key of `{:locked, _}` never returns.
  """
  @behaviour :holt_store

  def start_link(table) do
    Agent.start_link(fn -> :ets.new(table, [:named_table, :public, :ordered_set]) end)
  end

  def peak(table), do: Enum.max(:ets.select(table, [{{{:seen, :"$1"}}, [], [:"$1"]}]))
  def saves(table), do: :ets.update_counter(table, :saves, 0, {:saves, 0})

  @impl true
  def init(%{table: table}, _context), do: {:ok, table}

  @impl true
  def child_specs(table), do: [%{id: __MODULE__, start: {__MODULE__, :start_link, [table]}}]

  @impl true
  def acquire(table, key, :none) do
    if String.contains?(key, "locked"), do: Process.sleep(:infinity)
    work(table) && {:ok, 0, :none}
  end

  @impl true
  def save(table, _key, token, _data, _due),
    do: work(table) && :ets.update_counter(table, :saves, 1, {:saves, 0}) && {:ok, token}

  @impl true
  def renew(_table, _key, _token, _ms), do: :ok

  @impl true
  def delete(_table, _key, _token), do: :ok

  @impl true
  def due(_table, _now, _after, _max), do: {:ok, []}

  defp work(table) do
    :ets.insert(table, {{:seen, :ets.update_counter(table, :running, 1, {:running, 0})}})
    Process.sleep(5)
    :ets.update_counter(table, :running, -1)
  end
end

defmodule Lab.Delivery do
  @moduledoc "What the tests of calls and casts run on their nodes."

  @doc "Tells a book that the caller is held, and waits for `:go`."
  def hold(book) do
    send(book, {:held, self()})
    receive do: (:go -> :ok)
  end

  @doc "Holds the caller if it runs on this node."
  def hold_on(node, book), do: node() != node or hold(book)

  def hold_and_count(book, total), do: hold(book) && Lab.Total.cast(total, :add)

  @doc "Has each entity of the path call the next, and returns the last one's result."
  def chain([]), do: :end
  def chain([{type, id} | path]), do: type.call(id, {:apply, __MODULE__, :chain, [path]})

  @doc "Has an entity give up its call to another, which then calls back."
  def call_back_late(from, to, book) do
    Lab.Journal.call(to, {:apply, __MODULE__, :hold_and_list, [from, book]}, 300)
  end

  def hold_and_list(id, book),
    do: hold(book) && Lab.note(book, Lab.Journal, :call, [id, :list, 60_000])

  def cast_all(type, casts), do: Enum.each(casts, fn {id, request} -> type.cast(id, request) end)

  @doc "Casts numbered chunks to a name, and tells a book each number that was accepted."
  def flood(name, count, bytes, book) do
    chunk = :binary.copy(<<1>>, bytes)

    for n <- 1..count do
      :ok = Holt.cast(name, {:add, n, chunk})
      send(book, {:accepted, n})
    end
  end

  @doc "Starts a process that makes a call, and sends the book its result and all it receives."
  def traced_call(book, m, f, a) do
    pid = spawn(fn -> receive do: (:go -> Lab.note(book, m, f, a)) end)
    1 = :erlang.trace(pid, true, [:receive, {:tracer, book}])
    send(pid, :go)
    pid
  end

  @doc "Sends each result of a function to a book, also while the node stops."
  def note_results({module, _, _} = function, book) do
    Code.ensure_loaded!(module)
    1 = :erlang.trace_pattern(function, [{:_, [], [{:return_trace}]}], [:local])
    :erlang.trace(:all, true, [:call, tracer: spawn(fn -> forward_results(book) end)])
  end

  defp forward_results(book) do
    receive do
      {:trace, _, :return_from, _, result} -> send(book, {:result, result})
      _call -> :ok
    end

    forward_results(book)
  end

  def is_asleep(pid), do: :ets.select(:holt_wait, [{{:_, pid}, [], [true]}]) != []

  def state_bytes(pid), do: :erlang.external_size(:sys.get_state(pid))

  @doc "Stops or resumes reading from a node. The connection keeps what is sent meanwhile."
  def read_from(node, active) do
    {_, socket} = List.keyfind(:erlang.system_info(:dist_ctrl), node, 0)
    :ok = :inet.setopts(socket, active: active)
  end

  @doc "Starts a supervisor of workers, which are named by their numbers."
  def start_tree(count) do
    specs =
      for n <- 1..count,
          do: %{id: n, start: {Lab.Worker, :start_link, [[name: via(n), terminate_ms: 1]]}}

    Supervisor.start_link(specs, strategy: :one_for_one)
  end

  def call_in_tree(n, _op),
    do: Holt.DynamicSupervisor.call(Lab.Dynamic, via(n), {:sleep, 50}, 60_000)

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}

  def start_child(spec), do: elem({:ok, _} = DynamicSupervisor.start_child(Lab.Local, spec), 1)
  def stop_child(pid), do: :ok = DynamicSupervisor.terminate_child(Lab.Local, pid)
end
