# SPDX-License-Identifier: Apache-2.0
defmodule AuctionTest do
  use AuctionWeb.ConnCase, async: true
  import Phoenix.LiveViewTest
  alias Auction.Lot

  setup do
    id = Ecto.UUID.generate()
    now = DateTime.from_unix!(Holt.Entity.now(), :millisecond)
    :ok = Lot.call(id, {:open, "Teapot", 100, DateTime.add(now, 1, :hour)})
    [id: id]
  end

  test "the second of two equal bids is refused", %{conn: conn, id: id} do
    assert Lot.call(id, {:bid, "ann", 110}) == :ok
    assert Lot.call(id, {:bid, "bob", 110}) == {:error, :outbid}
    assert conn |> get("/") |> html_response(200) =~ "Teapot</a> $110"
  end

  test "the winner pays after the deadline", %{id: id} do
    :ok = Lot.call(id, {:bid, "ann", 110})
    :ok = Holt.Entity.advance(Lot, :timer.hours(1))
    assert Lot.call(id, {:bid, "bob", 120}) == {:error, :closed}
    assert Lot.list(where: [status: :sold]) == {[id], nil}
    assert Lot.count(where: [status: :open]) == 0
  end

  test "a page shows another page's bid, and the reminder", %{conn: conn, id: id} do
    {:ok, ann, _html} = live(conn, "/lots/#{id}?name=ann")
    {:ok, bob, _html} = live(conn, "/lots/#{id}?name=bob")
    ann |> element("button") |> render_click()
    refute has_element?(bob, "#reminder")
    :ok = Holt.Entity.advance(Lot, :timer.hours(1) - :timer.seconds(30))
    assert has_element?(bob, "#price", "$110 by ann")
    assert has_element?(bob, "#reminder")
  end
end
