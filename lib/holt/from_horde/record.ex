# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Record do
  @moduledoc false
  # The record of a supervisor's children, in a replicated map. It has an entry for each child of
  # either side from before the first move until after the last, and is empty at other times.
  # `Holt.FromHorde.Plan` describes its use.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, Instance, Spec}

  @typedoc "A child's side and its id there. A start returns no id, so the pid stands in at first."
  @type key :: {FromHorde.side(), id :: term()} | {:landed, pid()}

  @typedoc """
  `:runs` - a side supervises the child. `:moving` - its stop has been requested, or it is lost.
  `:failed` - it has stopped, and fails to start.
  """
  @type phase ::
          :runs
          | :moving
          | {:failed, reason :: term(), tries :: pos_integer(), retry_at :: integer()}

  @typedoc """
    * `side`, `pid` - where the child was last seen, and its process then.
    * `owner` - the mover that answers for it. An entry without a living owner is an *orphan*.
    * `starts` - how often it has been started from this record.
    * `sole?` - when its move began, no other child had its specification.
    * `found` - a token, if the child has appeared by itself and so may be the result of a failover.
    * `doomed` - a process whose stop a former owner has requested.
  """
  @type entry :: %{
          spec: Spec.t(),
          identity: binary(),
          names: [{atom(), term()}],
          side: FromHorde.side(),
          pid: pid() | nil,
          owner: pid() | nil,
          phase: phase(),
          starts: non_neg_integer(),
          sole?: boolean(),
          found: key() | nil,
          doomed: pid() | nil
        }

  @type t :: %{key() => entry()}

  @spec new_entry(Spec.t(), FromHorde.side(), pid() | nil, owner :: pid() | nil) :: entry()
  def new_entry(spec, side, pid, owner) do
    %{
      spec: spec,
      identity: Spec.identity(spec),
      names: [],
      side: side,
      pid: pid,
      owner: owner,
      phase: :runs,
      starts: 0,
      sole?: false,
      found: nil,
      doomed: nil
    }
  end

  @spec all(Instance.t()) :: t()
  def all(instance), do: Holt.Crdt.to_map(instance.record)

  @spec get(Instance.t(), term()) :: entry() | nil
  def get(instance, key), do: Holt.Crdt.get(instance.record, key)

  @spec put(Instance.t(), key(), entry()) :: :ok
  def put(instance, key, entry), do: Holt.Crdt.put(instance.record, key, entry)

  @spec delete(Instance.t(), key()) :: :ok
  def delete(instance, key), do: Holt.Crdt.delete(instance.record, key)

  @doc "Returns whether a switch is under way that has children of this supervisor to look after."
  @spec open?(Instance.t()) :: boolean()
  def open?(instance) do
    Holt.Crdt.count(instance.record) > 0
  rescue
    # The instance is starting or stopping.
    ArgumentError -> false
  end

  @doc "Returns whether a peer has this node's entries and marks, or there is no peer."
  @spec replicated?(Instance.t()) :: boolean()
  def replicated?(instance) do
    Enum.all?([instance.record, instance.board], fn map ->
      Holt.Crdt.await_replication(map) != {:error, :timeout}
    end)
  end

  @doc "Returns the nodes that share the record. Those with the previous release do not."
  @spec nodes(Instance.t()) :: [node()]
  def nodes(instance), do: Keyword.values(:holt_cluster.members(instance.record))

  @doc "Returns the movers that share the record."
  @spec movers(Instance.t()) :: [pid()]
  def movers(instance) do
    nodes = nodes(instance)
    for {mover, _settled} <- Board.movers(instance), node(mover) in nodes, do: mover
  end
end
