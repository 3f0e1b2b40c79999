# SPDX-License-Identifier: Apache-2.0
defmodule Holt.DistributionStrategy do
  @moduledoc """
  A behaviour for choosing the member that runs a child.

      defmodule MyApp.OnLarge do
        @behaviour Holt.DistributionStrategy

        @impl true
        def choose_node(child_spec, members) do
          large = Enum.filter(members, fn %{name: {_, node}} -> large?(node) end)
          Holt.UniformDistribution.choose_node(child_spec, large)
        end

        @impl true
        def has_quorum?(_members), do: true

        defp large?(node), do: node |> Atom.to_string() |> String.starts_with?("large")
      end

      {Holt.DynamicSupervisor, name: MyApp.Workers, distribution: MyApp.OnLarge}

  The strategy is consulted when a child starts, when its member is lost or drained, and with
  `redistribution: :active`, when the members change. An existing child waits while the strategy
  returns `{:error, reason}`. If the strategy raises or takes over five seconds, that is logged and
  the child is placed as with `distribution: :uniform`.
  """

  @typedoc "A module that implements this behaviour."
  @type t :: module()

  @typedoc "A member of the supervisor."
  @type member :: Holt.DynamicSupervisor.Member.t()

  @doc """
  Returns `{:ok, member}` with an `:alive` member that should run the child.

  The specification includes any keys of your own, also at a failover or a move. The key
  `:holt_extra_keys` then lists them. They are dropped, with a warning, from a specification that
  they would make larger than `:spec_bytes_max`.

  For a new child, `{:error, reason}` becomes the result of `Holt.DynamicSupervisor.start_child/2`.
  """
  @callback choose_node(Supervisor.child_spec(), [member()]) ::
              {:ok, member()} | {:error, reason :: term()}

  @doc """
  Returns whether children may run with these members.

  It is called before a child starts, and twice a second on every member. A member stops its
  children while the result is `false`.
  """
  @callback has_quorum?([member()]) :: boolean()
end
