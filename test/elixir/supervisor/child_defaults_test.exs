# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ChildDefaultsTest do
  @moduledoc "Children that a change of members finds unlisted or down, and what a crash logs."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Leaving

  @secret "made-up-key"
  @tree [
    Holt.Registry.child_spec(name: Lab.Names),
    Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic, distribution: :local, max_restarts: 1)
  ]

  test "a static child stops when the last node that lists it has left" do
    [a, b] = Lab.Shared.start(default: false)
    old = launch(a, children: [worker(:old)])
    launch(b, children: [worker(:new)])
    Lab.await(fn -> keys([a, b]) == [:new, :old] end)
    :ok = Test.call(a, Supervisor, :stop, [old])
    children = fn -> Test.call(b, Holt.Supervisor, :list_children, [Lab.Unique]) end
    Lab.await(fn -> match?([%{id: :new}], children.()) end)
    Lab.await(fn -> keys([a, b]) == [:new] end)
  end

  test "a child that is down when a node joins moves there once it runs" do
    [a, b] = Lab.Shared.start(default: false)
    options = [redistribution: :active, backoff: %{initial: 600_000, max: 600_000}]
    launch(a, options)
    Lab.record_logs(a, Lab.book(a))
    ids = Enum.to_list(1..20)
    Lab.all(a, {Holt.Supervisor, :start_child}, for(id <- ids, do: [Lab.Unique, worker(id)]))

    # The first restart is immediate, and the second waits.
    for _ <- 1..2 do
      Lab.await(fn -> keys([a]) == ids end)
      for {_, pid} <- Lab.alive([a]), do: Test.call(a, Process, :exit, [pid, :kill])
    end

    launch(b, options)
    Lab.ready([a, b], [Lab.Unique])
    Lab.await(fn -> Lab.metric(a, :children_queued) == 0 end)
    Lab.all(a, {Holt.Supervisor, :restart_child}, for(id <- ids, do: [Lab.Unique, id]))
    plan = fn -> Test.call(a, Holt.Supervisor, :rebalance, [Lab.Unique, :plan]) end
    Lab.await(fn -> keys([a, b]) == ids and plan.() == {:ok, []} end)
    assert keys([b]) != []
  end

  test "a server that lacks a clause for begin_handoff logs its crash without its state" do
    [a, b] = Lab.Shared.start(default: false)
    launch(a, handoff: true)
    Lab.record_logs(a, book = Lab.book(a))
    spec = Leaving.spec(:client, on_handoff: :crash, api_key: @secret)
    {:ok, _} = Test.call(a, Holt.Supervisor, :start_child, [Lab.Unique, spec])
    launch(b, handoff: true)
    Lab.ready([a, b], [Lab.Unique])
    :ok = Test.call(a, :logger, :add_handler, [:raw, Leaving, %{config: book}])
    :ok = Test.call(a, Holt.Supervisor, :drain, [Lab.Unique, []])
    logs = fn -> for {:log, _level, text} <- Lab.notes(book), into: "", do: text end
    Lab.await(fn -> logs.() =~ "does not handle begin_handoff" end)
    assert logs.() =~ "terminating"
    assert {:report, {:proc_lib, :crash}, _} = List.keyfind(Lab.notes(book), {:proc_lib, :crash}, 1)
    refute :erlang.term_to_binary(Lab.notes(book)) =~ @secret
  end

  describe "a child with a secret argument" do
    setup do
      [a, b] = Lab.ready(Lab.Shared.start(children: @tree, default: false), [Lab.Dynamic])
      :ok = Test.call(b, Application, :stop, [:holt_test_app])
      Lab.record_logs(a, book = Lab.book(a))
      Lab.record_events(a, book)
      options = [name: {:via, Holt.Registry, {Lab.Names, :client}}, api_key: @secret]
      spec = {Leaving, options}
      {:ok, pid} = Test.call(a, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, spec])
      %{a: a, book: book, pid: pid}
    end

    test "logs its crash once", %{a: a, book: book, pid: pid} do
      :ok = Test.call(a, GenServer, :cast, [pid, :crash])
      Lab.await(fn -> Lab.metric(a, :child_starts) == 2 end)
      assert Lab.logs(book, "provider is down") == [a]
    end

    test "is shown by its name, module and function", %{a: a, book: book, pid: pid} do
      Lab.set(a, :init, :failing)
      Test.call(a, Process, :exit, [pid, :kill])
      quarantined = "its child :client (Lab.Leaving.start_link) has crashed too often"
      Lab.await(fn -> Lab.logs(book, quarantined) != [] end)
      Lab.await(fn -> List.keymember?(Lab.notes(book), [:child, :quarantine], 0) end)
      assert Lab.logs(book, ~r/child_terminated.*killed.*id=client/) == [a]
      assert Lab.logs(book, ~r/start_error.*KeyError/) != []

      status = Test.call(a, Holt.Cluster, :status, [])
      assert [down] = Enum.flat_map(status.instances, & &1.down)
      assert down.names == [{Lab.Names, :client}]
      assert to_string(:holt_overview_text.label(down)) == ":client (Lab.Leaving.start_link)"
      refute :erlang.term_to_binary([status | Lab.notes(book)]) =~ @secret

      listed = Test.call(a, Holt.DynamicSupervisor, :list_children, [Lab.Dynamic])
      assert inspect(listed) =~ @secret
    end
  end

  test "a singleton's failed start shows no argument" do
    [a, _] = Lab.Shared.start(default: false)
    Lab.record_logs(a, book = Lab.book(a))
    Lab.set(a, :init, :failing)
    spec = {Holt.Singleton, child: Leaving.spec(:job, api_key: @secret)}
    {:ok, _} = Test.call(a, DynamicSupervisor, :start_child, [Lab.Local, spec])
    Lab.await(fn -> Lab.logs(book, "KeyError") != [] end)
    status = Test.call(a, Holt.Cluster, :status, [])
    refute :erlang.term_to_binary([status | Lab.notes(book)]) =~ @secret
  end

  defp launch(node, options) do
    Test.call(node, Leaving, :start_supervisor, [[name: Lab.Unique] ++ options])
  end

  defp worker(key), do: %{id: key, start: {Lab.Worker, :start_link, [[key: key]]}}
  defp keys(nodes), do: Enum.sort(for {key, _pid} <- Lab.alive(nodes), do: key)
end
