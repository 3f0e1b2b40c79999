# SPDX-License-Identifier: Apache-2.0
defmodule Holt.RequestsTest do
  @moduledoc "Supervisor calls that meet a crash, a move or each other, on real nodes."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Requests

  @moduletag timeout: 120_000

  setup context do
    options = [name: Lab.Unique, distribution: :local]
    nodes = Lab.Shared.start(context, children: [Holt.Supervisor.child_spec(options)])
    [a, b] = Lab.ready(nodes, [Lab.Unique])
    for node <- nodes, do: Test.call(node, :logger, :set_primary_config, [:level, :none])
    %{a: a, b: b, book: Lab.book(a)}
  end

  test "a request is answered if the process that carries it out is killed", context do
    %{a: a, b: b, book: book} = context
    start(b, :slow, in_terminate: {Requests, :hold, [book]})
    request = Task.async(fn -> sup(a, :terminate_child, [:slow]) end)
    child = held(book, 1)
    for worker <- Test.call(b, Requests, :workers, []), do: kill(worker)
    assert Task.await(request, 30_000) == {:error, {:request_crashed, :killed}}
    release(child, :go)
  end

  test "children that terminate each other in terminate/2 all end", %{a: a, b: b, book: book} do
    next = [{a, 1, 2}, {a, 2, 3}, {b, 3, 1}]

    for {node, id, other} <- next,
        do: start(node, id, in_terminate: {Requests, :terminate, [book, Lab.Unique, other]})

    request = Task.async(fn -> sup(b, :terminate_child, [1]) end)
    for n <- 1..3, do: release(held(book, n), :go)
    assert Task.await(request, 30_000) == :ok
    assert for({:terminated, id, :ok} <- Lab.notes(book), do: id) |> Enum.sort() == [1, 2, 3]
    Lab.await(fn -> sup(a, :which_children, []) == [] end)
  end

  test "an old pid does not stand for a later child of the same id", %{a: a, b: b} do
    old = start(a, :reused, [])
    {:ok, moved} = sup(a, :move, [:reused, b])
    assert sup(a, :explain, [old]).pid == moved
    :ok = sup(a, :terminate_child, [old])

    start(a, :reused, [])
    {:ok, later} = sup(a, :move, [:reused, b])
    for node <- [a, b], do: assert(sup(node, :terminate_child, [old]) == {:error, :not_found})
    assert sup(a, :explain, [:reused]).pid == later
  end

  test "a moving child is deleted if it fails to start", %{a: a, b: b, book: book} do
    start_held(a, :failing, book)
    move = Task.async(fn -> sup(a, :move, [:failing, b]) end)
    successor = held(book, 2)
    Lab.await(fn -> sup(a, :explain, [:failing]).member == {Lab.Unique, b} end)
    request = Task.async(fn -> sup(a, :delete_child, [:failing]) end)
    assert Task.yield(request, 200) == nil

    # The supervisor may try again before the request arrives.
    release(successor, :fail)

    Lab.await(fn ->
      for {:held, pid} <- Lab.notes(book), do: release(pid, :fail)
      not Process.alive?(request.pid)
    end)

    assert Task.await(request) == :ok
    assert {:error, _} = Task.await(move, 60_000)
  end

  @tag :own_nodes
  @tag :extended
  test "a process that has exited or was lost is not shown", %{a: a, b: b, book: book} do
    kill(start_held(b, :held, book))
    held(book, 2)
    assert %{state: :restarting, pid: :undefined} = sup(a, :explain, [:held])

    :ok = Test.kill(b)
    successor = held(book, 3)
    assert %{state: :waiting, pid: :undefined} = sup(a, :explain, [:held])
    assert [{:held, :restarting, _, _}] = sup(a, :which_children, [])
    assert %{active: 0} = sup(a, :count_children, [])
    release(successor, :go)
  end

  defp start(node, id, options) do
    spec = %{id: id, start: {Lab.Worker, :start_link, [options]}, shutdown: :infinity}
    {:ok, pid} = sup(node, :start_child, [spec])
    pid
  end

  # Starts a child whose later processes wait in `init/1`.
  defp start_held(node, id, book) do
    starting = Task.async(fn -> start(node, id, in_init: {Requests, :hold, [book]}) end)
    release(held(book, 1), :go)
    Task.await(starting, 30_000)
  end

  defp sup(node, function, arguments),
    do: Test.call(node, Holt.Supervisor, function, [Lab.Unique | arguments])

  # Waits for the nth process that has noted itself in the book.
  defp held(book, n) do
    all = fn -> for {:held, pid} <- Lab.notes(book), do: pid end
    Lab.await(fn -> length(all.()) >= n end)
    Enum.at(all.(), n - 1)
  end

  defp release(pid, how), do: Test.call(node(pid), :erlang, :send, [pid, how])
  defp kill(pid), do: Test.call(node(pid), Process, :exit, [pid, :kill])
end
