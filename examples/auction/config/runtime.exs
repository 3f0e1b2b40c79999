# SPDX-License-Identifier: Apache-2.0
import Config

port = String.to_integer(System.get_env("PORT", "4000"))
config :auction, AuctionWeb.Endpoint, http: [port: port]
if System.get_env("PHX_SERVER"), do: config(:auction, AuctionWeb.Endpoint, server: true)

if config_env() == :prod do
  config :auction, Auction.Repo, url: System.fetch_env!("DATABASE_URL")

  config :auction, AuctionWeb.Endpoint,
    url: [host: System.fetch_env!("PHX_HOST")],
    secret_key_base: System.fetch_env!("SECRET_KEY_BASE")
end

config :auction, AuctionWeb.Endpoint, http: [ip: {127, 0, 0, 1}]

if peers = System.get_env("PEERS") do
  config :holt, discovery: [holt_discovery_static: [nodes: String.split(peers)]]
end
