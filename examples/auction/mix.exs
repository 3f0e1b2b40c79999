# SPDX-License-Identifier: Apache-2.0
defmodule Auction.MixProject do
  use Mix.Project

  def project do
    [
      app: :auction,
      version: "0.1.0",
      elixir: "~> 1.17",
      elixirc_paths: if(Mix.env() == :test, do: ["lib", "test/support"], else: ["lib"]),
      start_permanent: Mix.env() == :prod,
      aliases: ["ecto.setup": ["ecto.create", "ecto.migrate"], test: ["ecto.setup", "test"]],
      deps: deps(),
      # Only needed inside holt's repository.
      build_path: "../../_build/examples/auction",
      deps_path: "../../_build/examples/auction/deps",
      releases: [auction: [path: "_build/prod/rel/auction"]]
    ]
  end

  def application, do: [mod: {Auction.Application, []}, extra_applications: [:logger]]

  defp deps do
    [
      {:holt, path: "../.."},
      {:bandit, "~> 1.16"},
      {:ecto_sql, "~> 3.15"},
      {:jason, "~> 1.4"},
      {:lazy_html, "~> 0.1", only: :test},
      {:phoenix, "~> 1.8"},
      {:phoenix_live_dashboard, "~> 0.9"},
      {:phoenix_live_view, "~> 1.2"},
      {:postgrex, "~> 0.23"},
      {:telemetry_metrics, "~> 1.2"}
    ]
  end
end
