# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.Ready do
  @behaviour Plug
  import Plug.Conn

  @impl true
  def init(options), do: options

  @impl true
  def call(%{request_path: "/ready"} = conn, _options) do
    # A node needs a peer to become ready. It stays ready when it loses that peer.
    if Holt.Cluster.ready?(members: :persistent_term.get(__MODULE__, 2)) do
      :persistent_term.put(__MODULE__, 1)
      conn |> send_resp(200, "ready\n") |> halt()
    else
      conn |> send_resp(503, "not ready\n") |> halt()
    end
  end

  def call(conn, _options), do: conn
end
