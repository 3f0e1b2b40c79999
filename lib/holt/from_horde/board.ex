# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Board do
  @moduledoc false
  # What the nodes with the bridge share about an instance, in a replicated map:
  #
  #     :choice            the side in charge, and when it was chosen; absent until the first switch
  #     {:mover, node}     a supervisor's mover there, and the choice that it has carried out
  #     {:mark, identity}  see `Holt.FromHorde.Plan`
  #     {:matched, token}  see `Holt.FromHorde.Recovery`
  #     {:discarded, key}  a child that the user has given up

  alias Holt.FromHorde
  alias Holt.FromHorde.{Instance, Record}

  @type choice :: {time :: integer(), FromHorde.side()} | nil

  @spec choice(Instance.t()) :: choice()
  def choice(instance) do
    Holt.Crdt.get(instance.board, :choice)
  rescue
    # The instance is starting or stopping.
    ArgumentError -> nil
  end

  @doc "Returns the latest choice of all instances on this node."
  @spec choice() :: choice()
  def choice, do: latest(Enum.map(Instance.all(), &choice/1))

  @spec latest([choice()]) :: choice()
  def latest(choices), do: Enum.max([nil | choices])

  @doc "Returns a choice that overrides `former`, whatever the clocks say."
  @spec next(former :: choice(), FromHorde.side()) :: choice()
  def next({_time, side} = former, side), do: former
  def next({time, _other}, side), do: {max(time + 1, System.os_time(:millisecond)), side}
  def next(nil, side), do: {System.os_time(:millisecond), side}

  @doc "Gives a choice to each instance on this node that has an older one."
  @spec adopt(choice()) :: :ok
  def adopt(choice) do
    for instance <- Instance.all(), choice > choice(instance) do
      FromHorde.Side.attempt(:ok, fn -> Holt.Crdt.put(instance.board, :choice, choice) end)
    end

    :ok
  end

  @spec side(choice()) :: FromHorde.side()
  def side(nil), do: :horde
  def side({_time, side}), do: side

  @spec in_charge(Instance.t()) :: FromHorde.side()
  def in_charge(instance), do: side(choice(instance))

  @doc "Returns the other connected nodes that bridge the instance."
  @spec peers(Instance.t()) :: [node()]
  def peers(instance) do
    connected = Node.list()
    for {_, node} <- :holt_cluster.members(instance.board), node in connected, do: node
  end

  @doc "Announces the calling mover, with the last choice for which it has nothing left to do."
  @spec put_mover(Instance.t(), settled :: choice()) :: :ok
  def put_mover(instance, settled) do
    case Holt.Crdt.get(instance.board, {:mover, node()}) do
      {mover, ^settled} when mover == self() -> :ok
      _other -> Holt.Crdt.put(instance.board, {:mover, node()}, {self(), settled})
    end
  end

  @doc "Tells the peers that this node's mover has stopped, and waits up to a second for them."
  @spec withdraw_mover(Instance.t()) :: :ok | {:error, term()}
  def withdraw_mover(instance) do
    Holt.Crdt.delete(instance.board, {:mover, node()})
    Holt.Crdt.await_replication(instance.board, 1_000)
  end

  @spec movers(Instance.t()) :: [{pid(), settled :: choice()}]
  def movers(instance) do
    for node <- [node() | peers(instance)],
        {:ok, mover} <- [Holt.Crdt.fetch(instance.board, {:mover, node})],
        do: mover
  end

  @doc "Returns whether the children of this node's supervisors have moved, on all nodes."
  @spec children_moved?(choice()) :: boolean()
  def children_moved?(choice) do
    FromHorde.Side.attempt(false, fn ->
      Instance.all(:supervisor) |> Enum.flat_map(&movers/1) |> Enum.all?(&(elem(&1, 1) == choice))
    end)
  end

  @doc "Returns whether holt is in charge, or still has children to give back."
  @spec holt_active?(Instance.t()) :: boolean()
  def holt_active?(instance) do
    case choice(instance) do
      nil -> false
      {_, :holt} -> true
      {_, :horde} = choice -> not children_moved?(choice)
    end
  end

  @doc "Gives up a child. A retry under way may write its entry again, but the next one will not."
  @spec discard(Instance.t(), Record.key()) :: :ok
  def discard(instance, key) do
    :ok = Holt.Crdt.put(instance.board, {:discarded, key}, true)
    Record.delete(instance, key)
  end

  @spec discarded?(Instance.t(), Record.key()) :: boolean()
  def discarded?(instance, key), do: Holt.Crdt.get(instance.board, {:discarded, key}, false)

  @spec put_match(Instance.t(), token :: Record.key()) :: :ok
  def put_match(instance, token), do: Holt.Crdt.put(instance.board, {:matched, token}, true)

  @doc "Returns the tokens of those found children that have been matched with an orphan."
  @spec matched(Instance.t(), tokens :: [Record.key()]) :: MapSet.t(Record.key())
  def matched(instance, tokens) do
    MapSet.new(Enum.filter(tokens, &Holt.Crdt.get(instance.board, {:matched, &1}, false)))
  end

  @spec put_mark(Instance.t(), identity :: binary(), choice(), mover :: pid()) :: :ok
  def put_mark(instance, identity, choice, mover) do
    Holt.Crdt.put(instance.board, {:mark, identity}, {choice, mover})
  end

  @doc "Returns the movers that have marked these children since the choice was made."
  @spec marks(Instance.t(), identities :: [binary()], choice()) :: %{binary() => pid()}
  def marks(instance, identities, choice) do
    for identity <- identities,
        {^choice, mover} <- [Holt.Crdt.get(instance.board, {:mark, identity})],
        into: %{},
        do: {identity, mover}
  end
end
