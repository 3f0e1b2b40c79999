# SPDX-License-Identifier: Apache-2.0
defmodule Meters do
  @moduledoc """
  Electricity meters, one process each, in an application written for Swarm.

  The port changed the dependency and added `config/config.exs` and the alias.
  Run `mix test` here to try it on three nodes.
  """
  use Application

  alias Holt, as: Swarm

  @impl true
  @spec start(Application.start_type(), term()) :: Supervisor.on_start()
  def start(_type, _arguments), do: DynamicSupervisor.start_link(name: Meters.Supervisor)

  @spec install(String.t()) :: :ok | {:error, term()}
  def install(serial) do
    with {:ok, pid} <- Swarm.register_name(serial, __MODULE__, :start_here, []) do
      Swarm.join(:meters, pid)
    end
  end

  @doc "Starts a meter under the local supervisor of the node that was chosen for it."
  @spec start_here() :: DynamicSupervisor.on_start_child()
  def start_here, do: DynamicSupervisor.start_child(Meters.Supervisor, Meters.Meter)

  @spec whereis(String.t()) :: pid() | :undefined
  def whereis(serial), do: Swarm.whereis_name(serial)

  @spec record(String.t(), number()) :: number()
  def record(serial, kwh), do: GenServer.call({:via, Swarm, serial}, {:record, kwh})

  @spec readings() :: [number()]
  def readings, do: Swarm.multi_call(:meters, :read)

  @spec reset_all() :: :ok
  def reset_all, do: Swarm.publish(:meters, :reset)
end
