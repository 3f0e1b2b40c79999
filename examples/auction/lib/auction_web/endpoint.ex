# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.Endpoint do
  use Phoenix.Endpoint, otp_app: :auction

  @session [store: :cookie, key: "auction", signing_salt: "auction example"]

  socket "/live", Phoenix.LiveView.Socket, websocket: [connect_info: [session: @session]]

  plug Plug.Static, at: "/js", from: :phoenix, only: ["phoenix.min.js"]
  plug Plug.Static, at: "/js", from: :phoenix_live_view, only: ["phoenix_live_view.min.js"]
  plug Holt.Plug.Ready, members: 2

  plug Plug.Session, @session
  plug AuctionWeb.Router
end
