# SPDX-License-Identifier: Apache-2.0
defmodule Holt.UnusedDefaultTest do
  @moduledoc "The default instance before its first use, and in it. `Lab.ready/2` would be a use."
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Connections

  @moduletag timeout: 180_000

  @parts [:holt_default, :"holt_default.groups", :"holt_default.processes"]
  @agent [Agent, :start_link, [Map, :new, []]]
  @previous :holt_ct_release.previous()
  @old :holt_ct_release.args(@previous)

  test "nodes are ready without greeting, and first calls at once start each name once" do
    cluster = cluster(2)
    [a, b, c] = nodes = cluster.nodes ++ [Test.add_node(cluster)]
    assert_quiet(nodes)

    # These need no default instance.
    pid = Test.call(a, Connections, :idle, [])
    :ok = Test.call(a, Holt, :cast, [pid, :hello])
    :ok = Test.call(a, Holt, :cast, [{:via, Holt.Registry, {Lab.Names, :nobody}}, :hello])
    %{problems: []} = Test.call(a, Holt.Cluster, :status, [])
    assert_quiet(nodes)

    starts = for key <- 1..30, do: [key | @agent]
    register = &Task.async(Lab, :all, [&1, {Holt, :register_name}, starts])
    results = Task.await_many([register.(a), register.(b)], 60_000)

    pids =
      for pair <- Enum.zip_with(results, &Enum.sort/1) do
        assert [{:error, {:already_registered, pid}}, {:ok, pid}] = pair
        pid
      end

    assert Enum.sort(Enum.uniq(Enum.map(pids, &node/1))) == Enum.sort(nodes)

    # This node has made no call.
    :ok = Test.shutdown(c)
    for key <- 1..30, do: assert(Test.call(a, Holt, :call, [key, get(), 60_000]) == %{})
  end

  test "the first read of a node that starts holt late sees the names and groups" do
    [a, b] = cluster(2).nodes
    pid = Test.call(a, Connections, :idle, [])
    :yes = Test.call(a, Holt, :register_name, [:cart, pid])
    :ok = Test.call(a, Holt, :join, [:carts, pid])

    # The announcement of that use is late.
    :ok = Test.call(a, :sys, :suspend, [:holt_dormancy])
    assert at_start(b, Holt, :whereis_name, [:cart]) == pid
    assert at_start(b, Holt, :members, [:carts]) == [pid]
    assert length(at_start(b, Holt.Cluster, :members, [:holt_default])) == 2
  end

  @tag :extended
  test "each kind of first use meets all members" do
    [a | others] = nodes = cluster(3, children: []).nodes
    pid = Test.call(a, Connections, :idle, [])
    via = {:via, Holt, :cart}
    spec = %{id: :cart, start: List.to_tuple(@agent)}

    for {m, f, arguments} <- [
          {GenServer, :whereis, [via]},
          {Holt, :cast, [:cart, :hello]},
          {Holt, :publish, [:carts, :hello]},
          {Holt, :whereis_or_register_name, [:cart | @agent]},
          {Holt, :call, [via, get(), [start: {:holt_default, spec}]]},
          {Holt.Supervisor, :start_child, [:holt_default, spec]},
          {Holt.Supervisor, :find_or_start, [:holt_default, spec]},
          {Holt.Supervisor, :list_children, [:holt_default]},
          {:holt_registry, :register, [:holt_default, :cart, nil, [pid: pid]]},
          {Holt.Group, :join, [:"holt_default.groups", :carts, pid]},
          {Holt.Cluster, :attributes, [:holt_default]},
          {Holt.Cluster, :await_ready, [:holt_default, [settle: 0]]}
        ] do
      for node <- nodes, do: :ok = Test.call(node, Application, :stop, [:holt])
      for node <- nodes, do: :ok = Test.call(node, Application, :start, [:holt])
      assert_quiet(nodes)
      Test.call(a, m, f, arguments)
      assert {f, peers(a)} == {f, Enum.sort(others)}
    end
  end

  @tag :extended
  test "subscribers and metadata on a node that has made no call" do
    [a, b] = cluster(2).nodes
    names = subscriber(b, ":holt_registry.subscribe(:holt_default, :all)")
    groups = subscriber(b, ~s[Holt.Group.monitor(:"holt_default.groups", :carts)])
    pid = Test.call(a, Connections, :idle, [])
    :yes = Test.call(a, Holt, :register_name, [:cart, pid])
    :ok = Test.call(a, Holt, :join, [:carts, pid])
    for book <- [names, groups], do: Lab.await(fn -> inspect(Lab.notes(book)) =~ inspect(pid) end)

    [a, b, c] = cluster(3).nodes
    :ok = Test.call(c, Holt.Registry, :put_meta, [:holt_default, :mode, :fast])
    Lab.await(fn -> Test.call(b, Holt.Registry, :meta, [:holt_default, :mode]) == {:ok, :fast} end)
    Lab.await(fn -> peers(b) == Enum.sort([a, c]) end)
  end

  @tag :extended
  test "of first uses on both sides of a netsplit, the majority's process stays" do
    [a, b, c] = nodes = cluster(3).nodes
    assert_quiet(nodes)
    :ok = Test.partition([a], [b, c])
    start = &elem({:ok, _} = Test.call(&1, Holt, :register_name, [&2 | @agent]), 1)
    {older, first} = {start.(a, :first), start.(b, :first)}
    {second, newer} = {start.(b, :second), start.(a, :second)}
    assert Test.call(c, Holt, :call, [:first, get()]) == %{}

    # A claim is confirmed a round trip after its start.
    for pid <- [first, second], key <- [:first, :second] do
      record = fn -> Test.call(node(pid), :holt_nif, :child_get, [List.last(@parts), key]) end
      Lab.await(fn -> match?({_, _, _, _, _, _, true}, record.()) end)
    end

    :ok = Test.heal()

    Lab.await(
      fn ->
        alive =
          Enum.filter([older, first, second, newer], &Test.call(node(&1), Process, :alive?, [&1]))

        views = for node <- nodes, do: Enum.sort(Test.call(node, Holt, :registered, []))
        expected = {[first, second], [[first: first, second: second]]}
        with ^expected <- {alive, Enum.uniq(views)}, do: true
      end,
      20_000
    )
  end

  @tag :extended
  test "a first use in a netsplit gives two of five nodes no majority" do
    [a, b, c, d, e] = nodes = cluster(5).nodes
    assert_quiet(nodes)
    :ok = Test.partition([a, b], [c, d, e])
    {:ok, older} = Test.call(a, Holt, :register_name, [:cart | @agent])
    assert register_with_quorum(a, :few, 1000) == {:error, :timeout}
    {:ok, newer} = Test.call(c, Holt, :register_name, [:cart | @agent])
    assert {:ok, _} = register_with_quorum(c, :many, 60_000)
    record = fn -> Test.call(node(newer), :holt_nif, :child_get, [List.last(@parts), :cart]) end
    Lab.await(fn -> match?({_, _, _, _, _, _, true}, record.()) end)

    :ok = Test.heal()
    Lab.await(fn -> not Test.call(node(older), Process, :alive?, [older]) end)

    for node <- nodes,
        do: Lab.await(fn -> Test.call(node, Holt, :whereis_name, [:cart]) == newer end)
  end

  @tag :extended
  test "a stop, a script's end and an eviction release a vote before the first use" do
    [a, b, c, d] = nodes = cluster(4).nodes
    assert_quiet(nodes)
    :ok = Test.shutdown(b)
    :ok = Test.call(c, :holt_script_exit, :run, [0])
    for node <- [c, d], do: :ok = Test.kill(node)
    Lab.await(fn -> Test.call(a, :holt_nif, :census, [:holt_default]) == {2, 1} end)
    assert register_with_quorum(a, :alone, 1000) == {:error, :timeout}
    :ok = Test.call(a, Holt.Cluster, :evict, [:holt_default, :absent])
    assert {:ok, _} = register_with_quorum(a, :evicted, 60_000)
  end

  @tag :extended
  test "a node that has begun to stop gets no process from a first use" do
    [a, b] = nodes = cluster(2).nodes
    assert_quiet(nodes)
    :ok = Test.call(b, :holt_supervisor_leave, :leave, [List.last(@parts)])
    results = Lab.all(a, {Holt, :register_name}, for(key <- 1..30, do: [key | @agent]))
    assert Enum.uniq(for {:ok, pid} <- results, do: node(pid)) == [a]
  end

  @tag :extended
  test "a first use returns beside a frozen peer, which gets the name later" do
    [a, b, c] = nodes = cluster(3, env: [holt: [silence_ms: 3_600_000]]).nodes
    assert_quiet(nodes)
    :ok = Test.freeze(c)
    {:ok, pid} = Test.call(a, Holt, :register_name, [:cart | @agent])
    assert node(pid) in [a, b]
    :ok = Test.thaw(c)
    Lab.await(fn -> Test.call(c, Holt, :call, [:cart, get(), 60_000]) == %{} end)
  end

  @tag :extended
  test "a stop moves the processes to a peer that was frozen at the first use" do
    [a, b] = nodes = cluster(2, env: [holt: [silence_ms: 3_600_000]]).nodes
    assert_quiet(nodes)
    :ok = Test.freeze(b)
    assert {:timeout, _} = catch_exit(Test.call(a, Holt, :call, [:cart, :get, 1]))
    {:ok, _} = Test.call(a, Holt, :register_name, [:cart | @agent])

    leave = Task.async(Test, :call, [a, :holt_supervisor_leave, :leave, [List.last(@parts)]])
    assert Task.yield(leave, 500) == nil
    :ok = Test.thaw(b)
    :ok = Task.await(leave, 60_000)
    assert Test.call(b, Holt, :call, [:cart, get(), 60_000]) == %{}
    assert node(Test.call(b, Holt, :whereis_name, [:cart])) == b
  end

  @tag :extended
  test "a peer counts for readiness while a first use meets it" do
    [a, b] = nodes = cluster(2).nodes
    assert_quiet(nodes)
    replica = Test.call(b, :holt_remote, :process_name, [:holt_default])
    :ok = Test.call(b, :sys, :suspend, [replica])
    use = Task.async(Test, :call, [a, Holt, :whereis_name, [:cart]])
    Lab.await(fn -> not Test.call(a, :holt_dormancy, :is_quiet, [:holt_default]) end)
    assert ready?(a, 2)
    :ok = Test.call(b, :sys, :resume, [replica])
    Task.await(use, 60_000)
  end

  @tag :extended
  test "nodes that share no other instance watch, redial and count each other" do
    [a, b] = nodes = cluster(2, children: [], env: [holt: [silence_ms: 2000]]).nodes
    assert_quiet(nodes)
    before = Test.call(a, Connections, :socket, [b])
    Test.call(a, Connections, :reset, [b])
    Lab.await(fn -> Test.call(a, Connections, :socket, [b]) not in [before, nil] end)
    assert_quiet(nodes)

    :ok = Test.freeze(b)
    Lab.await(fn -> Test.call(a, :holt_heartbeat, :state, [b]) == :silent end)
    assert Test.call(a, Holt.Cluster, :readiness, [[members: 2]]) != :ok
  end

  @tag :extended
  test "options keep the instance awake, and so does a daemon" do
    cluster = cluster(2)
    [a, b] = cluster.nodes
    configured = Test.add_node(cluster, env: [holt: [default: [handoff: false]]])
    Lab.await(fn -> peers(a) == Enum.sort([b, configured]) end)

    cookie = Base.encode16(:crypto.strong_rand_bytes(12))
    [c, d] = nodes = cluster(2, cookie: String.to_atom(cookie)).nodes
    assert_quiet(nodes)
    daemon = start_daemon(c, cookie)
    Lab.await(fn -> peers(c) == Enum.sort([d, daemon]) end)
    {:ok, pid} = Test.call(d, Holt, :register_name, [:cart | @agent])
    ask = fn -> Test.call(d, :holt_test_node, :ask, [daemon, {:whereis, :holt_default, :cart}]) end
    Lab.await(fn -> ask.() == pid end)
  end

  @tag :extended
  @tag skip: :holt_ct_release.missing(@previous)
  test "it serves the previous release, and falls quiet after the upgrade" do
    cluster = cluster(1, args: @old)
    [old] = cluster.nodes
    [a, b] = for _ <- 1..2, do: Test.add_node(cluster, args: [])
    assert Test.call(old, Application, :spec, [:holt, :vsn]) == to_charlist(@previous)
    for node <- [old, a, b], do: Lab.await(fn -> ready?(node, 3) end)
    Lab.await(fn -> peers(a) == Enum.sort([old, b]) end)

    :ok = Test.shutdown(old)

    Lab.await(fn ->
      Enum.all?([a, b], &Test.call(&1, :holt_dormancy, :is_quiet, [:holt_default]))
    end)

    c = Test.add_node(cluster, args: [])
    Lab.await(fn -> ready?(c, 3) end)
    assert links(c) == []

    # And back.
    old = Test.add_node(cluster, args: @old)
    :ok = Test.call(old, Holt.Cluster, :await_ready, [:holt_default, [members: 4, timeout: 60_000]])
    pids = for key <- 1..20, do: elem(Test.call(old, Holt, :register_name, [key | @agent]), 1)
    Lab.await(fn -> length(Test.call(old, Holt, :registered, [])) == 20 end)
    assert c in Enum.map(pids, &node/1)
    own = Test.call(old, Connections, :idle, [])
    :yes = Test.call(old, Holt, :register_name, [:cart, own])
    assert at_start(c, Holt, :whereis_name, [:cart]) == own
  end

  defp cluster(count, options \\ []) do
    Test.start_cluster(
      count,
      Keyword.put_new(options, :children, [{Holt.Registry, name: Lab.Names}])
    )
  end

  defp start_daemon(node, cookie) do
    file = Path.join(System.tmp_dir!(), "holt-unused-#{node}")
    File.write!(file, cookie)
    on_exit(fn -> File.rm(file) end)
    names = ~w(--sname --name holtd_#{node} --listen 127.0.0.1 --peer #{node} --instance Holt)
    arguments = Enum.map(names ++ ["--cookie-file", file], &to_charlist/1)
    :holt_test_daemon.node_of(:holt_test_daemon.start(arguments, %{}))
  end

  defp subscriber(node, subscribe) do
    code = """
    caller = self()
    spawn(fn -> #{subscribe}; send(caller, {:subscribed, self()}); Process.sleep(:infinity) end)
    receive do: ({:subscribed, pid} -> pid)
    """

    elem(Test.call(node, Code, :eval_string, [code]), 0)
  end

  defp register_with_quorum(node, key, ms) do
    options = [pid: Test.call(node, Connections, :idle, []), sync: :quorum, timeout: ms]
    Test.call(node, :holt_registry, :register, [:holt_default, key, nil, options])
  end

  defp get, do: {:get, {Function, :identity, []}}

  defp ready?(node, count), do: Test.call(node, Holt.Cluster, :ready?, [[members: count]])

  # Readiness waits for each instance that greets, and the release comes with an announcement.
  defp assert_quiet(nodes) do
    for node <- nodes do
      Lab.await(fn -> ready?(node, length(nodes)) end)
      others = nodes -- [node]
      Lab.await(fn -> Enum.all?(others, &Test.call(node, :holt_release, :is_current, [&1])) end)
    end

    assert Enum.flat_map(nodes, &links/1) == []
  end

  # The nodes that any part has greeted, or was greeted by.
  defp links(node) do
    for part <- @parts,
        %{member: {_, at}} <- Test.call(node, :holt_nif, :info, [part]).peers,
        do: at
  end

  # The other nodes that all parts have met.
  defp peers(node) do
    members = for part <- @parts, {_, at} <- Test.call(node, :holt_nif, :members, [part]), do: at
    Enum.sort(for {at, 3} <- Enum.frequencies(members), at != node, do: at)
  end

  # Restarts holt, and makes a call in the same breath.
  defp at_start(node, m, f, arguments) do
    :ok = Test.call(node, Application, :stop, [:holt])
    code = ":ok = Application.start(:holt); apply(m, f, arguments)"
    elem(Test.call(node, Code, :eval_string, [code, [m: m, f: f, arguments: arguments]]), 0)
  end
end
