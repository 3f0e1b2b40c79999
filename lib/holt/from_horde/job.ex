# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Job do
  @moduledoc false
  # Carries out one job of `Holt.FromHorde.Plan`, in a process of its own.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, Instance, Plan, Side}

  # Other nodes show the name of a process for a few milliseconds after its exit.
  @name_tries 5
  @name_ms 20
  @meta_tries 200
  @meta_ms 5

  @spec run(Plan.job(), Instance.t(), Board.choice(), mover :: pid()) :: :ok
  def run({:move, child, kind}, instance, choice, mover) do
    from = Side.other(Board.side(choice))

    note = %{
      spec: Side.full_spec(from, instance.name, child),
      identity: child.identity,
      names: names(child.pid),
      sole?: kind != :twin,
      owner: mover,
      phase: :moving
    }

    Holt.Crdt.put(instance.notes, child.id, note)

    replicated? = replicated?(instance.notes) and replicated?(instance.board)

    case if(replicated?, do: Side.stop_child(from, instance, child), else: {:error, :timeout}) do
      {:error, _reason} -> delete(instance, child.id)
      :ok when kind != :copy -> start(instance, child.id, note)
      _copy_or_unknown -> run({:give_up, child.id, note}, instance, choice, mover)
    end
  end

  def run({:start, id, note}, instance, _choice, mover) do
    if Board.discarded?(instance, id) do
      delete(instance, id)
    else
      Holt.Crdt.put(instance.notes, id, %{note | owner: mover})
      start(instance, id, %{note | owner: mover})
    end
  end

  def run({:keep, id, note}, instance, _choice, mover) do
    Holt.Crdt.put(instance.notes, id, %{note | owner: mover})
  end

  def run({:give_up, id, note}, instance, _choice, _mover) do
    Holt.Crdt.put(instance.notes, id, %{note | owner: nil})
  end

  def run({:delete, id, _note}, instance, _choice, _mover), do: delete(instance, id)

  defp delete(instance, id), do: Holt.Crdt.delete(instance.notes, id)

  defp replicated?(map), do: Holt.Crdt.await_replication(map) != {:error, :timeout}

  defp names(nil), do: []

  defp names(pid) do
    for registry <- Instance.registries(),
        key <- FromHorde.Registry.keys(registry, pid),
        do: {registry, key}
  end

  defp start(instance, id, note) do
    Enum.each(Instance.registries(), &await_meta(Side.meta_map(&1)))
    side = Board.in_charge(instance)
    tries = if note.phase == :moving, do: @name_tries, else: 0

    case start_child(side, instance.name, note, tries) do
      :unknown ->
        Holt.Crdt.put(instance.notes, id, %{note | owner: nil, phase: :moving})

      {result, taken?} ->
        case Plan.after_start(note, side, result, taken?, System.monotonic_time(:millisecond)) do
          :done -> delete(instance, id)
          phase -> Holt.Crdt.put(instance.notes, id, %{note | phase: phase})
        end
    end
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

  defp start_child(side, name, note, tries) do
    with {:returned, result} <- request(side, name, Map.put(note.spec, :id, nil)) do
      cond do
        result != :ignore and elem(result, 0) == :ok ->
          {result, false}

        taken?(result, note.names) ->
          {result, true}

        tries > 0 and (result == :ignore or Plan.holder(result) != nil) ->
          Process.sleep(@name_ms)
          start_child(side, name, note, tries - 1)

        true ->
          {result, false}
      end
    end
  end

  defp taken?(result, names) do
    case Plan.holder(result) do
      nil -> names != [] and Enum.all?(names, &is_pid(FromHorde.Registry.whereis_name(&1)))
      pid -> Side.alive?(pid)
    end
  end

  defp request(:holt, name, spec), do: {:returned, Side.start_child(:holt, name, spec)}

  # Horde never answers if the member that it has chosen stops or dies.
  defp request(:horde, name, spec) do
    members = for node <- Board.peers(Instance.get(name)), do: Process.monitor({name, node})
    %{ref: ref} = task = Task.async(Side, :start_child, [:horde, name, spec])

    receive do
      {^ref, result} ->
        Enum.each([ref | members], &Process.demonitor(&1, [:flush]))
        {:returned, result}

      {:DOWN, _member, :process, _, _} ->
        late_result(task)
    end
  end

  defp late_result(task) do
    case Task.yield(task, 5_000) || Task.shutdown(task, :brutal_kill) do
      {:ok, result} -> {:returned, result}
      _none -> :unknown
    end
  end
end
