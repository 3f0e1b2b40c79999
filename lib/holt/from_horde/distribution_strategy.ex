# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.DistributionStrategy do
  @moduledoc """
  Stands in for `Horde.DistributionStrategy` while a cluster moves to holt; see `Holt.FromHorde`.

  Both libraries call your strategy. Horde 0.8 passes a hash of the child's specification, whereas
  holt and later versions of Horde pass the specification.
  """

  @type t :: module()
  @type member :: Holt.FromHorde.DynamicSupervisor.Member.t()

  @doc "Returns the member that should run the child."
  @callback choose_node(child :: term(), [member()]) :: {:ok, member()} | {:error, term()}

  @doc "Returns whether children may run with these members."
  @callback has_quorum?([member()]) :: boolean()
end

for name <- [UniformDistribution, UniformQuorumDistribution, UniformRandomDistribution] do
  defmodule Module.concat(Holt.FromHorde, name) do
    @moduledoc """
    Stands in for `Horde.#{inspect(name)}` while a cluster moves to holt; see `Holt.FromHorde`.
    """
    @behaviour Holt.FromHorde.DistributionStrategy

    alias Holt.FromHorde.Strategy

    @impl true
    def choose_node(child, members), do: Strategy.choose_built_in(unquote(name), child, members)

    @impl true
    def has_quorum?(members), do: Strategy.built_in_quorum?(unquote(name), members)
  end
end
