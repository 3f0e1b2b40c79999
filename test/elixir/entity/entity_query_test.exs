# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/drivers_helper.exs", __DIR__)

defmodule Holt.EntityQueryTest do
  @moduledoc "Queries by field from Elixir, with the map and with each PostgreSQL driver."
  use ExUnit.Case

  alias Holt.Drivers

  @guide "docs/guides/queries.md"

  defmodule Lot do
    use Holt.Entity, index: [:title, :price, :paid?, :at], settle_ms: 1, store_ms: 30_000

    def init(_id), do: {:ok, %{}}
    def handle_call({:put, lot}, _from, _old), do: {:reply, :ok, lot}
    def index(lot), do: lot
  end

  defmodule Own do
    use Holt.Entity

    def init(_id), do: {:ok, 0}
    def count, do: :own
    def reindex(_what), do: :own
    def stream, do: :own
  end

  setup_all do: %{db: Holt.TestDatabase.start()}

  setup %{db: db} = context do
    sql(db, ["DROP TABLE holt_store" | Holt.Store.Postgres.schema(version: context[:table] || 2)])

    case context[:driver] do
      nil -> %{store: Holt.Store.Map}
      driver -> %{store: Drivers.start(driver, db.port)}
    end
  end

  for driver <- [nil | Drivers.found()], not Drivers.resends?(driver) do
    @tag driver: driver
    test "fields are saved and queried with #{driver || "the map"}", %{db: db, store: store} do
      title = &"it's \"#{rem(&1, 3)}\", \\ é"
      put = &Lot.call(&1, {:put, %{title: title.(&1), price: &1 / 2, paid?: &1 > 3}}, 30_000)
      start_supervised!({Lot, store: store})
      Enum.each(1..10, put)
      sql(db, ["UPDATE holt_store SET fields = NULL"])
      11..40 |> Task.async_stream(put, max_concurrency: 30, timeout: 60_000) |> Stream.run()
      assert Lot.reindex() == :ok

      where = [title: {:in, [title.(0), title.(1)]}, price: {:<, 10}, paid?: true]
      ids = for id <- 19..4//-1, rem(id, 3) < 2, do: id
      assert Enum.to_list(Lot.stream(where: where, order_by: [desc: :price], limit: 4)) == ids
      assert Lot.count(where: where) == length(ids)
      assert {[{1, %{price: 0.5}}], <<_::binary>>} = Lot.list(states: true, limit: 1)
    end
  end

  for driver <- [nil, :p1_pgsql] do
    @tag driver: driver
    test "dates and times sort by their moment with #{driver || "the map"}", %{store: store} do
      start_supervised!({Lot, store: store})

      ascending = [
        ~T[09:59:59.999999],
        ~T[10:00:00],
        ~T[10:00:00.5],
        ~D[2025-12-31],
        zoned(~N[2026-01-01 01:00:00], 7200, 0),
        ~D[2026-01-01],
        ~N[2026-01-01 00:00:00],
        ~U[2026-01-01 00:00:00.001Z],
        zoned(~N[2025-12-31 21:00:00], -18_000, 3600),
        ~D[2026-02-01]
      ]

      for at <- ascending, do: :ok = Lot.call(inspect(at), {:put, %{at: at}})
      assert Lot.list(order_by: :at) == {Enum.map(ascending, &inspect/1), nil}
      assert Lot.count(where: [at: ~U[2026-01-01 01:00:00.000Z]]) == 1
      assert Lot.count(where: [at: {{2026, 1, 1}, {0, 0, 0}}]) == 1
      assert Lot.count(where: [at: {:>, ~U[2026-01-01 00:00:00Z]}]) == 3
      assert {{:unindexable, _}, _} = catch_exit(Lot.call(1, {:put, %{at: ~D[-0001-01-01]}}))
    end
  end

  test "a stream is lazy, and explains its options" do
    start_supervised!(Lot)
    stream = Lot.stream(where: [price: {:like, 1}])
    assert_raise ArgumentError, ~r/where tests price with/, fn -> Enum.to_list(stream) end
    assert_raise ArgumentError, ~r/2nd argument/, fn -> Enum.to_list(Lot.stream(:all)) end
  end

  test "generated functions yield to the module's own" do
    assert {Own.count(), Own.reindex(:all), Own.stream()} == {:own, :own, :own}
    assert Enum.filter([count: 1, reindex: 0, stream: 1], &(&1 in Own.__info__(:functions))) == []
  end

  @tag driver: if(:ecto in Drivers.found(), do: :ecto, else: :p1_pgsql), table: 1
  test "the guide's code runs", %{db: db, store: store, driver: driver} do
    Drivers.migrate(db, code("query_migration"), [:up])

    Code.eval_string(code("query_module"))
    start_supervised!({MyApp.Lot, store: store, settle_ms: 1})
    Code.eval_string(code("query_calls"))

    if driver == :ecto do
      sql(db, ["CREATE TABLE sellers AS SELECT 1 AS id, 'Ada' AS name"])
      join = String.replace(code("query_join"), "MyApp.Repo", inspect(Drivers.Repo))
      {rows, _binding} = Code.eval_string(join)
      assert Enum.sort(rows) == Enum.sort(for id <- 1..60, do: {"#{id}", "Ada"})
    end
  end

  defp code(marker), do: Enum.map_join(Holt.Manual.blocks(@guide, marker), & &1.code)

  defp zoned(naive, utc_offset, std_offset) do
    utc = DateTime.from_naive!(naive, "Etc/UTC")
    %{utc | time_zone: "Local", zone_abbr: "L", utc_offset: utc_offset, std_offset: std_offset}
  end

  defp sql(db, statements),
    do: for(statement <- statements, do: {:ok, _} = :holt_ct_postgres.sql(db, statement))
end
