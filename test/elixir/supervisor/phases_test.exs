# SPDX-License-Identifier: Apache-2.0
defmodule Holt.PhasesTest do
  @moduledoc "Every supervisor call in every phase of a child, on real nodes."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Phases

  @moduletag timeout: 120_000

  @kinds [:unique, :generated, :names]
  @calls [:start, :terminate, :restart, :delete, :move, :explain, :call, :list, :join, :leave]

  test "each call works in each phase, by id and by pid" do
    [a, b, c] = cluster(3)
    phases = [:first_start, :restart, :backoff, :leaving, :arriving, :moved, :stopping]
    for phase <- phases, do: check(a, enter(a, phase, b, c))

    # The children of a lost node stay without an owner, and then their starts are held.
    [queued, starting] = for phase <- [:failover, :failover_start], do: enter(a, phase, c, b)
    for node <- [a, b], kind <- @kinds, do: scheduler(node, kind, :suspend)
    :ok = Test.kill(c)
    for kind <- @kinds, do: Lab.await(fn -> missing(a, kind) == [c] end)
    # A child can be deleted only until it starts, so these calls end before the queue moves.
    {deletes, others} = Enum.split_with(queued, &(&1.call == :delete))
    check(a, deletes)
    calls = Task.async(fn -> check(a, others) end)
    Process.sleep(2000)
    for node <- [a, b], kind <- @kinds, do: scheduler(node, kind, :resume)
    check(a, starting)
    Task.await(calls, :infinity)
  end

  test "a restart takes a child out of the failover queue, and it starts once" do
    [a, b] = cluster(2)
    supervisor = Phases.instance(:unique)
    # These children hang in their second start, and fill the queue.
    latch = Test.call(a, Phases, :start_latch, [2000])
    held = for id <- 1..2000, do: %{kind: :unique, id: id, latch: latch}
    free = for id <- 2001..2020, do: %{kind: :unique, id: id}
    Lab.all(b, {Phases, :call}, for(cell <- held ++ free, do: [:start, cell, cell.id]))
    :ok = Test.await_in_sync(supervisor, 30_000)
    :ok = Test.kill(b)

    results = Lab.all(a, {Phases, :call}, for(cell <- free, do: [:restart, cell, cell.id]))
    restarted = for {cell, {:ok, pid}} <- Enum.zip(free, results), do: {cell.id, pid}
    assert restarted != []
    assert Enum.count(results, &(&1 == {:error, :running})) == 20 - length(restarted)

    Test.call(a, Process, :exit, [latch, :kill])
    Lab.await(fn -> Test.call(a, Holt.Supervisor, :count_children, [supervisor]).active == 2020 end)
    Lab.await(fn -> Lab.metric(a, :children_queued) == 0 end)
    children = Test.call(a, Holt.Supervisor, :which_children, [supervisor])
    assert restarted -- for({id, pid, _, _} <- children, do: {id, pid}) == []
    assert Lab.metric(a, :child_starts) == 2020
  end

  test "a child's terminate/2 can call the supervisor while that stops" do
    [a, b] = cluster(2)
    book = Lab.book(a)
    results = [start: {:ok, a}, start_by_root: {:ok, a}, terminate: :ok, explain: true, list: true]

    expected =
      for kind <- @kinds, {call, result} <- results, do: {%{kind: kind, call: call}, result}

    for {cell, _} <- expected do
      child = Map.put(cell, :last_words, {book, cell})
      {:ok, _} = Test.call(b, Phases, :call, [:start, child, make_ref()])
    end

    for kind <- @kinds do
      module = if kind == :names, do: :holt_names, else: :holt_supervisor
      :ok = Test.call(b, module, :stop, [Phases.instance(kind)])
    end

    Lab.await(fn -> with [] <- expected -- Lab.notes(book), do: true end, 10_000)
  end

  # A restart that overtakes the queued start of a failover starts the child itself.
  defp allowed(%{call: :restart, phase: :failover} = cell),
    do: [{{:ok, :next}, :running}, expected(cell)]

  defp allowed(cell), do: [expected(cell)]

  # The result of the call, and what has become of the child once the phase is over.
  defp expected(%{call: :terminate}), do: {:ok, :gone}
  defp expected(%{call: :start, phase: :backoff}), do: {{:error, :already_present}, :restarting}
  defp expected(%{call: :start, phase: :leaving} = cell), do: {taken(cell, :first), :running}
  defp expected(%{call: :start, phase: :stopping} = cell), do: {taken(cell, :first), :gone}
  defp expected(%{call: :start} = cell), do: {taken(cell, :next), :running}
  defp expected(%{call: :restart, phase: :backoff}), do: {{:ok, :next}, :running}

  defp expected(%{call: :delete, phase: phase}) when phase in [:backoff, :failover],
    do: {:ok, :gone}

  defp expected(%{call: :move, phase: :backoff}), do: {{:ok, :next}, :running}
  defp expected(%{call: :move, phase: :stopping}), do: {{:error, :not_found}, :gone}
  defp expected(%{call: :move}), do: {{:ok, :next}, :running}
  defp expected(%{call: call, phase: phase}), do: {answer(call), fate(phase)}

  defp answer(call) when call in [:restart, :delete], do: {:error, :running}
  defp answer(call) when call in [:explain, :list], do: true
  defp answer(call) when call in [:join, :leave], do: :ok
  defp answer(:call), do: :pong

  defp fate(:stopping), do: :gone
  defp fate(:backoff), do: :restarting
  defp fate(_phase), do: :running

  defp taken(%{kind: :names}, pid), do: {:error, {:already_registered, pid}}
  defp taken(_cell, pid), do: {:error, {:already_started, pid}}

  # Some cells have no such call, or wait for the whole backoff, or call a process that is ending.
  defp exists?(%{call: :start, by: :pid}), do: false
  # With `local`, two first starts on two nodes race, and either may win.
  defp exists?(%{call: :start, phase: :first_start}), do: false
  defp exists?(%{call: :start, kind: :generated}), do: false
  defp exists?(%{call: :start, kind: :names, phase: :backoff}), do: false
  defp exists?(%{call: :call, phase: phase}) when phase in [:backoff, :stopping], do: false
  defp exists?(%{call: :list, by: :pid}), do: false
  defp exists?(%{call: call} = cell) when call in [:join, :leave], do: joinable?(cell)
  # Until its first start has returned, a name is unknown and a process is not listed.
  defp exists?(%{phase: :first_start, kind: :names, by: :pid}), do: false
  defp exists?(%{phase: :first_start, kind: :names, call: :terminate}), do: false
  defp exists?(%{phase: :first_start, call: :call, by: :id}), do: false
  defp exists?(_cell), do: true

  defp joinable?(cell), do: cell.kind == :names and cell.by == :pid and cell.phase != :first_start

  defp enter(caller, phase, home, away) do
    cells =
      for kind <- @kinds, call <- @calls, by <- [:id, :pid] do
        %{kind: kind, phase: phase, call: call, by: by}
      end

    Lab.all(caller, {Phases, :enter}, for(cell <- cells, exists?(cell), do: [cell, home, away]))
  end

  defp check(caller, cells) do
    results = Lab.all(caller, {Phases, :play}, for(cell <- cells, do: [cell]))

    faults =
      for {cell, result} <- Enum.zip(cells, results), result not in allowed(cell) do
        {cell.phase, cell.kind, cell.call, cell.by, result}
      end

    assert faults == []
  end

  defp missing(node, kind),
    do: elem(Test.call(node, :holt_supervisor, :which_children, [Phases.instance(kind), 5000]), 1)

  defp scheduler(node, kind, action) do
    supervisor = Test.call(node, :holt_parts, :supervisor, [Phases.instance(kind)])
    :ok = Test.call(node, :sys, action, [:holt_children.process_name(supervisor)])
  end

  defp cluster(count) do
    %{nodes: nodes} = Lab.cluster(count, children: Phases.tree())
    Lab.ready(nodes, Enum.map(@kinds, &Phases.instance/1))
  end
end
