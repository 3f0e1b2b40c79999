# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

defmodule Holt.SQLiteTest do
  @moduledoc "Runs the guide to the SQLite store."
  use ExUnit.Case

  alias MyApp.Invoice

  @guide "docs/guides/sqlite.md"

  defmodule Elixir.MyApp.Invoice do
    use Holt.Entity, index: [:status, :total], settle_ms: 1, store_ms: 30_000

    def init(_id), do: {:ok, %{}}
    def handle_call({:put, invoice}, _from, old), do: {:reply, old, invoice}
    def index(invoice), do: invoice
  end

  setup do
    directory = Path.join(System.tmp_dir!(), "holt_sqlite_test_#{System.pid()}")
    File.mkdir_p!(Path.join(directory, "data"))
    on_exit(fn -> File.rm_rf!(directory) end)
    %{directory: directory}
  end

  test "one line of configuration keeps the states", %{directory: directory} do
    [config] = code("sqlite_config", directory)
    before = Application.fetch_env!(:holt, :entity_defaults)
    Application.put_all_env(Config.Reader.eval!(@guide, "import Config\n" <> config))
    on_exit(fn -> Application.put_env(:holt, :entity_defaults, before) end)
    start_supervised!(Invoice, id: :first)
    put(1, %{total: 5})
    stop_supervised!(:first)
    start_supervised!(Invoice)
    assert put(1, %{}) == %{total: 5}
    assert ExUnit.CaptureIO.capture_io(&Holt.Cluster.overview/0) =~ "SQLite (#{directory}"
  end

  test "a backup has the states and the indexes", %{directory: directory} do
    [start, backup] = code("sqlite", directory)
    {{:ok, supervisor}, _} = Code.eval_string(start)
    for id <- 1..3, do: put(id, %{status: "it's \"é\"\n", total: -id, number: id})
    Code.eval_string(backup)
    Supervisor.stop(supervisor)

    start_supervised!({Invoice, store: {Holt.Store.SQLite, path: "#{directory}/backup.db"}})
    assert Invoice.list(where: [status: "it's \"é\"\n"], order_by: :total) == {[3, 2, 1], nil}
    assert {{:store_error, {:invalid_row, message}}, _} = catch_exit(put(2, %{number: 1}))
    assert message =~ "holt_unique_number"
  end

  defp put(id, invoice), do: Invoice.call(id, {:put, invoice}, 30_000)

  defp code(marker, directory) do
    for block <- Holt.Manual.blocks(@guide, marker),
        do: String.replace(block.code, ~r/[\w\/]+\.db/, &Path.join(directory, &1))
  end
end
