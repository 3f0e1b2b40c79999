# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HandedOverTest do
  @moduledoc "What a process handles after its handoff, and which processes a drain asks."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Leaving

  setup context do
    options = [name: Lab.Unique, handoff: true, distribution: :local]
    options = options ++ Enum.to_list(Map.take(context, [:handoff_tag, :handoff_ms]))
    nodes = Lab.Shared.start(children: [Holt.Supervisor.child_spec(options)], default: false)
    [a, b] = Lab.ready(nodes, [Lab.Unique])
    Lab.record_logs(a, book = Lab.book(a))
    %{a: a, b: b, book: book}
  end

  for tag <- [:holt, Lab] do
    @tag handoff_tag: tag
    test "no request by pid follows a handoff with the tag #{inspect(tag)}", %{a: a} = context do
      pid = start(context, :room, on_handoff: {:hold, :resume})
      move = move(context)
      await_note(context, :holds)
      assert Test.call(a, Leaving, :call_and_go, [pid, {:add, :call}]) == :exit
      assert {:ok, _} = Task.await(move, 60_000)
      assert handled(context) == [:before] and list(context, :room) == [:before]
      assert :terminates in Lab.notes(context.book)
    end
  end

  test "a process that carries on after die handles messages, but no request", %{a: a} = context do
    pid = start(context, :room, on_die: :carry_on)
    move = move(context)
    await_note(context, :carries_on)
    assert Test.call(a, Leaving, :call_and_go, [pid, {:add, :call}]) == :exit
    assert {:ok, _} = Task.await(move, 60_000)
    assert handled(context) -- [:go] == [:before]
    assert :terminates in Lab.notes(context.book)
  end

  for {name, ms} <- [{"in time", 60_000}, {"late", 100}] do
    @tag handoff_ms: ms
    test "a process serves until a deferred answer that comes #{name}", %{a: a} = context do
      pid = start(context, :room, on_handoff: :defer)
      move = move(context)
      await_note(context, :deferred)
      if context.handoff_ms == 100, do: assert({:error, _} = Task.await(move, 60_000))
      :ok = Test.call(a, GenServer, :call, [pid, {:add, :meanwhile}])
      Test.call(a, :erlang, :spawn, [GenServer, :call, [pid, :answer, :infinity]])
      await_note(context, :holds)
      assert Test.call(a, Leaving, :call_and_go, [pid, {:add, :call}]) == :exit
      assert list(context, :room) == [:before, :meanwhile]
      assert handled(context) == [:before, :meanwhile]
    end
  end

  test "a process that declines to move goes on", %{a: a} = context do
    pid = start(context, :room, on_handoff: {:hold, :ignore})
    move = move(context)
    await_note(context, :holds)
    assert Test.call(a, Leaving, :call_and_go, [pid, {:add, :call}]) == {:reply, :ok}
    assert Task.await(move, 60_000) == {:error, :ignored}
    assert list(context, :room) == [:before, :cast, :call]
  end

  for {tag, failure} <- [{:holt, :crash}, {Lab, :drop}] do
    @tag handoff_tag: tag, handoff_ms: 1000
    test "a drain asks the others after one process's #{failure}", %{a: a} = context do
      for id <- [:room | Enum.to_list(1..20)], do: start(context, id, on_handoff: unquote(failure))
      for id <- 21..25, do: start(context, id, slow: true)
      Task.await(move(context), 60_000)
      Lab.await(fn -> Lab.logs(context.book, "does not handle begin_handoff") == [a] end)
      drain(context)
      for id <- 21..25, do: assert(list(context, id) == [:before])
      assert Lab.logs(context.book, "were not asked") == []
    end
  end

  test "a drain gives a module up after 25 failures, and counts the rest", %{a: a} = context do
    for id <- 1..60, do: start(context, id, on_handoff: :crash)
    drain(context)
    for id <- 1..60, do: assert(list(context, id) == [])
    Lab.await(fn -> Lab.logs(context.book, ~r/ 35 processes of .* were not asked/) == [a] end)
    assert length(Lab.logs(context.book, "terminating")) == 25
    assert length(Lab.logs(context.book, "without handing over")) <= 11
  end

  defp start(%{a: a, book: book}, id, options) do
    spec = Leaving.spec(id, [book: book] ++ options)
    {:ok, pid} = Test.call(a, Holt.Supervisor, :start_child, [Lab.Unique, spec])
    :ok = Test.call(a, GenServer, :call, [pid, {:add, :before}])
    pid
  end

  defp move(%{a: a, b: b}),
    do: Task.async(Test, :call, [a, Holt.Supervisor, :move, [Lab.Unique, :room, b]])

  defp drain(%{a: a}), do: :ok = Test.call(a, Holt.Supervisor, :drain, [Lab.Unique])
  defp list(%{b: b}, id), do: Test.call(b, Holt.Supervisor, :call, [Lab.Unique, id, :list, 60_000])
  defp await_note(%{book: book}, note), do: Lab.await(fn -> note in Lab.notes(book) end)
  defp handled(%{book: book}), do: for({:handled, item} <- Lab.notes(book), do: item)
end
