# SPDX-License-Identifier: Apache-2.0
defmodule Auctions do
  @moduledoc """
  Auctions, one process per lot, in an application written for Sworm.

  The port changed the dependency and the two lines marked below.
  Run `mix test` here to try it on three nodes.
  """
  use Application

  defmodule Lots do
    @moduledoc false
    # Was: use Sworm, handoff: true
    use Holt, handoff: true
  end

  @impl true
  @spec start(Application.start_type(), term()) :: Supervisor.on_start()
  def start(_type, _arguments), do: Supervisor.start_link([Lots], strategy: :one_for_one)

  @doc "Places a bid, opening the auction if needed, and returns the highest bid."
  @spec bid(String.t(), pos_integer()) :: pos_integer()
  def bid(lot, amount) do
    {:ok, pid} = Lots.whereis_or_register_name(lot, Auctions.Lot, :start_link, [])
    :ok = Lots.join(:open, pid)
    GenServer.call(pid, {:bid, amount})
  end

  @spec highest(String.t()) :: non_neg_integer()
  def highest(lot), do: GenServer.call({:via, Lots, lot}, :highest)

  @spec count_open() :: non_neg_integer()
  def count_open, do: length(Lots.members(:open))

  # Was: Lots.unregister_name(lot)
  @spec close(String.t()) :: :ok | {:error, term()}
  def close(lot), do: Lots.unregister_name(lot, stop: true)
end
