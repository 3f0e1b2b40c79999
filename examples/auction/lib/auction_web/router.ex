# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.Router do
  use Phoenix.Router, helpers: false
  import Phoenix.LiveView.Router

  pipeline :browser do
    plug :fetch_session
    plug :protect_from_forgery
    plug :put_root_layout, html: {AuctionWeb.Layouts, :root}
  end

  scope "/", AuctionWeb do
    pipe_through :browser

    live "/", ListLive
    live "/lots/:id", LotLive
  end

  if Application.compile_env(:auction, :dev_routes) do
    import Phoenix.LiveDashboard.Router

    scope "/dev" do
      pipe_through :browser

      live_dashboard "/dashboard",
        metrics: AuctionWeb.Telemetry,
        additional_pages: [holt: AuctionWeb.HoltPage],
        allow_destructive_actions: true
    end
  end
end
