# SPDX-License-Identifier: Apache-2.0
defmodule Holt.DeploysTest do
  @moduledoc "Deploys that change the code, and nodes that are not ready."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 240_000
  @quiet [~c"-kernel", ~c"logger_level", ~c"critical"]

  test "a successor reads the writes that only another survivor had" do
    # The frozen node has to lag, and still be a member.
    env = [holt: [default: true, silence_ms: :infinity]]
    children = [Holt.Crdt.child_spec(name: Lab.Saved)]
    %{nodes: [a, b, c] = nodes} = Lab.cluster(3, children: children, env: env)
    Lab.ready(nodes, [Lab.Saved])
    book = Lab.book(c)
    keys = Enum.to_list(1..60)
    pids = Lab.register(a, keys, {Lab.Worker, :start_link}, in_init: {Lab, :read_saved, [book]})
    :ok = Test.freeze(b)
    ballast = :binary.copy(<<1>>, 50_000)
    Test.call(a, Lab, :fill, [Lab.Saved, 300, ballast])
    :ok = Test.call(a, Holt.Crdt, :put, [Lab.Saved, :version, 2])
    assert Test.call(a, Holt.Crdt, :await_replication, [Lab.Saved, 60_000]) == :ok
    :ok = Test.kill(a)
    :ok = Test.thaw(b)
    Lab.once([b, c], keys)
    lost = Enum.count(pids, fn {_, pid} -> node(pid) == a end)
    assert Enum.frequencies(Lab.notes(book)) == %{nil => 60, 2 => lost}
    :ok = Test.kill(b)
    Lab.await(fn -> length(Test.call(c, Holt.Cluster, :members, [Lab.Saved])) == 1 end)
    alone = fn -> Test.call(c, Holt.Crdt, :await_replication, [Lab.Saved, 60_000]) end
    assert alone.() == {:error, :no_peers}
  end

  @tag :extended
  test "a first start and a retried one wait for a map that has just started" do
    map = Holt.Crdt.child_spec(name: Lab.Saved)

    %{nodes: [a]} =
      cluster = Lab.cluster(1, children: [map], args: @quiet, default: [distribution: :local])

    Test.call(a, Lab, :fill, [Lab.Saved, 100_000])
    :ok = Test.call(a, Holt.Crdt, :put, [Lab.Saved, :version, 2])
    b = Test.add_node(cluster, children: [])
    Lab.ready([a, b])
    book = Lab.book(b)
    options = [in_init: {Lab, :read_saved, [book]}]
    Lab.register(a, [:moved], {Lab.Worker, :start_link}, options)
    :ok = Test.call(a, Holt.Cluster, :attributes, [:holt_default, [weight: 0]])
    Lab.await(fn -> Lab.alive([a]) == [] end)
    :ok = Test.call(b, Lab.Boot, :start, [[map]])
    Lab.register(b, [:new], {Lab.Worker, :start_link}, options)
    Lab.once([a, b], [:moved, :new])
    assert Lab.notes(book) == [2, 2, 2]
  end

  @tag :extended
  test "a start on a node that has run alone waits for the map's entries" do
    map = Holt.Crdt.child_spec(name: Lab.Saved)
    %{nodes: [a]} = cluster = Lab.cluster(1, children: [map], default: [distribution: :local])
    Test.call(a, Lab, :fill, [Lab.Saved, 100_000])
    :ok = Test.call(a, Holt.Crdt, :put, [Lab.Saved, :version, 2])
    b = Test.add_node(cluster, connect: false)

    Lab.await(fn ->
      Lab.register(b, [make_ref()])
      not Test.call(b, :holt_causal, :has_new_map, [])
    end)

    true = Test.call(b, Node, :connect, [a])
    Lab.ready([a, b])
    book = Lab.book(b)
    Lab.register(b, [:new], {Lab.Worker, :start_link}, in_init: {Lab, :read_saved, [book]})
    assert Lab.notes(book) == [2]
  end

  @tag :extended
  test "SIGTERM hands over workers before their application stops" do
    %{nodes: [a, b]} = Lab.cluster(2)
    keys = Enum.to_list(1..60)
    Lab.register(a, keys, {Lab.Worker, :start_local})
    Lab.tally(a, keys, {:add, :before})
    request = {:apply, DynamicSupervisor, :count_children, [Lab.Local]}
    client = Lab.client(a, keys, {Lab, :call, [:holt_default, request]})
    :ok = Test.shutdown(b)
    assert Enum.all?(Lab.results(client), &is_map(elem(&1, 2)))
    assert Lab.tally(a, keys, :ops) == %{%{before: 1} => 60}
  end

  @tag :extended
  test "no child stops for a node that lacks its start function, until that node has it" do
    %{nodes: [a]} = cluster = Lab.cluster(1)
    Lab.define(a, :session, :start_for_tenant)
    before = Lab.register(a, Enum.to_list(1..40), {:session, :start_for_tenant})
    Lab.register(a, Enum.to_list(41..80))
    b = Test.add_node(cluster, connect: false)
    Lab.define(b, :session, :start_link)
    true = Test.call(b, Node, :connect, [a])
    Lab.await(fn -> Enum.all?(plan(a), &(elem(&1, 0) <= 40)) and Lab.alive([b]) != [] end)
    Lab.register(a, Enum.to_list(81..100), {:session, :start_for_tenant})
    assert Map.take(Lab.once([a, b], Enum.to_list(1..100)), Map.keys(before)) == before
    Lab.define(b, :session, :start_for_tenant)
    Lab.balanced(a)
  end

  @tag :extended
  test "no child stops for a new node that its own node has yet to connect to" do
    args = ~w(-connect_all false -kernel prevent_overlapping_partitions false)
    %{nodes: [a, b]} = cluster = Lab.cluster(2, args: Enum.map(args, &to_charlist/1))
    for node <- [a, b], do: Lab.define(node, :session, :start)
    before = Lab.register(a, Enum.to_list(1..90), {:session, :start})
    c = Test.add_node(cluster, connect: false)
    true = Test.call(c, Node, :connect, [a])
    Lab.await(fn -> Lab.metric(b, :children_waiting) > 0 end)
    assert Test.call(b, Node, :list, []) == [a]
    assert Lab.once([a, b], Map.keys(before)) == before
    Lab.define(c, :session, :start)
    true = Test.call(c, Node, :connect, [b])
    Lab.balanced(a)
  end

  @tag :extended
  test "a node whose starts hang gets one child, which returns with its state" do
    %{nodes: [a]} = cluster = Lab.cluster(1, default: [start_ms: 4000])
    keys = Enum.to_list(1..90)
    before = Lab.register(a, keys)
    Lab.tally(a, keys, {:add, :before})
    b = Test.add_node(cluster, connect: false)
    Lab.set(b, :init_ms, :infinity)
    Lab.record_logs(b, book = Lab.book(b))
    true = Test.call(b, Node, :connect, [a])
    Lab.await(fn -> Lab.logs(book, "has not returned from its start function") != [] end)
    now = Lab.once([a, b], keys)
    assert Enum.count(keys, &(now[&1] != before[&1])) == 1
    assert Lab.tally(a, keys, :ops) == %{%{before: 1} => 90}
  end

  @tag :extended
  test "one child finds out that a node lacks a setting, and returns with its state" do
    %{nodes: [a]} = cluster = Lab.cluster(1)
    Lab.set(a, :secret, true)
    book = Lab.book(a)
    keys = Enum.to_list(1..90)

    before =
      Lab.register(a, keys, {Lab.Worker, :start_link}, in_init: {Lab, :needs, [:secret, book]})

    Lab.tally(a, keys, {:add, :before})
    b = Test.add_node(cluster, args: @quiet)
    Lab.await(fn -> Enum.count(Lab.notes(book), &(&1 == a)) == 91 end)
    assert Lab.tally(a, keys, :ops) == %{%{before: 1} => 90}
    assert Enum.count(Lab.once([a, b], keys), fn {key, pid} -> before[key] != pid end) == 1
  end

  @tag :extended
  test "a good node that joins a broken one gets its share without waiting for the quarantine" do
    %{nodes: [a]} = cluster = Lab.cluster(1, args: @quiet, default: [quarantine_ms: 600_000])
    Lab.set(a, :secret, true)
    keys = Enum.to_list(1..30)
    options = [restart: :permanent, in_init: {Lab, :needs, [:secret, Lab.book(a)]}]
    before = Lab.register(a, keys, {Lab.Worker, :start_link}, options)
    Lab.set(a, :secret, false)
    Lab.all(a, {Process, :exit}, for({_, pid} <- before, do: [pid, :kill]))
    Lab.await(fn -> Lab.metric(a, :child_quarantines) == 30 end)
    b = Test.add_node(cluster, connect: false)
    Lab.set(b, :secret, true)
    true = Test.call(b, Node, :connect, [a])
    Lab.ready([a, b])
    line = &Test.call(a, :holt_distribution, :in_line, [:"holt_default.processes", &1, []])
    assert [_ | _] = share = Enum.filter(keys, &match?({:ok, {_, ^b}}, line.(&1)))
    Lab.once([a, b], share)
  end

  @tag :extended
  test "an outage on all nodes moves no child, and is logged in a few lines" do
    %{nodes: [a | _] = nodes} = Lab.cluster(3, default: [quarantine_ms: 300])
    {book, logs} = {Lab.book(a), Lab.book(a)}
    for node <- nodes, do: Lab.set(node, :database, true) && Lab.record_logs(node, logs)
    keys = Enum.to_list(1..90)
    options = [restart: :permanent, in_init: {Lab, :needs, [:database, book]}]
    before = Lab.register(a, keys, {Lab.Worker, :start_link}, options)
    for node <- nodes, do: Lab.set(node, :database, false)
    Lab.all(a, {Process, :exit}, for({_, pid} <- before, do: [pid, :kill]))
    Lab.await(fn -> length(Lab.notes(book)) > 90 * 12 end)
    # A child would rightly leave a node on which it fails after another node has recovered.
    for node <- nodes, do: Lab.set(node, :database, :recovering)
    for node <- nodes, do: Lab.set(node, :database, true)
    now = Lab.once(nodes, keys)
    assert Enum.reject(keys, &(node(now[&1]) == node(before[&1]))) == []
    assert length(Lab.logs(logs, ~r/start_error|quarantined/)) < 100
  end

  @tag :extended
  test "children pass over a node whose application has not started" do
    %{nodes: [a, b, web] = nodes} = Lab.cluster(3, children: [])
    local = [DynamicSupervisor.child_spec(name: Lab.Local)]
    for node <- nodes, do: Test.call(node, Lab.Boot, :load, [local, [Lab.Worker]])
    for node <- [a, b], do: :ok = Test.call(node, Application, :start, [:late])
    keys = Enum.to_list(1..300)
    Lab.register(a, keys, {Lab.Worker, :start_local})
    Lab.tally(a, keys, {:add, :before})
    :ok = Test.shutdown(b)
    assert Lab.tally(a, keys, :ops) == %{%{before: 1} => 300}
    assert length(Lab.alive([a])) == 300
    :ok = Test.call(web, Application, :start, [:late])
    Lab.balanced(a)
  end

  @tag :extended
  test "children whose function is gone wait, and a caller's function replaces it" do
    %{nodes: [old, new]} = Lab.cluster(2)
    book = Lab.book(new)
    Lab.record_logs(new, book)
    for module <- [:room, :cart], do: Lab.define(old, module, :start_link)
    Lab.define(new, :cart, :start_link, 2)
    Lab.register(old, Enum.to_list(1..500), {:room, :start_link})
    Lab.register(old, [:cart], {:cart, :start_link})
    Lab.tally(old, [1, :cart], {:add, :before})
    :ok = Test.shutdown(old)
    Lab.await(fn -> Lab.metric(new, :children_waiting) == 501 end)
    assert Lab.logs(book, "no member can run") == [new, new]
    find = &Test.call(new, Holt, :whereis_or_register_name, &1)
    assert {:ok, _} = find.([1, Lab.Worker, :start_link, [[key: 1]]])
    assert {:ok, _} = find.([:cart, :cart, :start_link, [[key: :cart], :tenant]])
    assert Lab.tally(new, [1, :cart], :ops) == %{%{before: 1} => 2}
    assert Test.call(new, Holt, :unregister_name, [2]) == :ok

    assert %{specs: 500, active: 2} =
             Test.call(new, Holt.Supervisor, :count_children, [:holt_default])
  end

  @tag :extended
  test "static children follow the release, forward and back" do
    v1 = statics([billing: :old, importer: :old], :stop)
    %{nodes: [a, b]} = cluster = Lab.cluster(2, children: v1)
    {:ok, _} = Test.call(a, Holt.Supervisor, :start_child, [Lab.Unique, job(:extra, :old)])
    c = replace(cluster, a, statics([billing: :new], :stop))
    await_keys([b, c], billing: :old, extra: :old, importer: :old)
    d = replace(cluster, b, statics([billing: :new], :stop))
    await_keys([c, d], billing: :new, extra: :old)
    e = replace(cluster, c, v1)
    await_keys([d, e], billing: :new, extra: :old, importer: :old)
    :ok = Test.shutdown(d)
    await_keys([e], billing: :old, extra: :old, importer: :old)
    last = Test.add_node(cluster, children: statics([], :keep))
    book = Lab.book(last)
    Lab.record_logs(last, book)
    :ok = Test.shutdown(e)
    Lab.await(fn -> length(Lab.logs(book, "no member lists it any more")) == 2 end)
    await_keys([last], billing: :old, extra: :old, importer: :old)
  end

  defp job(id, version), do: %{id: id, start: {Lab.Worker, :start_link, [[key: {id, version}]]}}

  defp statics(jobs, unlisted) do
    children = for {id, version} <- jobs, do: job(id, version)
    [Holt.Supervisor.child_spec(name: Lab.Unique, children: children, unlisted_children: unlisted)]
  end

  defp replace(cluster, old, children) do
    new = Test.add_node(cluster, children: children)
    :ok = Test.call(new, Holt.Cluster, :await_ready, [Lab.Unique, [members: 3, timeout: 60_000]])
    Test.shutdown(old) && new
  end

  defp await_keys(nodes, keys),
    do:
      Lab.await(fn ->
        with ^keys <- Enum.sort(Enum.map(Lab.alive(nodes), &elem(&1, 0))), do: true
      end)

  defp plan(node), do: elem(Test.call(node, Holt, :rebalance, [:plan]), 1)
end
