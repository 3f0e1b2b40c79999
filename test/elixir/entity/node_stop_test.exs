# SPDX-License-Identifier: Apache-2.0
defmodule Holt.NodeStopTest do
  @moduledoc "The waits of a node's stop overlap, and its end passes its casts on."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.{Journal, Pod, Stopping}
  alias Lab.Stopping.{Brake, First, Second, Third}

  @moduletag timeout: 180_000

  setup do
    %{nodes: [a, b]} = cluster = Test.start_cluster(2, env: [holt: [default: false]])
    book = Lab.book(b)
    for node <- [a, b], do: Lab.set(node, :book, book)
    Lab.record_logs(a, book)
    %{a: a, b: b, book: book, cluster: cluster}
  end

  test "casts to an entity that fails to start go to the peer without a wait", context do
    %{a: a, b: b, book: book} = context
    boot([a, b], [Brake, Second, First], [First, Second])
    for type <- [First, Second], do: :ok = Test.call(a, type, :cast, [:flaky, :note])

    # The stop of the application alone would wait, since it passes nothing on.
    Lab.await(fn -> match?({true, [_]}, Test.call(a, :holt_backlog, :only_failing, [First])) end)
    assert Test.call(a, :holt_outbox, :is_awaited, [First])

    Test.call(a, Stopping, :note_returns, [[{:holt_outbox, :await_empty, 2}]])
    stop(a)
    brake = held(book, :brake)
    Lab.await(fn -> length(returns(book, :await_empty)) >= 2 end)
    assert Enum.uniq(returns(book, :await_empty)) == [:empty]
    go(brake)
    Lab.await(fn -> not Lab.running?(a) end)
    Lab.set(b, :flaky, :up)
    Lab.await(fn -> Enum.count(Lab.notes(book), &(&1 == {:cast, b})) == 2 end)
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
  test "a custom placement leaves early, and returns for a pinned entity", context do
    %{a: a, b: b, book: book} = context
    tree = [{Second, distribution: Stopping.Placement}, {First, handoff_ms: 120_000}]
    boot([a, b], tree, [First, Second])
    assert Test.call(b, Second, :call, [{:prefers, a}, :node]) == a
    handler = keep_busy(context, First, :hold)

    stop(a)
    Lab.await(fn -> {:terminated, Second, {:prefers, a}, :shutdown} in Lab.notes(book) end)
    assert Test.call(b, Second, :call, [{:prefers, a}, :node, 60_000]) == b
    assert Test.call(b, Second, :call, [{:needs, a}, :node, 20_000]) == a
    go(handler)
    assert answer(book, First, :hold) == :ok
  end

  @tag :extended
  test "a herd for entities that are pinned to a drained node gives its host no work", context do
    %{a: a, b: b} = context
    boot([a, b], [{Second, distribution: Stopping.Placement}], [Second])
    :ok = Test.call(a, Holt.Supervisor, :drain, [Second])
    Lab.await(fn -> Test.call(b, Second, :call, [{:prefers, a}, :node]) == b end)
    [casts, looks] = counted = [{:holt_entity_host, :handle_cast, 2}, {:holt_entity_host, :look, 1}]
    for mfa <- counted, do: 1 = Test.call(a, :erlang, :trace_pattern, [mfa, true, [:call_count]])
    count = fn mfa -> elem(Test.call(a, :erlang, :trace_info, [mfa, :call_count]), 1) end

    for _ <- 1..200, do: Test.call(b, :erlang, :spawn, [Second, :call, [{:needs, a}, :node]])
    Lab.await(fn -> count.(casts) >= 200 end)
    assert count.(looks) < 20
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

  test "between turns, an entity that leaves early answers a remote caller", context do
    %{a: a, b: b, book: book} = context
    boot([a, b], [{Second, handoff_ms: 120_000}, Brake, First], [First, Second])
    assert Test.call(a, Second, :call, [1, :node]) == a
    poll = keep_busy(context, Second, :defer)

    stop(a)
    held(book, :brake)
    Lab.await(fn -> {:terminated, Second, 1, :shutdown} in Lab.notes(book) end)
    assert Test.call(b, Second, :call, [:defer, :node, 20_000]) == a
    go(poll)
    assert answer(book, Second, :defer) == :ok
  end

  @tag :extended
  test "during a turn, an entity that leaves early holds back a remote caller", context do
    %{a: a, b: b, book: book} = context
    boot([a, b], for(type <- [Second, First], do: {type, handoff_ms: 120_000}), [First, Second])
    poll = keep_busy(context, Second, :defer)
    handler = keep_busy(context, First, :hold)
    Test.call(a, Stopping, :note_returns, [[{:holt_entity_closing, :holds, 2}]])

    stop(a)
    attempt = fn -> Test.call(b, Lab, :attempt, [Second, :call, [:defer, :node, 1000]]) end
    Lab.await(fn -> attempt.() != a and true in returns(book, :holds) end, 30_000)
    go(poll)
    assert Test.call(b, Second, :call, [:defer, :node, 50_000]) == b
    go(handler)
  end

  @tag :extended
  test "renewed long polls keep a leaving entity only for a while", context do
    %{a: a, b: b, book: book} = context
    boot([a, b], [Brake, First], [First])
    keep_busy(context, First, :defer)
    client = Lab.client(a, [:defer], {Stopping, :poll, [First]})
    stop(a)
    held(book, :brake)
    assert {:terminated, First, :defer, :shutdown} in Lab.notes(book)
    assert Lab.logs(book, "killed") == []
    Test.call(a, :erlang, :exit, [client, :kill])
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

  test "the last node overlaps terminate/2, and a slow type begins no needless call", context do
    %{a: a, book: book} = context
    slow = [handoff_ms: 120_000]
    boot([a], [Third, {Second, slow}, Brake, {First, slow}], [First, Second, Third])
    assert Test.call(a, Second, :call, [:slow, :node]) == a
    relay = {:relay, Second, 1}
    handler = keep_busy(context, First, relay)

    stop(a)
    held(book, {Second, :slow})
    assert Test.call(a, Third, :call, [1, :node, 60_000]) == a
    Test.call(a, Stopping, :note_returns, [[{:holt_entity_closing, :holds, 2}]])
    Test.call(a, :erlang, :spawn, [Stopping, :call, [Second, 2, :hold]])
    Lab.await(fn -> Enum.count(returns(book, :holds), & &1) > 3 end)
    assert all_held(book, {Second, 2}) == []

    go(handler)
    assert answer(book, First, relay) == a
    # The brake might be waiting for that call.
    go(held(book, {Second, 2}))
    assert answer(book, Second, 2) == :ok
  end

  @tag :extended
  test "a slow type of the last node begins casts only within their time", context do
    %{a: a, book: book} = context
    boot([a], for(type <- [Second, First], do: {type, handoff_ms: 120_000}), [First, Second])
    assert Test.call(a, Second, :call, [:slow, :node]) == a
    keep_busy(context, First, :hold)

    stop(a)
    held(book, {Second, :slow})
    :ok = Test.call(a, Second, :cast, [:in_time, :hold])
    held(book, {Second, :in_time})

    Lab.await(fn -> Test.call(a, :holt_outbox, :is_out_of_time, []) end)
    Test.call(a, Stopping, :note_returns, [[{:holt_entity_closing, :holds, 2}]])
    :ok = Test.call(a, Second, :cast, [:late, :hold])
    Lab.await(fn -> Enum.count(returns(book, :holds), & &1) > 3 end)
    assert all_held(book, {Second, :late}) == []
    :ok = Test.kill(a)
  end

  @tag :extended
  test "the last node's time for a backlog counts for its handlers too", context do
    %{a: a, book: book} = context
    boot([a], [Brake, First], [First])
    keep_busy(context, First, :hold)
    :ok = Test.call(a, First, :cast, [1, :cast_again])
    Test.call(a, Stopping, :note_returns, [[{:holt_patience, :next, 3}]])

    stop(a)
    Lab.await(fn -> Test.call(a, :holt_outbox, :is_out_of_time, []) end)
    held(book, :brake)
    # The handler was killed without a wait of its own.
    assert Enum.count(returns(book, :next), &(&1 != :timeout)) < 3
    :ok = Test.kill(a)
  end

  @tag :extended
  test "an entity that leaves early serves the task of a stopping handler", context do
    %{a: a, b: b, book: book} = context
    boot([a, b], for(type <- [Second, First], do: {type, handoff_ms: 120_000}), [First, Second])
    assert Test.call(a, Second, :call, [1, :node]) == a
    keep_busy(context, Second, :defer)
    relay = {:relay, Second, :defer}
    handler = keep_busy(context, First, relay)

    stop(a)
    Lab.await(fn -> {:terminated, Second, 1, :shutdown} in Lab.notes(book) end)
    go(handler)
    assert answer(book, First, relay) == a
  end

  @tag :extended
  test "the last node waits once for a stalled cast, and logs its handler", %{a: a, book: book} do
    boot([a], [Brake, Third, Second, First], [First, Second, Third])
    :ok = Test.call(a, Third, :cast, [:hung, :hold])
    handler = held(book, {Third, :hung})
    Test.call(a, Stopping, :note_returns, [[{:holt_outbox, :patience, 0}]])

    stop(a)
    line = "waiting for the entities of Lab.Stopping.Third (in a callback: :hung)"
    Lab.await(fn -> Lab.logs(book, line) == [a] || Lab.notes(book) end)
    assert Lab.logs(book, "casts to entities: 1, the most for Lab.Stopping.Third :hung") != []
    go(handler)
    held(book, :brake)
    assert [_deadline] = Enum.uniq(returns(book, :patience))
  end

  @tag :extended
  test "a slow stop logs its cause, and passes casts on in order", %{a: a, b: b, book: book} do
    boot([a, b], [Brake, {Journal, distribution: :local}], [Journal])
    [] = Test.call(b, Journal, :call, [1, :list])
    entity = Test.call(b, Journal, :whereis, [1])
    :ok = Test.call(b, :sys, :suspend, [entity])
    sender = Test.call(a, :erlang, :spawn, [Stopping, :write_journal, []])
    held(book, {:cast, 5})
    for _ <- 1..200, do: Test.call(a, :erlang, :spawn, [Process, :sleep, [:infinity]])
    examined = {:holt_slow_stop, :awaited, 1}
    {:module, _} = Test.call(a, :code, :ensure_loaded, [:holt_slow_stop])
    1 = Test.call(a, :erlang, :trace_pattern, [examined, true, [:call_count]])

    stop(a)
    brake = held(book, :brake)
    go(sender)
    held(book, {:cast, 10})
    Lab.await(fn -> Lab.logs(book, "waiting for process Lab.Stopping.Brake") != [] end)
    assert {:call_count, processes} = Test.call(a, :erlang, :trace_info, [examined, :call_count])
    assert processes in 1..20
    go(brake)
    Lab.await(fn -> not Lab.running?(a) end)
    :ok = Test.call(b, :sys, :resume, [entity])
    Lab.await(fn -> Test.call(b, Journal, :call, [1, :list]) == Enum.to_list(1..10) end)
  end

  @previous :holt_ct_release.previous()

  @tag extended: true, skip: :holt_ct_release.missing(@previous)
  test "a member lingers beside the previous release, which then deploys back", context do
    %{a: a, b: b, book: book, cluster: cluster} = context
    add_old = fn -> Test.add_node(cluster, args: :holt_ct_release.args(@previous)) end
    start = fn node, tree -> :ok = Test.call(node, Lab.Boot, :start, [tree]) end
    calls = &for(id <- 1..10, do: [Lab.Unique, id, &1, 60_000])
    tally = &Enum.frequencies(Lab.all(&1, {:holt_supervisor, :call}, calls.(&2)))
    start.(a, [Brake | Pod.tree()])

    for id <- 1..10,
        do: Test.call(a, :holt_supervisor, :start_child, [Lab.Unique, Pod.child(id)])

    start.(old = add_old.(), Pod.tree())
    Lab.ready([a, old], Pod.instances())
    assert tally.(old, {:add, :n}) == %{ok: 10}

    stop(a)
    brake = held(book, :brake)
    start.(joiner = add_old.(), Pod.tree())
    Lab.ready([old, joiner], Pod.instances())
    assert node(Test.call(a, Pod, :use_all, [:late])) != a
    :ok = Test.shutdown(old)
    assert tally.(a, {:add, :n}) == %{ok: 10}
    go(brake)
    Lab.await(fn -> not Lab.running?(a) end)

    start.(b, Pod.tree())
    Lab.ready([joiner, b], Pod.instances())
    :ok = Test.shutdown(joiner)
    assert tally.(b, :ops) == %{%{n: 2} => 10}
    assert Test.call(b, Holt.Crdt, :get, [Lab.Saved, :late])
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
