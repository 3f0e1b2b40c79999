# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LosingWritesTest do
  @moduledoc "A copy that has lost changes no key that it has read."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Writers

  @moduletag timeout: 240_000
  @read [:put, :deleted, :by_task, :read_by_task]

  defp cluster do
    children = [Writers.spec(:map), Writers.spec(:meta), {Holt.Supervisor, name: Lab.Unique}]
    %{nodes: [a, _] = nodes} = Test.start_cluster(2, children: children)
    Lab.ready(nodes, [Lab.Saved, Lab.Names, Lab.Unique])
    Test.call(a, Writers, :run_both, [for(key <- @read, do: {:put, key, :winner})])
    await_values(nodes, [:winner, :winner, :winner, :winner, nil])
    nodes
  end

  defp worker do
    reads = [{:get, :put}, {:get, :deleted}, {:get, :by_task}, {:task, [{:get, :read_by_task}]}]
    task = {:task, [{:put, :by_task, :saved}]}
    writes = [{:put, :put, :saved}, {:delete, :deleted}, task, {:put, :read_by_task, :saved}]
    save = {Writers, :run_both, [writes ++ [{:put, :unread, :saved}]]}
    [key: :cart, in_init: {Writers, :run_both, [reads]}, in_terminate: save]
  end

  defp await_values(nodes, values) do
    reads = for key <- @read ++ [:unread], do: {:get, key}

    for node <- nodes do
      Lab.await(fn ->
        found = Test.call(node, Writers, :run_both, [reads])
        found == [values, values] || found
      end)
    end
  end

  test "a losing child's writes to the keys that it has read have no effect" do
    [a, b] = nodes = cluster()
    spec = %{id: :cart, start: {Writers, :start_link, [worker()]}}
    {:ok, _} = Test.call(a, Holt.Supervisor, :start_child, [Lab.Unique, spec])
    :ok = Test.await_in_sync(Lab.Unique, 60_000)
    :ok = Test.partition([a], [b])
    Lab.await(fn -> length(Lab.alive(nodes)) == 2 end)
    :ok = Test.heal()
    await_values(nodes, [:winner, :winner, :winner, :winner, :saved])

    # The winner's own save counts.
    Lab.await(fn -> length(Lab.alive(nodes)) == 1 end)
    :ok = Test.call(a, Holt.Supervisor, :terminate_child, [Lab.Unique, :cart])
    await_values(nodes, [:saved, nil, :saved, :saved, :saved])
  end

  test "the same holds for a process that loses its name, but not for its living sibling" do
    [a, b] = nodes = cluster()
    name = {:via, Holt.Registry, {Lab.Names, :cart}}
    sibling = [key: :sibling, in_init: {Writers, :run_both, [[{:get, :sibling}]]}]

    workers =
      for options <- [[name: name] ++ worker(), sibling] do
        %{id: options[:key], start: {Writers, :start_link, [options]}, restart: :temporary}
      end

    :ok = Test.partition([a], [b])
    Lab.await(fn -> Test.call(a, :holt_view, :present, [Lab.Unique]) == [] end)
    spec = %{id: :tree, start: {Supervisor, :start_link, [workers, [strategy: :one_for_one]]}}
    {:ok, _} = Test.call(a, Holt.Supervisor, :start_child, [Lab.Unique, spec])
    %{sibling: sibling} = Map.new(Lab.alive([a]))
    {:ok, _} = Test.call(b, Agent, :start, [Map, :new, [], [name: name]])
    :ok = Test.heal()
    await_values(nodes, [:winner, :winner, :winner, :winner, :saved])

    put = {:apply, Writers, :run_both, [[{:put, :sibling, 1}, {:get, :sibling}]]}
    assert Test.call(a, GenServer, :call, [sibling, put]) == [[:ok, 1], [:ok, 1]]
  end
end
