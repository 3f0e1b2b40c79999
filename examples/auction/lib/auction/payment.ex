# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Payment do
  use Holt.Entity, concurrency: 20

  @impl true
  def init(_lot_id), do: {:ok, nil}

  @impl true
  def handle_cast({:charge, bidder, amount}, _result) do
    result = Auction.Gateway.charge(bidder, amount, Holt.Entity.request_id())
    Auction.Lot.cast(Holt.Entity.id(), {:charged, result})
    {:noreply, result}
  end
end
