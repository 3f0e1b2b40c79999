# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.LotLive do
  use AuctionWeb, :live_view
  alias Auction.Lot

  @patient [retry: true, timeout: 20_000]

  @impl true
  def mount(%{"id" => id} = params, _session, socket) do
    if connected?(socket), do: Phoenix.PubSub.subscribe(Auction.PubSub, "lot:#{id}")
    {:ok, socket |> assign(id: id, name: "#{params["name"] || "guest"}", error: nil) |> read()}
  end

  @impl true
  def handle_event("bid", %{"amount" => amount}, %{assigns: %{id: id, name: name}} = socket) do
    case Lot.call(id, {:bid, name, String.to_integer(amount)}, @patient) do
      :ok -> {:noreply, assign(socket, error: nil)}
      {:error, reason} -> {:noreply, assign(socket, error: reason)}
    end
  end

  @impl true
  def handle_info({:lot, lot}, socket), do: {:noreply, keep_newest(socket, lot)}

  # When a test ends, its lots may stop just before its pages.
  def handle_info({:DOWN, _, _, _, {:shutdown, :sandbox_closed}}, socket), do: {:noreply, socket}
  def handle_info({:DOWN, _, :process, _, _}, socket), do: {:noreply, read(socket)}

  defp read(socket) do
    {pid, lot} = Lot.call(socket.assigns.id, :read, @patient)
    if connected?(socket), do: Process.monitor(pid)
    keep_newest(socket, lot)
  end

  defp keep_newest(%{assigns: %{lot: shown}} = socket, lot) when lot.revision <= shown.revision,
    do: socket

  defp keep_newest(socket, lot), do: assign(socket, lot: lot)

  @impl true
  def render(%{lot: %{status: :new}} = assigns), do: ~H"<h1>No such lot</h1>"

  def render(assigns) do
    ~H"""
    <h1>{@lot.title}</h1>
    <h2 id="price">${@lot.price} <span :if={@lot.bidder}>by {@lot.bidder}</span></h2>
    <p id="status">{@lot.status}, deadline {Calendar.strftime(@lot.ends_at, "%X")} UTC</p>
    <p :if={@lot.status == :open and @lot.last_call} id="reminder">Last call!</p>
    <button :if={@lot.status == :open} phx-click="bid" phx-value-amount={@lot.price + 10}>
      Bid ${@lot.price + 10} as {@name}
    </button>
    <p :if={@error}>Bid refused: {@error}</p>
    <p><small>Served by {node()}</small></p>
    """
  end
end
