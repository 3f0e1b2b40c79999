# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Plan do
  @moduledoc false
  # Decides what a node's mover does with the children on its node. It is pure.
  #
  # Before anything moves, each mover enters its children in `Holt.FromHorde.Record`, and it adds
  # those that appear later. A child then goes through these steps:
  #
  #     runs on the source -> moving: stop it, and start it on the target -> landed -> runs there
  #
  # A landed entry belongs to the mover of the child's new node, which finds the child's id. Entries
  # stay until all children have arrived, since a move can still take down one that is on the
  # target, and Horde can still forget it.
  #
  # An entry is deleted only for a child that has ended: its side no longer lists it, although that
  # side has run all along and its exit was no hit (see `Holt.FromHorde.Witness`). A mover
  # ends with its node's Horde. So whatever Horde forgets is an orphan in the record, like the
  # children of a lost node, and `Holt.FromHorde.Recovery` starts it.
  #
  # A source may not have learnt that a child has left, and then fails it over. Horde may also fail
  # over one child twice, or long after the switch. Neither side keeps an id that the other knows,
  # so such copies are recognised by their specification. That is sound only for a child that was
  # the *sole* one with its specification, and a mover first leaves a *mark* for each of those. A
  # child with the mark of a lost mover is stopped, and its entry becomes an orphan.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Record, Spec}

  # A target that starts nothing must not take all children down.
  @failures_max 25
  @pause_factor 10
  @pause_max_ms 5_000
  @retry_ms 100
  @retry_max_ms 5_000
  # A start also returns `:ignore` while a registry still shows the name of the predecessor.
  @ignores_max 5

  @typedoc """
  A child as its side lists it. `process` is known only on its own node:

    * `:supervised` - it runs, or holt will start it again. Children of other nodes have this value.
    * `:unlinked` - it lives, but is being stopped or has outlived its supervisor.
    * `:dead` - it is restarting, or the listing is stale.
  """
  @type child :: %{
          key: {FromHorde.side(), id :: term()},
          pid: pid() | nil,
          node: node(),
          spec: Spec.t(),
          identity: binary(),
          process: :supervised | :unlinked | :dead
        }

  @typedoc """
  What a mover knows. `record`, `children` and `hit` are read in this order. So a child is listed if
  it was started before its entry was written, and the exit of one that is missing is known.

  `hit` has the processes that a move has taken down, `busy` the keys that the mover's jobs work on,
  and `matched` and `doubted` are for `Holt.FromHorde.Recovery`.
  """
  @type view :: %{
          to: FromHorde.side(),
          now: integer(),
          me: pid(),
          movers: [pid()],
          record: Record.t(),
          children: %{Record.key() => child()},
          hit: MapSet.t(pid()),
          marks: %{binary() => pid()},
          matched: MapSet.t(Record.key()),
          busy: [Record.key()],
          doubted: %{Record.key() => integer()}
        }

  @typedoc "A change of the record, which the mover makes at once."
  @type write ::
          {:put, Record.key(), Record.entry()}
          | {:delete, Record.key()}
          | {:match, orphan :: Record.key(), found :: Record.key()}

  @type job ::
          {:move, Record.key(), :sole | :twin | :copy}
          | {:start | :end | :wake, Record.key(), Record.entry()}

  ## Keeping the record

  @doc """
  Returns the writes that bring the record in line with the children of the mover's node. New
  entries are `:found`, except for those that are `:present` before the switch.
  """
  @spec updates(view(), :present | :found) :: [write()]
  def updates(view, arrival) do
    bindings = bindings(view)
    view = apply_writes(view, bindings)

    bindings ++
      Enum.flat_map(not_landing(view), &enter(&1, view.record[&1.key], view, arrival)) ++
      for {key, entry} <- own(view), lost?(key, entry, view), do: {:put, key, orphan(entry)}
  end

  @spec apply_writes(view(), [write()]) :: view()
  def apply_writes(view, writes) do
    Enum.reduce(writes, view, fn
      {:put, key, entry}, view -> put_in(view.record[key], entry)
      {:delete, key}, view -> %{view | record: Map.delete(view.record, key)}
      {:match, key, found}, view -> match(apply_writes(view, [{:delete, key}]), found)
    end)
  end

  defp match(view, found), do: %{view | matched: MapSet.put(view.matched, found)}

  @spec orphan(Record.entry()) :: Record.entry()
  def orphan(entry), do: %{entry | owner: nil, phase: :moving}

  # A landed child may have restarted already. It is then known only by its specification, so its
  # entry waits while another child with that specification is about to land.
  defp bindings(view) do
    landed =
      for {{:landed, pid}, %{phase: :runs}} = landing <- view.record,
          node(pid) == node(view.me) and elem(landing, 0) not in view.busy,
          do: landing

    by_pid = Map.new(local_children(view), &{&1.pid, &1})
    {same, restarted} = Enum.split_with(landed, fn {_, entry} -> by_pid[entry.pid] end)
    moving = moving(view)
    restarted = for {_, e} = l <- restarted, e.owner == view.me, e.identity not in moving, do: l
    unexplained = Enum.group_by(unexplained(view), &{elem(&1.key, 0), &1.identity})

    successors =
      for {alike, landings} <- Enum.group_by(restarted, fn {_, e} -> {e.side, e.identity} end),
          pair <- Enum.zip(landings, Map.get(unexplained, alike, [])),
          do: pair

    for {{key, entry}, child} <- Enum.map(same, &{&1, by_pid[elem(&1, 1).pid]}) ++ successors,
        entry.owner == view.me or child.process == :supervised,
        write <- bind(entry, child, view) ++ [{:delete, key}],
        do: write
  end

  defp unexplained(view) do
    for %{process: :supervised} = child <- local_children(view),
        not is_map_key(view.record, {:landed, child.pid}),
        view.record[child.key] == nil or unmatched?(view.record[child.key], view),
        do: child
  end

  # After a reversal, the child may be on the move again under its own key. And a start function may
  # have returned another child's process.
  defp bind(entry, child, view) do
    if child.key in view.busy or child.identity != entry.identity,
      do: [],
      else: [{:put, child.key, %{entry | pid: child.pid, owner: view.me, sole?: false}}]
  end

  @doc "Returns whether an entry's child has appeared by itself, and no orphan explains that yet."
  @spec unmatched?(Record.entry(), view()) :: boolean()
  def unmatched?(entry, view), do: entry.found != nil and entry.found not in view.matched

  # A new child of the target may be one whose landed entry is about to come.
  defp not_landing(view) do
    moving = moving(view)

    Enum.reject(local_children(view), fn %{key: {side, _} = key} = child ->
      side == view.to and child.identity in moving and not is_map_key(view.record, key)
    end)
  end

  defp moving(view) do
    for {_key, %{phase: :moving} = entry} <- view.record,
        entry.owner in view.movers,
        into: MapSet.new(),
        do: entry.identity
  end

  defp enter(%{process: :dead}, _entry, _view, _arrival), do: []

  defp enter(%{key: {side, _}} = child, nil, view, arrival) do
    entry = Record.new_entry(child.spec, side, child.pid, view.me)
    [{:put, child.key, %{entry | found: if(arrival == :found, do: child.key)}}]
  end

  defp enter(child, entry, view, _arrival) do
    taken = %{entry | owner: view.me, phase: :runs, pid: child.pid}

    cond do
      child.key in view.busy or child.process == :unlinked or taken == entry -> []
      entry.phase == :runs -> [{:put, child.key, taken}]
      entry.owner in view.movers -> []
      # The request to stop it may have outlived the job.
      true -> [{:put, child.key, %{taken | doomed: entry.pid}}]
    end
  end

  # A job that leaves its entry moving has crashed, or has stopped waiting for Horde.
  defp lost?(_key, %{phase: :moving}, _view), do: true

  defp lost?(key, %{phase: :runs} = entry, view) do
    case view.children[key] do
      nil -> entry.pid in view.hit or (entry.doomed != nil and entry.doomed == entry.pid)
      child -> child.node != node(view.me)
    end
  end

  defp lost?(_key, _failed, _view), do: false

  defp own(view) do
    moving = moving(view)

    for {key, entry} <- view.record,
        entry.owner == view.me and key not in view.busy,
        not (elem(key, 0) == :landed and entry.phase == :runs and entry.identity in moving),
        do: {key, entry}
  end

  defp local_children(view),
    do: for({_, child} <- view.children, child.node == node(view.me), do: child)

  ## Jobs

  @doc "Returns the jobs for the mover's own entries. The view must include its `updates/2`."
  @spec jobs(view()) :: [job()]
  def jobs(view) do
    follow_ups =
      for {key, entry} <- own(view), step = step(key, entry, view), do: {step, key, entry}

    follow_ups ++ moves(view)
  end

  defp step(_key, %{phase: {:failed, _, _, at}}, view), do: if(view.now >= at, do: :start)
  defp step(key, %{phase: :runs}, view), do: if(view.children[key] == nil, do: :end)

  defp moves(view) do
    {present, lost} =
      view.children
      |> Map.values()
      |> Enum.split_with(&(elem(&1.key, 0) == view.to or present?(&1.node, view)))

    unrecorded = Enum.reject(present, &is_map_key(view.record, &1.key))
    counts = Enum.frequencies_by(unrecorded ++ Map.values(view.record), & &1.identity)
    stale = MapSet.new(lost, & &1.identity)

    for {key, %{phase: :runs} = entry} <- own(view), entry.side != view.to, view.children[key] do
      cond do
        copy?(entry, stale, view) -> {:move, key, :copy}
        counts[entry.identity] == 1 -> {:move, key, :sole}
        true -> {:move, key, :twin}
      end
    end
  end

  # Horde 0.8 keeps the records of a lost node, and fails them over again when the members change.
  defp copy?(%{identity: identity}, stale, view) do
    case view.marks do
      %{^identity => mover} -> mover not in view.movers or identity in stale
      %{} -> false
    end
  end

  @doc "Returns the identities that the mover has to mark before it begins these jobs."
  @spec to_mark([job()], view()) :: [binary()]
  def to_mark(jobs, view) do
    for {:move, key, :sole} <- jobs,
        %{identity: identity} = view.record[key],
        view.marks[identity] != view.me,
        do: identity
  end

  @doc "Returns the jobs that end the backoff or quarantine into which moves may have put children."
  @spec wake_ups(view()) :: [job()]
  def wake_ups(view) do
    for {{:holt, _} = key, %{phase: :runs, pid: nil} = entry} <- own(view), do: {:wake, key, entry}
  end

  @spec present?(node(), view()) :: boolean()
  def present?(node, view), do: Enum.any?(view.movers, &(node(&1) == node))

  ## Progress

  @doc """
  Returns the keys of the children that have yet to arrive, as far as this mover counts them: its
  own, those that no mover has, and the moved ones that its replica of the target lacks.
  """
  @spec left(view()) :: [Record.key()]
  def left(view) do
    # holt still owes a lost node's children a failover.
    unrecorded =
      for {{side, _} = key, child} <- view.children,
          side != view.to and not is_map_key(view.record, key) and child.process != :dead,
          child.node == node(view.me) or (side == :holt and not present?(child.node, view)),
          do: key

    unrecorded ++ for {key, entry} <- view.record, left?(key, entry, view), do: key
  end

  defp left?(key, entry, view) do
    cond do
      entry.owner not in view.movers -> true
      not on_target?(entry, view) -> entry.owner == view.me
      entry.owner == view.me and entry.pid in view.hit -> true
      true -> entry.starts > 0 and view.children[key] == nil
    end
  end

  defp on_target?(entry, view), do: entry.phase == :runs and entry.side == view.to

  @doc "Returns whether only orphans are left, and children that cannot start."
  @spec settled?(view()) :: boolean()
  def settled?(view) do
    Enum.all?(left(view), fn key ->
      case view.record[key] do
        nil -> view.children[key].node != node(view.me)
        entry -> entry.owner not in view.movers or failed?(entry)
      end
    end)
  end

  @doc "Returns whether every child in the record runs on the target, and none is left."
  @spec arrived?(view()) :: boolean()
  def arrived?(view),
    do: left(view) == [] and Enum.all?(Map.values(view.record), &on_target?(&1, view))

  @doc "Returns whether a record has a process on the source, whose exit could spread."
  @spec on_source?(Record.t(), to :: FromHorde.side()) :: boolean()
  def on_source?(record, to),
    do: Enum.any?(record, fn {_key, entry} -> entry.side != to and not failed?(entry) end)

  @doc "Returns whether so many of the mover's children fail to start that it stops no more."
  @spec paused?(failed :: non_neg_integer()) :: boolean()
  def paused?(failed), do: failed >= @failures_max

  @doc """
  Returns the pause after a look at all children or names that began at `since`. With thousands of
  them the looks would otherwise take the time that the moves need, and block Horde's replica.
  """
  @spec pause_ms(since :: integer(), now :: integer(), least :: pos_integer()) :: pos_integer()
  def pause_ms(since, now, least),
    do: (@pause_factor * (now - since)) |> min(@pause_max_ms) |> max(least)

  @spec failed?(Record.entry() | nil) :: boolean()
  def failed?(entry), do: match?(%{phase: {:failed, _, _, _}}, entry)

  ## Starts

  @doc """
  Returns what becomes of an entry after a start.

  `taken?` says that the start was refused, and that a living process has the child's name.
  """
  @spec after_start(Record.entry(), result :: term(), taken? :: boolean(), now :: integer()) ::
          {:landed, pid()} | :dropped | Record.phase()
  def after_start(entry, result, taken?, now) do
    tries = tries(entry.phase) + 1

    case result do
      {:ok, pid} -> {:landed, pid}
      {:ok, pid, _info} -> {:landed, pid}
      _refused when taken? -> :dropped
      :ignore when tries >= @ignores_max -> :dropped
      refused -> {:failed, refused, tries, now + min(@retry_ms * 2 ** min(tries, 9), @retry_max_ms)}
    end
  end

  @doc "Returns the entry of a child that has started, for the mover of its node."
  @spec landed(Record.entry(), FromHorde.side(), pid(), movers :: [pid()]) :: Record.entry()
  def landed(entry, side, pid, movers) do
    owner = Enum.find(movers, &(node(&1) == node(pid)))
    %{entry | side: side, pid: pid, owner: owner, phase: :runs}
  end

  defp tries({:failed, _, tries, _}), do: tries
  defp tries(_phase), do: 0

  @doc "Returns the process that a refused start has found under its name, also below a supervisor."
  @spec holder(result :: term()) :: pid() | nil
  def holder({:error, reason}), do: holder(reason)
  def holder({:shutdown, {:failed_to_start_child, _id, reason}}), do: holder(reason)
  def holder({:already_started, pid}) when is_pid(pid), do: pid
  def holder({:already_registered, pid}) when is_pid(pid), do: pid
  def holder(_other), do: nil
end
