# SPDX-License-Identifier: Apache-2.0
defmodule Holt.NodeStopTest do
  @moduledoc "The waits of a node's stop overlap, and a slow stop loses no casts."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.{Journal, Stopping}
  alias Lab.Stopping.{Brake, First, Second, Third}

  @moduletag timeout: 180_000

  setup do
    [a, b] = Test.start_cluster(2, env: [holt: [default: false]]).nodes
    book = Lab.book(b)
    for node <- [a, b], do: Lab.set(node, :book, book)
    Lab.record_logs(a, book)
    %{a: a, b: b, book: book}
  end

  test "types leave while an earlier one waits, and return if the peer goes", context do
    %{a: a, b: b, book: book} = context
    boot([a, b], [Second, {First, handoff_ms: 120_000}], [First, Second])
    assert Test.call(a, Second, :call, [1, :node]) == a
    handler = keep_busy(context, First, :hold)

    stop(a)
    Lab.await(fn -> {:terminated, Second, 1, :shutdown} in Lab.notes(book) end)
    assert Test.call(a, Second, :call, [2, :node, 60_000]) == b
    :ok = Test.call(b, Application, :stop, [:late])
    assert Test.call(a, Second, :call, [2, :node, 60_000]) == a
    go(handler)
    assert answer(book, First, :hold) == :ok
  end

  @tag :extended
  test "an entity that leaves early serves the processes that stop before it", context do
    %{a: a, b: b, book: book} = context
    boot([a, b], [{Second, handoff_ms: 120_000}, Brake, First], [First, Second])
    assert Test.call(a, Second, :call, [1, :node]) == a
    poll = keep_busy(context, Second, :defer)

    stop(a)
    held(book, :brake)
    Lab.await(fn -> {:terminated, Second, 1, :shutdown} in Lab.notes(book) end)
    assert Test.call(a, Second, :call, [:defer, :node, 20_000]) == a
    go(poll)
    assert answer(book, Second, :defer) == :ok
    Lab.await(fn -> {:terminated, Second, :defer, :shutdown} in Lab.notes(book) end)
  end

  @tag :extended
  test "the stop of an application drains no other type", %{a: a, b: b, book: book} = context do
    boot([a, b], [Second, Brake, First], [First, Second])
    assert Test.call(a, Second, :call, [1, :node]) == a
    keep_busy(context, First, :defer)
    Test.call(a, :erlang, :spawn, [Application, :stop, [:late]])
    held(book, :brake)
    assert Test.call(a, Second, :call, [1, :node]) == a
    refute {:terminated, Second, 1, :shutdown} in Lab.notes(book)
  end

  @tag :extended
  test "on the last node, old work has had its time and new work keeps it", context do
    %{a: a, book: book} = context
    boot([a], [Third, Brake, Second, First], [First, Second, Third])
    for type <- [First, Second], request <- [:hold, :defer], do: keep_busy(context, type, request)
    traced = [{:holt_entity_allowance, :left_ms, 2}, {:holt_patience, :next, 3}]
    Test.call(a, Stopping, :note_returns, [traced])

    stop(a)
    brake = held(book, :brake)
    Lab.await(fn -> length(returns(book, :left_ms)) == 2 end)
    assert returns(book, :left_ms) == [5000, 0]
    # The second type has killed its handler without a wait of its own.
    assert Enum.count(returns(book, :next), &(&1 != :timeout)) < 16

    busy = for request <- [:hold, :defer], do: keep_busy(context, Third, request)
    go(brake)
    Lab.await(fn -> length(returns(book, :left_ms)) == 3 end)
    Enum.each(busy, &go/1)
    assert [answer(book, Third, :hold), answer(book, Third, :defer)] == [:ok, :ok]
  end

  @tag :extended
  test "the last node waits once for a stalled cast, and logs its handler", %{a: a, book: book} do
    boot([a], [Brake, Third, Second, First], [First, Second, Third])
    :ok = Test.call(a, Third, :cast, [:hung, :hold])
    handler = held(book, {Third, :hung})
    Test.call(a, Stopping, :note_returns, [[{:holt_outbox_drain, :step, 3}]])

    stop(a)
    line = "waiting for the entities of Lab.Stopping.Third (in a callback: :hung)"
    Lab.await(fn -> Lab.logs(book, line) == [a] || Lab.notes(book) end)
    go(handler)
    held(book, :brake)
    assert Enum.count(returns(book, :step), &(&1 == :late)) == 1
  end

  @tag :extended
  test "a slow stop logs its cause, and passes casts on in order", %{a: a, b: b, book: book} do
    boot([a, b], [Brake, {Journal, distribution: :local}], [Journal])
    [] = Test.call(b, Journal, :call, [1, :list])
    entity = Test.call(b, Journal, :whereis, [1])
    :ok = Test.call(b, :sys, :suspend, [entity])
    sender = Test.call(a, :erlang, :spawn, [Stopping, :write_journal, []])
    held(book, {:cast, 5})

    stop(a)

    for count <- [5, 10] do
      queues = [{{Journal, 1}, count}]
      Lab.await(fn -> Test.call(b, :holt_outbox, :longest, [:holt_target_entity, 1]) == queues end)
      go(sender)
    end

    Lab.await(fn -> Lab.logs(book, "waiting for process Lab.Stopping.Brake") != [] end)
    Lab.await(fn -> Test.call(a, Lab.Delivery, :is_asleep, [sender]) end)
    :ok = Test.call(b, :sys, :resume, [entity])
    assert answer(book, Journal, 1) == Enum.to_list(1..10)
  end

  test "singletons release side by side, and the last waits for all", %{a: a, book: book} do
    child = %{id: :agent, start: {Agent, :start_link, [Map, :new, []]}}
    options = [store: {Stopping.Leases, []}, lease_ms: 600_000]
    ids = [:one, :two, :three]
    singletons = for id <- ids, do: {Holt.Singleton, [child: %{child | id: id}] ++ options}
    boot([a], [Brake | singletons], [])
    for id <- ids, do: Lab.await(fn -> is_pid(Test.call(a, Holt.Singleton, :whereis, [id])) end)

    stop(a)
    Lab.await(fn -> length(all_held(book, :release)) == 3 end)
    [first | later] = all_held(book, :release)
    Enum.each(later, &go/1)
    Process.sleep(500)
    assert all_held(book, :brake) == []
    go(first)
    held(book, :brake)
  end

  defp boot(nodes, tree, types) do
    for node <- nodes, do: :ok = Test.call(node, Lab.Boot, :start, [tree])
    Lab.ready(nodes, types)

    for node <- nodes, type <- types do
      %{supervisor: supervisor} = Test.call(node, :holt_entity_config, :find, [type])
      able = Map.new(nodes, &{&1, :able})
      Lab.await(fn -> Test.call(node, :holt_attributes, :statuses, [supervisor]) == able end)
    end
  end

  # The request is also the entity's id.
  defp keep_busy(%{a: a, book: book}, type, request) do
    Test.call(a, :erlang, :spawn, [Stopping, :call, [type, request, request]])
    held(book, {type, request})
  end

  defp held(book, what) do
    Lab.await(fn -> all_held(book, what) != [] end)
    hd(all_held(book, what))
  end

  defp answer(book, type, id) do
    answers = fn -> for {:answer, ^type, ^id, answer} <- Lab.notes(book), do: answer end
    Lab.await(fn -> answers.() != [] end)
    hd(answers.())
  end

  defp all_held(book, what), do: for({:held, ^what, pid} <- Lab.notes(book), do: pid)
  defp returns(book, name), do: for({:returned, ^name, result} <- Lab.notes(book), do: result)
  defp stop(node), do: :ok = Test.call(node, :init, :stop, [])
  defp go(pid), do: Test.call(node(pid), :erlang, :send, [pid, :go])
end
