# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Job do
  @moduledoc false
  # Carries out one job of `Holt.FromHorde.Plan`, in a process of its own.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, Instance, Plan, Record, Side, Spec, Switch, View, Witness}

  # Other nodes show the name of a process for a few milliseconds after its exit.
  @name_tries 5
  @name_ms 20
  @meta_tries 200
  @meta_ms 5

  # A job waits in a queue, so each first checks that its entry is still as planned.
  @spec run(Plan.job(), Instance.t(), mover :: pid()) :: :ok
  def run({:move, key, kind}, instance, mover) do
    case Record.get(instance, key) do
      %{owner: ^mover, phase: :runs} = entry -> move(instance, key, entry, kind)
      _changed -> :ok
    end
  end

  def run({step, key, entry}, instance, mover) do
    if Record.get(instance, key) == entry,
      do: follow_up(step, instance, key, entry, mover),
      else: :ok
  end

  defp move(instance, key, entry, kind) do
    moving = %{View.with_names(entry, Instance.registries()) | phase: :moving, sole?: kind != :twin}
    job = self()

    # A request can wait long for its turn, and outlive this job or the child. The entry of a child
    # that has ended must not come back, or a crash of Horde would make it an orphan.
    recorded? = fn -> Record.get(instance, key) != nil end

    announce = fn pid ->
      if recorded?.() and Process.alive?(job) and Board.in_charge(instance) != entry.side do
        Record.put(instance, key, %{moving | pid: pid})
        if kind != :copy, do: Side.note_move(instance, key, pid)
        true
      end
    end

    case Record.replicated?(instance) && Side.stop_child(instance, key, announce) do
      :ok when kind != :copy -> start(instance, key, moving)
      :ok -> Record.put(instance, key, Plan.orphan(moving))
      :unknown -> if recorded?.(), do: Record.put(instance, key, Plan.orphan(moving)), else: :ok
      {:error, _reason} -> Record.put(instance, key, entry)
      _not_requested -> :ok
    end
  end

  defp follow_up(:start, instance, key, entry, mover) do
    if entry.pid != nil and Side.alive?(entry.pid) do
      adopt(instance, key, entry)
    else
      phase = if Plan.failed?(entry), do: entry.phase, else: :moving
      claimed = %{entry | owner: mover, phase: phase}
      Record.put(instance, key, claimed)
      start(instance, key, claimed)
    end
  end

  # A Horde that is going down drops its children too. It then never answers.
  defp follow_up(:end, instance, key, entry, _mover) do
    if entry.side == :holt or Side.horde_runs?(instance),
      do: ended(instance, key, entry, Witness.fate(instance, entry.pid)),
      else: :ok
  end

  defp follow_up(:wake, instance, {:holt, id}, _entry, _mover) do
    _ = Holt.DynamicSupervisor.restart_child(instance.name, id)
    :ok
  end

  # A child can land in a Horde that has just restarted, with the former mover as its owner, and be
  # missing from Horde's replica. No mover would then find it.
  defp adopt(instance, {:landed, pid}, %{side: :horde, phase: :runs} = entry) do
    movers = Record.movers(instance)

    if Side.horde_supervises?(instance, pid),
      do: land(instance, Plan.landed(entry, :horde, pid, movers)),
      else: :ok
  end

  # A former process that is still stopping has the child's names. The next plan tries again.
  defp adopt(_instance, _key, _entry), do: :ok

  defp ended(instance, key, entry, :hit), do: Record.put(instance, key, Plan.orphan(entry))

  # Horde's replica has lost the child, but its supervisor has it still.
  defp ended(instance, {:horde, _} = key, entry, :running) do
    if Board.in_charge(instance) == :holt,
      do: move(instance, key, entry, :twin),
      else: Record.delete(instance, key)
  end

  defp ended(instance, key, %{spec: %{restart: :temporary}} = entry, {:crashed, reason}) do
    Switch.log(
      :warning,
      "#{inspect(instance.name)}: the temporary child #{Switch.describe(entry)} has " <>
        "exited during the switch with #{inspect(brief(reason))}, and is not restarted. " <>
        "Start it again if you need it"
    )

    Record.delete(instance, key)
  end

  defp ended(instance, key, _entry, :running), do: Record.delete(instance, key)

  defp ended(instance, key, entry, _fate) do
    if not Board.discarded?(instance, key), do: Witness.note_end(instance, key, entry)
    Record.delete(instance, key)
  end

  # The rest is in the child's crash report, and may hold its data.
  defp brief(reason) when tuple_size(reason) > 0, do: brief(elem(reason, 0))
  defp brief(%{__struct__: exception}), do: exception
  defp brief(reason) when is_atom(reason), do: reason
  defp brief(_other), do: :error

  defp start(instance, key, entry) do
    Enum.each(Instance.registries(), &await_meta(Side.meta_map(&1)))

    if Board.discarded?(instance, key),
      do: Record.delete(instance, key),
      else: start(instance, key, entry, Board.in_charge(instance))
  end

  # A Horde that crashes during the start takes its mover along, so the movers are read first.
  defp start(instance, key, entry, side) do
    movers = Record.movers(instance)
    tries = if entry.phase == :moving, do: @name_tries, else: 0

    with {result, taken?} <- start_child(side, instance.name, entry, tries),
         {:landed, pid} <-
           Plan.after_start(entry, result, taken?, System.monotonic_time(:millisecond)) do
      land(instance, Plan.landed(%{entry | starts: entry.starts + 1}, side, pid, movers))
      Record.delete(instance, key)
    else
      :unknown -> Record.put(instance, key, Plan.orphan(entry))
      :dropped -> Record.delete(instance, key)
      failed -> Record.put(instance, key, %{entry | phase: failed})
    end
  end

  @doc "Runs the user's start of a child, and enters that child if a switch is under way."
  @spec start_new(Instance.t() | nil, FromHorde.side(), map(), (() -> result)) :: result
        when result: term()
  def start_new(instance, side, spec, start) do
    movers = if instance != nil and Record.open?(instance), do: Record.movers(instance), else: []
    result = start.()

    if movers != [] and is_tuple(result) and elem(result, 0) == :ok do
      entry = Record.new_entry(Spec.portable(spec, Instance.registries()), side, nil, nil)
      Side.attempt(:ok, fn -> land(instance, Plan.landed(entry, side, elem(result, 1), movers)) end)
    end

    result
  end

  # A node without a mover has only holt, or is stopping. holt forgets no child in either case.
  defp land(_instance, %{side: :holt, owner: nil}), do: :ok

  # The watch comes first, or the mover could find a child gone whose exit nothing has judged.
  defp land(instance, entry) do
    Witness.watch(instance, {:landed, entry.pid}, entry, entry.starts > 0)
    Record.put(instance, {:landed, entry.pid}, entry)
  end

  # The successor may read what the child has saved in `terminate/2`.
  defp await_meta(map) do
    versions = for %{lag: lag} = peer <- Holt.Cluster.peers(map), lag > 0, do: peer.version
    if versions != [], do: await_acks(map, Enum.max(versions), @meta_tries)
  end

  defp await_acks(map, version, tries) do
    if tries > 0 and Enum.any?(Holt.Cluster.peers(map), &(&1.acked < version)) do
      Process.sleep(@meta_ms)
      await_acks(map, version, tries - 1)
    end
  end

  defp start_child(side, name, entry, tries) do
    with {:returned, result} <- request(side, name, Map.put(entry.spec, :id, nil)) do
      cond do
        result != :ignore and elem(result, 0) == :ok ->
          {result, false}

        taken?(result, name, entry.names) ->
          {result, true}

        tries > 0 and (result == :ignore or Plan.holder(result) != nil) ->
          Process.sleep(@name_ms)
          start_child(side, name, entry, tries - 1)

        true ->
          {result, false}
      end
    end
  end

  defp taken?(result, name, names) do
    holders =
      case Plan.holder(result) do
        nil -> Enum.map(names, &FromHorde.Registry.whereis_name/1)
        pid -> [pid]
      end

    holders != [] and Enum.all?(holders, &(is_pid(&1) and Side.alive?(&1) and stays?(&1, name)))
  end

  # A node with the bridge but no mover is stopping, and the holder may be a copy that ends with it.
  defp stays?(holder, name) do
    instance = Instance.get(name)

    node(holder) not in Board.peers(instance) or
      Enum.any?(Board.movers(instance), &(node(elem(&1, 0)) == node(holder)))
  end

  defp request(:holt, name, spec), do: {:returned, Side.start_child(:holt, name, spec)}

  # Horde never answers if the member that it has chosen stops or dies, and this node's may crash.
  defp request(:horde, name, spec) do
    members = for node <- Board.peers(Instance.get(name)), do: Process.monitor({name, node})
    start = fn -> {:returned, Side.start_child(:horde, name, spec)} end
    %{ref: ref} = task = Task.async(Side, :attempt, [:unknown, start])

    receive do
      {^ref, result} ->
        Enum.each([ref | members], &Process.demonitor(&1, [:flush]))
        result

      {:DOWN, _member, :process, _, _} ->
        late_result(task)
    end
  end

  defp late_result(task) do
    case Task.yield(task, 5_000) || Task.shutdown(task, :brutal_kill) do
      {:ok, result} -> result
      _none -> :unknown
    end
  end
end
