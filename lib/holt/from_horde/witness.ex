# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Witness do
  @moduledoc false
  # Monitors the recorded children of one supervisor on this node, to tell why one has gone.
  #
  # A move stops a child with `:shutdown`, and so does a node's stop. That reason spreads through
  # links and monitors, and a supervisor takes it for the end of a transient child. No process can
  # tell where it came from. So until the mover says that no exit is *spreading* any more, a child
  # ends only with a reason that it must have chosen, or by `terminate_child/3`. Any other exit is a
  # *hit*, and the child starts from the record unless its side restarts it.
  #
  # A restarted process is watched from the mover's next plan on. If the child has gone by then,
  # the exit of its predecessor counts.
  #
  # A child that has ended may have been sent away by the `terminate/2` of a moved one, which no
  # process can tell either. So the witness collects those of its node, and logs them at the end.
  #
  # The witness never blocks, and it outlasts the mover in a stop. So it also withdraws that mover.
  use GenServer

  alias Holt.FromHorde.{Board, Instance, Record, Side, Switch}

  # The entry of a landed child may come later than the request to watch it.
  @keep_ms 10_000
  @named_max 5

  @typedoc "`:unknown`: it had exited before it was watched."
  @type fate :: :running | :ended | :hit | :unknown | {:crashed, reason :: term()}

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance, name: instance.witness)

  @doc """
  Watches the process of an entry, on its node. If it has exited already, a *successor* of another
  process counts as hit: it may have attached itself to one that was about to exit.
  """
  @spec watch(Instance.t(), Record.key(), Record.entry(), successor? :: boolean()) :: :ok
  def watch(_instance, _key, %{pid: nil}, _successor?), do: :ok

  def watch(instance, key, %{pid: pid} = entry, successor?) do
    watched = %{
      key: key,
      restart: Map.get(entry.spec, :restart, :permanent),
      successor?: successor?
    }

    GenServer.cast({instance.witness, node(pid)}, {:watch, pid, watched})
  end

  @doc "Sets the time until which exits may be spreading. `clear/1` resets it to `:infinity`."
  @spec spread_until(Instance.t(), integer() | :infinity) :: :ok
  def spread_until(instance, time), do: GenServer.cast(instance.witness, {:spread_until, time})

  @doc "Returns the processes that a move may have taken down."
  @spec hit(Instance.t()) :: MapSet.t(pid())
  def hit(instance), do: GenServer.call(instance.witness, :hit, :infinity)

  @spec fate(Instance.t(), pid() | nil) :: fate()
  def fate(instance, pid), do: GenServer.call(instance.witness, {:fate, pid}, :infinity)

  @doc "Notes that the child of an entry has ended, and leaves the record for that reason."
  @spec note_end(Instance.t(), Record.key(), Record.entry()) :: :ok
  def note_end(instance, key, entry), do: GenServer.cast(instance.witness, {:ended, key, entry})

  @doc "Logs the children that have ended, and forgets the switch."
  @spec clear(Instance.t()) :: :ok
  def clear(instance), do: GenServer.cast(instance.witness, :clear)

  @doc "Runs the user's termination of a child, and takes that child out of the record."
  @spec terminate_child(Instance.t(), pid(), (() -> result)) :: result when result: term()
  def terminate_child(instance, pid, terminate) do
    ask = &Side.attempt(nil, fn -> GenServer.call({instance.witness, node(pid)}, {&1, pid}) end)
    key = if ask.(:unwatched?), do: find_key(instance, pid)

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
  @spec judge(reason :: term(), watched, spreading? :: boolean()) :: fate()
        when watched: %{:restart => atom(), :successor? => boolean(), atom() => term()}
  def judge(:noproc, %{successor?: false}, _spreading?), do: :unknown
  def judge({:shutdown, :process_redistribution}, _watched, _spreading?), do: :hit

  def judge(reason, %{restart: restart}, spreading?) do
    case {cause(reason, spreading?), restart} do
      {:own_choice, :permanent} -> {:crashed, reason}
      {:own_choice, _} -> :ended
      {:move, :temporary} -> {:crashed, reason}
      {:move, _} -> :hit
      {:other, _} -> {:crashed, reason}
    end
  end

  defp cause({_reason, {_module, :call, args}}, _spreading?) when is_list(args), do: :move
  defp cause(:normal, _spreading?), do: :own_choice
  defp cause({:shutdown, _}, _spreading?), do: :own_choice
  defp cause(_reason, true), do: :move
  # `:shutdown` is among these, since it is also the signal of a Horde that is going down.
  defp cause(_reason, false), do: :other

  @impl true
  def init(instance) do
    Process.flag(:trap_exit, true)
    {:ok, %{instance: instance, living: %{}, exited: %{}, ended: %{}, spread_until: :infinity}}
  end

  @impl true
  def handle_cast({:watch, pid, watched}, state) do
    case state do
      %{living: %{^pid => _}} ->
        {:noreply, put_in(state.living[pid].key, watched.key)}

      %{exited: %{^pid => _}} ->
        {:noreply, put_in(state.exited[pid].key, watched.key)}

      %{} ->
        {:noreply, put_in(state.living[pid], Map.put(watched, :monitor, Process.monitor(pid)))}
    end
  end

  def handle_cast({:spread_until, time}, state), do: {:noreply, %{state | spread_until: time}}

  def handle_cast({:ended, key, entry}, state), do: {:noreply, add_ended(state, key, entry)}

  def handle_cast(:clear, state) do
    log_ended(state)
    for {_pid, watched} <- state.living, do: Process.demonitor(watched.monitor, [:flush])
    {:noreply, %{state | living: %{}, exited: %{}, ended: %{}, spread_until: :infinity}}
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

  # The child was in backoff, so its last process was never watched.
  def handle_call({:fate, nil}, _from, state),
    do: {:reply, if(spreading?(state), do: :hit, else: :unknown), state}

  def handle_call({:fate, pid}, _from, state) do
    fate = if state.living[pid], do: :running, else: state.exited[pid][:fate] || :unknown
    {:reply, fate, state}
  end

  def handle_call({:unwatched?, pid}, _from, state),
    do: {:reply, not is_map_key(state.living, pid), state}

  def handle_call({:terminated, pid}, _from, state) do
    case state.living[pid] || state.exited[pid] do
      nil ->
        {:reply, :ok, state}

      %{key: key} ->
        # The mover may have taken the exit for a hit. And holt confirms both of two concurrent
        # stops, so a job may be about to start the child.
        Board.discard(state.instance, key)
        {:reply, :ok, exited(%{state | ended: Map.delete(state.ended, pid)}, pid, key, :ended)}
    end
  end

  @impl true
  def handle_info({:DOWN, _monitor, :process, pid, reason}, state)
      when is_map_key(state.living, pid) do
    watched = state.living[pid]
    {:noreply, exited(state, pid, watched.key, judge(reason, watched, spreading?(state)))}
  end

  def handle_info(_message, state), do: {:noreply, state}

  # The mover would see the end too, but the node may be lost before its next plan.
  defp exited(state, pid, key, fate) do
    state =
      case fate == :ended && Record.get(state.instance, key) do
        %{phase: :runs, pid: ^pid} = entry ->
          Record.delete(state.instance, key)
          add_ended(state, key, entry)

        _stays ->
          state
      end

    exit = %{key: key, fate: fate, at: now()}
    %{state | living: Map.delete(state.living, pid), exited: Map.put(state.exited, pid, exit)}
  end

  # A child in backoff has no process.
  defp add_ended(state, key, entry),
    do: put_in(state.ended[entry.pid || key], Switch.describe(entry))

  defp log_ended(%{ended: ended}) when ended == %{}, do: :ok

  defp log_ended(%{instance: instance, ended: ended}) do
    names = ended |> Map.values() |> Enum.sort() |> Enum.take(@named_max) |> Enum.join(", ")

    Switch.log(
      :warning,
      "#{inspect(instance.name)}: children of this node have ended during the switch, and are " <>
        "not restarted: #{map_size(ended)}, such as #{names}. If the terminate/2 of a moved " <>
        "child has ended them, start them again, and let it check Holt.moving?/0"
    )
  end

  # Horde stops next, and its peers may fail over a child that has just moved. They take that for a
  # copy only once this node's mover is gone, and the node stays connected for a while.
  @impl true
  def terminate(:shutdown, %{instance: instance} = state) do
    log_ended(state)

    if Board.choice(instance) != nil or Record.open?(instance),
      do: Side.attempt(:ok, fn -> Board.withdraw_mover(instance) end)
  end

  def terminate(_crash, state), do: log_ended(state)

  defp spreading?(state), do: now() < state.spread_until
  defp now, do: System.monotonic_time(:millisecond)
end
