# SPDX-License-Identifier: Apache-2.0
defmodule Holt.UniformDistribution do
  @moduledoc """
  Each member has its share of the children: `distribution: :uniform`, the default.

  The functions are for strategies of your own, see `Holt.DistributionStrategy`.
  """
  @behaviour Holt.DistributionStrategy

  @doc """
  The same of these members for the same child, whatever its id; each has a share by its weight.

  One that comes or goes changes the answer for its own share only.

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

    # A specification may hold funs, which are no keys.
    case :holt_ring.owner(ring, :erlang.phash2(Map.delete(child_spec, :id))) do
      :undefined -> {:error, :no_alive_nodes}
      name -> {:ok, Enum.find(alive, &(&1.name == name))}
    end
  end

  @doc "Always."
  @impl true
  def has_quorum?(_members), do: true
end
