# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Use do
  @moduledoc false
  # What `use` gives to a module that starts an instance of its own; and what modules of others say
  # when they are children.

  @doc false
  @spec start(behaviour :: module(), options :: Macro.t()) :: Macro.t()
  def start(behaviour, options) do
    quote location: :keep, bind_quoted: [behaviour: behaviour, options: options] do
      @behaviour behaviour

      unless Module.get_attribute(__MODULE__, :doc) do
        @doc "Returns a specification to start this module under a supervisor. See `Supervisor`."
      end

      def child_spec(argument) do
        default = %{
          id: __MODULE__,
          start: {__MODULE__, :start_link, [argument]},
          type: :supervisor
        }

        Supervisor.child_spec(default, unquote(Macro.escape(options)))
      end

      defoverridable child_spec: 1
    end
  end

  @doc false
  # A module that does not exist, or has no child_spec/1, is best explained by Elixir itself.
  @spec specification(Holt.DynamicSupervisor.child_spec()) ::
          Supervisor.child_spec() | :supervisor.child_spec()
  def specification({_, _, _, _, _, _} = child_spec), do: child_spec
  def specification(child_spec), do: Supervisor.child_spec(child_spec, [])

  # Returns the result of a start with Horde's errors, and raises Elixir's for a bad specification.
  @spec started(result :: term(), Holt.DynamicSupervisor.child_spec()) :: term()
  def started({:error, :no_quorum}, _child_spec), do: {:error, :quorum_not_met}
  def started({:error, :no_node_available}, _child_spec), do: {:error, :no_alive_nodes}

  def started({:error, {:invalid_child_spec, _}} = error, child_spec) do
    _ = specification(child_spec)
    error
  end

  def started(result, _child_spec), do: result
end
