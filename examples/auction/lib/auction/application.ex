# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Application do
  @moduledoc false
  use Application

  @impl true
  def start(_type, _args) do
    store = {Holt.Store.Postgres, repo: Auction.Repo}
    entities = [store: store] ++ Application.get_env(:auction, :entities, [])

    children = [
      Auction.Repo,
      {Phoenix.PubSub, name: Auction.PubSub},
      {Auction.Payment, entities},
      {Auction.Lot, entities},
      AuctionWeb.Endpoint
    ]

    Supervisor.start_link(children, strategy: :one_for_one, name: Auction.Supervisor)
  end
end
