# SPDX-License-Identifier: Apache-2.0
import Config

config :logger, level: :warning

config :auction, Auction.Repo,
  url: "ecto://postgres:postgres@localhost/auction_test",
  pool: Ecto.Adapters.SQL.Sandbox

config :auction, AuctionWeb.Endpoint, secret_key_base: String.duplicate("test", 16)

config :auction, :entities, sandbox: true, settle_ms: 1
config :auction, :charge_ms, 0
