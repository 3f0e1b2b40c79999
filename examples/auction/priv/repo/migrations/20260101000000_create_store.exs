# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Repo.Migrations.CreateStore do
  use Ecto.Migration

  def up do
    Enum.each(Holt.Store.Postgres.schema(version: 2), &execute/1)
    Enum.each(Holt.Store.Postgres.index([:status, :ends_at]), &execute/1)
  end
end
