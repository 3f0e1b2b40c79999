# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.ConnCase do
  @moduledoc "Gives each test a `conn` and a database transaction, as a generated project does."
  use ExUnit.CaseTemplate
  alias Ecto.Adapters.SQL.Sandbox

  using do
    quote do
      import Phoenix.ConnTest
      @endpoint AuctionWeb.Endpoint
    end
  end

  setup do
    owner = Sandbox.start_owner!(Auction.Repo)
    on_exit(fn -> Sandbox.stop_owner(owner) end)
    [conn: Phoenix.ConnTest.build_conn()]
  end
end
