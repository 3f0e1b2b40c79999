# SPDX-License-Identifier: Apache-2.0
defmodule Holt.StopByPidTest do
  @moduledoc "`terminate_child/2` with the pid of a child on another node."
  use ExUnit.Case, async: true
  alias Holt.Test

  @sup Lab.Unique

  setup do
    tree = [Holt.Supervisor.child_spec(name: @sup, distribution: :local)]
    %{nodes: Lab.ready(Test.start_cluster(2, children: tree).nodes, [@sup])}
  end

  test "it ends a child whose node is killed during the stop", %{nodes: [a, b]} do
    book = Lab.book(a)
    pid = start(b, in_terminate: {Lab, :needs, [:database, book]})
    Lab.set(b, :database, :recovering)
    {:module, _} = Test.call(a, Code, :ensure_loaded, [:holt_child_id])
    returns = [{:_, [], [{:return_trace}]}]
    1 = Test.call(a, :erlang, :trace_pattern, [{:holt_child_id, :id_of, 2}, returns])
    Test.call(a, :erlang, :trace, [:new_processes, true, [:call, tracer: book]])
    stop = Task.async(Test, :call, [a, Holt.Supervisor, :terminate_child, [@sup, pid]])

    # The child is in `terminate/2`, and the caller's node has learned its id.
    Lab.await(fn ->
      notes = Lab.notes(book)
      b in notes and Enum.any?(notes, &match?({:trace, _, :return_from, _, {:ok, 1}}, &1))
    end)

    Lab.set(a, :database, :up)
    :ok = Test.kill(b)
    assert Task.await(stop, 60_000) == :ok
    assert {Test.call(a, Holt.Supervisor, :which_children, [@sup]), Lab.alive([a])} == {[], []}
  end

  test "it ends the child, and not only a copy that has lost", %{nodes: [a, b]} do
    :ok = Test.partition([a], [b])
    book = Lab.book(a)
    winner = start(a, [])
    loser = start(b, in_terminate: {Lab, :needs, [:database, book]})
    Lab.set(b, :database, :recovering)
    :ok = Test.heal()
    Lab.await(fn -> b in Lab.notes(book) end)
    Lab.ready([a, b], [@sup])

    assert Test.call(a, Holt.Supervisor, :terminate_child, [@sup, loser]) == :ok
    refute Test.call(a, Process, :alive?, [winner])
    Lab.set(b, :database, :up)
    Lab.await(fn -> Lab.alive([a, b]) == [] end)
  end

  defp start(node, options) do
    spec = %{id: 1, start: {Lab.Worker, :start_link, [[key: 1] ++ options]}, shutdown: 60_000}
    {:ok, pid} = Test.call(node, Holt.Supervisor, :start_child, [@sup, spec])
    pid
  end
end
