# SPDX-License-Identifier: Apache-2.0
defmodule Shop.MixProject do
  use Mix.Project

  def project do
    [
      app: :shop,
      version: "#{System.fetch_env!("SHOP_VERSION")}.0.0",
      deps: [{:holt, path: "../holt"}],
      releases: [shop: [include_erts: false]]
    ]
  end

  def application, do: [mod: {Shop, []}, extra_applications: [:logger]]
end
