# SPDX-License-Identifier: Apache-2.0
defmodule Printers do
  @moduledoc """
  Print queues, one process each, in an application written for Distable.

  The port changed the dependency and three function names, and added `config/config.exs` and the
  alias below. Run `mix test` here to try it on three nodes.
  """
  alias Holt, as: Distable

  @spec add(String.t(), atom()) :: :ok | {:error, term()}
  def add(name, floor) do
    with {:ok, pid} <- Distable.register(name, Printers.Queue, :start, []) do
      # Was: Distable.register_property(pid, floor)
      Distable.join(floor, pid)
    end
  end

  # Was: Distable.get_by_property(floor)
  @spec on_floor(atom()) :: [pid()]
  def on_floor(floor), do: Distable.members(floor)

  # Was: Distable.whereis(name)
  @spec whereis(String.t()) :: pid() | :undefined
  def whereis(name), do: Distable.whereis_name(name)

  @spec print(String.t(), String.t()) :: :ok
  def print(name, document), do: Distable.cast(name, {:print, document})

  @spec queue(String.t()) :: [String.t()]
  def queue(name), do: Distable.call(name, :queue)
end
