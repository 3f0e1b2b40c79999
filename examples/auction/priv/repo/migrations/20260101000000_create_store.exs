# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Repo.Migrations.CreateStore do
  use Ecto.Migration

  def up do
    Holt.Migration.up(version: 2)
    Holt.Migration.create_index([:status, :ends_at])
  end

  def down, do: Holt.Migration.down(version: 1)
end
