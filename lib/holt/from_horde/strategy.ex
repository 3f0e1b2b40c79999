# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Strategy do
  @moduledoc false
  # Gives each side its own form of a distribution strategy.
  #
  # For a strategy of the user's, both sides get this module. It finds that strategy by the name of
  # the members, and passes them in the struct that the renamed code expects.

  alias Holt.FromHorde
  alias Holt.FromHorde.DynamicSupervisor.Member
  alias Holt.FromHorde.Instance

  @built_in [UniformDistribution, UniformQuorumDistribution, UniformRandomDistribution]

  @spec for_side(module(), FromHorde.side()) :: module()
  def for_side(strategy, side) do
    named? = &(strategy in [Module.concat(FromHorde, &1), built_in(&1, :horde)])

    case Enum.find(@built_in, named?) do
      nil -> __MODULE__
      name -> built_in(name, side)
    end
  end

  @spec choose_node(term(), [map()]) :: {:ok, map()} | {:error, term()}
  def choose_node(child, members) do
    with {:ok, chosen} <- strategy(members).choose_node(child, wrap(members)) do
      {:ok, Enum.find(members, chosen, &(&1.name == chosen.name))}
    end
  end

  @spec has_quorum?([map()]) :: boolean()
  def has_quorum?(members), do: strategy(members).has_quorum?(wrap(members))

  @doc """
  Calls a built-in strategy for the user's. Horde's members must all choose alike, also those
  without the bridge, and holt's quorum counts voters. So it is that of the side that asks.
  """
  @spec choose_built_in(module(), term(), [Member.t()]) :: {:ok, Member.t()} | {:error, term()}
  def choose_built_in(name, child, members) do
    side = side(members)

    with {:ok, chosen} <- built_in(name, side).choose_node(keyed(child, side), unwrap(members)) do
      {:ok, Enum.find(members, &(&1.name == chosen.name))}
    end
  end

  @spec built_in_quorum?(module(), [Member.t()]) :: boolean()
  def built_in_quorum?(name, members),
    do: built_in(name, side(members)).has_quorum?(unwrap(members))

  # A strategy for Horde 0.8 may pass any term to be hashed.
  defp keyed(child, :holt) when not is_map(child), do: %{key: child}
  defp keyed(child, _side), do: child

  defp built_in(name, :holt), do: Module.concat(Holt, name)
  defp built_in(name, :horde), do: Module.concat(Horde, name)

  # Without members there is neither a quorum nor a node to choose.
  defp strategy(members) do
    case Enum.find_value(members, &Instance.get(elem(&1.name, 0))) do
      nil -> Holt.UniformQuorumDistribution
      instance -> instance.flags.distribution_strategy
    end
  end

  defp wrap(members), do: for(m <- members, do: %Member{name: m.name, status: m.status, origin: m})

  defp unwrap(members) when is_list(members), do: Enum.map(members, &unwrap/1)
  defp unwrap(%{origin: %{} = origin, status: status}), do: %{origin | status: status}
  defp unwrap(member), do: member

  defp side([%{origin: %Holt.DynamicSupervisor.Member{}} | _]), do: :holt
  defp side([]), do: :holt
  defp side(_members), do: :horde
end
