# SPDX-License-Identifier: Apache-2.0
for type <- [Lab.Changes.Kept, Lab.Changes.Hour, Lab.Changes.Brief] do
  defmodule type do
    @moduledoc "An entity that lists its changes, each with the release that made it."
    @behaviour :holt_entity

    @impl true
    def init(_id), do: {:ok, []}

    @impl true
    def handle_call({:add, op}, _, changes) do
      change = {op, to_string(Application.spec(:holt, :vsn))}
      {:reply, change, changes ++ [change]}
    end
  end
end

defmodule Lab.Changes do
  @moduledoc "Creates and changes entities on PostgreSQL during a deploy, and audits their rows."
  import ExUnit.Assertions
  alias Lab.Changes.{Brief, Hour, Kept}

  @expire_ms %{Kept => :infinity, Hour => :timer.hours(1), Brief => 1000}

  def types, do: Map.keys(@expire_ms)

  @doc "Returns the store with its defaults, since a release refuses the options of later ones."
  def store, do: {:holt_store_postgres, %{query: {:holt_ct_postgres, :query, []}}}

  def child_spec(type) do
    options = %{store: store(), expire_ms: @expire_ms[type], poll_ms: 200}
    :holt_entity.child_spec(type, options)
  end

  @doc "Returns the ids of earlier steps, three more, and one that is new in each call."
  def keys(types, step),
    do: for(id <- [:new | Enum.to_list(1..(3 * step))], type <- types, do: {type, id})

  @doc "Changes all entities at once. The result has the form of `Lab.results/1`."
  def add_all(node, keys, op) do
    replies = Lab.all(node, {__MODULE__, :add}, Enum.map(keys, &[&1, op]))
    Enum.zip_with(keys, replies, &{&1, op, &2})
  end

  def add({type, id}, op), do: :holt_entity.call(type, id(id, op), {:add, op}, 60_000)

  defp id(:new, op), do: "new #{op}"
  defp id(id, _op), do: id

  @doc """
  Changes each lasting entity once more, and asserts that the rows hold exactly the acknowledged
  changes, in order. `results` has the latest first.
  """
  def audit(node, db, results, releases) do
    keys = for {{type, id}, op, _} <- results, type != Brief, uniq: true, do: {type, id(id, op)}
    results = add_all(node, keys, :last) ++ results
    assert Enum.reject(results, &match?({_, op, {op, _release}}, &1)) == []

    for type <- [Kept, Hour] do
      changes = for {{^type, id}, op, change} <- Enum.reverse(results), do: {id(id, op), change}
      {ids, states} = Enum.unzip(Enum.group_by(changes, &elem(&1, 0), &elem(&1, 1)))
      rows = Lab.all(node, {:holt_entity, :peek}, Enum.map(ids, &[type, &1]))
      assert Enum.zip(ids, rows) -- Enum.zip(ids, Enum.map(states, &{:ok, &1})) == []
      assert count(db, type, "due_ms IS NOT NULL") == if(type == Hour, do: length(ids), else: 0)

      # Each release has changed rows that each release has created.
      pairs = for [{_, creator} | later] <- states, {_, by} <- later, uniq: true, do: {creator, by}
      assert for(creator <- releases, by <- releases, do: {creator, by}) -- pairs == []
    end

    Lab.await(fn -> count(db, Brief, "true") == 0 end)
  end

  defp count(db, type, condition) do
    sql = "SELECT count(*) FROM holt_store WHERE kind = $1 AND #{condition}"
    {:ok, [[count]]} = :holt_ct_postgres.sql(db, sql, [to_string(type)])
    count
  end
end
