# SPDX-License-Identifier: Apache-2.0
defmodule Lab.OnFirst do
  @moduledoc "A strategy that ignores weights, and takes its own node if that is offered."
  @behaviour :holt_distribution

  @impl true
  def choose(_spec, members) do
    chosen = Enum.find(members, hd(members), &(elem(&1.member, 1) == node()))
    {:ok, chosen.member}
  end

  @impl true
  def has_quorum(_members), do: true
end

defmodule Lab.CountedStore do
  @moduledoc "PostgreSQL, with a note on each node that has tried a statement."

  def store, do: :holt_ct_postgres.store(%{query: {__MODULE__, :query, []}})
  def used?, do: :persistent_term.get(__MODULE__, false)

  def query(sql, parameters) do
    :persistent_term.put(__MODULE__, true)
    :holt_ct_postgres.query(sql, parameters)
  end
end
