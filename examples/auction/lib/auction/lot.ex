# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Lot do
  use Holt.Entity
  alias Auction.{Indexer, Payment}

  @impl true
  def init(id) do
    {:ok, %{id: id, revision: 0, status: :new, title: nil, price: 0, bidder: nil, ends_at: nil}}
  end

  @impl true
  def handle_call({:open, title, price, ends_at}, _from, %{status: :new} = lot) do
    lot = change(lot, status: :open, title: title, price: price, ends_at: ends_at)
    {:reply, :ok, lot, {:alarm, {:at, ends_at}}}
  end

  def handle_call({:open, _, _, _}, _from, lot), do: {:reply, {:error, :exists}, lot}

  def handle_call({:bid, bidder, amount}, _from, lot) do
    cond do
      lot.status != :open -> {:reply, {:error, :closed}, lot}
      amount !== lot.price + 10 -> {:reply, {:error, :outbid}, lot}
      true -> {:reply, :ok, change(lot, price: amount, bidder: bidder)}
    end
  end

  def handle_call(:read, _from, lot), do: {:reply, {self(), lot}, lot}

  @impl true
  def handle_alarm(%{bidder: nil} = lot), do: {:noreply, change(lot, status: :unsold)}

  def handle_alarm(lot) do
    Payment.cast(lot.id, {:charge, lot.bidder, lot.price})
    {:noreply, change(lot, status: :charging)}
  end

  @impl true
  def handle_cast({:charged, :ok}, lot), do: {:noreply, change(lot, status: :sold)}
  def handle_cast({:charged, :declined}, lot), do: {:noreply, change(lot, status: :unsold)}

  @impl true
  def after_save(lot), do: Phoenix.PubSub.broadcast(Auction.PubSub, "lot:#{lot.id}", {:lot, lot})

  defp change(lot, fields) do
    lot = Enum.into(fields, %{lot | revision: lot.revision + 1})
    Indexer.cast(lot.id, {:put, lot})
    lot
  end
end
