# SPDX-License-Identifier: Apache-2.0
defmodule Holt.UniformDistribution do
  @moduledoc """
  Places children by weighted consistent hashing. This is `distribution: :uniform`, the default.

  Call its functions from your own `Holt.DistributionStrategy`.
  """
  @behaviour Holt.DistributionStrategy

  @doc """
  Returns the `:alive` member that the child specification hashes to, ignoring its id and the
  keys that `:holt_extra_keys` lists.

  Each member's share is proportional to its weight. Returns `{:error, :no_alive_nodes}` if there is
  no candidate. The built-in strategy hashes differently, so this does not predict its choice.

  ## Examples

      iex> members = for node <- [:a@host, :b@host], do: %{name: {MySup, node}, status: :alive}
      iex> spec = %{id: 1, start: {Agent, :start_link, [Map, :new, []]}}
      iex> {:ok, member} = Holt.UniformDistribution.choose_node(spec, members)
      iex> {:ok, ^member} = Holt.UniformDistribution.choose_node(%{spec | id: 2}, members)
      iex> Holt.UniformDistribution.choose_node(spec, [%{member | status: :dead}])
      {:error, :no_alive_nodes}
  """
  @impl true
  def choose_node(child_spec, members) do
    alive = Enum.filter(members, &(&1.status == :alive))
    ring = :holt_ring.new(for member <- alive, do: {member.name, Map.get(member, :weight, 1)})

    ignored = [:id, :holt_extra_keys | Map.get(child_spec, :holt_extra_keys, [])]

    # A specification may hold funs, which are no keys.
    case :holt_ring.owner(ring, :erlang.phash2(Map.drop(child_spec, ignored))) do
      :undefined -> {:error, :no_alive_nodes}
      name -> {:ok, Enum.find(alive, &(&1.name == name))}
    end
  end

  @doc "Returns `true`: this strategy needs no quorum."
  @impl true
  def has_quorum?(_members), do: true
end
