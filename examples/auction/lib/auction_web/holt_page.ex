# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.HoltPage do
  use Holt.LiveDashboard
end
