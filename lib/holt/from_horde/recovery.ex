# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Recovery do
  @moduledoc false
  # Decides what becomes of the orphans in `Holt.FromHorde.Record`. It is pure.
  #
  # An orphan's child may be gone. It may also have failed over, under a new id, or have been
  # started just before its mover was lost. Its new node then enters it as *found*. One mover, the
  # leader, matches each orphan with a found child of the same specification, and starts the orphans
  # that are left after a time of doubt. Too short a time doubles a child that has no name, and
  # never loses one.

  alias Holt.FromHorde.{Plan, Record}

  # The time for a lost mover's last start to return, and for a failover.
  @doubt_ms %{holt: 1_000, horde: 3_000}
  # The same while a side still lists a child that may be the orphan's. Horde starts children one
  # by one, but also keeps records that it will never fail over.
  @listed_ms 15_000

  @doc "Returns the view's `doubted`: the time from which each orphan has had no owner."
  @spec doubted(Plan.view()) :: %{Record.key() => integer()}
  def doubted(view) do
    Map.new(orphans(view), fn {key, _} -> {key, Map.get(view.doubted, key, view.now)} end)
  end

  @doc "Returns the leader's writes and jobs, and nothing for any other mover."
  @spec steps(Plan.view()) :: {[Plan.write()], [Plan.job()]}
  def steps(view) do
    if view.me == Enum.min_by(view.movers, &node/1) and orphans(view) != [],
      do: lead(%{view | doubted: doubted(view)}),
      else: {[], []}
  end

  @doc "Returns the jobs that start all orphans, for a node that cannot wait."
  @spec last_steps(Plan.view()) :: [Plan.job()]
  def last_steps(view) do
    long_ago = view.now - @listed_ms
    {_writes, jobs} = lead(%{view | doubted: Map.new(view.record, &{elem(&1, 0), long_ago})})
    jobs
  end

  defp orphans(view),
    do: for({_, e} = orphan <- view.record, e.owner not in view.movers, do: orphan)

  defp lead(view) do
    entries = Enum.group_by(view.record, fn {_key, entry} -> entry.identity end)
    children = Enum.group_by(Map.values(view.children), & &1.identity)

    orphans(view)
    |> Enum.map(fn {_key, entry} -> entry.identity end)
    |> Enum.uniq()
    |> Enum.flat_map(&resolve(entries[&1], Map.get(children, &1, []), view))
    |> Enum.split_with(&(elem(&1, 0) != :start))
  end

  # These entries and children all have one specification.
  defp resolve(entries, children, view) do
    {owned, orphans} =
      Enum.split_with(entries, fn {key, e} -> e.owner in view.movers or key in view.busy end)

    {in_holt, lost} = Enum.split_with(orphans, fn {key, _} -> in_holt?(key, view) end)
    {sole, others} = Enum.split_with(lost, fn {_key, entry} -> entry.sole? end)

    departed = for {key, entry} <- in_holt, departed?(key, entry, view), do: {:delete, key}

    cond do
      departed != [] -> departed
      # A child that is landing can look like a found one.
      Enum.any?(owned, &under_way?(&1, view)) -> []
      others != [] -> match(others, owned, children, view)
      in_holt != [] or sole == [] -> []
      true -> resolve_sole(sole, owned, children, view)
    end
  end

  # holt fails a child over under its id, and the mover of its new node then takes the entry.
  defp in_holt?(key, view), do: elem(key, 0) == :holt and is_map_key(view.children, key)

  # A node that has only holt has no mover.
  defp departed?(key, entry, view) do
    child = view.children[key]
    view.to == :holt and child.pid not in [nil, entry.pid] and not Plan.present?(child.node, view)
  end

  defp under_way?({key, entry}, view),
    do: key in view.busy or entry.phase == :moving or elem(key, 0) == :landed

  defp match(orphans, owned, children, view) do
    found = for {_key, entry} <- owned, Plan.unmatched?(entry, view), do: entry.found

    {matches, _found} =
      Enum.flat_map_reduce(orphans, found, fn {key, entry}, found ->
        # A child that was running fails over on its own side.
        case Enum.find(found, &(entry.phase != :runs or elem(&1, 0) == entry.side)) do
          nil -> {[], found}
          token -> {[{:match, key, token}], List.delete(found, token)}
        end
      end)

    matched = MapSet.new(matches, &elem(&1, 1))
    matches ++ starts(Enum.reject(orphans, &(elem(&1, 0) in matched)), children, view)
  end

  # They are all one child, which may also run on a node that has only holt.
  defp resolve_sole(orphans, owned, children, view) do
    arrived? =
      Enum.any?(owned, fn {_key, entry} -> entry.side == view.to and entry.phase == :runs end) or
        (view.to == :holt and Enum.any?(children, &(elem(&1.key, 0) == :holt)))

    cond do
      arrived? -> for {key, _} <- orphans, do: {:delete, key}
      owned == [] -> starts(Enum.take(orphans, 1), children, view)
      true -> []
    end
  end

  defp starts(orphans, children, view) do
    listed? = Enum.any?(children, &(view.record[&1.key][:owner] not in view.movers))

    for {key, entry} <- orphans,
        doubt_ms = if(listed? and entry.names == [], do: @listed_ms, else: @doubt_ms[view.to]),
        view.now - view.doubted[key] >= doubt_ms,
        do: {:start, key, entry}
  end
end
