# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StartLimitTest do
  @moduledoc "How many starts run at once. `make test-drivers` finds DBConnection on ERL_LIBS."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Moving

  @moduletag timeout: 180_000
  @no_pool not Code.ensure_loaded?(DBConnection) && "DBConnection is not on ERL_LIBS"

  test "max_starts limits first starts and moves together, whatever their start functions" do
    [a, b] = nodes(max_starts: 3)
    book = Lab.book(a)
    options = &[key: &1, in_init: {Moving, :counted, [book, {Process, :sleep, [20]}]}]

    spec =
      &%{
        id: &1,
        start: {Enum.at([Lab.Worker, Lab.Unaware], rem(&1, 2)), :start_link, [options.(&1)]}
      }

    start_all(b, Enum.map(1..40, spec))
    stop = Task.async(fn -> Test.call(b, :holt_supervisor, :stop, [:games]) end)
    start_all(a, Enum.map(41..60, spec))
    :ok = Task.await(stop, :infinity)

    Lab.await(fn -> length(Lab.alive([a])) == 60 and length(counts(book, a)) == 60 end)
    assert {Enum.max(counts(book, a)), Enum.max(counts(book, b))} == {3, 3}
  end

  test "a start that another one waits for is exempt from max_starts" do
    cluster = Test.start_cluster(2, children: [spec(max_starts: 1)], env: [holt: [default: false]])
    [a, b] = Lab.ready(cluster.nodes, [:games])
    book = Lab.book(a)
    note = &{Moving, :on, [a, {Lab, :note, [book | Tuple.to_list(&1)]}]}

    # Each calls the next one, and the last starts a new child.
    calls = for n <- 1..7, do: {:holt_supervisor, :call, [:games, n + 1, :ops, 20_000]}
    nested = {:holt_supervisor, :start_child, [:games, worker(:nested, [])]}

    start_all(
      b,
      for({mfa, n} <- Enum.with_index(calls ++ [nested], 1), do: worker(n, in_init: note.(mfa)))
    )

    :ok = Test.await_in_sync(cluster, :games, 30_000)
    :ok = Test.kill(b)

    Lab.await(fn -> length(Lab.notes(book)) == 8 end, 25_000)
    assert [{:result, {:ok, _}} | replies] = Lab.notes(book)
    assert Enum.uniq(replies) == [{:result, %{}}]
  end

  test "so is one that find_or_start begins" do
    %{nodes: [a]} = Test.start_cluster(1, children: [spec(max_starts: 1)])
    book = Lab.book(a)
    find = [book, Holt.Supervisor, :find_or_start, [:games, worker(:inner, []), 20_000]]
    start_all(a, [worker(:outer, in_init: {Lab, :note, find})])
    assert [{:result, {:ok, _}}] = Lab.notes(book)
  end

  test "max_starts is checked" do
    assert_raise ArgumentError,
                 ~r/max_starts must be an integer from 1 on or infinity, not 0/,
                 fn ->
                   Holt.Supervisor.start_link(name: __MODULE__, max_starts: 0)
                 end
  end

  @tag skip: @no_pool
  test "starts that queue for a pool of DBConnection run fewer at a time" do
    [a, b] = nodes([])
    book = Lab.book(a)
    {:ok, _} = Test.call(a, Application, :ensure_all_started, [:db_connection])
    {:ok, holder} = Test.call(a, Lab.Following, :start, [[outlives: true]])
    pool = [name: Lab.Pool, pool_size: 2, queue_target: 60_000]
    start = {DBConnection, :start_link, [Moving.Connection, pool]}
    {:ok, _} = Test.call(a, GenServer, :call, [holder, start])

    query = {Moving, :on, [a, {Moving, :counted, [book, {Moving, :query, [20]}]}]}
    start_all(b, for(n <- 1..200, do: worker(n, in_init: query)))
    :ok = Test.call(b, :holt_supervisor, :stop, [:games])

    Lab.await(fn -> length(counts(book, a)) == 200 end)
    assert Enum.at(Enum.sort(counts(book, a)), 100) < 16
    :ok = Test.call(a, GenServer, :stop, [Lab.Pool])
    :ok = Test.call(a, Application, :stop, [:db_connection])
  end

  defp spec(options) do
    spec = :holt_supervisor.child_spec([name: :games, distribution: :local] ++ options)
    Map.put(spec, :restart, :temporary)
  end

  defp nodes(options) do
    nodes = Lab.ready(Lab.Shared.start(children: [spec(options)], default: false), [:games])
    for node <- nodes, do: Test.call(node, Moving, :new_counter, [])
    nodes
  end

  defp worker(key, options),
    do: %{id: key, start: {Lab.Worker, :start_link, [[key: key] ++ options]}}

  defp start_all(node, specs) do
    results = Lab.all(node, {:holt_supervisor, :start_child}, Enum.map(specs, &[:games, &1]))
    assert Enum.all?(results, &match?({:ok, _}, &1))
  end

  defp counts(book, node), do: for({:starts, ^node, count} <- Lab.notes(book), do: count)
end
