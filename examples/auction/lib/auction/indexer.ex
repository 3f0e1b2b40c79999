# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Indexer do
  use Holt.Entity

  @impl true
  def init(_lot_id), do: {:ok, nil}

  @impl true
  def handle_cast({:put, lot}, nil) do
    :ok = Auction.Listings.put(lot)
    {:noreply, nil}
  end
end
