# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.NodeListener do
  @moduledoc """
  Stands in for `Horde.NodeListener` while a cluster moves to holt; see `Holt.FromHorde`.
  """

  @compile {:no_warn_undefined, Horde.NodeListener}

  @doc "Returns a specification to start a listener under a supervisor."
  @spec child_spec(atom()) :: Supervisor.child_spec()
  def child_spec(instance), do: %{id: __MODULE__, start: {__MODULE__, :start_link, [instance]}}

  @doc "Starts Horde's listener for `instance`."
  @spec start_link(atom()) :: GenServer.on_start()
  def start_link(instance), do: Horde.NodeListener.start_link(instance)

  @doc "Returns a member of `instance` for this node and for each visible node."
  @spec make_members(atom()) :: [{atom(), node()}]
  defdelegate make_members(instance), to: Holt.NodeListener
end
