# SPDX-License-Identifier: Apache-2.0
defmodule Auctions.Lot do
  @moduledoc "An auction that hands off its highest bid. The port did not change this module."
  use GenServer

  @spec start_link() :: GenServer.on_start()
  def start_link, do: GenServer.start_link(__MODULE__, 0)

  @impl true
  def init(highest), do: {:ok, highest}

  @impl true
  def handle_call({:bid, bid}, _from, highest), do: {:reply, max(bid, highest), max(bid, highest)}
  def handle_call(:highest, _from, highest), do: {:reply, highest, highest}

  @impl true
  def handle_info({Auctions.Lots, :begin_handoff, delegate, ref}, highest) do
    send(delegate, {ref, :handoff_state, highest})
    {:noreply, highest}
  end

  def handle_info({Auctions.Lots, :end_handoff, highest}, _), do: {:noreply, highest}
end
