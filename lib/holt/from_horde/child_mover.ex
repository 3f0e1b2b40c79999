# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.ChildMover do
  @moduledoc false
  # Keeps moving this node's children of one supervisor to the side in charge. It reads both sides,
  # asks `Holt.FromHorde.Plan` for jobs, and runs a few of them at a time.
  use GenServer, shutdown: 20_000

  alias Holt.FromHorde.{Board, Instance, Job, Plan, Side, Survey}

  @tick_ms 200
  # Reading both sides is costly, so a queue of jobs is not planned anew at each tick.
  @plan_ms 1_500
  # Horde starts a node's children one by one, so more jobs would only keep more of them down.
  @jobs_max %{holt: 32, horde: 4}
  # Less than `:shutdown` above.
  @last_moves_ms 15_000

  # `jobs` maps each job's process to its child's id. `failed` has the ids that cannot start.
  defstruct [:instance, :choice, :valid_until, queue: [], jobs: %{}, failed: [], doubted: %{}]

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance)

  @doc "Returns the number of children that this node has yet to move, and those that cannot start."
  @spec progress(Instance.t(), Holt.FromHorde.side()) :: {non_neg_integer(), [map()]}
  def progress(instance, to) do
    peers = Board.peers(instance)

    # Each node also counts what no other will. holt still owes a lost node's children a failover.
    children =
      for child <- Side.children(Side.other(to), instance),
          child.node == node() or (to == :horde and child.node not in peers),
          do: child.id

    notes =
      for {_id, note} = entry <- Holt.Crdt.to_list(instance.notes),
          note.owner == nil or node(note.owner) not in peers,
          do: entry

    stuck =
      for {id, %{phase: {:failed, reason, _, _}} = note} <- notes,
          do: %{id: id, supervisor: instance.name, start: note.spec.start, reason: reason}

    {length(Enum.uniq(children ++ Enum.map(notes, &elem(&1, 0)))), stuck}
  end

  @impl true
  def init(instance) do
    Process.flag(:trap_exit, true)
    choice = Board.choice(instance)
    :ok = Board.put_mover(instance, choice)
    send(self(), :tick)
    {:ok, %__MODULE__{instance: instance, choice: choice}}
  end

  @impl true
  def handle_info(:tick, state) do
    Process.send_after(self(), :tick, @tick_ms)
    {:noreply, advance(state)}
  end

  def handle_info({:EXIT, job, _reason}, state), do: {:noreply, finished(job, state)}
  def handle_info(_message, state), do: {:noreply, state}

  # Horde would give this node's children to a peer, but this may be the last node that has Horde.
  # The jobs under way finish in any case. Horde is down if the mover stops because of its crash.
  @impl true
  def terminate(_reason, state) do
    state = %{state | queue: []}
    to_holt? = Board.in_charge(state.instance) == :holt
    state = if to_holt?, do: Side.attempt(state, fn -> advance(state) end), else: state
    last_moves(state, now() + @last_moves_ms)

    # Horde stops next, and its peers may fail over a child that has just moved. They take that for
    # a copy only once this mover is gone, and its node stays connected for a while.
    if to_holt?, do: Side.attempt(:ok, fn -> Board.withdraw_mover(state.instance) end)
  end

  defp last_moves(%{jobs: jobs}, _deadline) when jobs == %{}, do: :ok

  defp last_moves(state, deadline) do
    receive do
      {:EXIT, job, _reason} -> last_moves(finished(job, state), deadline)
    after
      max(deadline - now(), 0) -> :ok
    end
  end

  defp finished(job, state) do
    {id, jobs} = Map.pop(state.jobs, job)
    others = List.delete(state.failed, id)
    failed? = Plan.failed?(Holt.Crdt.get(state.instance.notes, id))
    run(%{state | jobs: jobs, failed: if(failed?, do: [id | others], else: others)})
  end

  defp advance(state) do
    choice = Board.choice(state.instance)

    cond do
      choice == nil -> state
      choice == state.choice and state.queue != [] and now() < state.valid_until -> state
      true -> run(plan(state, choice))
    end
  end

  defp plan(%{instance: instance} = state, choice) do
    began = now()
    view = view(state, choice)
    moves = Plan.moves(view)
    Enum.each(Plan.to_mark(moves, view), &Board.put_mark(instance, &1, choice, self()))
    :ok = Board.put_mover(instance, if(Plan.settled?(view), do: choice))

    %{
      state
      | choice: choice,
        valid_until: now() + Plan.pause_ms(began, now(), @plan_ms),
        queue: Plan.follow_ups(view) ++ moves,
        failed: for({id, note} <- view.notes, note.owner == self(), Plan.failed?(note), do: id),
        doubted: Plan.doubted(view)
    }
  end

  defp view(%{instance: instance} = state, choice) do
    to = Board.side(choice)
    source = Side.children(Side.other(to), instance)
    notes = Holt.Crdt.to_map(instance.notes)
    own = for child <- source, child.node == node(), do: child.identity
    movers = Enum.uniq([self() | Enum.map(Board.movers(instance), &elem(&1, 0))])

    %{
      to: to,
      now: now(),
      me: self(),
      movers: movers,
      source: source,
      notes: notes,
      target: if(own == [] and notes == %{}, do: [], else: Side.children(to, instance)),
      marks: Board.marks(instance, own, choice),
      busy: Map.values(state.jobs),
      doubted: state.doubted,
      known: known(instance, notes, movers)
    }
  end

  defp known(instance, notes, movers) do
    case for({_, %{phase: {:landed, pid}} = note} <- notes, note.owner == self(), do: pid) do
      [] -> %{}
      pids -> Survey.ask(Enum.map(movers, &node/1), {Side, :known_children, [instance.name, pids]})
    end
  end

  defp run(%{queue: [job | queue]} = state) do
    cond do
      map_size(state.jobs) >= @jobs_max[Board.side(state.choice)] -> state
      Board.choice(state.instance) != state.choice -> %{state | queue: []}
      match?({:move, _, _}, job) and Plan.paused?(length(state.failed)) -> %{state | queue: []}
      true -> run(%{state | queue: queue, jobs: Map.put(state.jobs, start(job, state), id(job))})
    end
  end

  defp run(state), do: state

  defp start(job, state) do
    :proc_lib.spawn_link(Job, :run, [job, state.instance, state.choice, self()])
  end

  defp id({:move, child, _kind}), do: child.id
  defp id({_step, id, _note}), do: id

  defp now, do: System.monotonic_time(:millisecond)
end
