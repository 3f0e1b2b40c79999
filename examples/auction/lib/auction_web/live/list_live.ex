# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.ListLive do
  use AuctionWeb, :live_view

  @impl true
  def mount(params, _session, socket) do
    where = [status: params["status"] || "open"]
    {lots, _cursor} = Auction.Lot.list(where: where, order_by: :ends_at, states: true)
    {:ok, assign(socket, lots: lots)}
  end

  @impl true
  def handle_event("open", %{"title" => title, "minutes" => minutes}, socket) do
    id = Ecto.UUID.generate()
    now = DateTime.from_unix!(Holt.Entity.now(), :millisecond)
    ends_at = DateTime.add(now, String.to_integer(minutes), :minute)
    :ok = Auction.Lot.call(id, {:open, title, 100, ends_at}, retry: true)
    {:noreply, push_navigate(socket, to: ~p"/lots/#{id}")}
  end

  @impl true
  def render(assigns) do
    ~H"""
    <form id="sell" phx-submit="open">
      <label>Sell <input name="title" required /></label>
      <label>for <input name="minutes" type="number" min="1" value="1" required /> minutes</label>
      <button>Open</button>
    </form>
    <p><a href="/">Open lots</a> | <a href="/?status=sold">Sold lots</a></p>
    <p :for={{id, lot} <- @lots}><a href={~p"/lots/#{id}"}>{lot.title}</a> ${lot.price}</p>
    """
  end
end
