# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Ring do
  @moduledoc """
  On which member does a key belong?

      iex> ring = Holt.Ring.new([:a@host, :b@host, {:c@host, 3}])
      iex> Holt.Ring.owner(ring, {:user, 7})
      :c@host
      iex> Holt.Ring.owners(ring, {:user, 7}, 2)
      [:c@host, :a@host]
      iex> ring |> Holt.Ring.remove(:c@host) |> Holt.Ring.owner({:user, 7})
      :a@host

  Whoever has a ring of the same members with the same weights gets the same answers, on every
  node, whatever order they came in. When a member comes it takes its share of the keys from the
  others, when it goes its share falls to them, and no other key moves. A member owns as many keys
  as its weight is of the sum of all weights.

  Members and keys are any terms without functions, compared as by `===/2`. A ring is a value:
  nothing runs behind it, it is kept, sent, stored and compared like any other term. It knows
  nothing of nodes that come and go; those of an instance are `Holt.Cluster.beam_members/1`:

      Holt.Ring.new(Holt.Cluster.beam_members(MyApp.Registry))

  Who chooses the keys can choose their owner, too: do not leave that to strangers where it
  matters.
  """

  @type t :: :holt_ring.ring()

  @typedoc "Any term without functions."
  @type member :: term()

  @typedoc "Any term without functions."
  @type key :: term()

  @typedoc "From 0, with which a member owns nothing, to 4294967295."
  @type weight :: non_neg_integer()

  @doc """
  A ring of these members.

  A member without a weight weighs 1. A pair of anything and a number is a member with its weight;
  for a member that is itself such a pair give its weight, too, or use `add/2`. Of one who is there
  twice the last weight counts.
  """
  @spec new([member() | {member(), weight()}]) :: t()
  def new(members \\ []), do: :holt_ring.new(members)

  @doc "The ring with this member, too; with this weight, if it was there."
  @spec add(t(), member(), weight()) :: t()
  def add(ring, member, weight \\ 1), do: :holt_ring.add(ring, member, weight)

  @doc "The ring without this member; the same, if it was not there."
  @spec remove(t(), member()) :: t()
  defdelegate remove(ring, member), to: :holt_ring

  @doc "The member that owns this key; `:undefined` if none has any weight."
  @spec owner(t(), key()) :: member() | :undefined
  defdelegate owner(ring, key), to: :holt_ring

  @doc """
  The first members in line for this key, each once: the owner, who would own it without that one,
  and so on. Fewer than asked for, if fewer have any weight.
  """
  @spec owners(t(), key(), max :: non_neg_integer()) :: [member()]
  defdelegate owners(ring, key, max), to: :holt_ring

  @doc "All members with their weights: what `new/1` makes the same ring of."
  @spec members(t()) :: [{member(), weight()}]
  defdelegate members(ring), to: :holt_ring
end
