# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Phases do
  @moduledoc """
  Holds a child in one phase of its life, and makes one supervisor call meanwhile.

  A cell is a map with the `kind` of instance, the `phase`, the `call`, and `by`: whether the call
  names the child by `:id` or by `:pid`. The pid is that of the child's first process.

  The child stops at a latch in `init/1` and in `terminate/2`. The latch lets it pass a number of
  times and then holds it, until the latch is killed.
  """
  use GenServer
  alias Holt.Supervisor, as: Sup

  @instances %{unique: Phases.Unique, generated: Phases.Generated, names: Phases.Names}
  @passes %{first_start: 0, restart: 1, leaving: 1, arriving: 2, stopping: 1, failover_start: 1}

  def instance(kind), do: @instances[kind]

  def tree do
    common = [distribution: :local, backoff: %{initial: 600_000, factor: 1, max: 600_000}]

    [
      Sup.child_spec([name: instance(:unique)] ++ common),
      Holt.DynamicSupervisor.child_spec([name: instance(:generated)] ++ common),
      :holt_names.child_spec([name: instance(:names), restart: :permanent] ++ common)
    ]
  end

  def start_link(latch, last_words \\ nil),
    do: GenServer.start_link(__MODULE__, {latch, last_words})

  @impl true
  def init({latch, _} = state) do
    Process.flag(:trap_exit, true)
    pass(latch)
    {:ok, state}
  end

  @impl true
  def handle_call(:ping, _from, state), do: {:reply, :pong, state}

  @impl true
  def terminate(_reason, {latch, last_words}) do
    with {book, cell} <- last_words, do: send(book, {cell, self_call(cell)})
    pass(latch)
  end

  defp pass(nil), do: :ok

  defp pass(latch) do
    monitor = Process.monitor(latch)
    send(latch, {:at, self()})

    receive do
      {^latch, :go} -> Process.demonitor(monitor, [:flush])
      {:DOWN, ^monitor, _, _, _} -> :ok
    end
  end

  @doc "Starts a latch that lets this many processes pass."
  def start_latch(passes), do: spawn(fn -> latch(passes, []) end)

  defp latch(passes, seen) do
    receive do
      {:at, pid} ->
        if length(seen) < passes, do: send(pid, {self(), :go})
        latch(passes, seen ++ [pid])

      {:nth, n, to} when length(seen) >= n ->
        send(to, {self(), Enum.at(seen, n - 1)})
        latch(passes, seen)
    end
  end

  # Returns the process that was the nth to come to the latch.
  defp nth(%{latch: latch}, n) do
    send(latch, {:nth, n, self()})
    receive do: ({^latch, pid} -> pid)
  end

  @doc "Starts the cell's child on `home`, and brings it into its phase. It moves to `away`."
  def enter(%{phase: phase} = cell, home, away) do
    latch = start_latch(Map.get(@passes, phase, 1000))
    cell = Map.merge(cell, %{id: make_ref(), latch: latch, home: home, away: away})
    started = :erpc.send_request(home, __MODULE__, :call, [:start, cell, cell.id])
    cell = Map.put(cell, :pid, nth(cell, 1))
    if phase != :first_start, do: {:ok, _} = :erpc.receive_response(started)
    if phase != :first_start, do: Lab.await(fn -> state(cell, cell.pid) == :running end)
    cell = if cell.kind == :generated, do: %{cell | id: explain(cell, cell.pid).id}, else: cell
    advance(phase, cell)
    cell
  end

  defp advance(:restart, cell), do: Process.exit(cell.pid, :kill) && nth(cell, 2)
  defp advance(:leaving, cell), do: spawn(fn -> call(:move, cell, cell.id) end) && nth(cell, 2)
  defp advance(:arriving, cell), do: spawn(fn -> call(:move, cell, cell.id) end) && nth(cell, 3)
  defp advance(:moved, cell), do: {:ok, _} = call(:move, cell, cell.id)

  defp advance(:stopping, cell),
    do: spawn(fn -> call(:terminate, cell, cell.id) end) && nth(cell, 2)

  defp advance(:backoff, cell) do
    second = advance(:restart, cell)
    Lab.await(fn -> explain(cell, cell.id).pid == second end)
    Process.exit(second, :kill)
    Lab.await(fn -> state(cell, cell.id) == :restarting end)
  end

  defp advance(_phase, _cell), do: :ok

  @doc "Makes the cell's call, opens the latch, and returns the result and the child's fate."
  def play(cell) do
    if cell.phase == :failover_start, do: nth(cell, 2)
    child = if cell.phase == :backoff and cell.by == :pid, do: nth(cell, 2), else: cell[cell.by]
    task = Task.async(fn -> Lab.attempt(__MODULE__, :call, [cell.call, cell, child]) end)
    # A call that waits for the end of the phase has begun by then.
    early = Task.yield(task, 300)
    Process.exit(cell.latch, :kill)
    {:ok, result} = early || Task.yield(task, :infinity)
    {outline(result, cell), fate(cell)}
  end

  defp fate(%{phase: :backoff} = cell), do: state(cell, cell.id)

  defp fate(cell) do
    case call(:call, cell, cell.id) do
      :pong -> :running
    end
  catch
    :exit, {:noproc, _} -> if cell.phase == :first_start, do: first_fate(cell), else: :gone
    :exit, {:shutdown, _} -> fate(cell)
  end

  defp first_fate(cell),
    do: if(state(cell, cell.id) == :gone, do: :gone, else: Process.sleep(10) && fate(cell))

  defp outline(pid, %{pid: pid}), do: :first
  defp outline(pid, _cell) when is_pid(pid), do: :next
  defp outline({tag, value}, cell), do: {tag, outline(value, cell)}
  defp outline(other, _cell), do: other

  defp explain(cell, child), do: Sup.explain(instance(cell.kind), child)

  defp state(cell, child) do
    case explain(cell, child) do
      %{state: state} -> state
      {:error, :not_found} -> :gone
    end
  end

  def call(:start, %{kind: :names} = cell, id),
    do: :holt_names.register_name(instance(:names), id, __MODULE__, :start_link, arguments(cell))

  def call(:start, cell, id) do
    spec = %{id: id, start: {__MODULE__, :start_link, arguments(cell)}, shutdown: 60_000}
    :holt_supervisor.start_child(cell[:root] || instance(cell.kind), spec)
  end

  def call(:terminate, %{kind: :names}, id) when not is_pid(id),
    do: :holt_names.unregister_name(instance(:names), id, stop: true)

  def call(:terminate, cell, child), do: Sup.terminate_child(instance(cell.kind), child)
  def call(:restart, cell, child), do: Sup.restart_child(instance(cell.kind), child)
  def call(:delete, cell, child), do: Sup.delete_child(instance(cell.kind), child)
  def call(:move, cell, child), do: Sup.move(instance(cell.kind), child, cell.away)
  def call(:call, cell, child), do: Sup.call(instance(cell.kind), child, :ping, 60_000)
  def call(:explain, cell, child), do: with(%{id: id} <- explain(cell, child), do: id == cell.id)
  def call(:join, cell, pid), do: :holt_names.join(instance(:names), cell.id, pid)
  def call(:leave, cell, pid), do: :holt_names.leave(instance(:names), cell.id, pid)

  def call(:list, cell, _child) do
    sup = instance(cell.kind)
    is_list(Sup.which_children(sup)) and is_map(Sup.count_children(sup))
  end

  defp arguments(cell), do: [cell[:latch], cell[:last_words]]

  # The calls that a child makes in terminate/2.
  defp self_call(%{call: call} = cell) when call in [:start, :start_by_root] do
    root =
      if call == :start_by_root, do: Process.whereis(:holt_parts.supervisor(instance(cell.kind)))

    with {:ok, pid} <- call(:start, Map.put(cell, :root, root), make_ref()), do: {:ok, node(pid)}
  rescue
    error -> error
  end

  defp self_call(%{call: :explain} = cell), do: is_map(explain(cell, self()))
  defp self_call(cell), do: call(cell.call, cell, self())
end
