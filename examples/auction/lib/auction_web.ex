# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb do
  @moduledoc "Provides `use AuctionWeb, :live_view`, as a generated project does."

  defmacro __using__(:live_view) do
    quote do
      use Phoenix.LiveView
      use Phoenix.VerifiedRoutes, endpoint: AuctionWeb.Endpoint, router: AuctionWeb.Router
    end
  end
end
