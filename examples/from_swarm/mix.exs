# SPDX-License-Identifier: Apache-2.0
defmodule Meters.MixProject do
  use Mix.Project

  def project do
    [
      app: :meters,
      version: "1.0.0",
      elixir: "~> 1.14",
      # Only needed inside holt's repository.
      build_path: "../../_build/examples/from_swarm",
      # Was: {:swarm, "~> 3.4"}
      deps: [{:holt, path: "../.."}]
    ]
  end

  def application, do: [mod: {Meters, []}, extra_applications: [:logger]]
end
