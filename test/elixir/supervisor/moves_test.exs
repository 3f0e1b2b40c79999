# SPDX-License-Identifier: Apache-2.0
defmodule Holt.MovesTest do
  @moduledoc "Moves of workers that are many, slow, large, busy or unaware, on real nodes."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 240_000

  {:module, _, slow_beam, _} =
    defmodule Slow do
      @moduledoc "A server that takes `ms` to crash on the handoff request, or to ignore it."
      use GenServer

      def crash(options), do: Lab.Worker.start_link(__MODULE__, [then: :crash] ++ options)
      def ignore(options), do: Lab.Worker.start_link(__MODULE__, [then: :ignore] ++ options)

      @impl true
      defdelegate init(options), to: Lab.Worker

      @impl true
      def handle_call({:holt, :begin_handoff}, _from, %{options: options} = state) do
        send(options[:book], {:asked, options[:then]})
        Process.sleep(options[:ms])
        if options[:then] == :crash, do: exit(:unexpected), else: {:noreply, state}
      end
    end

  @slow_beam slow_beam

  @tag :extended
  test "the share of many names moves to a new node while calls are answered" do
    %{nodes: [a, b]} = cluster = Lab.cluster(2)
    keys = Enum.to_list(1..6000)
    Lab.register(a, keys)
    client = Lab.client(a, Enum.take(keys, 100), {Lab, :call, [:holt_default]})
    nodes = Lab.ready([a, b, Test.add_node(cluster)])
    Lab.balanced(a)
    assert_applied_once(a, Lab.results(client))
    Lab.once(nodes, keys)
  end

  @tag :extended
  test "each of many winners gets the state of its loser, with few extra processes" do
    %{nodes: [a, b, c] = nodes} = Lab.cluster(3)
    keys = Enum.to_list(1..6000)
    Lab.register(a, keys)
    Lab.once(nodes, keys)
    :ok = Test.partition([a, b], [c])

    for {side, op} <- [{[a, b], :majority}, {[c], :minority}] do
      Lab.once(side, keys)
      assert Lab.tally(hd(side), keys, {:add, op}) == %{ok: 6000}
    end

    count = fn -> Test.call(c, :erlang, :system_info, [:process_count]) end
    most = count.() + 5000
    :ok = Test.heal()
    Lab.await(fn -> assert(count.() < most) && length(Lab.alive(nodes)) == 6000 end)
    merged = %{%{majority: 1, minority: 1} => 6000}
    Lab.await(fn -> with ^merged <- Lab.tally(a, keys, :ops), do: true end)
  end

  @tag :extended
  test "workers stop no faster than a local supervisor starts them, also in a failover" do
    %{nodes: [a]} = cluster = Lab.cluster(1)
    keys = Enum.to_list(1..120)
    Lab.register(a, keys, {Lab.Worker, :start_local})
    b = Test.add_node(cluster, connect: false)
    Lab.set(b, :init_ms, 200)
    true = Test.call(b, Node, :connect, [a])

    Lab.await(fn ->
      assert length(Test.call(a, Holt, :registered, [])) > 105
      length(Lab.alive([b])) > 25
    end)

    :ok = Test.kill(a)

    Lab.await(fn ->
      local = Test.call(b, Process, :whereis, [Lab.Local])
      assert {_, queued} = Test.call(b, Process, :info, [local, :message_queue_len])
      assert queued < 10
      length(Lab.alive([b])) > 45
    end)

    Lab.set(b, :init_ms, 0)
    Lab.once([b], keys)
  end

  test "a start that outlasts start_ms under a local supervisor leaves no process" do
    %{nodes: [a]} = Lab.cluster(1, default: [start_ms: 200])
    book = Lab.book(a)
    options = [key: 1, init_ms: 1000, in_init: {:erlang, :send, [book, :started]}]
    start = [1, Lab.Worker, :start_local, [options]]
    assert Test.call(a, Holt, :register_name, start) == {:error, :start_timeout}
    Lab.await(fn -> Lab.notes(book) == [:started] and Lab.alive([a]) == [] end)
  end

  @tag :extended
  test "large states go to their target only, and a state over the limit is logged" do
    options = [handoff_bytes_max: 8_000_000, distribution: :local, redistribution: :passive]
    %{nodes: [a, b, c]} = Lab.cluster(3, default: options)
    book = Lab.book(a)
    Lab.record_logs(c, book)
    keys = Enum.to_list(1..40)
    Lab.register(c, keys, {Lab.Worker, :start_link}, bytes: 3_000_000)
    Lab.register(c, [:huge], {Lab.Worker, :start_link}, bytes: 9_000_000)
    Lab.tally(a, keys, {:add, :before})
    before = Test.call(c, Lab, :sent_bytes, [])
    {:ok, _} = Test.call(a, Holt, :move, [1, b])
    assert (Test.call(c, Lab, :sent_bytes, []) - before) in 3_000_000..3_300_000
    assert {:error, {:too_large, _, 8_000_000}} = Test.call(a, Holt, :move, [:huge, b])
    :ok = Test.shutdown(c)
    assert Lab.tally(a, keys, :ops) == %{%{before: 1} => 40}
    assert Lab.logs(book, ~r/huge stops without handing over its state.*too_large/) == [c]
  end

  @tag :extended
  test "no call fails in a deploy without handoff, also if its reply is deferred" do
    %{nodes: [a | old] = nodes} = Lab.cluster(3, children: [Lab.Own.child_spec([])])
    Lab.ready(nodes, [Lab.Own])
    Lab.all(a, {Lab.Own, :register_name}, for(k <- 1..30, do: [k, Lab.Worker, :start_link, [[]]]))
    requests = for key <- 1..30, how <- [:sleep, :defer], do: {key, {how, 50}}

    clients =
      for {key, request} <- requests, do: Lab.client(a, [key], {Lab, :call, [Lab.Own, request]})

    for node <- old, do: :ok = Test.shutdown(node)
    assert Enum.uniq(for c <- clients, {_, _, result} <- Lab.results(c), do: result) == [:ok]
  end

  @tag :extended
  test "casts arrive once in a deploy, and before a later call of their sender" do
    %{nodes: [a | old]} = cluster = Lab.cluster(3)
    keys = Enum.to_list(1..200)
    Lab.register(a, keys)
    client = Lab.client(a, keys, {Lab, :cast, [:holt_default]})
    ordered = Lab.client(a, keys, {Lab, :cast_and_read, []})

    Enum.reduce(old, cluster.nodes, fn node, nodes ->
      nodes = Lab.ready(nodes ++ [Test.add_node(cluster)])
      Test.shutdown(node) && nodes -- [node]
    end)

    assert_applied_once(a, Lab.results(client) ++ Lab.results(ordered))
  end

  test "a worker that hands over late, or stops with its answer, is moved with its state" do
    %{nodes: [a]} = cluster = Lab.cluster(1, default: [handoff_ms: 400])
    answers = [nil, :and_stop, {:after, 900}, {:deferred, 900}]
    keys = for answer <- answers, n <- 1..12, do: {answer, n}

    for {answer, _} = key <- keys,
        do: Lab.register(a, [key], {Lab.Worker, :start_link}, answer: answer)

    Lab.tally(a, keys, {:add, :before})
    for n <- 1..12, do: Test.call(a, Holt, :cast, [{nil, n}, {:sleep, 2500}])
    nodes = Lab.ready([a, Test.add_node(cluster)])
    Lab.balanced(a)
    Lab.once(nodes, keys)
    assert Lab.tally(a, keys, {:add, :after}) == %{ok: 48}
    assert Lab.tally(a, keys, :ops) == %{%{before: 1, after: 1} => 48}
  end

  @tag :extended
  test "all workers move although the first one that is asked answers late" do
    %{nodes: [a]} = cluster = Lab.cluster(1, default: [handoff_ms: 200])
    keys = Enum.to_list(1..40)
    Lab.register(a, keys, {Lab.Worker, :start_link}, answer: {:deferred, 900})
    Lab.tally(a, keys, {:add, :before})
    nodes = Lab.ready([a, Test.add_node(cluster)])
    Lab.balanced(a)
    Lab.once(nodes, keys)
    assert Lab.tally(a, keys, :ops) == %{%{before: 1} => 40}
  end

  @tag :extended
  test "unaware processes stay on a join, at most one suffers, and one line names the fix" do
    %{nodes: [a]} = cluster = Lab.cluster(1, default: [handoff_ms: 300])
    book = Lab.book(a)
    Lab.record_logs(a, book)
    starts = [agent: Lab.Plain, task: Lab.Plain, supervisor: Lab.Plain]
    starts = starts ++ [start_link: Lab.Unaware, start_link: Lab.DeafMachine]
    keys = fn start -> for n <- 1..30, do: {start, n} end
    before = for {f, m} <- starts, one <- Lab.register(a, keys.({m, f}), {m, f}), into: %{}, do: one
    free = Lab.register(a, keys.(:free), {Lab.Plain, :agent}, handoff: false)
    nodes = Lab.ready([a, Test.add_node(cluster)])
    await_unaware(book, [Lab.DeafMachine, Lab.Unaware])

    Lab.await(fn ->
      {:ok, plan} = Test.call(a, Holt, :rebalance, [:plan])
      not Enum.any?(plan, &match?({{:free, _}, _, _}, &1))
    end)

    now = Lab.once(nodes, Map.keys(before) ++ Map.keys(free))

    assert for({{start, _} = key, pid} <- before, now[key] != pid, do: start) == [
             {Lab.Unaware, :start_link}
           ]

    assert Lab.logs(book, "terminating") == [a]
  end

  test "one unaware process is asked on a join, also if it is slow to crash or to ignore that" do
    {a, b, book} = with_slow_module(handoff_ms: 200)
    keys = for f <- [:crash, :ignore], n <- 1..30, do: {f, n}
    for {f, _} = key <- keys, do: Lab.register(a, [key], {Slow, f}, book: book, ms: 800)
    true = Test.call(b, Node, :connect, [a])
    await_unaware(book, [Slow, Slow])
    Lab.once([a, b], keys)
    assert Enum.sort(for {:asked, f} <- Lab.notes(book), do: f) == [:crash, :ignore]
  end

  @tag :extended
  test "a drain does not wait for the first process that was asked, if that hangs" do
    {a, b, book} = with_slow_module(handoff_ms: 200)
    options = [book: book, ms: :infinity, shutdown: :infinity]
    Lab.register(a, Enum.to_list(1..30), {Slow, :ignore}, options)
    true = Test.call(b, Node, :connect, [a])
    asked = fn -> Enum.count(Lab.notes(book), &(&1 == {:asked, :ignore})) end
    Lab.await(fn -> asked.() > 0 end)
    Test.call(a, :erlang, :spawn, [Holt, :drain, []])
    Lab.await(fn -> asked.() == 30 || asked.() end)
    :ok = Test.kill(a)
  end

  test "a worker that speaks another vocabulary is logged with the remedy" do
    own = [Lab.Own.child_spec(handoff: true, distribution: :local)]
    [a, b] = nodes = Lab.Shared.start(children: own)
    Lab.ready(nodes, [Lab.Own])
    book = Lab.book(b)
    Lab.record_logs(a, book)
    {:ok, _} = Test.call(a, Lab.Own, :register_name, [1, Lab.Worker, :start_link, [[]]])
    {:ok, _} = Test.call(a, Lab.Own, :move, [1, b])
    assert Lab.logs(book, ~r/supervisor (Lab|'Elixir.Lab).Own'?: .*set handoff_tag/) == [a]
  end

  @tag :extended
  test "a job that finishes while its node stops runs once, and cleanup gets its shutdown time" do
    %{nodes: [a, b]} = Lab.cluster(2)
    book = Lab.book(a)
    saved = [shutdown: 20_000, terminate_ms: 1600, in_terminate: {:erlang, :send, [book, :saved]}]
    slow = Lab.register(a, Enum.map(1..20, &{:slow, &1}), {Lab.Worker, :start_link}, saved)
    first = System.os_time(:millisecond) + 300
    jobs = for k <- 1..100, do: [k, Task, :start_link, [Lab.Plain, :job, [k, book, first + 20 * k]]]
    Lab.all(a, {Holt, :register_name}, jobs)
    :ok = Test.shutdown(b)
    Lab.once([a], Map.keys(slow))
    {saves, done} = Enum.split_with(Lab.notes(book), &(&1 == :saved))
    assert length(saves) == Enum.count(slow, fn {_, pid} -> node(pid) == b end)
    assert Enum.sort(done) == for(k <- 1..100, do: {:done, k})
  end

  @tag :extended
  test "a child's groups cost the same for each join, and follow it in a move and a failover" do
    %{nodes: [a, b, c]} = Lab.cluster(3, default: [distribution: :local, redistribution: :passive])
    %{feed: pid} = Lab.register(a, [:feed])

    [first, _, last] =
      for part <- Enum.chunk_every(1..1500, 500) do
        before = Lab.metric(a, :bytes_sent)
        for n <- part, do: :ok = Test.call(a, Holt, :join, [n, pid])
        Lab.metric(a, :bytes_sent) - before
      end

    assert last < 2 * first
    for n <- [1, 700], do: :ok = Test.call(a, Holt, :leave, [n, pid])
    groups = fn -> Enum.flat_map(Lab.all(c, {Holt, :members}, Enum.map(1..1500, &[&1])), & &1) end
    {:ok, moved} = Test.call(c, Holt, :move, [:feed, b])
    assert Enum.frequencies(groups.()) == %{moved => 1498}
    :ok = Test.kill(b)
    %{feed: next} = Lab.once([a, c], [:feed])
    Lab.await(fn -> Enum.frequencies(groups.()) == %{next => 1498} end)
    :ok = Test.call(c, Holt, :unregister_name, [:feed, [stop: true]])
    Lab.await(fn -> Test.call(c, Holt.Crdt, :count, [:"holt_default.meta"]) == 0 end)
  end

  @tag :extended
  test "a deferred reply that needs another call to its worker does not block a stop" do
    %{nodes: [a, b]} = Lab.cluster(2)
    keys = Enum.to_list(1..12)
    Lab.register(a, keys)
    clients = for key <- keys, do: Lab.client(a, [key], {Lab, :call_by_task, []})
    :ok = Test.shutdown(b)

    assert Enum.uniq(for client <- clients, {_, _, reply} <- Lab.results(client), do: reply) == [
             :ok
           ]
  end

  test "a node that stops passes on its casts, and emits its last events" do
    %{nodes: [a, b]} = Lab.cluster(2, args: [~c"-kernel", ~c"logger_level", ~c"critical"])
    book = Lab.book(a)
    Enum.each([a, b], &Lab.set(&1, :database, true))
    options = [restart: :permanent, in_init: {Lab, :needs, [:database, Lab.book(a)]}]
    %{down: pid} = Lab.register(a, [:down], {Lab.Worker, :start_link}, options)
    Lab.register(a, Enum.to_list(1..60))
    Enum.each([a, b], &Lab.set(&1, :database, false))
    Test.call(a, Process, :exit, [pid, :kill])
    Lab.await(fn -> Test.call(b, Holt, :whereis_name, [:down]) == :undefined end)
    for op <- 1..20, do: Test.call(b, Holt, :cast, [:down, {:add, op}])
    Lab.set(b, :handler_ms, 5)
    Lab.record_events(b, book)
    leaving = length(Lab.alive([b]))
    :ok = Test.shutdown(b)
    assert Enum.count(Lab.notes(book), &(elem(&1, 0) == [:child, :move, :stop])) == leaving
    Lab.set(a, :database, true)

    ops = Map.new(1..20, &{&1, 1})
    Lab.await(fn -> Test.call(a, Holt, :call, [:down, :ops, 60_000]) == ops end)
  end

  @tag :extended
  test "no call waits for a silent node, and requests to a suspect one reach the successor" do
    %{nodes: [a, b]} = Lab.cluster(2, env: [holt: [silence_ms: 6000]])
    pids = Lab.register(a, Enum.to_list(1..40), {Lab.Worker, :start_link}, restart: :permanent)
    keys = for {key, pid} <- pids, node(pid) == b, do: key
    :ok = Test.freeze(b)
    early = Task.async(fn -> Lab.tally(a, keys, {:add, :early}) end)
    Lab.await(fn -> Test.call(a, :holt_heartbeat, :state, [b]) == :suspect end)
    Lab.all(a, {Holt, :cast}, for(key <- keys, do: [key, {:add, :cast}]))
    assert Lab.tally(a, keys, {:add, :call}) == %{ok: length(keys)}
    assert Task.await(early, 20_000) == %{{:exit, {:nodedown, b}} => length(keys)}
    Lab.await(fn -> Lab.tally(a, keys, :ops) == %{%{cast: 1, call: 1} => length(keys)} end)
  end

  @tag :extended
  test "terminate_child by pid reaches a child whose node is stopping or frozen" do
    options = [children: Lab.tree(), env: [holt: [silence_ms: 3000]]]
    [a, stopping, frozen] = Lab.ready(Lab.cluster(3, options).nodes, Lab.instances())
    spec = &%{id: &1, start: {Lab.Worker, :start_link, [[key: &1, terminate_ms: &2]]}}
    start = &Test.call(a, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, spec.(&1, &2)])
    pids = for key <- 1..60, do: elem(start.(key, 2000), 1)
    on = fn node -> for pid <- pids, node(pid) == node, do: [Lab.Dynamic, pid] end
    stop = &Enum.uniq(Lab.all(a, {Holt.DynamicSupervisor, :terminate_child}, on.(&1)))
    :ok = Test.call(stopping, :init, :stop, [])
    weights = fn -> Test.call(a, Holt.Cluster, :attributes, [Lab.Dynamic]) end
    Lab.await(fn -> weights.()[{Lab.Dynamic, stopping}].weight == 0 end)
    assert stop.(stopping) == [:ok]
    :ok = Test.freeze(frozen)
    search = {:holt_pid_index, :build, 2}
    1 = Test.call(a, :erlang, :trace_pattern, [search, true, [:local, :call_count]])
    assert stop.(frozen) == [:ok]
    assert Test.call(a, :erlang, :trace_info, [search, :call_count]) == {:call_count, 1}
    counts = Test.call(a, Holt.DynamicSupervisor, :count_children, [Lab.Dynamic])
    assert counts.specs == length(on.(a))
  end

  test "terminate_child and call by pid follow a child that has just moved" do
    [a | _] = nodes = Lab.Shared.start(children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    on_a = &Test.call(a, Holt.DynamicSupervisor, &1, [Lab.Dynamic | &2])
    {:ok, pid} = on_a.(:start_child, [{Lab.Worker, []}])
    {:ok, _} = on_a.(:move, [pid | nodes -- [node(pid)]])
    assert on_a.(:call, [pid, :ops]) == %{}
    assert on_a.(:terminate_child, [pid]) == :ok
    assert Lab.alive(nodes) == []
    assert on_a.(:terminate_child, [pid]) == {:error, :not_found}
  end

  @tag :extended
  test "a slow first start on a node that stops runs elsewhere, and does not hold up the stop" do
    children = [Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic)]
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: children)
    Lab.ready(nodes, [Lab.Dynamic])
    Lab.set(b, :init_ms, :infinity)
    starts = for key <- 1..20, do: [Lab.Dynamic, {Lab.Worker, [key: key]}]
    task = Task.async(Lab, :all, [a, {Holt.DynamicSupervisor, :start_child}, starts])
    Lab.await(fn -> length(Lab.alive(nodes)) == 20 end)
    assert Lab.alive([b]) != []
    :ok = Task.await(Task.async(Test, :shutdown, [b]), 25_000)
    assert for({:ok, pid} <- Task.await(task, 60_000), do: node(pid)) == List.duplicate(a, 20)
  end

  @tag :extended
  test "an interrupted start of a supervisor runs elsewhere after its processes have exited" do
    quiet = [~c"-kernel", ~c"logger_level", ~c"critical"]
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: Lab.tree(), args: quiet)
    Lab.ready(nodes, Lab.instances())
    Lab.set(b, :init_ms, 4000)
    spec = &%{id: &1, type: :supervisor, start: {Lab.Worker, :start_pair, [&1]}}
    starts = for key <- 1..20, do: [Lab.Dynamic, spec.(key)]
    task = Task.async(Lab, :all, [a, {Holt.DynamicSupervisor, :start_child}, starts])
    Lab.await(fn -> Lab.alive([b]) != [] end)
    :ok = Task.await(Task.async(Test, :shutdown, [b]), 25_000)
    assert for({:ok, pid} <- Task.await(task, 60_000), do: node(pid)) == List.duplicate(a, 20)
  end

  test "start_child returns the successor of a child that is moving" do
    [a | _] = nodes = Lab.Shared.start(children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    spec = %{id: 1, start: {Lab.Worker, :start_after, [2000, []]}}
    on_a = &Test.call(a, Holt.Supervisor, &1, [Lab.Unique | &2])
    {:ok, pid} = on_a.(:start_child, [spec])
    move = Task.async(fn -> on_a.(:move, [1 | nodes -- [node(pid)]]) end)
    Lab.await(fn -> match?([{1, :restarting, _, _}], on_a.(:which_children, [])) end)
    assert {:error, {:already_started, successor}} = on_a.(:start_child, [spec])
    assert Task.await(move, 60_000) == {:ok, successor}
  end

  test "calls to the processes below a child do not fail in a stop, nor do calls between them" do
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    keys = Enum.to_list(1..30)
    spec = &%{id: &1, type: :supervisor, start: {Lab.Worker, :start_pair, [&1]}}
    Lab.all(a, {Holt.DynamicSupervisor, :start_child}, for(k <- keys, do: [Lab.Dynamic, spec.(k)]))
    clients = for key <- keys, do: Lab.client(a, [key], {Lab, :call_pair, [31 - key]})
    :ok = Test.shutdown(b)
    assert Enum.uniq(for c <- clients, {_, _, result} <- Lab.results(c), do: result) == [:ok]
  end

  test "a call from terminate/2 to a sibling that has stopped does not wait for its successor" do
    [a | _] = nodes = Lab.Shared.start(children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    book = Lab.book(a)
    back = [in_terminate: {Lab, :note, [book, Lab, :call_role, [:front, 1, :ops]]}]
    spec = %{id: 1, type: :supervisor, start: {Lab.Worker, :start_pair, [1, [back: back]]}}
    on_a = &Test.call(a, Holt.DynamicSupervisor, &1, [Lab.Dynamic | &2])
    {:ok, pid} = on_a.(:start_child, [spec])
    {:ok, _} = on_a.(:move, [pid | nodes -- [node(pid)]])
    assert Lab.notes(book) == [result: {:exit, :noproc}]
  end

  test "terminate_child stops a process that a lookup has found during its init" do
    [a, b] = nodes = Lab.Shared.start(children: Lab.tree())
    Lab.ready(nodes, Lab.instances())
    name = {:via, Holt.Registry, {Lab.Names, 1}}
    on_a = &Test.call(a, Holt.DynamicSupervisor, &1, [Lab.Dynamic | &2])
    start = fn -> on_a.(:start_child, [{Lab.Worker, [name: name]}]) end

    terminate_new = fn old ->
      Lab.await(fn -> Test.call(a, GenServer, :whereis, [name]) not in [nil, old] end)
      pid = Test.call(a, GenServer, :whereis, [name])
      [other] = nodes -- [node(pid)]
      assert Test.call(other, Holt.DynamicSupervisor, :terminate_child, [Lab.Dynamic, pid]) == :ok
      Lab.await(fn -> Lab.alive(nodes) == [] and on_a.(:which_children, []) == [] end)
    end

    {:ok, first} = start.()
    Enum.each([a, b], &Lab.set(&1, :init_ms, :infinity))
    Test.call(a, Process, :exit, [first, :kill])
    terminate_new.(first)
    second = Task.async(start)
    terminate_new.(nil)
    assert Task.await(second, 60_000) == {:error, :killed}
  end

  @tag :extended
  test "a stop takes thousands of workers with a slow terminate/2 side by side" do
    %{nodes: [a, b]} = Lab.cluster(2, default: [distribution: :local, redistribution: :passive])
    options = [shutdown: 60_000, in_terminate: {Process, :sleep, [:infinity]}]
    Lab.register(b, [0])
    {:ok, _} = Test.call(b, Holt, :move, [0, a])
    Lab.register(b, Enum.to_list(1..3000), {Lab.Worker, :start_link}, options)
    Test.call(b, :erlang, :spawn, [Holt, :drain, []])
    sleeping = for {_, pid} <- Lab.alive([b]), do: [pid, :current_function]
    asleep = [current_function: {Process, :sleep, 1}]
    Lab.await(fn -> Enum.uniq(Lab.all(b, {Process, :info}, sleeping)) == asleep end, 40_000)
    :ok = Test.kill(b)
  end

  @tag :extended
  test "a child starts another one while its node stops" do
    children = [Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic)]
    %{nodes: [a | _] = nodes} = Lab.cluster(2, children: children)
    Lab.ready(nodes, [Lab.Dynamic])
    start = {Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, {Lab.Worker, [key: :second]}]}
    first = {Lab.Worker, [key: :first, in_terminate: start]}
    {:ok, pid} = Test.call(a, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, first])
    :ok = Test.shutdown(node(pid))
    keys = fn -> Enum.sort(Keyword.keys(Lab.alive(nodes -- [node(pid)]))) end
    Lab.await(fn -> keys.() == [:first, :second] end)
  end

  @tag :extended
  test "on the last member, a call from terminate/2 does not wait for a successor" do
    %{nodes: [a]} = Lab.cluster(1, children: [Lab.Own.child_spec([])])
    book = Lab.book(a)

    for {key, other} <- [one: :two, two: :one] do
      call = {Lab, :note, [book, Lab.Own, :call, [other, :ops, 60_000]]}
      start = [key, Lab.Worker, :start_link, [[terminate_ms: 300, in_terminate: call]]]
      {:ok, _} = Test.call(a, Lab.Own, :register_name, start)
    end

    :ok = Test.call(a, Holt.Names, :stop, [Lab.Own])
    assert Lab.notes(book) == [result: {:exit, :noproc}, result: {:exit, :noproc}]
  end

  test "a process on a frozen node joins a group, and its successor is in it" do
    %{nodes: [a, b]} = Lab.cluster(2, env: [holt: [silence_ms: 3000]])
    pids = Lab.register(a, Enum.to_list(1..20))
    {key, pid} = Enum.find(pids, fn {_, pid} -> node(pid) == b end)
    :ok = Test.freeze(b)
    assert Test.call(a, Holt, :join, [:group, pid]) == :ok
    successor = Lab.once([a], Map.keys(pids))[key]
    Lab.await(fn -> Test.call(a, Holt, :members, [:group]) == [successor] end)
  end

  test "the event of a move that is called off has the reason" do
    options = [handoff_bytes_max: 100, distribution: :local, redistribution: :passive]
    [a, b] = Lab.Shared.start(default: options)
    Lab.register(a, [1], {Lab.Worker, :start_link}, bytes: 999)
    Lab.record_events(a, book = Lab.book(a))
    assert {:error, {:too_large, _, 100} = reason} = Test.call(a, Holt, :move, [1, b])
    Lab.await(fn -> List.keymember?(Lab.notes(book), [:child, :move, :exception], 0) end)

    assert {_, _, %{reason: ^reason}} =
             List.keyfind(Lab.notes(book), [:child, :move, :exception], 0)
  end

  @tag :extended
  test "a crash report does not show a generated id" do
    %{nodes: [a]} = Lab.cluster(1, children: [Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic)])
    Lab.record_logs(a, book = Lab.book(a))
    {:ok, pid} = Test.call(a, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, {Lab.Worker, []}])
    Test.call(a, Process, :exit, [pid, :kill])
    Lab.await(fn -> Lab.logs(book, "child_terminated") == [a] end)
    assert Lab.logs(book, "id=undefined") == [a]
  end

  test "a state that the successor cannot read counts as lost" do
    [a | _] = nodes = Lab.Shared.start()
    %{1 => pid} = Lab.register(a, [1])
    [target] = nodes -- [node(pid)]
    Lab.record_logs(target, book = Lab.book(a))
    Lab.tally(a, [1], {:add, :unreadable})
    Test.call(a, Holt, :move, [1, target])
    Lab.await(fn -> Lab.logs(book, "crashed on the state") == [target] end)
    assert Lab.metric(target, :child_states_lost) == 1
  end

  @tag :extended
  test "telemetry and metrics follow a child through its life" do
    options = [distribution: {:static_quorum, 2}, redistribution: :passive, max_restarts: 0]
    %{nodes: [a | _] = nodes} = Lab.cluster(3, default: options)
    %{1 => pid} = Lab.register(a, [1], {Lab.Worker, :start_link}, restart: :permanent, bytes: 999)
    [b, c] = nodes -- [home = node(pid)]
    book = Lab.book(home)
    Lab.record_events(home, book)
    Test.call(home, Process, :exit, [pid, :kill])
    seen = &Lab.await(fn -> List.keymember?(Lab.notes(book), &1, 0) end)
    seen.([:child, :quarantine])
    {:ok, _} = Test.call(home, Holt.Supervisor, :restart_child, [:holt_default, 1])
    {:ok, _} = Test.call(home, Holt, :move, [1, b])
    :ok = Test.call(c, Holt, :drain, [])
    :ok = Test.kill(b)
    Lab.once([home, c], [1])
    :ok = Test.call(home, Holt, :unregister_name, [1, [stop: true]])
    :ok = Test.kill(c)
    Enum.each([[:quorum, :lost], [:supervisor, :queue]], seen)
    events = for {[:child | event], measured, %{id: 1}} <- Lab.notes(book), do: {event, measured}
    started = [[:start, :start], [:start, :stop]]
    moved = [[:move, :start], [:move, :stop], [:failover]]

    assert Enum.map(events, &elem(&1, 0)) ==
             [[:crash], [:quarantine]] ++ started ++ moved ++ started ++ [[:stop]]

    assert {_, %{state_bytes: bytes, duration: duration}} = List.keyfind(events, [:move, :stop], 0)
    assert bytes > 999 and duration > 0
    metrics = ~w(child_starts child_crashes child_moves child_failovers child_stops has_quorum)a
    assert Enum.map(metrics, &Lab.metric(home, &1)) == [3, 1, 1, 1, 1, 0]
  end

  test "a third member starts with the state if the target of a move is lost" do
    %{nodes: [a, b, c]} = Lab.cluster(3, default: [distribution: :local, redistribution: :passive])
    Lab.register(a, [1], {Lab.Worker, :start_link}, restart: :permanent)
    Lab.tally(a, [1], {:add, :before})
    Lab.set(b, :init_ms, :infinity)
    Test.call(a, :erlang, :spawn, [Holt, :move, [1, b]])
    Lab.await(fn -> Lab.alive([b]) != [] end)

    Test.call(a, :erlang, :spawn, [Holt, :drain, []])
    supervisor = Test.call(c, :holt_names, :supervisor, [:holt_default])
    weights = fn -> Test.call(c, Holt.Cluster, :attributes, [supervisor]) end
    Lab.await(fn -> weights.()[{supervisor, a}].weight == 0 end)
    :ok = Test.kill(b)

    assert node(Lab.once([a, c], [1])[1]) == c
    assert Lab.tally(c, [1], :ops) == %{%{before: 1} => 1}
    assert Lab.metric(c, :child_states_lost) == 0
  end

  # Returns a node whose logs go to the book, and one that is not connected yet.
  defp with_slow_module(options) do
    %{nodes: [a]} = cluster = Lab.cluster(1, default: options)
    b = Test.add_node(cluster, connect: false)

    for node <- [a, b],
        do: {:module, _} = Test.call(node, :code, :load_binary, [Slow, ~c"slow", @slow_beam])

    Lab.record_logs(a, book = Lab.book(a))
    {a, b, book}
  end

  # Waits for one warning about each of these callback modules. A failure shows the whole log.
  defp await_unaware(book, modules) do
    Lab.await(fn ->
      lines = for {:log, _, text} <- Lab.notes(book), do: text
      pattern = ~r/a '?([\w.]+)'? process .* does not handle begin_handoff/
      found = for line <- lines, [_, name] <- [Regex.run(pattern, line)], do: Module.concat([name])
      Enum.sort(found) == modules || [found: found, log: lines]
    end)
  end

  defp assert_applied_once(node, results) do
    assert Enum.uniq(for {_, _, result} <- results, do: result) == [:ok]
    expected = Enum.group_by(results, &elem(&1, 0), &{elem(&1, 1), 1})
    keys = Map.keys(expected)
    states = Lab.all(node, {Holt, :call}, for(key <- keys, do: [key, :ops]))
    assert for({key, ops} <- Enum.zip(keys, states), ops != Map.new(expected[key]), do: key) == []
  end
end
