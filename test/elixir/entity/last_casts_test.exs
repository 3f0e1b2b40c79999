# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LastCastsTest do
  @moduledoc "The casts of `terminate/2` are applied once, however the nodes stop."
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Reports.{Early, Late}

  @moduletag timeout: 300_000
  @types [Early, Late]
  @poisoned "SELECT count(*) FROM holt_store WHERE position('poisons' IN key) > 0"

  setup_all do: [db: Holt.TestDatabase.start()]

  setup %{db: db} do
    {:ok, _} = :holt_ct_postgres.sql(db, "DELETE FROM holt_store")
    # A tree stops in reverse order.
    types = for type <- [Late, Early], do: {type, store: Lab.Changes.store(), poll_ms: 200}
    [children: [:holt_ct_postgres.pool(db) | types]]
  end

  test "a restart of the only node", context do
    path = Path.join(System.tmp_dir!(), "holt-last-casts-#{System.pid()}.db")
    on_exit(fn -> Enum.each(Path.wildcard(path <> "*"), &File.rm/1) end)
    children = for type <- [Late, Early], do: {type, store: :holt_ct_sqlite.store(path)}
    restart(%{context | children: children}, 1, 3, &stop_at_once/1)
  end

  test "a restart of all nodes together", context do
    context = %{context | children: context.children ++ [Lab.Stopping.Brake]}
    restart(context, 2, 5, &stop_with_skew/1)
  end

  @tag :extended
  test "one whose handler fails is dropped, and holds up no stored cast", context do
    session = {:poisons, Early, :receiver}
    [old] = start(context, 1)
    0 = Test.call(old, Early, :call, [session, :get])
    :ok = Test.shutdown(old)
    assert :holt_ct_postgres.sql(context.db, @poisoned) == {:ok, [[1]]}

    [new] = start(context, 1)
    :ok = Test.call(new, Early, :call, [session, {:report_to, Early, :receiver}])
    Lab.await(fn -> Test.call(new, Early, :peek, [:receiver]) == {:ok, 1} end, 30_000)
  end

  @tag :extended
  test "one that cannot be stored is logged", context do
    [node] = start(context, 1)
    :ok = Test.call(node, Early, :call, [{:stored, Early, :receiver}, :add])
    file = Path.join(System.tmp_dir!(), "holt-last-casts-#{node}.log")
    on_exit(fn -> File.rm(file) end)
    :ok = :holt_ct_log.record(node, file)
    :ok = :holt_ct_postgres.crash(context.db)
    on_exit(fn -> :holt_ct_postgres.recover(context.db) end)
    :ok = Test.shutdown(node)
    assert [_] = :holt_ct_log.lines_in(file, ~c"gave up delivering 1 casts")
  end

  @tag :extended
  test "a restart of three nodes whose types stop at the same moment", context do
    restart(context, 3, 200, &stop_at_once/1)
  end

  @tag :extended
  test "a deploy stores none of them", %{db: db} = context do
    [old, new] = start(context, 2)
    open_sessions(old, 20)
    # Only a stored cast would give a session without a state a row.
    sql = "SELECT count(*) FROM holt_store WHERE position('stateless' IN key) > 0"
    stopping = for {type, id} <- sessions(20), runs_on?(old, type, id), do: elem(id, 2)
    assert stopping != []
    :ok = Test.shutdown(old)
    assert :holt_ct_postgres.sql(db, sql) == {:ok, [[0]]}
    Lab.await(fn -> Enum.uniq(reports(new, stopping)) == [1] end)
  end

  defp restart(context, size, count, stop) do
    nodes = start(context, size)
    open_sessions(hd(nodes), count)
    stop.(nodes)
    Lab.await(fn -> not Enum.any?(nodes, &Lab.running?/1) end, 120_000)

    [node] = start(context, 1)
    receivers = for {_type, {_how, _to_type, to}} <- sessions(count), do: to
    Lab.await(fn -> 0 not in reports(node, receivers) end, 30_000)
    for type <- @types, do: :ok = Test.call(node, type, :await_casts, [60_000])
    assert Enum.uniq(reports(node, receivers)) == [1]
  end

  defp stop_at_once(nodes), do: for(node <- nodes, do: :ok = Test.call(node, :init, :stop, []))

  # Each node's types get their turn when the node before it has halted.
  defp stop_with_skew(nodes) do
    books = for node <- nodes, do: Lab.book(node)
    for book <- books, do: Lab.set(node(book), :book, book)
    stop_at_once(nodes)

    for book <- books do
      Lab.await(fn -> Lab.notes(book) != [] end)
      [{:held, :brake, brake}] = Lab.notes(book)
      Test.call(node(book), :erlang, :send_after, [10, brake, :go])
      Lab.await(fn -> not Lab.running?(node(book)) end)
    end
  end

  defp start(context, size) do
    %{nodes: nodes} = Lab.cluster(size, children: context.children)
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :critical])
    Lab.ready(nodes, @types)
  end

  # Each session has a receiver of its own, whose id names its type.
  defp sessions(count) do
    for type <- @types, to <- @types, how <- [:stateless, :stored, :crashes], n <- 1..count do
      {type, {how, to, [to, :erlang.phash2({type, how}), n]}}
    end
  end

  defp open_sessions(node, count) do
    request = fn {how, _, _} -> if how == :stored, do: :add, else: :get end
    calls = for {type, id} <- sessions(count), do: [type, id, request.(id), 60_000]
    assert Enum.sort(Enum.uniq(Lab.all(node, {Holt.Entity, :call}, calls))) == [0, :ok]
  end

  defp runs_on?(node, type, id), do: node(Test.call(node, type, :whereis, [id])) == node

  defp reports(node, ids),
    do: Lab.all(node, {Holt.Entity, :call}, for(id <- ids, do: [hd(id), id, :get, 60_000]))
end
