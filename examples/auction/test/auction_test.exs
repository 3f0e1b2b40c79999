# SPDX-License-Identifier: Apache-2.0
defmodule AuctionTest do
  use AuctionWeb.ConnCase, async: true
  import Phoenix.LiveViewTest
  alias Auction.{Listings, Lot}

  setup do
    id = Ecto.UUID.generate()
    :ok = Lot.call(id, {:open, "Teapot", 100, DateTime.add(DateTime.utc_now(), 1, :hour)})
    [id: id]
  end

  test "the second of two equal bids is refused", %{id: id} do
    assert Lot.call(id, {:bid, "ann", 110}) == :ok
    assert Lot.call(id, {:bid, "bob", 110}) == {:error, :outbid}
    assert [%{price: 110}] = Listings.by_status("open")
  end

  test "the winner pays after the deadline", %{id: id} do
    :ok = Lot.call(id, {:bid, "ann", 110})
    :ok = Lot.fire_alarm(id)
    :ok = Lot.await_casts()
    assert Lot.call(id, {:bid, "bob", 120}) == {:error, :closed}
    assert [%{title: "Teapot", price: 110}] = Listings.by_status("sold")
  end

  test "a page shows another page's bid", %{conn: conn, id: id} do
    {:ok, ann, _html} = live(conn, "/lots/#{id}?name=ann")
    {:ok, bob, _html} = live(conn, "/lots/#{id}?name=bob")
    ann |> element("button") |> render_click()
    # The lot answers this call after it has broadcast the bid.
    Lot.call(id, :read)
    assert has_element?(bob, "#price", "$110 by ann")
  end
end
