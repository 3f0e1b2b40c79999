# SPDX-License-Identifier: Apache-2.0
import Config

config :auction, dev_routes: true
config :auction, Auction.Repo, url: "ecto://postgres:postgres@localhost/auction_dev"
config :auction, AuctionWeb.Endpoint, secret_key_base: String.duplicate("dev.", 16)
