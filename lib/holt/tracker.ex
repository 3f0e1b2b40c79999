# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Tracker do
  @moduledoc """
  Provides the membership functions of `Holt.Cluster` under the module name of Horde 0.1.
  """

  @doc "Merges two instances. See `Holt.Cluster.join_hordes/3`."
  @spec join_hordes(Holt.Cluster.horde(), Holt.Cluster.horde(), timeout()) :: boolean()
  defdelegate join_hordes(instance, other, timeout \\ 5_000), to: Holt.Cluster

  @doc "Detaches this node's member. See `Holt.Cluster.leave_hordes/1`."
  @spec leave_hordes(Holt.Cluster.horde()) :: :ok | {:error, :timeout | :no_instance}
  defdelegate leave_hordes(instance), to: Holt.Cluster

  @doc "Returns the members of an instance. See `Holt.Cluster.members/1`."
  @spec members(instance :: atom()) :: [Holt.Cluster.member()]
  defdelegate members(instance), to: Holt.Cluster
end
