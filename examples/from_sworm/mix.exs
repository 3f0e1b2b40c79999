# SPDX-License-Identifier: Apache-2.0
defmodule Auctions.MixProject do
  use Mix.Project

  def project do
    [
      app: :auctions,
      version: "1.0.0",
      elixir: "~> 1.14",
      # Only needed inside holt's repository.
      build_path: "../../_build/examples/from_sworm",
      # Was: {:sworm, "~> 0.5"}
      deps: [{:holt, path: "../.."}]
    ]
  end

  def application, do: [mod: {Auctions, []}, extra_applications: [:logger]]
end
