# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Room do
  @moduledoc """
  A server with a via name that writes each item to a ledger.

  Options: `key`, `ledger`, and hooks of the form `{m, f, a}`: `in_init`, `after_init` and
  `in_terminate`. The call `:await` gets its reply from the cast or message `{:wake, reply}`, or
  the latest such call from `:wake_one`.
  """
  use GenServer
  import Lab.ByVia, only: [via: 1]

  def spec(options), do: %{id: options[:key], start: {__MODULE__, :start_link, [options]}}

  def start_link(options) do
    with {:ok, pid} <- GenServer.start_link(__MODULE__, options, name: via(options[:key])) do
      run(options[:after_init])
      {:ok, pid}
    end
  end

  def start_tree(options), do: Supervisor.start_link([spec(options)], strategy: :one_for_one)

  @doc "For `in_init`: on this node, reports to a book, and then waits for `:go` or `:fail`."
  def hold_on(node, book) do
    if node() == node do
      send(book, {:held, self()})
      receive do: (order when order in [:go, :fail] -> order == :go || exit(:no_database))
    end
  end

  @doc "For `in_init`: reports to a book, and goes on when it has the message `:reading`."
  def await_reading(book) do
    send(book, {:held, self()})
    receive do: (order when order in [:reading, :fail] -> order == :reading || exit(:no_reading))
  end

  @doc "A start function that first waits for `:go`, if the setting `:held` has a book."
  def start_when_told(options) do
    with book when is_pid(book) <- Application.get_env(:lab, :held), do: hold_on(node(), book)
    start_link(options)
  end

  @doc "Makes each request `{function, request}` to a room that it is sent."
  def sender(key) do
    receive do: ({function, request} -> :ok = apply(Holt, function, [via(key), request]))
    sender(key)
  end

  @doc "For `in_init`: takes a moment, and fails while its node's setting `:database` is `:late`."
  def load do
    Process.sleep(20)
    if Application.get_env(:lab, :database) == :late, do: exit(:no_database)
  end

  @doc "Returns a last step of a tree, which takes a second."
  def slow_boot, do: %{id: :slow_boot, start: {__MODULE__, :boot, []}}
  def boot, do: Process.sleep(1000) && :ignore

  @doc "For `after_init`: has an unrelated process call the room, and waits for that."
  def call_by(agent, key), do: Agent.get(agent, __MODULE__, :add_when_named, [key], :infinity)

  @doc "The name of a first start may have yet to reach this node."
  def add_when_named(state, key) do
    Lab.await(fn -> GenServer.whereis(via(key)) != nil end)
    add(state, key)
  end

  def add(_state, key), do: Holt.call(via(key), {:add, :set_up}, :infinity)

  @doc "For `in_terminate`: casts to a room once that has exited."
  def cast_when_gone(key) do
    Lab.await(fn -> GenServer.whereis(via(key)) == nil end)
    Holt.cast(via(key), {:add, :goodbye})
  end

  @doc "A slow handler, which reports its node to a book."
  def note_node_after(ms, book), do: Process.sleep(ms) && send(book, {:ran_on, node()})

  @doc "Casts, and calls through a supervisor when it gets `:go`."
  def cast_and_call(key, book) do
    :ok = Holt.cast(via(key), {:add, :cast})
    send(book, :has_cast)
    receive do: (:go -> Holt.Supervisor.call(Lab.Unique, via(key), {:add, :call}, 60_000))
  end

  @impl true
  def init(options) do
    Process.flag(:trap_exit, options[:in_terminate] != nil)
    run(options[:in_init])
    {:ok, %{options: options, waiting: []}}
  end

  @impl true
  def handle_call({:add, item}, _from, room), do: {:reply, write(item, room), room}
  def handle_call(:await, from, room), do: {:noreply, %{room | waiting: [from | room.waiting]}}
  def handle_call(:waiting, _from, room), do: {:reply, length(room.waiting), room}

  @impl true
  def handle_cast({:add, item}, room), do: write(item, room) && {:noreply, room}

  def handle_cast({:run, hook}, room), do: run(hook) && {:noreply, room}

  def handle_cast({:add, item, ms}, room),
    do: Process.sleep(ms) && handle_cast({:add, item}, room)

  def handle_cast({:wake, reply}, room) do
    for from <- room.waiting, do: GenServer.reply(from, reply)
    {:noreply, %{room | waiting: []}}
  end

  def handle_cast(:wake_one, %{waiting: [from | others]} = room),
    do: GenServer.reply(from, :woken) && {:noreply, %{room | waiting: others}}

  @impl true
  def handle_info(request, room), do: handle_cast(request, room)

  @impl true
  def terminate(_reason, room), do: run(room.options[:in_terminate])

  defp run(nil), do: :ok
  defp run({m, f, a}), do: apply(m, f, a)

  defp write(item, %{options: options}), do: Lab.Ledger.write(options[:ledger], options[:key], item)
end
