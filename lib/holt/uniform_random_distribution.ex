# SPDX-License-Identifier: Apache-2.0
defmodule Holt.UniformRandomDistribution do
  @moduledoc """
  Places each child on a random member. This is `distribution: :uniform_random`.

  Call its functions from your own `Holt.DistributionStrategy`.
  """
  @behaviour Holt.DistributionStrategy

  @doc """
  Returns a random `:alive` member, or `{:error, :no_alive_nodes}`.

  ## Examples

      iex> member = %{name: {MySup, :a@host}, status: :dead}
      iex> Holt.UniformRandomDistribution.choose_node(%{}, [member])
      {:error, :no_alive_nodes}
  """
  @impl true
  def choose_node(_child_spec, members) do
    case Enum.filter(members, &(&1.status == :alive)) do
      [] -> {:error, :no_alive_nodes}
      alive -> {:ok, Enum.random(alive)}
    end
  end

  @doc "Returns `true`: this strategy needs no quorum."
  @impl true
  def has_quorum?(_members), do: true
end
