# SPDX-License-Identifier: Apache-2.0
defmodule Holt.SmallClustersTest do
  @moduledoc "Which processes stay in a cluster of one node or two."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Notebook

  @moduletag timeout: 120_000

  @keys Enum.to_list(1..48)
  @writes [:put, :delete, :put_meta, :delete_meta, :await, :by_task]
  @silence_ms 2000

  test "a lone node keeps its children beside a new one, and after a freeze its successors stay" do
    %{nodes: [a]} = cluster = cluster(1)
    before = running([a])
    b = Test.add_node(cluster, children: Notebook.tree(:changed))
    assert running([a, b]) == before
    assert_successors_stay(a, [b], fn _ms -> :ok end)
  end

  test "a step of the clock restarts nothing, and the successors of a suspended machine stay" do
    {a, b, clocks} = pair_with_clocks()
    before = running([a, b])

    for wall_ms <- [60_000, 0] do
      shift(clocks, wall_ms, 0)
      Lab.await(fn -> not Test.call(a, :holt_heartbeat, :is_waking, []) end)
      assert running([a, b]) == before
    end

    assert_successors_stay(a, [b], &shift(clocks, 0, -&1))
    Lab.await(fn -> abs(Test.call(b, :holt_clock_offsets, :all, [])[a]) < 1000 end)
  end

  @tag :extended
  test "the successors stay if the wall clock is yet to be corrected after a suspension" do
    {a, b, clocks} = pair_with_clocks()
    {successors, ms} = replace(a, [b])
    shift(clocks, -ms, -ms)
    :ok = Test.thaw(a)
    assert running([a, b]) == successors
  end

  @tag :extended
  test "the successors stay if the connection has closed too, with no heartbeat in it" do
    {a, b, clocks} = pair_with_clocks()
    Lab.await(fn -> is_integer(Test.call(a, :holt_peer_clock, :convert, [b, 0])) end)

    {successors, ms} =
      replace(a, [b], fn ->
        :ok = Test.call(b, :application, :set_env, [:kernel, :dist_auto_connect, :never])
        true = Test.call(b, Node, :disconnect, [a])
        Process.sleep(@silence_ms)
      end)

    shift(clocks, -ms, -ms)
    :ok = Test.thaw(a)
    Lab.await(fn -> Test.call(b, Node, :connect, [a]) end)
    assert running([a, b]) == successors
  end

  @tag :extended
  test "a jump of the clock has a lease checked at once" do
    db = :holt_ct_postgres.start()
    on_exit(fn -> :holt_ct_postgres.stop(db) end)
    {clocks, args} = clocks()
    child = %{id: :job, start: {Agent, :start_link, [Map, :new, []]}}
    options = %{child: child, store: :holt_ct_postgres.store(%{}), lease_ms: 3_600_000}
    children = [:holt_ct_postgres.pool(db), :holt_singleton.child_spec(options)]
    %{nodes: [a]} = Test.start_cluster(1, children: children, args: args)
    {:ok, pid} = Test.call(a, :holt_singleton, :await, [:job, 30_000])
    lease = fn -> :holt_ct_postgres.sql(db, "SELECT max(lease_until)::text FROM holt_store") end
    before = lease.()
    shift(clocks, 7_200_000, 0)
    Lab.await(fn -> lease.() != before end)

    # Neither a call nor the token waits for the next tick to notice the jump.
    before = lease.()
    shift(clocks, 14_400_000, 0)
    assert Test.call(a, :holt_singleton, :call, [:job, {:get, {Map, :keys, []}}, 30_000]) == []
    assert lease.() != before
    shift(clocks, 21_600_000, 0)
    assert {:ok, _} = token = Test.call(a, :holt_singleton, :token, [:job])
    assert Test.call(a, Process, :alive?, [pid])

    {:ok, _} = :holt_ct_postgres.sql(db, "UPDATE holt_store SET token = DEFAULT")
    shift(clocks, 28_800_000, 0)
    assert Test.call(a, :holt_singleton, :token, [:job]) != token
    Lab.await(fn -> not Test.call(a, Process, :alive?, [pid]) end)
  end

  @tag :extended
  test "the successors of a majority stay" do
    %{nodes: [a | others]} = cluster(3)
    assert_successors_stay(a, others, fn _ms -> :ok end)
  end

  @tag :extended
  test "the successors stay if the connection was closed during the freeze" do
    %{nodes: [a, b]} = cluster(2)
    assert_successors_stay(a, [b], fn _ms -> true = Test.call(b, Node, :disconnect, [a]) end)
  end

  @tag :extended
  test "a cluster that was paused as a whole writes on, and so does a survivor" do
    %{nodes: [a, b] = nodes} = cluster(2)
    before = running(nodes)
    pause(nodes, fn -> :ok end)
    assert add(a, :milk) == [[:milk, :tea]]
    assert running(nodes) == before

    own = Lab.alive([a])
    own_keys = for {key, _pid} <- own, do: key
    pause([a], fn -> Test.kill(b) end)
    assert add(a, :jam, own_keys) == [[:jam, :milk, :tea]]
    # Until the node has read the end of its connection, it sends calls to the killed one.
    Lab.await(fn -> b not in Test.call(a, Node, :list, []) end)
    assert add(a, :jam, @keys -- own_keys) == [[:jam, :milk, :tea]]
    assert own -- running([a]) == []
    Lab.await(fn -> Test.call(a, :holt_nif, :is_awake, []) end)
  end

  @tag :extended
  test "a pair whose newer voter has crashed keeps its processes through a disconnect" do
    %{nodes: [first, a]} = cluster = cluster(2)
    b = Test.add_node(cluster)
    running([first, a, b])
    :ok = Test.shutdown(first)
    :ok = Test.kill(b)
    c = Test.add_node(cluster, children: Notebook.tree(:changed))
    before = running([a, c])
    assert Test.call(a, :holt_nif, :census, [Lab.Unique]) == {2, 1}

    :ok = Test.partition([a], [c])
    assert add(c, :milk) == [[:milk, :tea]]
    :ok = Test.heal()
    assert running([a, c]) == before
  end

  @tag :extended
  test "a worker of a losing copy that is still starting knows that it is a duplicate" do
    children = [Holt.Supervisor.child_spec(name: Lab.Unique, distribution: :local)]
    %{nodes: [a, b] = nodes} = Test.start_cluster(2, children: children)
    Lab.ready(nodes, [Lab.Unique])
    book = Lab.book(b)
    spec = %{id: :tree, start: {Notebook, :start_tree, [a, book]}, type: :supervisor}
    {:ok, _} = Test.call(a, Holt.Supervisor, :start_child, [Lab.Unique, spec])

    :ok = Test.partition([a], [b])
    Lab.await(fn -> length(Lab.alive([b])) == 2 end)
    :ok = Test.heal()
    Lab.await(fn -> Lab.notes(book) != [] end)
    assert Lab.notes(book) == [result: true]
  end

  @tag :extended
  test "a start on a node that joins late waits for the map" do
    local = Holt.Supervisor.child_spec(name: Lab.Unique, distribution: :local)
    children = [Holt.Crdt.child_spec(name: Lab.Saved), local]
    %{nodes: [a, b]} = Test.start_cluster(2, children: children, connect: false)
    :ok = Test.call(a, Lab, :fill, [Lab.Saved, 300_000, [:tea]])

    Lab.await(fn ->
      :ok = Test.call(b, :holt_causal, :await_restored, [])
      not Test.call(b, :holt_causal, :has_new_map, [])
    end)

    starting = Task.async(fn -> Test.call(b, Notebook, :start_on_greeting, [7]) end)
    :ok = Test.heal()
    {:ok, pid} = Task.await(starting, 60_000)
    assert Test.call(b, :sys, :get_state, [pid]) == {7, [:tea]}
  end

  # The first node has all children, and clocks that shift/3 sets.
  defp pair_with_clocks do
    {clocks, args} = clocks()
    %{nodes: [a]} = cluster = cluster(1, args: args)
    b = Test.add_node(cluster, args: [])
    running([a, b])
    {a, b, clocks}
  end

  defp clocks do
    dir = Path.join(System.tmp_dir!(), "holt_clocks_#{System.pid()}")
    File.mkdir_p!(dir)
    on_exit(fn -> File.rm_rf!(dir) end)
    source = Path.expand("../../c/watch/clocks.c", __DIR__)
    {_, 0} = System.cmd("cc", ~w(-shared -fPIC -o clocks.so) ++ [source], cd: dir)
    shift("#{dir}/shifts", 0, 0)
    preload = ~c"#{System.get_env("LD_PRELOAD")} #{dir}/clocks.so"
    {"#{dir}/shifts", ~w(-env HOLT_CLOCKS_FILE #{dir}/shifts -env LD_PRELOAD)c ++ [preload]}
  end

  # The node has mapped the file, which must therefore not be truncated.
  defp shift(clocks, wall_ms, monotonic_ms),
    do: File.write!(clocks, <<wall_ms::native-64, monotonic_ms::native-64>>, [:read])

  defp cluster(count, options \\ []) do
    options = [children: Notebook.tree(:first), env: [holt: [silence_ms: @silence_ms]]] ++ options
    %{nodes: nodes} = cluster = Test.start_cluster(count, options)
    Lab.ready(nodes, [Lab.Unique, Lab.Saved, Lab.Names])
    Lab.all(hd(nodes), {Notebook, :start}, Enum.map(@keys, &[&1]))
    assert add(hd(nodes), :tea) == [[:tea]]
    running(nodes)
    cluster
  end

  # Each frozen child tries to write as soon as it runs again, and has to exit instead.
  defp assert_successors_stay(frozen, [other | _] = others, before_thaw) do
    book = Lab.book(frozen)
    replaced = Lab.alive([frozen])

    for {{_, pid}, write} <- Enum.zip(replaced, Stream.cycle(@writes)),
        do: Test.call(frozen, GenServer, :call, [pid, {:after_pause, write, book}])

    {successors, ms} = replace(frozen, others)
    before_thaw.(ms)
    :ok = Test.thaw(frozen)

    assert running([frozen | others]) == successors
    expected = for {key, _} <- replaced, do: {key, duplicate: true}
    assert Enum.sort(Lab.notes(book)) == Enum.sort(expected)
    saved = Lab.all(other, {Notebook, :saved}, Enum.map(@keys, &[&1]))
    assert Enum.uniq(saved) == [{[:milk, :tea], {:ok, :milk}}]
    Lab.await(fn -> Test.call(frozen, :holt_nif, :is_awake, []) end)
  end

  # Freezes a node, and returns its children's successors and a time for which it has not run.
  defp replace(frozen, [other | _] = others, first \\ fn -> :ok end) do
    :ok = Test.call(frozen, :logger, :set_primary_config, [:level, :none])
    threads = "/proc/#{:holt_test.os_pid(frozen)}/task/*/stat"
    :ok = Test.freeze(frozen)
    Lab.await(fn -> Enum.all?(Path.wildcard(threads), &(File.read!(&1) =~ ") T ")) end)
    began = System.monotonic_time(:millisecond)
    first.()
    Lab.await(fn -> length(Lab.alive(others)) == length(@keys) end)
    assert add(other, :milk) == [[:milk, :tea]]
    {Enum.sort(Lab.alive(others)), System.monotonic_time(:millisecond) - began - 1}
  end

  defp pause(nodes, meanwhile) do
    Enum.each(nodes, &Test.freeze/1)
    meanwhile.()
    Process.sleep(@silence_ms)
    Enum.each(nodes, &Test.thaw/1)
  end

  defp add(node, line, keys \\ @keys),
    do: Enum.uniq(Lab.all(node, {Notebook, :call}, Enum.map(keys, &[&1, {:add, line}])))

  # The processes, once each member has settled and each child runs once.
  defp running(nodes) do
    Lab.ready(nodes, [Lab.Unique, Lab.Saved, Lab.Names])

    for node <- nodes do
      deadline = Test.call(node, :holt_deadline, :new, [30_000])
      :ok = Test.call(node, :holt_settling, :settle, [[Lab.Unique], deadline])
    end

    Lab.await(fn -> Enum.sort(for {key, _} <- Lab.alive(nodes), do: key) == @keys end)
    for instance <- [Lab.Unique, Lab.Saved], do: :ok = Test.await_in_sync(instance, 30_000)
    Enum.sort(Lab.alive(nodes))
  end
end
