# SPDX-License-Identifier: Apache-2.0
defmodule Holt.MailInMoveTest do
  @moduledoc "The messages that no barrier covers: those of plain processes, and postponed casts."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Moving
  alias Lab.Moving.{DiscreetMachine, Leases, Machine}

  @moduletag timeout: 180_000

  setup do
    options = [name: :games, distribution: :local, handoff_bytes_max: 10_000]
    games = Map.put(:holt_supervisor.child_spec(options), :restart, :temporary)
    children = [Holt.Registry.child_spec(name: Lab.Names), games]
    nodes = Lab.Shared.start(children: children, default: [redistribution: :passive])
    [a, b] = Lab.ready(nodes, [Lab.Names, :games])
    book = Lab.book(a)
    Lab.record_logs(b, book)
    %{a: a, b: b, book: book}
  end

  test "a plain process works off its mailbox, and unread messages are counted", context do
    %{a: a, b: b, book: book} = context
    loop = start(b, %{id: :loop, start: {Moving, :start_loop, [book, :loop]}})
    deaf = start(b, %{id: :deaf, start: {Moving, :start_loop, [book, :deaf]}})
    below = %{id: :below, start: {Moving, :start_named_loop, [book, :below]}}
    tree = {Supervisor, :start_link, [[below], [strategy: :one_for_one]]}
    start(b, %{id: :tree, start: tree, type: :supervisor})

    send_all(deaf, [:a, :b, :c])
    for pid <- [loop, Lab.alive([b])[:below]], do: send_all(pid, for(n <- 1..40, do: {:job, n}))
    :ok = Test.call(b, :holt_supervisor, :stop, [:games])

    for key <- [:loop, :below], do: await_done(book, key, Enum.to_list(1..40))
    Lab.await(fn -> length(Lab.alive([a])) == 3 end)
    Lab.await(fn -> Lab.logs(book, "deaf has to leave with 3 unread messages") == [b] end, 20_000)
    assert Lab.logs(book, "unread") == [b]
  end

  test "late in a node's stop, a plain process is no longer waited for", %{b: b, book: book} do
    loop = start(b, %{id: :loop, start: {Moving, :start_loop, [book, :loop]}})
    send_all(loop, for(n <- 1..400, do: {:job, n}))
    began = Test.call(b, :holt_deadline, :now_ms, []) - 22_000
    :ok = Test.call(b, :holt_node_facts, :put, [{:holt_phase, :node, :began}, began])
    result = Test.call(b, :holt_mailbox, :work_off, [[loop]])
    :ok = Test.call(b, :holt_node_facts, :forget, [{:holt_phase, :node, :began}, began])
    :ok = Test.call(b, :holt_supervisor, :terminate_child, [:games, :loop])
    assert result == :unread
  end

  test "a node's stop waits only once for messages that are never read", %{b: b, book: book} do
    [deaf, other] =
      for key <- [:deaf, :other],
          do: start(b, %{id: key, start: {Moving, :start_loop, [book, key]}})

    for pid <- [deaf, other], do: send_all(pid, [:unknown])
    true = Test.call(b, :holt_supervisor_leave, :prepare_to_leave, [:games])
    assert Test.call(b, :holt_mailbox, :work_off, [[deaf]]) == :unread

    # A wait of its own would see the mailbox vanish.
    waiter = Test.call(b, :erlang, :spawn, [Moving, :work_off, [book, other]])
    sleeps = {:current_function, {:timer, :sleep, 1}}
    Lab.await(fn -> Test.call(b, Process, :info, [waiter, :current_function]) in [nil, sleeps] end)
    Test.call(b, Process, :exit, [other, :kill])
    Lab.await(fn -> List.keymember?(Lab.notes(book), :worked_off, 0) end)
    assert {:worked_off, :unread} in Lab.notes(book)
  end

  test "the successor gets postponed casts once, and ahead of later ones", context do
    %{a: a, b: b, book: book} = context
    via = {:via, Holt.Registry, {Lab.Names, :plain}}
    plain = start(b, machine(context, :plain, name: via))
    discreet = start(b, machine(context, :discreet, [], DiscreetMachine))
    for pid <- [plain, discreet], do: cast_all(pid, 1..3)

    {:ok, _} = Test.call(b, :holt_supervisor, :move, [:games, :plain, a])
    :ok = Test.call(b, Holt, :cast, [via, 4])
    :ok = Test.call(b, :holt_supervisor, :stop, [:games])
    await_done(book, :plain, [1, 2, 3, 4])
    await_done(book, :discreet, [1, 2, 3])
  end

  test "postponed casts follow a state that is handed over, unless they are handled", context do
    %{a: a, b: b, book: book} = context

    for {key, options} <- [stops: [], opens: [opens_on_die: true]] do
      {:ok, first} = Test.call(b, Holt, :register, [key, machine(context, key, options).start, []])
      if node(first) == a, do: {:ok, _} = Test.call(b, Holt, :move, [key, b])
      Lab.await(fn -> Lab.alive([b])[key] != nil end)
      pid = Lab.alive([b])[key]
      # The state of a move that has brought it here is postponed too.
      earlier = if node(first) == a, do: [{:holt, :end_handoff, :cargo}], else: []
      cast_all(pid, 1..3)
      {:ok, _} = Test.call(b, Holt, :move, [key, a])
      :ok = Test.call(b, Holt, :cast, [key, 4])
      {state, casts} = {[{:holt, :end_handoff, :cargo}], earlier ++ [1, 2, 3]}
      await_done(book, key, if(key == :stops, do: state ++ casts, else: casts ++ state) ++ [4])
    end
  end

  test "postponed casts that cannot go along are logged, and the child moves", context do
    %{a: a, b: b, book: book} = context
    cast_all(start(b, machine(context, :large)), [:binary.copy("x", 20_000)])
    cast_all(start(b, machine(context, :redacted, [redacts: true], DiscreetMachine)), 1..3)
    :ok = Test.call(b, :holt_supervisor, :stop, [:games])

    for text <- ["1 casts that it has postponed, because they exceed", "3 casts that it has"],
        do: Lab.await(fn -> Lab.logs(book, text) == [b] end, 20_000)

    Lab.await(fn -> length(Lab.alive([a])) == 2 end)
    for {_key, pid} <- Lab.alive([a]), do: cast_all(pid, [:later])
    for key <- [:large, :redacted], do: await_done(book, key, [:later])
  end

  test "singletons with a lease lose neither their mailbox nor their postponed casts", context do
    %{a: a, b: b, book: book} = context
    {:ok, _} = Test.call(a, Leases, :start, [])
    children = [%{id: :loop, start: {Moving, :start_loop, [book, :loop]}}, machine(context, :room)]

    [roots, _] =
      for node <- [b, a] do
        for child <- children do
          root = Test.call(node, Leases, :start_singleton, [child, a])
          {:ok, _} = Test.call(node, :holt_singleton, :await, [child.id, 30_000])
          root
        end
      end

    Lab.ready([a, b], [:"loop.lease", :"room.lease"])
    pids = Map.new(Lab.alive([b]))
    cast_all(pids.room, 1..3)
    send_all(pids.loop, [:unknown | for(n <- 1..20, do: {:job, n})])
    for root <- roots, do: :ok = Test.call(b, Supervisor, :stop, [root])
    :ok = Test.call(a, :holt_singleton, :cast, [:room, 4])

    await_done(book, :loop, Enum.to_list(1..20))
    await_done(book, :room, [1, 2, 3, 4])
    Lab.await(fn -> Lab.logs(book, "loop has to leave with 1 unread messages") == [b] end)
    assert Test.call(b, :holt_marks, :casts, [:"room.lease"]) == []
  end

  defp machine(%{b: b, book: book}, key, options \\ [], module \\ Machine) do
    %{
      id: key,
      start: {Machine, :start_link, [[key: key, book: book, closed_on: b] ++ options, module]}
    }
  end

  defp start(node, spec) do
    {:ok, pid} = Test.call(node, :holt_supervisor, :start_child, [:games, spec])
    pid
  end

  defp cast_all(pid, casts), do: send_all(pid, for(cast <- casts, do: {:"$gen_cast", cast}))

  defp send_all(pid, messages),
    do: Test.call(node(pid), Lab.Moving, :send_all, [pid, messages])

  defp await_done(book, key, expected) do
    done = fn -> for {:done, ^key, what} <- Lab.notes(book), do: what end
    Lab.await(fn -> length(done.()) >= length(expected) || {key, done.()} end, 20_000)
    assert done.() == expected
  end
end
