# SPDX-License-Identifier: Apache-2.0
defmodule Printers.MixProject do
  use Mix.Project

  def project do
    [
      app: :printers,
      version: "1.0.0",
      elixir: "~> 1.14",
      # Only needed inside holt's repository.
      build_path: "../../_build/examples/from_distable",
      # Was: the :distable dependency
      deps: [{:holt, path: "../.."}]
    ]
  end

  def application, do: [extra_applications: [:logger]]
end
