# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Lot do
  use Holt.Entity, index: [:status, :ends_at]

  @impl true
  def init(id) do
    lot = %{id: id, revision: 0, status: :new, title: nil, price: 0, bidder: nil}
    {:ok, Map.merge(lot, %{ends_at: nil, last_call: false})}
  end

  @impl true
  def handle_call({:open, title, price, ends_at}, _from, %{status: :new} = lot) do
    lot = change(lot, status: :open, title: title, price: price, ends_at: ends_at)
    remind_at = DateTime.add(ends_at, -30)
    {:reply, :ok, lot, [{:alarm, :remind, {:at, remind_at}}, {:alarm, :close, {:at, ends_at}}]}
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
  def handle_alarm(:remind, lot), do: {:noreply, change(lot, last_call: true)}
  def handle_alarm(:close, %{bidder: nil} = lot), do: {:noreply, change(lot, status: :unsold)}

  def handle_alarm(:close, lot) do
    Auction.Payment.cast(lot.id, {:charge, lot.bidder, lot.price})
    {:noreply, change(lot, status: :charging)}
  end

  @impl true
  def handle_cast({:charged, :ok}, lot), do: {:noreply, change(lot, status: :sold)}
  def handle_cast({:charged, :declined}, lot), do: {:noreply, change(lot, status: :unsold)}

  @impl true
  def after_save(lot), do: Phoenix.PubSub.broadcast(Auction.PubSub, "lot:#{lot.id}", {:lot, lot})

  @impl true
  def index(lot), do: Map.take(lot, [:status, :ends_at])

  defp change(lot, fields), do: Enum.into(fields, %{lot | revision: lot.revision + 1})
end
