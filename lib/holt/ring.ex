# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Ring do
  @moduledoc """
  Consistent hashing of keys to weighted members.

  Rings with the same members and weights give the same answers on every node, in whatever order
  they were built. A member's share of the keys is proportional to its weight. Adding or removing a
  member moves only the keys that it gains or loses.

  A ring is an immutable term that you can store, send and compare. It does not follow the cluster;
  build one from `Holt.Cluster.beam_members/1` to hash over an instance's members. A lookup takes
  time linear in the number of members.

  The hash is not keyed, so a client that chooses keys can choose their owner. An invalid argument
  raises `ArgumentError`.

  ## Examples

      iex> ring = Holt.Ring.new([:a@host, :b@host, {:c@host, 3}])
      iex> Holt.Ring.owner(ring, {:user, 7})
      :c@host
      iex> Holt.Ring.owners(ring, {:user, 7}, 2)
      [:c@host, :a@host]
      iex> ring |> Holt.Ring.remove(:c@host) |> Holt.Ring.owner({:user, 7})
      :a@host
  """

  @typedoc "A ring."
  @type t :: :holt_ring.ring()

  @typedoc "Any term without functions. Members are compared with `===/2`."
  @type member :: term()

  @typedoc "Any term without functions."
  @type key :: term()

  @typedoc "An integer from 0 to 4,294,967,295. A member of weight 0 owns no keys."
  @type weight :: non_neg_integer()

  @doc """
  Returns a ring of the given members or `{member, weight}` pairs.

  The default weight is 1, and a repeated member gets its last weight. A pair that ends in a number
  is always read as a member and its weight, so give such a member an explicit weight.

  ## Examples

      iex> Holt.Ring.members(Holt.Ring.new([{:a, 3}]))
      [{:a, 3}]
  """
  @spec new([member() | {member(), weight()}]) :: t()
  def new(members \\ []), do: :holt_ring.new(members)

  @doc """
  Adds `member` to the ring, or changes its weight.

  ## Examples

      iex> Holt.Ring.members(Holt.Ring.add(Holt.Ring.new([:a]), :a, 2))
      [{:a, 2}]
  """
  @spec add(t(), member(), weight()) :: t()
  def add(ring, member, weight \\ 1), do: :holt_ring.add(ring, member, weight)

  @doc """
  Removes `member` from the ring, if present.

  ## Examples

      iex> Holt.Ring.members(Holt.Ring.remove(Holt.Ring.new([:a, :b]), :a))
      [{:b, 1}]
  """
  @spec remove(t(), member()) :: t()
  defdelegate remove(ring, member), to: :holt_ring

  @doc """
  Returns the member that owns `key`, or `:undefined` if no member has a positive weight.

  ## Examples

      iex> Holt.Ring.owner(Holt.Ring.new([:a, {:b, 0}]), "key")
      :a
      iex> Holt.Ring.owner(Holt.Ring.new(), "key")
      :undefined
  """
  @spec owner(t(), key()) :: member() | :undefined
  defdelegate owner(ring, key), to: :holt_ring

  @doc """
  Returns up to `max` distinct members for `key`: its owner, then the fallback owners in order.

  Members of weight 0 are left out.

  ## Examples

      iex> Holt.Ring.owners(Holt.Ring.new([:a@host, :b@host, {:c@host, 3}]), {:user, 7}, 2)
      [:c@host, :a@host]
  """
  @spec owners(t(), key(), max :: non_neg_integer()) :: [member()]
  defdelegate owners(ring, key, max), to: :holt_ring

  @doc "Returns the `{member, weight}` pairs, from which `new/1` builds the same ring."
  @spec members(t()) :: [{member(), weight()}]
  defdelegate members(ring), to: :holt_ring
end
