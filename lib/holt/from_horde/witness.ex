# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Witness do
  @moduledoc false
  # Monitors the recorded children of one supervisor on this node, to tell why one has gone.
  #
  # A move stops a child with `:shutdown`. That reason spreads through links, monitors and open
  # calls, and a supervisor takes it for the end of a transient child. So a stop *exposes* the
  # children that are linked to that child or monitor it, and theirs in turn. A process that has
  # just been restarted is exposed too, since it may attach itself to one that is about to exit. A
  # process is *hit* if it exits while exposed, or with the exit of a call, unless it has chosen the
  # reason.
  #
  # A restarted process is watched from the mover's next plan on. If the child has gone by then,
  # the exit of its predecessor counts.
  #
  # The witness never blocks, and it outlasts the mover in a stop. So it also withdraws that mover.
  use GenServer

  alias Holt.FromHorde.{Board, Instance, Record, Side, Survey}

  # How long after a stop its exit may still be spreading.
  @spread_ms 2_000
  # How often a slow stop looks for new dependents.
  @look_ms 100
  # A child that always ends right after its start must not be started for ever.
  @young_starts_max 3
  # The entry of a landed child may come later than the request to watch it.
  @keep_ms 10_000

  @typedoc "`:unknown`: it had exited before it was watched."
  @type fate :: :running | :ended | :hit | :unknown | {:crashed, reason :: term()}

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance, name: instance.witness)

  @doc "Watches the process of an entry, on its node."
  @spec watch(Instance.t(), Record.key(), Record.entry(), restarted? :: boolean()) :: :ok
  def watch(_instance, _key, %{pid: nil}, _restarted?), do: :ok

  def watch(instance, key, %{pid: pid} = entry, restarted?) do
    restart = Map.get(entry.spec, :restart, :permanent)
    exposed? = restarted? and entry.starts <= @young_starts_max
    GenServer.cast({instance.witness, node(pid)}, {:watch, pid, key, restart, exposed?})
  end

  @doc "Returns the processes that a move has taken down."
  @spec hit(Instance.t()) :: MapSet.t(pid())
  def hit(instance), do: GenServer.call(instance.witness, :hit, :infinity)

  @spec fate(Instance.t(), pid() | nil) :: fate()
  def fate(instance, pid), do: GenServer.call(instance.witness, {:fate, pid}, :infinity)

  @spec clear(Instance.t()) :: :ok
  def clear(instance), do: GenServer.cast(instance.witness, :clear)

  @doc """
  Exposes the children that depend on a process which is about to be stopped, and goes on with that
  until the process has exited or the calling job has.
  """
  @spec expose(pid(), job :: pid()) :: :ok
  def expose(pid, job) do
    spread(dependents(pid))

    spawn(fn ->
      Enum.each([pid, job], &Process.monitor/1)
      keep_exposing(pid)
    end)

    :ok
  end

  defp keep_exposing(pid) do
    receive do
      {:DOWN, _monitor, :process, _pid, _reason} -> :ok
    after
      @look_ms ->
        spread(dependents(pid))
        keep_exposing(pid)
    end
  end

  defp spread(pids, seen \\ MapSet.new())
  defp spread([], _seen), do: :ok

  defp spread(pids, seen) do
    seen = Enum.into(pids, seen)

    further =
      for {node, pids} <- Enum.group_by(pids, &node/1),
          {_node, dependents} <- Survey.ask([node], {__MODULE__, :expose_here, [pids]}),
          pid <- dependents,
          pid not in seen,
          uniq: true,
          do: pid

    spread(further, seen)
  end

  @doc "Exposes those of these local processes that are children, and returns their dependents."
  @spec expose_here([pid()]) :: [pid()]
  def expose_here(pids) do
    for instance <- Instance.all(:supervisor),
        pid <- Side.attempt([], fn -> GenServer.call(instance.witness, {:expose, pids}) end),
        dependent <- dependents(pid),
        do: dependent
  end

  defp dependents(pid) do
    for {_item, others} <- Process.info(pid, [:links, :monitored_by]) || [],
        other <- others,
        is_pid(other),
        do: other
  end

  @doc "Runs the user's termination of a child, and takes that child out of the record."
  @spec terminate_child(Instance.t(), pid(), (() -> result)) :: result when result: term()
  def terminate_child(instance, pid, terminate) do
    ask = &Side.attempt(nil, fn -> GenServer.call({instance.witness, node(pid)}, {&1, pid}) end)
    key = if ask.(:may_follow_hit?), do: find_key(instance, pid)

    with :ok <- terminate.() do
      if key, do: Board.discard(instance, key)
      _ = ask.(:terminated)
      :ok
    end
  end

  defp find_key(instance, pid) do
    Side.attempt(nil, fn ->
      children = Side.children(:holt, instance) ++ Side.children(:horde, instance)
      Enum.find_value(children, &if(&1.pid == pid, do: &1.key))
    end)
  end

  @doc "Returns the fate of a process that has exited. It is pure."
  @spec judge(reason :: term(), restart :: atom(), exposed? :: boolean()) :: fate()
  def judge(:noproc, _restart, false), do: :unknown
  def judge({:shutdown, :process_redistribution}, _restart, _exposed?), do: :hit

  def judge(reason, restart, exposed?) do
    case {cause(reason, exposed?), restart} do
      {:own_choice, :permanent} -> {:crashed, reason}
      {:own_choice, _} -> :ended
      {:move, :temporary} -> {:crashed, reason}
      {:move, _} -> :hit
      {:other, _} -> {:crashed, reason}
    end
  end

  defp cause({_reason, {_module, :call, arguments}}, _exposed?) when is_list(arguments), do: :move
  defp cause(:normal, _exposed?), do: :own_choice
  defp cause({:shutdown, _}, _exposed?), do: :own_choice
  defp cause(_reason, true), do: :move
  # `:shutdown` is among these, since it is also the signal of a Horde that is going down.
  defp cause(_reason, false), do: :other

  @impl true
  def init(instance) do
    Process.flag(:trap_exit, true)
    {:ok, %{instance: instance, living: %{}, exited: %{}}}
  end

  @impl true
  def handle_cast({:watch, pid, key, restart, exposed?}, state) do
    case state do
      %{living: %{^pid => _}} ->
        {:noreply, put_in(state.living[pid].key, key)}

      %{exited: %{^pid => _}} ->
        {:noreply, put_in(state.exited[pid].key, key)}

      %{} ->
        until = if exposed?, do: now() + @spread_ms, else: now()
        watched = %{key: key, restart: restart, exposed_until: until, looked_at: nil}
        {:noreply, put_in(state.living[pid], Map.put(watched, :monitor, Process.monitor(pid)))}
    end
  end

  def handle_cast(:clear, state) do
    for {_pid, watched} <- state.living, do: Process.demonitor(watched.monitor, [:flush])
    {:noreply, %{state | living: %{}, exited: %{}}}
  end

  @impl true
  def handle_call(:hit, _from, state) do
    exited =
      Map.filter(state.exited, fn {pid, exit} ->
        now() < exit.at + @keep_ms or match?(%{pid: ^pid}, Record.get(state.instance, exit.key))
      end)

    hit = for {pid, %{fate: :hit}} <- exited, into: MapSet.new(), do: pid
    {:reply, hit, %{state | exited: exited}}
  end

  def handle_call({:fate, pid}, _from, state) do
    fate = if state.living[pid], do: :running, else: state.exited[pid][:fate] || :unknown
    {:reply, fate, state}
  end

  # A process that has just been looked at is left out, so that hubs cost little.
  def handle_call({:expose, pids}, _from, state) do
    now = now()

    fresh =
      for pid <- pids,
          %{looked_at: at} <- [state.living[pid]],
          at == nil or now - at >= @look_ms,
          do: pid

    expose = &%{&1 | looked_at: now, exposed_until: now + @spread_ms}
    {:reply, fresh, Enum.reduce(fresh, state, &update_in(&2.living[&1], expose))}
  end

  def handle_call({:may_follow_hit?, pid}, _from, state) do
    unwatched? = not is_map_key(state.living, pid)
    {:reply, unwatched? and Enum.any?(Map.values(state.exited), &(&1.fate == :hit)), state}
  end

  def handle_call({:terminated, pid}, _from, state) do
    case state.living[pid] || state.exited[pid] do
      nil ->
        {:reply, :ok, state}

      %{key: key} ->
        # holt confirms both of two concurrent stops, so a job may be about to start the child.
        if match?(%{phase: :moving}, Record.get(state.instance, key)),
          do: Board.discard(state.instance, key)

        {:reply, :ok, exited(state, pid, key, :ended)}
    end
  end

  @impl true
  def handle_info({:DOWN, _monitor, :process, pid, reason}, state)
      when is_map_key(state.living, pid) do
    %{key: key, restart: restart, exposed_until: until} = state.living[pid]
    {:noreply, exited(state, pid, key, judge(reason, restart, now() < until))}
  end

  def handle_info(_message, state), do: {:noreply, state}

  # The mover would see the end too, but the node may be lost before its next plan.
  defp exited(state, pid, key, fate) do
    if fate == :ended and match?(%{phase: :runs, pid: ^pid}, Record.get(state.instance, key)),
      do: Record.delete(state.instance, key)

    exit = %{key: key, fate: fate, at: now()}
    %{state | living: Map.delete(state.living, pid), exited: Map.put(state.exited, pid, exit)}
  end

  # Horde stops next, and its peers may fail over a child that has just moved. They take that for a
  # copy only once this node's mover is gone, and the node stays connected for a while.
  @impl true
  def terminate(:shutdown, %{instance: instance}) do
    if Board.choice(instance) != nil or Record.open?(instance),
      do: Side.attempt(:ok, fn -> Board.withdraw_mover(instance) end)
  end

  def terminate(_crash, _state), do: :ok

  defp now, do: System.monotonic_time(:millisecond)
end
