# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LocalTreeTest do
  @moduledoc "OTP's tools find each process once, in the tree of its own node."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Relup

  setup do
    nodes = Lab.Shared.start()
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    for node <- nodes, do: Relup.load(node, till(1))
    options = [name: Lab.Unique, distribution: :local, backoff: %{initial: 600_000, max: 600_000}]
    Relup.start(nodes, Holt.Supervisor.child_spec(options))
    %{nodes: Lab.ready(nodes, [Lab.Unique])}
  end

  test "a tree has this node's children and entities", %{nodes: [a, b] = nodes} do
    Relup.start(nodes, Lab.Mailer.child_spec([]))
    Lab.ready(nodes, [Lab.Mailer])
    entities = for id <- 1..20, do: started(a, :holt_entity_server, :start, [Lab.Mailer, id])
    children = for node <- nodes, do: start_child(node, node)

    for node <- nodes do
      tree = Relup.supervised(node)
      assert Enum.uniq(Enum.map(tree, &node/1)) == [node]
      assert Enum.uniq(tree) == tree
      assert Enum.filter(entities ++ children, &(node(&1) == node)) -- tree == []
    end

    assert [_, _] = Test.call(a, Holt.Supervisor, :which_children, [Lab.Unique])
    assert %{active: 2} = Test.call(a, Supervisor, :count_children, [Lab.Unique])

    Lab.await(fn ->
      [{^b, pid, :worker, [:till]}] = Test.call(b, Supervisor, :which_children, [Lab.Unique])
      if is_pid(pid), do: Test.call(b, Process, :exit, [pid, :kill])
      List.keymember?(Test.call(a, Holt.Supervisor, :which_children, [Lab.Unique]), :restarting, 1)
    end)

    assert [{^b, :restarting, _, _}] = Test.call(b, Supervisor, :which_children, [Lab.Unique])
    assert [{^a, _, _, _}] = Test.call(a, Supervisor, :which_children, [Lab.Unique])
  end

  test "a hot upgrade converts each process once, on its node", %{nodes: [a, b] = nodes} do
    Relup.start(nodes, Holt.Singleton.child_spec(child: spec(:plain)))
    Lab.set(a, :store, true)
    Relup.start([a], Holt.Singleton.child_spec(child: spec(:leased), store: Lab.Lease))
    named = &started(a, Holt, :register_name, [&1, &2, &3, &4])
    tree = named.(:tree, Supervisor, :start_link, [[spec(:below)], [strategy: :one_for_one]])
    [{_, below, _, _}] = Test.call(a, Supervisor, :which_children, [tree])

    processes = [
      on_a: start_child(a, 1),
      on_b: start_child(b, 2),
      singleton: started(a, Holt.Singleton, :await, [:plain, 60_000]),
      with_lease: started(a, Holt.Singleton, :await, [:leased, 60_000]),
      named: named.(1, :till, :start_link, []),
      by_other_module: named.(2, GenServer, :start_link, [:till, []]),
      under_local_supervisor: named.(3, :till, :start_under, [Lab.Local, spec(3)]),
      below_named: below
    ]

    changes = fn -> for {k, pid} <- processes, do: {k, Test.call(a, :sys, :get_state, [pid])} end
    Relup.install(a, :up, till(2))
    assert changes.() == for({k, pid} <- processes, do: {k, if(node(pid) == a, do: 1, else: 0)})
    Relup.install(b, :up, till(2))
    assert changes.() == for({k, _pid} <- processes, do: {k, 1})
  end

  defp till(release) do
    Relup.compile(:till, """
    release() -> #{release}.
    start_link() -> gen_server:start_link(till, [], []).
    start_under(Sup, Spec) -> 'Elixir.DynamicSupervisor':start_child(Sup, Spec).
    init([]) -> {ok, 0}.
    handle_call(_Handoff, _From, Changes) -> {reply, restart, Changes}.
    handle_info({_Tag, die}, Changes) -> {stop, shutdown, Changes}.
    code_change(_Old, Changes, _Extra) -> {ok, Changes + 1}.
    """)
  end

  defp spec(id), do: %{id: id, start: {:till, :start_link, []}, restart: :transient}

  defp start_child(node, id),
    do: started(node, Holt.Supervisor, :start_child, [Lab.Unique, spec(id)])

  defp started(node, module, function, arguments) do
    {:ok, pid} = Test.call(node, module, function, arguments)
    pid
  end
end
