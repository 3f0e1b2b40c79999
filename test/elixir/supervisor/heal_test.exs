# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)
Code.require_file("../support/netsplit_helper.exs", __DIR__)

defmodule Holt.HealTest do
  @moduledoc """
  When a netsplit heals, requests reach the copy that the supervisor keeps.

  The losers' schedulers are suspended during the heal, so both copies run for as long as a test
  needs them. The members are admitted at once, so the ranks of the names alone decide.
  """
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 240_000
  @keys Kinds.keys(12, Kinds.all() -- [:singleton, :leased]) ++
          Kinds.keys(6, [:singleton]) ++ Kinds.keys(2, [:leased])

  setup_all do: Kinds.database()

  for rule <- [:keep_newest, :keep_oldest] do
    if rule == :keep_oldest, do: @tag(:extended)

    test "the majority's copies answer under #{rule}", %{db: db} do
      %{nodes: [a, b, c], daemons: [daemon]} = cluster = cluster(3, db, unquote(rule), holtd: 1)
      originals = Lab.alive([a])
      split(cluster, [[a, b, daemon], [c]])
      Netsplit.await_confirmed([a, b])

      for kind <- [:child, :named], n <- [1, 2], do: move({kind, n}, [a, b])
      restart([a, b], 2..4)
      restart([c], 4..8)

      # Of two first starts the majority's wins, although it is the later one.
      fresh = for kind <- [:child, :named, :inside_child, :inside_named], do: {kind, :fresh}
      for node <- [c, a], result <- Kinds.start(node, fresh, []), do: {:ok, _} = result
      Netsplit.await_confirmed([a, b])

      assert_winners(cluster, [a, b], [c], fresh ++ @keys, fn ->
        heal_before_restore(a, b, c, Enum.filter(Lab.alive([a]), &(&1 in originals)))
      end)
    end
  end

  @tag :extended
  test "a winner moves back only when the loser there has stopped", %{db: db} do
    # Redistribution moves neither a singleton nor a tree that cannot hand its state over.
    keys = Kinds.keys(12, [:child, :generated, :named])
    options = [supervisor: [redistribution: :active], worker: [restart: :permanent]]
    %{nodes: [a, b, c] = nodes} = Kinds.cluster(3, db, keys, options)
    Netsplit.settle(nodes)
    [_ | _] = own = for {key, _} <- Lab.alive([c]), do: key
    :ok = Test.partition([a, b], [c])
    winners = Kinds.once([a, b], own)
    Kinds.once([c], keys)
    Netsplit.await_confirmed([a, b])
    holder = Test.call(c, Lab.Heal, :hold_keepers, [])

    while_writing([a, b], winners, fn ->
      :ok = Test.heal()
      Lab.await(fn -> Test.call(c, Lab.Heal, :parked, []) == length(own) end, 20_000)
    end)

    Test.call(c, Process, :exit, [holder, :kill])
    Lab.await(fn -> Enum.all?(Kinds.once(nodes, own), fn {_, pid} -> node(pid) == c end) end)
  end

  @tag :extended
  test "a takeover wins if a majority confirms it later", %{db: db} do
    %{nodes: [a, b, c]} = cluster = cluster(3, db, :keep_newest)
    split(cluster, [[a], [b], [c]])
    :ok = Test.heal(a, b)
    Kinds.once([a, b], copied(@keys))
    Netsplit.await_confirmed([a, b])
    # The keepers raise the ranks of the names a moment after the confirmation.
    for node <- [a, b], do: Lab.await(fn -> Test.call(node, Lab.Heal, :promoted?, []) end)
    assert_winners(cluster, [a, b], [c], @keys, fn -> :ok = Test.heal() end)
  end

  @tag :extended
  test "a name gets its rank even if its rival's name has arrived first", %{db: db} do
    %{nodes: [a, b, c] = nodes} = cluster = cluster(3, db, :keep_newest)
    keys = copied(for {key, _} <- Lab.alive([c]), do: key)
    split(cluster, [[a], [b], [c]])
    holders = for node <- [a, b], do: Test.call(node, Lab.Heal, :hold_keepers, [])
    :ok = Test.heal(a, b)
    children = Test.call(a, Lab.Heal, :children, [])
    confirmed? = &Enum.all?(Test.call(&1, Lab.Heal, :claims, [children]), fn c -> elem(c, 1) end)
    for node <- [a, b], do: Lab.await(fn -> confirmed?.(node) end)

    Test.call(c, Lab.Heal, :control, [:suspend, :holt_children])
    :ok = Test.heal()
    Netsplit.await_replicated(nodes)
    for holder <- holders, do: Test.call(node(holder), Process, :exit, [holder, :kill])
    winners = Kinds.once([a, b], keys)
    await_view(winners, fn -> lookups(c, keys) end)
    Test.call(c, Lab.Heal, :control, [:resume, :holt_children])
    assert Kinds.once(nodes, keys) == winners
  end

  @tag :extended
  test "of two nodes the owner wins after a netsplit, but not after a pause", %{db: db} do
    %{nodes: [a, b] = nodes} = cluster = cluster(2, db, :keep_newest, silence_ms: 2000)
    keys = for {key, _} <- Lab.alive([a]), do: key
    split(cluster, [[a], [b]])
    restart([a], 1..6)
    assert_winners(cluster, [a], [b], keys, fn -> :ok = Test.heal() end)

    Kinds.once(nodes, @keys)
    Netsplit.settle(nodes)
    Test.call(a, Lab.Heal, :control, [:suspend, :holt_children])
    :ok = Test.freeze(a)
    winners = Kinds.once([b], copied(keys))
    assert_heal(cluster, [b], [a], winners, fn -> :ok = Test.thaw(a) end)
  end

  defp cluster(count, db, rule, options \\ []) do
    {:ok, _} = :holt_ct_postgres.sql(db, "TRUNCATE holt_store")
    {env, options} = Keyword.split(options, [:silence_ms])
    children = Kinds.tree(db, @keys, []) -- [Holt.Registry.child_spec(name: Lab.Names)]

    defaults = [
      instances: [%{name: Lab.Names, conflict: rule}],
      children: children,
      env: [holt: [default: [redistribution: :passive]] ++ env]
    ]

    %{nodes: nodes} = cluster = Lab.cluster(count, defaults ++ options)

    for node <- Kinds.ready(nodes),
        do: Test.call(node, :logger, :set_primary_config, [:level, :none])

    for result <- Kinds.start(hd(nodes), @keys, restart: :permanent), do: {:ok, _} = result
    for node <- nodes, do: Test.call(node, Lab.Heal, :admit_all, [])
    Kinds.once(nodes, @keys)
    Netsplit.settle(nodes)
    cluster
  end

  # The database stays reachable, so a singleton with a lease gets no second copy.
  defp copied(keys), do: Enum.reject(keys, &match?({:leased, _}, &1))

  defp split(cluster, sides) do
    Netsplit.split(sides, cluster.daemons)
    for side <- sides, do: Kinds.once(side -- cluster.daemons, copied(@keys))
  end

  defp move({kind, _} = key, side) do
    [to] = side -- [node(Kinds.once(side, [key])[key])]

    case kind do
      :child -> {:ok, _} = Test.call(to, Holt.Supervisor, :move, [Lab.Unique, key, to])
      :named -> {:ok, _} = Test.call(to, Holt, :move, [key, to])
    end
  end

  defp restart(side, numbers) do
    keys = for {_, n} = key <- copied(@keys), n in numbers, do: key
    for {_, pid} <- Kinds.once(side, keys), do: Test.call(node(pid), Process, :exit, [pid, :kill])
    Kinds.once(side, keys)
  end

  # The third member gets the minority's takeovers, and the owner cannot answer them yet.
  defp heal_before_restore(owner, third, minority, untouched) do
    keys = Enum.map(untouched, &elem(&1, 0))
    owned = for {_, id} = child <- Test.call(owner, Lab.Heal, :children, []), id in keys, do: child
    Test.call(owner, Lab.Heal, :control, [:suspend, :holt_replica])
    # The daemon dials by itself. A minority that met it first would have nothing to settle yet.
    :ok = Test.heal(third, minority)
    votes = fn -> Test.call(minority, Lab.Heal, :votes, []) end
    Lab.await(fn -> Enum.all?(votes.(), fn {_known, present} -> present > 1 end) end)
    :ok = Test.heal()
    Lab.await(fn -> Test.call(third, Lab.Heal, :claims, [owned]) -- [{minority, false}] == [] end)
    assert Kinds.call(third, keys, {:apply, :erlang, :self, []}) == Map.new(untouched)
    assert lookups(third, keys) == untouched
    Test.call(owner, Lab.Heal, :control, [:resume, :holt_replica])
  end

  defp assert_winners(cluster, winning, losing, keys, heal) do
    leased = Map.take(Map.new(Lab.alive(cluster.nodes)), keys -- copied(keys))
    winners = Map.merge(Kinds.once(winning, copied(keys)), leased)
    for node <- losing, do: Test.call(node, Lab.Heal, :control, [:suspend, :holt_children])
    assert_heal(cluster, winning, losing, winners, heal)
  end

  # The writes are checked before a loser can hand its state over, and again when it has stopped.
  defp assert_heal(cluster, winning, losing, winners, heal) do
    keys = Map.keys(winners)

    while_writing(winning, winners, fn ->
      heal.()
      for name <- [Lab.Names, :holt_default], do: await_members(cluster.nodes, name)
      for node <- cluster.nodes, do: await_view(winners, fn -> lookups(node, keys) end)
      for daemon <- cluster.daemons, do: assert_daemon(hd(winning), daemon, winners)
      assert copied(keys) -- Enum.map(Lab.alive(losing), &elem(&1, 0)) == []
    end)

    while_writing(winning, winners, fn ->
      for node <- losing, do: Test.call(node, Lab.Heal, :control, [:resume, :holt_children])
      assert Kinds.once(cluster.nodes, keys) == winners
    end)
  end

  defp while_writing(nodes, winners, fun) do
    results = Netsplit.writing(nodes, Map.keys(winners), fun)
    assert Netsplit.lost(results, winners) == []
    assert copied(for {key, _, result} <- results, result != :ok, do: key) == []
  end

  defp await_members(nodes, name) do
    for node <- nodes, peer <- nodes do
      {actor, seq} = Test.call(peer, :holt_nif, :version, [name])
      Lab.await(fn -> Test.call(node, :holt_nif, :reached, [name, actor, seq]) end)
      Lab.await(fn -> {name, peer} in Test.call(node, :holt_nif, :members, [name]) end)
    end
  end

  defp await_view(winners, view),
    do: Lab.await(fn -> with [] <- view.() -- Map.to_list(winners), do: true end, 20_000)

  defp lookups(node, keys),
    do: Enum.zip(keys, Lab.all(node, {GenServer, :whereis}, Enum.map(keys, &[Lab.Kinds.via(&1)])))

  defp assert_daemon(node, daemon, winners) do
    ask = &Test.call(node, GenServer, :call, [{:holtd, daemon}, {&1, Lab.Names, &2}])

    for {{kind, _} = key, pid} <- winners, kind in [:child, :generated, :inside_child] do
      # The daemon hides the losers' member, whose scheduler cannot settle it.
      visible = fn -> Enum.sort(Enum.map(ask.(:explain, key), & &1.visible)) end
      Lab.await(fn -> with [false, true] <- visible.(), do: true end)
      assert ask.(:whereis, key) == pid
    end
  end
end
