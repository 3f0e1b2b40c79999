# SPDX-License-Identifier: Apache-2.0
defmodule AuctionWeb.Telemetry do
  @moduledoc false
  import Telemetry.Metrics

  def metrics do
    [
      summary("phoenix.router_dispatch.stop.duration", unit: {:native, :millisecond}),
      summary("auction.repo.query.total_time", unit: {:native, :millisecond})
    ]
  end
end
