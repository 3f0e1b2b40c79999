# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.ErrorHTML do
  @spec render(String.t(), map()) :: String.t()
  def render(template, _assigns), do: "Error " <> Path.rootname(template)
end
