# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.ChildMover do
  @moduledoc false
  # Keeps moving this node's children of one supervisor to the side in charge. It reads both sides,
  # asks `Holt.FromHorde.Plan` for jobs, and runs a few of them at a time.
  #
  # Its `stage` is one of these. In all but the first it keeps the record, and Horde has no restart
  # limit: a move can crash the children that use the moved one.
  #
  #     :idle                 no switch is under way
  #     {:prepared, until}    a switch is about to be announced
  #     :switching            children are left, here or on another node
  #     {:closing, at}        all have arrived, and the last move's exits may still be spreading
  use GenServer, shutdown: 3_000

  alias Holt.FromHorde.{Board, Instance, Job, Pace, Plan, Record, Recovery, Side, View, Witness}

  @tick_ms 200
  # Reading both sides is costly, so a queue of jobs is not planned anew at each tick.
  @plan_ms 1_500
  # Horde starts a node's children one by one, so more jobs would only keep more of them down.
  @jobs_max %{holt: 32, horde: 4}
  # Longer than a switch waits for all nodes to prepare.
  @prepared_ms 40_000
  @closing_ms 1_000
  # A child that the last exit reaches may spend its default `:shutdown` time in `terminate/2`.
  @spread_ms 5_000
  # Less than `:shutdown` above.
  @last_jobs_ms 2_000

  # `jobs` maps each job's process to its key. `failed` has the keys that cannot start. `budget` is
  # the number of moves that this tick has been granted, and `moves` how many of them are left.
  # `spread_until` is the witness's.
  defstruct [:instance, :choice, :next_plan, spread_until: :infinity] ++
              [stage: :idle, queue: [], jobs: %{}, failed: [], doubted: %{}, budget: 0, moves: 0]

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance, name: instance.mover)

  @doc "Records the children of this node's supervisors, and returns whether a peer has the record."
  @spec prepare(to :: Holt.FromHorde.side()) :: boolean()
  def prepare(to) do
    Enum.all?(Instance.all(:supervisor), fn instance ->
      :ok = GenServer.call(instance.mover, {:prepare, to}, :infinity)
      Record.replicated?(instance)
    end)
  end

  @doc """
  Returns the number of children that this node has yet to move, those that cannot start, and
  whether it still keeps the record.
  """
  @spec progress(Instance.t(), Board.choice()) :: {non_neg_integer(), [map()], boolean()}
  def progress(instance, choice) do
    {mover, stage} = GenServer.call(instance.mover, :stage, :infinity)
    view = View.read(instance, choice, mover, false)
    left = Plan.left(view)

    stuck =
      for key <- left,
          %{phase: {:failed, reason, _, _}} = entry <- [view.record[key]],
          do: %{id: key, supervisor: instance.name, start: entry.spec.start, reason: reason}

    {length(left), stuck, stage != :idle}
  end

  @impl true
  def init(instance) do
    Process.flag(:trap_exit, true)
    choice = Board.choice(instance)
    :ok = Board.put_mover(instance, choice)
    send(self(), :tick)
    {:ok, %__MODULE__{instance: instance, choice: choice, next_plan: now()}}
  end

  @impl true
  def handle_call({:prepare, to}, _from, state) do
    choice = Board.choice(state.instance)

    # Another caller may have announced the switch already.
    if Board.side(choice) == to do
      {:reply, :ok, state}
    else
      state = %{enter(state, {:prepared, now() + @prepared_ms}) | choice: choice}
      _ = update_record(view(state, choice), state, :present)
      {:reply, :ok, spread_until(state, :infinity)}
    end
  end

  def handle_call(:stage, _from, state), do: {:reply, {self(), state.stage}, state}

  @impl true
  def handle_info(:tick, state) do
    # While Horde goes down, its replica may be gone already.
    state = Side.attempt(state, fn -> advance(state) end) |> pace() |> run()
    Side.attempt(:ok, fn -> cover_other_members(state) end)
    Process.send_after(self(), :tick, @tick_ms)
    {:noreply, state}
  end

  def handle_info({:EXIT, job, _reason}, state), do: {:noreply, finished(job, state)}
  def handle_info(_message, state), do: {:noreply, state}

  # The record has this node's children, so no further one is moved. A job that has stopped its
  # child gets a moment to start it. Horde is down if the mover stops because of its crash.
  @impl true
  def terminate(_reason, %{instance: instance} = state) do
    deadline = now() + @last_jobs_ms

    for {job, key} <- state.jobs,
        match?(%{phase: :runs}, Record.get(instance, key)),
        do: Process.exit(job, :kill)

    if state.stage != :idle do
      Side.attempt(nil, fn -> update_record(view(state, state.choice), state, :found) end)
    end

    await_jobs(state.jobs, deadline)
  end

  defp await_jobs(jobs, _deadline) when jobs == %{}, do: :ok

  defp await_jobs(jobs, deadline) do
    receive do
      {:EXIT, job, _reason} -> await_jobs(Map.delete(jobs, job), deadline)
    after
      max(deadline - now(), 0) -> Enum.each(Map.keys(jobs), &Process.exit(&1, :kill))
    end
  end

  defp finished(job, state) do
    {key, jobs} = Map.pop(state.jobs, job)
    others = List.delete(state.failed, key)
    failed? = Plan.failed?(Record.get(state.instance, key))
    run(%{state | jobs: jobs, failed: if(failed?, do: [key | others], else: others)})
  end

  defp advance(state) do
    choice = Board.choice(state.instance)

    cond do
      choice != state.choice -> plan(enter(state, :switching), choice)
      choice == nil and state.stage == :idle and not Record.open?(state.instance) -> state
      now() < state.next_plan -> state
      true -> plan(state, choice)
    end
  end

  defp plan(%{instance: instance} = state, choice) do
    began = now()
    view = view(state, choice)
    stage = next_stage(state, Plan.arrived?(view) and Board.children_moved?(choice))
    entered = %{enter(state, stage) | choice: choice}
    {view, jobs} = if stage == :idle, do: close(view, instance), else: jobs(view, entered)
    :ok = Board.put_mover(instance, if(Plan.settled?(view), do: choice))
    wake_ups = if state.stage == :switching and closing?(stage), do: Plan.wake_ups(view), else: []

    %{
      spread_until(entered, end_of_spread(entered, view))
      | next_plan: now() + Plan.pause_ms(began, now(), if(jobs == [], do: 1, else: @plan_ms)),
        queue: jobs ++ wake_ups,
        failed:
          for({key, entry} <- view.record, entry.owner == self(), Plan.failed?(entry), do: key),
        doubted: Recovery.doubted(view)
    }
  end

  defp next_stage(%{stage: stage} = state, arrived?) do
    case {stage, arrived?} do
      {{:prepared, until}, _} ->
        if now() < until, do: stage, else: next_stage(%{state | stage: :switching}, arrived?)

      {_stage, false} ->
        :switching

      {:switching, true} ->
        {:closing, now() + @closing_ms}

      {{:closing, at}, true} ->
        if now() < max(at, state.spread_until), do: stage, else: :idle

      {:idle, true} ->
        :idle
    end
  end

  # Links also join the children of different supervisors. A hit on the target does not prolong this
  # time, or children that keep ending with `:shutdown` would never let the switch finish.
  defp end_of_spread(%{stage: :idle}, _view), do: :infinity
  defp end_of_spread(%{stage: {:prepared, _}}, _view), do: :infinity

  defp end_of_spread(state, view) do
    others = Instance.all(:supervisor) -- [state.instance]
    on_source? = &Side.attempt(false, fn -> Plan.on_source?(Record.all(&1), view.to) end)

    if Plan.on_source?(view.record, view.to) or Enum.any?(others, on_source?),
      do: :infinity,
      else: min(state.spread_until, now() + @spread_ms)
  end

  # A member of holt without a mover keeps no record, so holt itself has to restart what is hit.
  defp cover_other_members(%{stage: :idle}), do: :ok

  defp cover_other_members(%{instance: instance} = state) do
    members = Keyword.values(:holt_cluster.members(instance.name))

    if now() < state.spread_until and members -- Enum.map(Record.movers(instance), &node/1) != [],
      do: Side.announce_stop(instance),
      else: :ok
  end

  defp spread_until(%{spread_until: time} = state, time), do: state

  defp spread_until(state, time) do
    Witness.spread_until(state.instance, time)
    %{state | spread_until: time}
  end

  defp closing?(stage), do: match?({:closing, _}, stage)

  defp enter(state, stage) do
    case {state.stage, stage} do
      {:idle, :idle} -> :ok
      {:idle, _recording} -> Side.limit_restarts(state.instance, false)
      {_recording, :idle} -> Side.limit_restarts(state.instance, true)
      _still_recording -> :ok
    end

    %{state | stage: stage}
  end

  defp view(state, choice) do
    view = View.read(state.instance, choice, self(), state.stage != :idle)
    %{view | busy: Map.values(state.jobs), doubted: state.doubted}
  end

  defp update_record(view, state, arrival),
    do: View.write(view, state.instance, Plan.updates(view, arrival))

  defp jobs(view, %{instance: instance} = state) do
    view = update_record(view, state, :found)
    {writes, recoveries} = Recovery.steps(view)
    view = View.write(view, instance, writes)
    jobs = recoveries ++ Plan.jobs(view)
    Enum.each(Plan.to_mark(jobs, view), &Board.put_mark(instance, &1, state.choice, self()))
    {view, jobs}
  end

  defp close(view, instance) do
    Witness.clear(instance)
    own = for {key, entry} <- view.record, entry.owner == self(), do: {:delete, key}
    {View.write(view, instance, own), []}
  end

  # A budget that was not used up says nothing about what Horde can bear.
  defp pace(%{queue: []} = state), do: state

  defp pace(state) do
    budget = Pace.budget(state.instance, state.budget - state.moves)
    %{state | budget: budget, moves: budget}
  end

  defp run(%{queue: [job | queue]} = state) do
    cond do
      map_size(state.jobs) >= @jobs_max[Board.side(state.choice)] -> state
      Board.choice(state.instance) != state.choice -> %{state | queue: []}
      elem(job, 0) in [:end, :wake] -> run(start(job, %{state | queue: queue}))
      elem(job, 0) == :move and Plan.paused?(length(state.failed)) -> %{state | queue: []}
      state.moves == 0 -> state
      true -> run(start(job, %{state | queue: queue, moves: state.moves - 1}))
    end
  end

  defp run(state), do: state

  defp start({_step, key, _argument} = job, state) do
    pid = :proc_lib.spawn_link(Job, :run, [job, state.instance, self()])
    %{state | jobs: Map.put(state.jobs, pid, key)}
  end

  defp now, do: System.monotonic_time(:millisecond)
end
