# SPDX-License-Identifier: Apache-2.0
defmodule Holt.DistributionStrategy do
  @moduledoc """
  A module of your own that says on which member a child runs.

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

  It is asked when a child is started, when its member is gone or is drained, and, with
  `redistribution: :active`, when members change. While it answers `{:error, reason}` a child that
  has run before waits; if it raises, or takes five seconds, that child goes to the next member in
  line, as with `distribution: :uniform`.
  """

  @typedoc "A module with this behaviour."
  @type t :: module()

  @type member :: Holt.DynamicSupervisor.Member.t()

  @doc """
  The member that is to start this child, one that is `:alive`.

  What else is returned is the answer of `Holt.DynamicSupervisor.start_child/2`.
  """
  @callback choose_node(Supervisor.child_spec(), [member()]) ::
              {:ok, member()} | {:error, reason :: term()}

  @doc """
  Are these members enough for children to run?

  It is asked before a child is started, and twice a second: what runs on a member stops while the
  answer there is no.
  """
  @callback has_quorum?([member()]) :: boolean()
end
