# SPDX-License-Identifier: Apache-2.0
defmodule Holt.BootingTest do
  @moduledoc "Where children and entities go while a node boots."
  use ExUnit.Case, async: true
  alias Holt.Test
  alias Lab.Booting

  @moduletag timeout: 300_000
  @kinds [:child, :via, :entity]

  test "a node gets no work until its application has started, and then none twice" do
    cluster = Test.start_cluster(1, children: Booting.tree())
    new = Test.add_node(cluster, children: [])
    check_boot(hd(cluster.nodes), fn -> Booting.begin(new, Booting.tree()) end)
  end

  test "a node gets no work until its boot script has run, and then none twice" do
    [old] = Test.start_cluster(1, children: Booting.tree()).nodes
    check_boot(old, fn -> Booting.begin_script(old, Booting.tree()) end)
  end

  @tag :extended
  test "a booting node takes over from the last booted one, and shares with another that boots" do
    {cluster, old, new} = beside_booted()
    for kind <- @kinds, do: assert(homes(old, kind, 1..10) == [old])
    client = Lab.client(new, 1..10, {Booting, :visit, []})
    :ok = Test.shutdown(old)
    Lab.await(fn -> length(Lab.alive([new])) == 20 end)
    visits = Enum.frequencies(for {id, _op, pid} <- Lab.results(client), do: {id, is_pid(pid)})
    assert visits == Map.new(1..10, &{{&1, true}, count(new, &1) - 1})

    other = Booting.begin(Test.add_node(cluster, children: []), Booting.tree())
    Lab.ready([new, other], [Lab.Unique, Lab.Dynamic, Lab.Seat])
    await_weights(other, [new, other], %{new => 1, other => 1})
    for kind <- @kinds, do: assert(homes(other, kind, 11..40) == Enum.sort([new, other]))

    # What a node has taken stays there when its peer boots first, and restarts there.
    entities = fn -> for id <- 11..40, do: Test.call(new, Booting, :open, [{:entity, id}]) end
    before = entities.()
    Booting.finish(new, new)
    await_weights(new, [new, other], %{new => 1, other => 0})
    assert homes(other, :entity, 41..60) == [new]

    [{key, pid} | _] = Lab.alive([other])
    Test.call(other, Process, :exit, [pid, :kill])
    Lab.await(fn -> Map.get(Map.new(Lab.alive([new, other])), key, pid) != pid end)
    assert node(Map.new(Lab.alive([new, other]))[key]) == other
    Booting.finish(new, other)
    await_weights(new, [new, other], %{new => 1, other => 1})
    assert entities.() == before
  end

  test "a booted caller waits for members to boot, and a booting one does not" do
    cluster = Test.start_cluster(2, children: [])
    [first, second] = cluster.nodes
    tree = Booting.tree() ++ [%{id: :wait, start: {Booting, :await_members, [2]}}]
    boots = for node <- cluster.nodes, do: Task.async(fn -> Booting.begin(node, tree) end)
    Task.await_many(boots, :infinity)
    Booting.finish(first, first)
    await_weights(first, [first], %{first => 1, second => 0})

    await = &Test.call(first, :holt_cluster, :await_ready, [&1, [members: 2, timeout: &2]])
    assert await.(Lab.Names, 60_000) == :ok
    assert await.(Lab.Seat, 60_000) == :ok
    assert await.(Lab.Unique, 300) == {:error, :timeout}
    Lab.await(fn -> Test.call(first, :holt_cluster, :is_ready, [[members: 2]]) end)

    Booting.finish(first, second)
    assert await.(Lab.Unique, 60_000) == :ok
    assert homes(first, :child, 1..30) == Enum.sort(cluster.nodes)
  end

  test "a booted and a booting node that start one id run one start function" do
    {_cluster, old, new} = beside_booted()
    book = Lab.book(old)
    starting = fn -> for {:starting, id, keeper} <- Lab.notes(book), do: {id, keeper} end
    start = &[book, :holt_supervisor, :start_child, [Lab.Unique, Booting.slow(&1, book)]]

    # Each node comes first for half of the ids.
    {early, late} = Enum.unzip(for id <- 1..24, do: List.to_tuple(order(id, old, new)))
    for {node, id} <- early, do: Test.call(node, :erlang, :spawn, [Lab, :note, start.(id)])
    Lab.await(fn -> length(starting.()) == 24 end)
    for {node, id} <- late, do: Test.call(node, :erlang, :spawn, [Lab, :note, start.(id)])

    # A second start shows as a request in the mailbox of the first one's keeper.
    is_asked = &(Test.call(node(&1), Process, :info, [&1, :messages]) != {:messages, []})
    Lab.await(fn -> length(starting.()) > 24 or Enum.all?(starting.(), &is_asked.(elem(&1, 1))) end)
    assert Enum.sort(for {id, _} <- starting.(), do: id) == Enum.to_list(1..24)
    assert Enum.any?(starting.(), fn {_, keeper} -> node(keeper) == new end)

    for {_, keeper} <- starting.(), do: Test.call(old, :erlang, :send, [keeper, :go])
    results = fn -> Enum.frequencies(for {:result, result} <- Lab.notes(book), do: kind(result)) end
    Lab.await(fn -> results.() == %{ok: 24, already_started: 24} end)
  end

  @tag :extended
  test "a boot reads a peer's static children once, however many are ignored" do
    cluster = Test.start_cluster(1, children: [])
    [old] = cluster.nodes
    book = Lab.book(old)
    tree = Booting.tree(unique: [children: for(id <- 1..24, do: {Booting, {id, book}})])
    :ok = Test.call(old, Lab.Boot, :start, [tree])
    new = Test.add_node(cluster, children: [])
    before = length(Lab.notes(book))
    assert Test.call(new, Lab.Boot, :start, [tree]) == :ok

    # The old node also reads its own list after a change of members.
    notes = Enum.drop(Lab.notes(book), before)
    starts = Enum.count(notes, &match?({id, ^old} when is_integer(id), &1))
    assert starts > 6
    assert Enum.count(notes, &(&1 == {:read, old})) <= 5 * 24
  end

  test "a static child that fails on the nodes that do not list it starts on one that does" do
    cluster = Test.start_cluster(2, children: Booting.tree())
    new = Test.add_node(cluster, children: [], env: [lab: [topics: true]])
    book = Lab.book(new)
    failing = for topic <- 1..12, do: Booting.consumer(topic, book, {:error, :no_setting})
    ignored = for topic <- 13..24, do: Booting.consumer(topic, book, :ignore)
    tree = Booting.tree(unique: [children: failing ++ ignored])
    assert Test.call(new, Lab.Boot, :start, [tree]) == :ok
    assert Enum.sort(for {topic, _} <- Lab.alive([new]), do: topic) == Enum.to_list(1..24)

    on_old = for {topic, node} <- Lab.notes(book), node != new, do: topic
    assert Enum.any?(on_old, &(&1 <= 12)) and Enum.any?(on_old, &(&1 > 12))
    assert on_old == Enum.uniq(on_old)

    # The next child has to fail wherever it is placed first.
    Lab.set(new, :topics, false)
    broken = Booting.consumer(:broken, book, {:error, :no_setting})
    last = Test.add_node(cluster, children: [])
    Lab.record_logs(last, Lab.book(last))
    failed = Test.call(last, Lab.Boot, :start, [Booting.tree(unique: [children: [broken]])])
    assert inspect(failed) =~ "{:failed_to_start_child, :broken, :no_setting}"
    assert Enum.count(Lab.notes(book), &(&1 == {:broken, last})) == 1
  end

  @tag :extended
  test "a booted and a booting node that reach a quorum start each static child once" do
    cluster = Test.start_cluster(2, children: [], env: [lab: [topics: true, init_ms: 300]])
    [old, new] = cluster.nodes
    book = Lab.book(old)
    children = for topic <- 1..12, do: Booting.consumer(topic, book, :ignore)
    tree = Booting.tree(unique: [children: children, distribution: {:static_quorum, 2}])
    :ok = Test.call(old, Lab.Boot, :start, [tree])
    Booting.begin(new, tree)
    Lab.await(fn -> length(Lab.alive(cluster.nodes)) == 12 end)
    assert Enum.sort(for {topic, _node} <- Lab.notes(book), do: topic) == Enum.to_list(1..12)
  end

  @tag :extended
  test "a failover and a stop pass over a booting node" do
    cluster = Test.start_cluster(3, children: Booting.tree() ++ [Lab.Deploy.singleton(1)])
    [staying, stopped, killed] = Lab.ready(cluster.nodes, [Lab.Unique])
    homes(staying, :child, 1..40)
    new = Test.add_node(cluster, children: [])
    Booting.begin(new, Booting.tree() ++ [Lab.Deploy.singleton(1)])
    for node <- [new | cluster.nodes], do: await_members(node, [Lab.Unique], 4)

    :ok = Test.shutdown(stopped)
    :ok = Test.kill(killed)
    Lab.await(fn -> length(Lab.alive([staying, new])) == 41 end)
    assert Lab.alive([new]) == []
  end

  @tag :extended
  test "a child that no booted node can take starts on a booting one" do
    {_cluster, old, new} = beside_booted([unique: [max_children: 0]], [])
    start = &Test.call(old, Booting, :open, [{:child, &1}])
    assert Enum.uniq(for id <- 1..20, pid = start.(id), is_pid(pid), do: node(pid)) == [new]

    Lab.define(new, Lab.OnlyNew, :start_link)

    for id <- 1..10 do
      spec = %{id: id, start: {Lab.OnlyNew, :start_link, [[key: id]]}}
      assert {:ok, pid} = Test.call(old, :holt_supervisor, :start_child, [Lab.Dynamic, spec])
      assert node(pid) == new
    end

    :ok = Test.call(old, :holt_supervisor, :drain, [Lab.Dynamic, []])
    assert homes(old, :via, 1..10) == [new]
  end

  @tag :extended
  test "an entity that only a booting node may run starts there" do
    labelled = [distribution: Lab.OnLabel, attributes: %{labels: %{gpu: true}}]
    {_cluster, old, new} = beside_booted([type: [distribution: Lab.OnLabel]], type: labelled)
    assert homes(old, :entity, 1..5) == [new]
  end

  @tag :extended
  test "an entity whose state only a booting node can read starts there" do
    cluster = Test.start_cluster(1, children: Booting.tree(type: [version: 2]))
    [canary] = cluster.nodes
    assert homes(canary, :entity, 1..5) == [canary]
    old = Test.add_node(cluster, children: Booting.tree())
    Lab.ready([canary, old], [Lab.Seat])
    :ok = Test.shutdown(canary)

    new = Booting.begin(Test.add_node(cluster, children: []), Booting.tree(type: [version: 2]))
    await_standby(old, new)
    assert homes(old, :entity, 1..5) == [new]
  end

  @tag :extended
  test "a booting node keeps its weight and its standby through a crash of its host" do
    {_cluster, old, new} = beside_booted([], type: [attributes: %{weight: 4_294_967_295}])
    host = Test.call(new, :holt_entity_config, :find, [Lab.Seat]).host
    Lab.record_logs(new, Lab.book(new))
    pid = Test.call(new, Process, :whereis, [host])
    Test.call(new, Process, :exit, [pid, :kill])
    Lab.await(fn -> Test.call(new, Process, :whereis, [host]) not in [nil, pid] end)
    assert homes(old, :entity, 1..20) == [old]
    Booting.finish(new, new)
    await_weights(old, [old, new], %{old => 1, new => 4_294_967_295})
  end

  @tag :extended
  test "an application that starts later takes no work from a booted node" do
    cluster = Test.start_cluster(2, children: Booting.tree())
    [first, second] = Lab.ready(cluster.nodes, [Lab.Unique, Lab.Dynamic, Lab.Seat])
    Booting.begin(second, [])
    for kind <- @kinds, do: assert(homes(first, kind, 1..30) == Enum.sort(cluster.nodes))
  end

  @previous :holt_ct_release.previous()

  @tag :extended
  @tag skip: :holt_ct_release.missing(@previous)
  test "a node of the previous release gives a booting one no entity, and none starts twice" do
    {_cluster, old, new} = beside_booted([], [], args: :holt_ct_release.args(@previous))
    assert homes(old, :entity, 1..20) == [old]
    assert homes(new, :entity, 21..40) == [old]
    race_to_end(old, new, [:entity])
    for kind <- @kinds, do: assert(homes(new, kind, 41..70) == Enum.sort([old, new]))
  end

  # Returns when the nodes have met, and the new one could run entities.
  defp beside_booted(of_old \\ [], of_new \\ [], options \\ []) do
    cluster = Test.start_cluster(1, [children: Booting.tree(of_old)] ++ options)
    [old] = cluster.nodes
    new = Booting.begin(Test.add_node(cluster, children: [], args: []), Booting.tree(of_new))
    await_standby(old, new)
    {cluster, old, new}
  end

  defp await_standby(old, new) do
    Lab.ready([old], [Lab.Seat])
    supervisor = Test.call(old, :holt_parts, :supervisor, [Lab.Seat])
    able = %{old => :able, new => :able}
    Lab.await(fn -> Test.call(old, :holt_attributes, :statuses, [supervisor]) == able end)

    await_members(old, [Lab.Unique, Lab.Dynamic], 2)
  end

  # This counts booting members too.
  defp await_members(node, names, count) do
    for name <- names,
        do: :ok = Test.call(node, :holt_replica, :await_ready, [name, %{members: count}, 60_000])
  end

  # Requests keep coming to the old node while the new one joins.
  defp check_boot(old, begin) do
    users = for kind <- @kinds, do: Test.call(old, :erlang, :spawn, [Booting, :race, [kind]])
    await_more_entities(old, old, 1)
    new = begin.()
    await_standby(old, new)
    await_more_entities(old, old, 30)
    opened = Enum.flat_map(users, &Test.call(old, Booting, :stop_racer, [&1]))
    assert Enum.uniq(for {{kind, _}, pid} <- opened, node(pid) != old, do: kind) == []
    await_weights(old, [old, new], %{old => 1, new => 0})

    own = &Booting.on(old, new, Booting, :homes, [&1, 31..60])
    both = Enum.sort([old, new])
    assert {own.(:child), own.(:via), own.(:entity)} == {both, both, [old]}

    race_to_end(old, new, @kinds)
    for kind <- @kinds, do: assert(homes(old, kind, 61..90) == both)
  end

  # Both nodes start the same names, from before the end of the boot until after it.
  defp race_to_end(old, new, kinds) do
    racers =
      for kind <- kinds,
          node <- [old, old, new],
          do: Test.call(old, :erlang, :spawn, [node, Booting, :race, [kind]])

    await_more_entities(old, old, 25)
    Booting.finish(old, new)
    await_weights(old, [old, new], %{old => 1, new => 1})
    await_more_entities(old, new, 10)
    opened = Enum.flat_map(racers, &Test.call(old, Booting, :stop_racer, [&1]))

    {entities, children} = Enum.split_with(Enum.uniq(opened), &match?({{:entity, _}, _}, &1))
    assert entities == Enum.uniq_by(entities, &elem(&1, 0))
    keys = Enum.sort(Enum.uniq(for {key, _} <- children, do: key))

    Lab.await(fn ->
      alive = for node <- [old, new], {key, _} <- Booting.on(old, node, Lab, :alive, []), do: key
      listed = Test.call(old, Booting, :count_children, [])
      (keys -- alive == [] and alive == Enum.uniq(alive) and listed == length(alive)) || alive
    end)
  end

  defp await_more_entities(via, node, more) do
    count = fn -> Test.call(via, :holt_nif, :count_node, [Lab.Seat, node]) end
    goal = count.() + more
    Lab.await(fn -> count.() >= goal end)
  end

  defp await_weights(via, nodes, weights) do
    for node <- nodes,
        do: Lab.await(fn -> Booting.on(via, node, Booting, :weights, []) == weights end)
  end

  defp order(id, old, new) when rem(id, 2) == 0, do: [{old, id}, {new, id}]
  defp order(id, old, new), do: [{new, id}, {old, id}]

  defp kind({:ok, _pid}), do: :ok
  defp kind({:error, {reason, _pid}}), do: reason

  defp homes(node, kind, ids), do: Test.call(node, Booting, :homes, [kind, ids])
  defp count(node, id), do: Test.call(node, :holt_entity, :call, [Lab.Seat, id, :count])
end
