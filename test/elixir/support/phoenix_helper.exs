# SPDX-License-Identifier: Apache-2.0
Code.require_file("manual_helper.exs", __DIR__)

# The plug, the page and one of the routes are the blocks of the guide.
defmodule Holt.PhoenixTest.Guide do
  defmacro block(position) do
    blocks = Holt.Manual.blocks("docs/guides/phoenix.md", "phoenix")
    Code.string_to_quoted!(Enum.at(blocks, position).code)
  end
end

Code.eval_string("require Holt.PhoenixTest.Guide; Holt.PhoenixTest.Guide.block(2)")

defmodule MyAppWeb.Telemetry do
  def metrics, do: [Telemetry.Metrics.counter("holt.entity.call.stop.duration")]
end

defmodule Holt.PhoenixTest.Router do
  use Phoenix.Router

  import Phoenix.LiveDashboard.Router

  require Holt.PhoenixTest.Guide

  pipeline(:browser, do: plug(:fetch_session))

  scope "/" do
    pipe_through :browser
    Holt.PhoenixTest.Guide.block(3)
  end

  scope "/", as: :read_only do
    pipe_through :browser

    live_dashboard "/read_only",
      additional_pages: [holt: MyAppWeb.HoltPage],
      live_session_name: :read_only
  end
end

defmodule Holt.PhoenixTest.Endpoint do
  use Phoenix.Endpoint, otp_app: :holt_phoenix_test

  socket "/live", Phoenix.LiveView.Socket, websocket: true

  require Holt.PhoenixTest.Guide

  Holt.PhoenixTest.Guide.block(1)
  plug Plug.Session, store: :cookie, key: "session", signing_salt: "signing salt"
  plug Holt.PhoenixTest.Router

  @doc "Starts the endpoint for the calling test, and returns its address."
  def start do
    for app <- [:phoenix_live_dashboard, :bandit],
        do: {:ok, _} = Application.ensure_all_started(app)

    Application.put_env(:holt_phoenix_test, __MODULE__,
      adapter: Bandit.PhoenixAdapter,
      http: [ip: {127, 0, 0, 1}, port: 0],
      server: true,
      check_origin: false,
      secret_key_base: String.duplicate("secret", 11),
      live_view: [signing_salt: "signing salt"]
    )

    ExUnit.Callbacks.start_supervised!(__MODULE__)
    {:ok, {_ip, port}} = server_info(:http)
    "http://127.0.0.1:#{port}"
  end
end
