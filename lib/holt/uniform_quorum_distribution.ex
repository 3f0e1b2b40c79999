# SPDX-License-Identifier: Apache-2.0
defmodule Holt.UniformQuorumDistribution do
  @moduledoc """
  Places children by consistent hashing while a majority of the voters is present.

  This is `distribution: :uniform_quorum`. Members in a minority stop their children and start none.
  Call its functions from your own `Holt.DistributionStrategy`.
  """
  @behaviour Holt.DistributionStrategy

  @doc """
  Chooses a member as `Holt.UniformDistribution.choose_node/2` does, or returns
  `{:error, :quorum_not_met}`.
  """
  @impl true
  def choose_node(child_spec, members) do
    if has_quorum?(members) do
      Holt.UniformDistribution.choose_node(child_spec, members)
    else
      {:error, :quorum_not_met}
    end
  end

  @doc """
  Returns whether more than half of the voters are present.

  For members without a `:voter` field, returns whether more than half are alive, not counting those
  that are shutting down.

      iex> members = for node <- [:a@host, :b@host], do: %{name: {MySup, node}, status: :alive}
      iex> Holt.UniformQuorumDistribution.has_quorum?(members)
      true
      iex> [first, second] = members
      iex> Holt.UniformQuorumDistribution.has_quorum?([%{first | status: :dead}, second])
      false
      iex> voters = [%{status: :alive, voter: true}, %{status: :dead, voter: true}]
      iex> Holt.UniformQuorumDistribution.has_quorum?([%{status: :alive, voter: false} | voters])
      false
  """
  @impl true
  def has_quorum?(members) do
    voters = Enum.filter(members, &voter?/1)
    2 * Enum.count(voters, &(&1.status in [:alive, :shutting_down])) > length(voters)
  end

  @spec voter?(map()) :: boolean()
  defp voter?(%{voter: voter}) when is_boolean(voter), do: voter
  defp voter?(member), do: member.status != :shutting_down
end
