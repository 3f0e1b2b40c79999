# SPDX-License-Identifier: Apache-2.0
defmodule Auction.Listings do
  import Ecto.Query
  alias Auction.Repo

  @spec put(map()) :: :ok
  def put(lot) do
    row = [title: lot.title, status: "#{lot.status}", price: lot.price, revision: lot.revision]
    if_newer = from l in "listings", where: l.revision < ^lot.revision, update: [set: ^row]
    Repo.insert_all("listings", [[id: lot.id] ++ row], on_conflict: if_newer, conflict_target: :id)
    :ok
  end

  @spec by_status(String.t()) :: [map()]
  def by_status(status) do
    query = from l in "listings", where: l.status == ^status, order_by: l.price, limit: 100
    Repo.all(select(query, [:id, :title, :price]))
  end
end
