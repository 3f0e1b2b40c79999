# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Cluster do
  @moduledoc """
  Stands in for `Horde.Cluster` while a cluster moves to holt; see `Holt.FromHorde`.

  Its functions concern Horde's members. In holt, every connected node with the bridge is a member.
  """

  alias Holt.FromHorde.{Board, Instance, Survey}

  @compile {:no_warn_undefined, Horde.Cluster}

  @ask_ms 1_000

  @type name :: atom()
  @type member :: name() | {name(), node()}

  @doc "Replaces Horde's member list, and that of any nodes that run only holt."
  @spec set_members(GenServer.server(), [member()], timeout()) :: :ok | {:error, term()}
  def set_members(instance, members, timeout \\ 5000) do
    with :ok <- Horde.Cluster.set_members(instance, members, timeout) do
      if holt_nodes?(Instance.get(instance)),
        do: :holt_cluster.set_members(instance, members),
        else: :ok
    end
  end

  defp holt_nodes?(nil), do: false

  defp holt_nodes?(instance) do
    Board.in_charge(instance) == :holt and
      :holt in Map.values(Survey.roles(Node.list() -- Board.peers(instance), @ask_ms))
  end

  @doc "Returns Horde's members."
  @spec members(GenServer.server()) :: [member()]
  def members(instance), do: Horde.Cluster.members(instance)
end
