# SPDX-License-Identifier: Apache-2.0
import Config

config :auction, ecto_repos: [Auction.Repo]

config :auction, AuctionWeb.Endpoint,
  adapter: Bandit.PhoenixAdapter,
  live_view: [signing_salt: "auction example"],
  pubsub_server: Auction.PubSub,
  render_errors: [formats: [html: AuctionWeb.ErrorHTML], layout: false]

import_config "#{config_env()}.exs"
