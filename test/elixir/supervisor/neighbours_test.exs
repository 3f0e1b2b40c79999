# SPDX-License-Identifier: Apache-2.0
defmodule Holt.NeighboursTest do
  @moduledoc "One child's trouble is not another's, on real nodes."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Neighbours

  @moduletag timeout: 120_000
  @worker {Lab.Worker, :start_link}

  test "children that start nowhere count against no node" do
    [a, b] = nodes = Lab.Shared.start()
    book = Lab.book(a)
    healthy = Enum.to_list(1..40)
    Lab.register(a, healthy)
    assert Lab.tally(a, healthy, {:add, :kept}) == %{ok: 40}
    options = [restart: :permanent, in_init: {Neighbours, :needs_row, [book]}]
    bad = Lab.register(a, 101..120, @worker, options)
    Enum.each(nodes, &(Lab.record_logs(&1, Lab.book(a)) && Lab.set(&1, :rows_deleted, true)))
    for {_, pid} <- bad, do: Test.call(a, Process, :exit, [pid, :kill])
    Lab.await(fn -> length(Enum.uniq(Lab.notes(book))) == 40 end)

    need = {{Lab.Worker, :start_link, 1}, []}
    supervisor = Test.call(a, :holt, :supervisor, [])
    for n <- nodes, do: assert(Test.call(n, :holt_readiness, :ask, [supervisor, need]) == :ready)
    assert Test.call(b, Holt.Supervisor, :drain, [supervisor, [timeout: 25_000]]) == :ok
    assert Lab.tally(a, healthy, :ops) == %{%{kept: 1} => 40}
  end

  for {how, setting, value} <- [{"fail", :rows_deleted, true}, {"hang", :init_ms, :infinity}] do
    @tag :extended
    test "a new node whose starts #{how} passes on the children that a stop has given it" do
      %{nodes: [a, b]} =
        cluster = Lab.cluster(2, default: [redistribution: :passive, start_ms: :infinity])

      book = Lab.book(a)
      keys = Enum.to_list(1..1200)
      Lab.register(a, keys, @worker, terminate_ms: 800, in_init: {Neighbours, :needs_row, [book]})
      c = Test.add_node(cluster)
      Lab.record_logs(c, Lab.book(c))
      Lab.set(c, unquote(setting), unquote(value))
      Lab.ready([a, b, c])
      :ok = Test.shutdown(b)

      # About 300 children go to the new node, and most must leave without a start there.
      Lab.await(fn -> length(Lab.alive([a])) > 1100 end)
      assert length(Lab.notes(book)) < 200
      :ok = Test.kill(c)
    end
  end

  test "children leave a node that has broken, also if they never reach a quarantine" do
    [a, b] = nodes = Lab.Shared.start(default: [max_restarts: 1000])
    Lab.record_logs(b, logs = Lab.book(b))
    keys = Enum.to_list(1..30)
    options = [restart: :permanent, in_init: {Neighbours, :needs_row, [Lab.book(a)]}]
    pids = Lab.register(a, keys, @worker, options)
    Lab.set(b, :rows_deleted, true)
    for {_, pid} <- pids, node(pid) == b, do: Test.call(b, Process, :exit, [pid, :kill])
    Lab.once(nodes, keys)

    arguments = [Test.call(b, :holt, :supervisor, []), {{Lab.Worker, :start_link, 1}, []}]
    Lab.await(fn -> Test.call(b, :holt_readiness, :ask, arguments) == :failing end)
    assert Lab.logs(logs, "fail or hang on this node") != []
  end

  @tag :extended
  test "a link does not end a transient child when its partner moves" do
    %{nodes: [a, b] = nodes} = Lab.cluster(2)
    keys = Enum.to_list(1..24)
    pids = Lab.register(a, keys, @worker, restart: :transient)
    {[here, near, far | _], [there | _]} = Enum.split_with(keys, &(node(pids[&1]) == a))
    for {one, other} <- [{here, near}, {near, there}, {there, far}], do: link(a, one, pids[other])

    {:ok, _} = Test.call(a, Holt, :move, [here, b])
    Lab.await(fn -> not Enum.any?([near, there], &({&1, pids[&1]} in Lab.alive(nodes))) end)
    now = Lab.once(nodes, keys)

    for [one, other] <- Enum.chunk_every(keys, 2), do: link(a, one, now[other])
    :ok = Test.shutdown(b)
    Lab.once([a], keys)
    assert Lab.metric(a, :child_stops) == 0
  end

  test "a link that is made during a move does not end a transient child" do
    [a, b] = nodes = Lab.Shared.start()
    keys = Enum.to_list(1..24)
    pids = Lab.register(a, keys, @worker, restart: :transient, answer: {:deferred, 2000})
    [moving, partner | _] = Enum.filter(keys, &(node(pids[&1]) == a))

    move = Task.async(fn -> Test.call(a, Holt, :move, [moving, b]) end)
    Lab.await(fn -> Test.call(a, :holt_gate, :is_closed, [pids[moving]]) end)
    link(a, partner, pids[moving])
    {:ok, _} = Task.await(move, 60_000)

    Lab.await(fn -> {partner, pids[partner]} not in Lab.alive(nodes) end)
    Lab.once(nodes, keys)
  end

  test "a transient child ends with shutdown after its partner's move was called off" do
    [a, b] = nodes = Lab.Shared.start(default: [handoff_ms: 200])
    pids = Lab.register(a, [1, 2], @worker, restart: :transient)
    link(a, 1, pids[2])
    Test.call(a, Neighbours, :call_later, [1, {:defer, 60_000}, Lab.book(a)])
    await_calls(a, 1)

    assert Test.call(a, Holt, :move, [1, hd([a, b] -- [node(pids[1])])]) ==
             {:error, :handoff_timeout}

    Lab.await(fn -> not Enum.any?(nodes, &Test.call(&1, :holt_gate, :is_closed, [pids[1]])) end)

    Test.call(a, Process, :exit, [pids[2], :shutdown])
    Lab.await(fn -> Test.call(a, Holt.Supervisor, :which_children, [:holt_default]) == [] end)
  end

  @tag :extended
  test "all children are in terminate/2 at once beside a node that has started none" do
    %{nodes: [a]} = cluster = Lab.cluster(1, default: [redistribution: :passive, handoff: false])
    keys = Enum.to_list(1..1500)
    {b, book} = with b <- Test.add_node(cluster, connect: false), do: {b, Lab.book(b)}
    options = [shutdown: 60_000, in_terminate: {Neighbours, :pause, [book]}]
    Lab.register(a, keys, @worker, options)
    true = Test.call(b, Node, :connect, [a])
    Lab.ready([a, b])

    stop = Task.async(fn -> Test.shutdown(a) end)
    Lab.await(fn -> with 1500 <- length(Lab.notes(book)), do: true end, 30_000)
    resume(book)
    :ok = Task.await(stop, 60_000)
    Lab.once([b], keys)
    :ok = Test.kill(b)
  end

  @tag :extended
  test "starts that are under way when their node stops go elsewhere" do
    %{nodes: [a, b]} = Lab.cluster(2)
    book = Lab.book(a)
    keys = Enum.to_list(1..20)

    starts =
      Task.async(fn -> Lab.register(a, keys, @worker, in_init: {Neighbours, :pause, [book, b]}) end)

    Lab.await(fn -> Lab.notes(book) != [] end)
    :ok = Test.shutdown(b)
    assert Task.await(starts, 60_000) == Lab.once([a], keys)
  end

  @tag :extended
  test "a long call gets its child's shutdown time, and holds up no other child" do
    %{nodes: [a, b]} = Lab.cluster(2, default: [handoff_ms: 300])
    book = Lab.book(a)
    keys = Enum.to_list(1..20)
    pids = Lab.register(a, keys, @worker, shutdown: 60_000)
    [busy | _] = for key <- keys, node(pids[key]) == b, do: key
    assert Lab.tally(a, keys, {:add, :kept}) == %{ok: 20}
    Test.call(a, Neighbours, :call_later, [busy, {:apply, Neighbours, :pause, [book]}, book])
    Lab.await(fn -> Lab.notes(book) != [] end)

    stop = Task.async(fn -> Test.shutdown(b) end)
    Lab.await(fn -> length(Lab.alive([a])) == 19 end)
    # With only `handoff_ms` for the call and for the answer, the process would be stopped by now.
    Process.sleep(1000)
    assert Lab.metric(b, :child_states_lost) == 0 and {busy, pids[busy]} in Lab.alive([b])
    resume(book)
    :ok = Task.await(stop, 60_000)
    Lab.await(fn -> {:result, :ok} in Lab.notes(book) end)
    assert Lab.tally(a, keys, :ops) == %{%{kept: 1} => 20}
  end

  @tag :extended
  test "a long poll postpones a move, and the other callers are answered" do
    %{nodes: [a]} = cluster = Lab.cluster(1, default: [handoff_ms: 600_000])
    book = Lab.book(a)
    keys = Enum.to_list(1..12)
    Lab.register(a, keys)

    polls =
      for key <- keys, do: Test.call(a, Neighbours, :call_later, [key, {:defer, 60_000}, book])

    await_calls(a, 12)
    events = Lab.book(a)
    Lab.record_events(a, events)

    b = Test.add_node(cluster)

    called_off = fn ->
      for {[:child, :move, :exception], _, %{id: id}} <- Lab.notes(events), do: id
    end

    Lab.await(fn -> called_off.() != [] end)
    assert Lab.tally(a, keys, {:add, :kept}) == %{ok: 12}
    assert Lab.alive([b]) == []

    for poll <- polls, do: Test.call(a, Process, :exit, [poll, :kill])
    Lab.balanced(a)
    assert Lab.tally(a, keys, :ops) == %{%{kept: 1} => 12}
  end

  test "the gate of a process opens when its name is removed during a move" do
    [a, b] = Lab.Shared.start(default: [handoff_ms: 60_000])
    book = Lab.book(a)
    %{1 => pid} = Lab.register(a, [1])
    Test.call(a, Neighbours, :call_later, [1, {:apply, Neighbours, :pause, [book]}, book])
    Lab.await(fn -> Lab.notes(book) != [] end)
    Test.call(a, :erlang, :spawn, [Holt, :move, [1, hd([a, b] -- [node(pid)])]])
    Lab.await(fn -> Test.call(a, :holt_gate, :is_closed, [pid]) end)

    :ok = Test.call(a, Holt, :unregister_name, [1])
    resume(book)
    :yes = Test.call(a, Holt, :register_name, [2, pid])
    assert Lab.tally(a, [2], {:add, 1}) == %{ok: 1}
  end

  @tag :extended
  test "only the copies that lose after a netsplit know themselves as duplicates" do
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    [book_a, book_b] = books = Enum.map(nodes, &Lab.book/1)

    for {node, book} <- Enum.zip(nodes, books),
        do: Test.call(node, Process, :register, [book, :book])

    for node <- nodes, do: Lab.record_logs(node, Lab.book(node))
    Lab.register(a, [:child], @worker, in_terminate: {Neighbours, :note_duplicate, [:book]})
    %{child: first} = Lab.once(nodes, [:child])
    {:ok, _} = Test.call(a, Holt, :move, [:child, hd(nodes -- [node(first)])])
    notes = fn -> Lab.notes(book_a) ++ Lab.notes(book_b) end
    assert notes.() == [{:child, node(first), false}]

    :ok = Test.partition([a], [b])
    Enum.each(nodes, &Lab.once([&1], [:child]))
    tree = %{id: :tree, start: {Neighbours, :start_tree, [:book]}, type: :supervisor}

    for node <- nodes,
        do: {:ok, _} = Test.call(node, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, tree])

    :ok = Test.heal()

    Lab.await(fn -> length(Lab.alive(nodes)) == 3 and length(notes.()) >= 4 end)
    survivors = for {key, pid} <- Lab.alive(nodes), do: {key, node(pid)}
    later = notes.() -- [{:child, node(first), false}]
    assert Enum.uniq(for {_, _, answer} <- later, do: answer) == [true]
    assert Enum.sort(Enum.uniq(for {key, _, _} <- later, do: key)) == [:child, :named, :unnamed]
    assert Enum.filter(later, fn {key, node, _} -> {key, node} in survivors end) == []
  end

  @tag :extended
  test "a state waits for a winner that is down, and holds no slot meanwhile" do
    %{nodes: [a, b] = nodes} = Lab.cluster(2, default: [quarantine_ms: 200])
    Enum.each(nodes, &Lab.record_logs(&1, Lab.book(&1)))
    book = Lab.book(a)

    Lab.register(a, [1], @worker,
      answer: {:after, 500},
      restart: :permanent,
      in_init: {Neighbours, :needs_row, [book]}
    )

    :ok = Test.partition([a], [b])
    copies = for node <- nodes, do: Lab.once([node], [1])[1]
    for node <- nodes, do: assert(Lab.tally(node, [1], {:add, node}) == %{ok: 1})
    Enum.each(nodes, &Lab.set(&1, :rows_deleted, true))
    :ok = Test.heal()

    Lab.await(fn -> Enum.any?(copies, &Test.call(node(&1), :holt_gate, :is_closed, [&1])) end)

    {[loser], [winner]} =
      Enum.split_with(copies, &Test.call(node(&1), :holt_gate, :is_closed, [&1]))

    Test.call(node(winner), Process, :exit, [winner, :kill])
    Lab.await(fn -> Lab.alive(nodes) == [] end)
    :ok = :holt_ct_rest.check_clusters()
    assert :holt_ct_rest.take_findings() == []

    Enum.each(nodes, &Lab.set(&1, :rows_deleted, false))
    Lab.await(fn -> Lab.tally(a, [1], :ops) == %{%{node(loser) => 1} => 1} end)
  end

  defp link(node, key, pid),
    do: true = Test.call(node, Holt, :call, [key, {:apply, Process, :link, [pid]}])

  defp await_calls(node, count),
    do: Lab.await(fn -> Test.call(node, :ets, :info, [:holt_gate_callers, :size]) == count end)

  defp resume(book) do
    arguments = for {:paused, pid} <- Lab.notes(book), do: [pid, :go]
    Lab.all(node(book), {:erlang, :send}, arguments)
  end
end
