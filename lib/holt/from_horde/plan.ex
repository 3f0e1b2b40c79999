# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Plan do
  @moduledoc false
  # Decides how children move from one side to the other. It is pure.
  #
  # A node's mover takes each of its own children through these steps:
  #
  #     write a note and replicate it -> stop the child -> start it on the target -> delete the note
  #
  # So at any moment the source, the note or the target has the specification. Horde replicates a
  # new child late, so there the note stays, as `:landed`, until every node knows the child.
  #
  # The loss of a node leaves two kinds of doubt:
  #
  #   * Its notes do not say whether the child has started.
  #   * The source may not have learnt that a child has left, and then fails it over. Horde may
  #     also fail over one child twice.
  #
  # Neither side keeps an id that the other knows, so copies are recognised by their specification.
  # That is sound only for a child that was the *sole* one with its specification, and a mover
  # first leaves a *mark* for each of those. A child with the mark of a lost mover is a failover's
  # copy: it is stopped, and its note is given up. One mover, the leader, takes all notes without an
  # owner, and starts a sole child only if the target lacks it. It starts any other child
  # regardless, because an extra copy does less harm than a lost child.

  alias Holt.FromHorde
  alias Holt.FromHorde.Spec

  # A target that starts nothing must not take all children down.
  @failures_max 25
  @pause_factor 10
  @pause_max_ms 5_000
  @retry_ms 100
  @retry_max_ms 5_000
  # A start also returns `:ignore` while a registry still shows the name of the predecessor.
  @ignores_max 5
  # The time for a lost mover's last start to return, and for the target's own failover. Too short
  # a time doubles a child, and never loses one.
  @doubt_ms %{holt: 1_000, horde: 3_000}

  @type child :: %{
          id: term(),
          pid: pid() | nil,
          node: node(),
          spec: Spec.t(),
          identity: binary(),
          state: :settled | :waiting
        }

  @type phase ::
          :moving
          | {:landed, pid()}
          | {:failed, reason :: term(), tries :: pos_integer(), retry_at :: integer()}

  @type note :: %{
          spec: Spec.t(),
          identity: binary(),
          names: [{atom(), term()}],
          sole?: boolean(),
          owner: pid() | nil,
          phase: phase()
        }

  @typedoc """
  What a mover knows. `source`, `notes` and `target` are read in this order, in which a moving child
  cannot be missed. `busy` has the ids that the mover's jobs work on, `doubted` the time from which
  each note has had no owner, and `known` the landed children that each node's Horde has.
  """
  @type view :: %{
          to: FromHorde.side(),
          now: integer(),
          me: pid(),
          movers: [pid()],
          source: [child()],
          notes: %{term() => note()},
          target: [child()],
          marks: %{binary() => pid()},
          busy: [term()],
          doubted: %{term() => integer()},
          known: %{node() => [pid()]}
        }

  @type job ::
          {:move, child(), :sole | :twin | :copy}
          | {:start | :keep | :give_up | :delete, id :: term(), note()}

  @doc "Returns the jobs for the mover's own children."
  @spec moves(view()) :: [job()]
  def moves(view) do
    {present, lost} = Enum.split_with(view.source, &present?(&1.node, view))
    counts = Enum.frequencies_by(present ++ Map.values(view.notes) ++ view.target, & &1.identity)
    stale = MapSet.new(lost, & &1.identity)

    for child <- present,
        child.node == node(view.me),
        child.id not in view.busy and not is_map_key(view.notes, child.id) do
      cond do
        copy?(child, stale, view) -> {:move, child, :copy}
        counts[child.identity] == 1 -> {:move, child, :sole}
        true -> {:move, child, :twin}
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

  @doc "Returns the identities that the mover has to mark before it begins these moves."
  @spec to_mark([job()], view()) :: [binary()]
  def to_mark(moves, view) do
    for {:move, %{identity: identity}, :sole} <- moves,
        view.marks[identity] != view.me,
        do: identity
  end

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

  @spec failed?(note() | nil) :: boolean()
  def failed?(note), do: match?(%{phase: {:failed, _, _, _}}, note)

  @doc "Returns whether all of the mover's children have arrived, or cannot start."
  @spec settled?(view()) :: boolean()
  def settled?(view) do
    Enum.all?(view.source, &(&1.node != node(view.me))) and
      Enum.all?(Map.values(view.notes), &(&1.owner != view.me or failed?(&1)))
  end

  @doc "Returns the jobs for the mover's own notes, and for those that have no owner."
  @spec follow_ups(view()) :: [job()]
  def follow_ups(view) do
    own =
      for {id, note} <- view.notes,
          note.owner == view.me and id not in view.busy,
          step = step(note, view),
          do: {step, id, note}

    own ++ recoveries(view)
  end

  # Its job has crashed, or has stopped waiting for Horde.
  defp step(%{phase: :moving}, _view), do: :give_up
  defp step(%{phase: {:failed, _, _, at}}, view), do: if(view.now >= at, do: :start)

  defp step(%{phase: {:landed, pid}}, view) do
    nodes = Enum.map(view.movers, &node/1)

    cond do
      node(pid) not in nodes -> :give_up
      not is_map_key(view.known, node(pid)) -> nil
      # It has ended, restarted or moved again.
      pid not in view.known[node(pid)] -> :delete
      Enum.all?(nodes, &(pid in Map.get(view.known, &1, []))) -> :delete
      true -> nil
    end
  end

  @doc "Returns the view's `doubted` for its notes."
  @spec doubted(view()) :: %{term() => integer()}
  def doubted(view) do
    for {id, note} <- view.notes,
        note.owner not in view.movers,
        into: %{},
        do: {id, Map.get(view.doubted, id, view.now)}
  end

  defp recoveries(view) do
    due =
      for {id, since} <- doubted(view),
          view.me == Enum.min_by(view.movers, &node/1),
          id not in view.busy and view.now - since >= @doubt_ms[view.to],
          do: {id, view.notes[id]}

    # Of two notes for one sole child, the second waits for the result of the first.
    for {id, note} <-
          Enum.uniq_by(due, fn {id, note} -> if note.sole?, do: note.identity, else: id end),
        step = recovery(note, view),
        do: {step, id, note}
  end

  defp recovery(note, view) do
    case note.phase do
      {:landed, pid} -> if present?(node(pid), view), do: :keep, else: restart(note, view)
      _other -> restart(note, view)
    end
  end

  defp restart(%{sole?: false}, _view), do: :start

  defp restart(%{identity: identity}, view) do
    # holt fails over the children of a lost node. Horde may not, and then keeps their records.
    copies =
      for %{identity: ^identity} = child <- view.target,
          view.to == :holt or present?(child.node, view),
          do: child

    under_way? =
      Enum.any?(view.notes, fn {id, note} ->
        note.identity == identity and (note.owner in view.movers or id in view.busy)
      end)

    cond do
      under_way? -> nil
      Enum.any?(copies, &(&1.state == :settled)) -> :delete
      copies == [] -> :start
      true -> nil
    end
  end

  defp present?(node, view), do: Enum.any?(view.movers, &(node(&1) == node))

  @doc """
  Returns the next phase of a note after a start on `side`, or `:done`.

  `taken?` says that the start was refused, and that a living process has the child's name.
  """
  @spec after_start(note(), FromHorde.side(), term(), taken? :: boolean(), now :: integer()) ::
          phase() | :done
  def after_start(note, side, result, taken?, now) do
    tries = tries(note.phase) + 1

    case result do
      {:ok, pid} -> started(side, pid)
      {:ok, pid, _info} -> started(side, pid)
      _refused when taken? -> :done
      :ignore when tries >= @ignores_max -> :done
      refused -> {:failed, refused, tries, now + min(@retry_ms * 2 ** min(tries, 9), @retry_max_ms)}
    end
  end

  defp started(:holt, _pid), do: :done
  defp started(:horde, pid), do: {:landed, pid}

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
