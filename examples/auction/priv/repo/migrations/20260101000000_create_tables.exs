# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Repo.Migrations.CreateTables do
  use Ecto.Migration

  def up do
    Enum.each(Holt.Store.Postgres.schema(), &execute/1)

    create table(:listings, primary_key: false) do
      add :id, :text, primary_key: true
      add :title, :text, null: false
      add :status, :text, null: false
      add :price, :integer, null: false
      add :revision, :integer, null: false
    end

    create index(:listings, [:status, :price])
  end
end
