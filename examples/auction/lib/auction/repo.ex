# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Repo do
  use Ecto.Repo, otp_app: :auction, adapter: Ecto.Adapters.Postgres
end
