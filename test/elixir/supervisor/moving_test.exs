# SPDX-License-Identifier: Apache-2.0
defmodule Holt.MovingTest do
  @moduledoc "Which children a stop moves, and whether they know it."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Moving

  @moduletag timeout: 180_000

  test "a child that has read its exit signal moves, and one that finishes before it does not" do
    [a, b] = nodes()
    book = Lab.book(a)
    Lab.record_logs(b, book)
    reasons = [:normal, {:shutdown, {GenServer, :call, []}}]

    keys =
      for restart <- [:transient, :temporary], reason <- reasons do
        key = {restart, reason}
        options = [key: key, in_terminate: {Moving, :tell_and_exit, [book, key, reason]}]
        start(b, %{id: key, start: {Lab.Worker, :start_link, [options]}, restart: restart})
        key
      end

    killed = {Lab.Worker, :start_link, [[key: :killed]]}
    start(b, %{id: :killed, start: killed, restart: :temporary, shutdown: :brutal_kill})
    start(b, %{id: :job, start: {Moving.Job, :start_link, [book]}, restart: :transient})

    :ok = Test.call(b, :holt_supervisor, :stop, [:games])
    await_answers(book, [{:job, false} | for(key <- keys, do: {key, true})])

    Lab.await(
      fn ->
        running = Enum.sort(for {key, _pid} <- Lab.alive([a]), do: key)
        specs = Test.call(a, :holt_supervisor, :count_children, [:games]).specs
        {running, specs} == {Enum.sort([:killed | keys]), 5} || {running, specs}
      end,
      20_000
    )
  end

  test "moving? is true in a move, also below the child, and false at an end" do
    [a, b] = nodes()
    book = Lab.book(a)
    Lab.record_logs(b, book)
    for key <- [:finished, :crashed, :terminated, :moved, :drained], do: start(b, worker(book, key))
    below = %{worker(book, :below) | restart: :permanent}
    tree = {Supervisor, :start_link, [[below], [strategy: :one_for_one]]}
    start(b, %{id: :tree, start: tree, type: :supervisor})
    start(b, %{id: :owner, start: {Moving, :start_owner, [options(book, :helper)]}})

    for {key, answer} <- [named: nil, hasty: :and_stop] do
      named = {Lab.Worker, :start_link, [[answer: answer] ++ options(book, key)]}
      {:ok, pid} = Test.call(b, Holt, :register, [key, named, []])
      {:ok, _} = Test.call(b, Holt, :move, [key, hd([a, b] -- [node(pid)])])
    end

    pids = Map.new(Lab.alive([b]))
    refute Test.call(b, GenServer, :call, [pids.moved, {:apply, Holt, :moving?, []}])
    :ok = Test.call(b, GenServer, :stop, [pids.finished])
    :ok = Test.call(b, GenServer, :stop, [pids.crashed, :crash])
    :ok = Test.call(b, :holt_supervisor, :terminate_child, [:games, :terminated])
    {:ok, _} = Test.call(b, :holt_supervisor, :move, [:games, :moved, a])
    :ok = Test.call(b, :holt_supervisor, :drain, [:games, []])
    ends = for key <- [:finished, :crashed, :terminated], do: {key, false}
    moves = for key <- [:moved, :named, :hasty, :drained, :below, :helper], do: {key, true}
    await_answers(book, ends ++ moves)

    :ok = Test.call(b, :holt_supervisor, :stop, [:games])
    Lab.await(fn -> length(Test.call(a, :holt_nif, :members, [:games])) == 1 end)
    Lab.await(fn -> length(Lab.alive([a, b])) == 6 end)
    :ok = Test.call(a, :holt_supervisor, :stop, [:games])
    last = for key <- [:moved, :drained, :below, :helper], do: {key, false}
    await_answers(book, ends ++ moves ++ last)
  end

  test "moving? is true in singletons until their last node stops" do
    [a, b] = nodes()
    book = Lab.book(a)
    {:ok, _} = Test.call(a, Moving.Leases, :start, [])
    {:ok, holder} = Test.call(a, Lab.Following, :start, [[outlives: true]])
    {:ok, first} = Test.call(b, Lab.Following, :start, [[outlives: true]])

    roots =
      for {node, parent} <- [{b, first}, {a, holder}] do
        leased = Test.call(node, Moving.Leases, :start_singleton, [worker(book, :leased), a])
        options = %{child: worker(book, :plain), distribution: :local, settle_ms: 1}
        start = {:holt_singleton, :start_link, [options]}
        {:ok, plain} = Test.call(node, GenServer, :call, [parent, start, :infinity])

        for id <- [:leased, :plain],
            do: {:ok, _} = Test.call(node, :holt_singleton, :await, [id, 30_000])

        [leased, plain]
      end

    Lab.ready([a, b], [:"plain.singleton", :"leased.lease"])
    for root <- hd(roots), do: :ok = Test.call(b, Supervisor, :stop, [root])
    await_answers(book, leased: true, plain: true)

    Lab.await(fn -> length(Lab.alive([a])) == 2 end)
    for root <- List.last(roots), do: :ok = Test.call(a, Supervisor, :stop, [root])
    await_answers(book, leased: true, plain: true, leased: false, plain: false)
  end

  test "moving? is true without a quorum, and false in a duplicate" do
    children = [
      spec(:games),
      :holt_supervisor.child_spec(name: :votes, distribution: {:static_quorum, 2})
    ]

    cluster = Test.start_cluster(2, children: children, env: [holt: [default: false]])
    [a, b] = Lab.ready(cluster.nodes, [:games, :votes])
    books = Map.new([a, b], &{&1, Lab.book(&1)})
    for {node, book} <- books, do: Test.call(node, Process, :register, [book, :book])
    start(b, %{worker(:book, :copy) | restart: :permanent})
    voter = %{worker(:book, :voter) | restart: :permanent}
    {:ok, pid} = Test.call(a, :holt_supervisor, :start_child, [:votes, voter])

    :ok = Test.cut(a, b)
    await_answers(books[node(pid)], voter: true)
    Lab.await(fn -> length(Keyword.get_values(Lab.alive([a, b]), :copy)) == 2 end)
    :ok = Test.heal()
    Lab.await(fn -> Enum.any?(Map.values(books), &({:moving, :copy, false} in Lab.notes(&1))) end)
  end

  defp spec(name), do: :holt_supervisor.child_spec(name: name, distribution: :local)

  defp nodes do
    games = Map.put(spec(:games), :restart, :temporary)
    Lab.ready(Lab.Shared.start(children: [games], default: [redistribution: :passive]), [:games])
  end

  defp options(book, key), do: [key: key, in_terminate: {Moving, :tell, [book, key]}]

  defp worker(book, key) do
    restart = if key == :crashed, do: :temporary, else: :transient
    %{id: key, start: {Lab.Worker, :start_link, [options(book, key)]}, restart: restart}
  end

  defp start(node, spec),
    do: {:ok, _} = Test.call(node, :holt_supervisor, :start_child, [:games, spec])

  defp await_answers(book, expected) do
    answers = fn -> Enum.sort(for {:moving, key, answer} <- Lab.notes(book), do: {key, answer}) end
    Lab.await(fn -> length(answers.()) >= length(expected) || answers.() end, 20_000)
    assert answers.() == Enum.sort(expected)
  end
end
