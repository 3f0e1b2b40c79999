# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HeldStatesTest do
  @moduledoc "States that are on their way when a connection breaks, on real nodes."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 120_000

  {:module, _, worker_beam, _} =
    defmodule Worker do
      @moduledoc """
      A server whose state lists the states that it was given. If its node has the setting
      `pause`, it waits for `:go` at that step.
      """
      use GenServer

      def start_link(key), do: GenServer.start_link(__MODULE__, key)

      @impl true
      def init(key) do
        Process.put(Lab, key)
        pause(:init)
        {:ok, []}
      end

      @impl true
      def handle_call(:given, _from, given), do: {:reply, given, given}

      def handle_call({:holt, :begin_handoff}, _from, given) do
        pause(:begin_handoff)
        {:reply, {:resume, {node(), given}}, given}
      end

      @impl true
      def handle_cast({:holt, how, state}, given), do: {:noreply, given ++ [{how, state}]}

      @impl true
      def handle_info({:holt, :die}, given), do: {:stop, :shutdown, given}

      defp pause(step) do
        with {^step, book} <- Application.get_env(:lab, :pause) do
          send(book, self())
          receive do: (:go -> :ok)
        end
      end
    end

  @worker_beam worker_beam
  @sup Lab.Unique

  setup do
    options = [distribution: :local, redistribution: :passive, handoff_ms: 60_000]
    children = [Holt.Supervisor.child_spec([name: @sup, handoff: true] ++ options)]
    %{nodes: nodes} = Lab.cluster(3, default: options, children: children)
    Lab.ready(nodes, [@sup])

    for node <- nodes,
        do: {:module, _} = Test.call(node, :code, :load_binary, [Worker, ~c"lab", @worker_beam])

    %{nodes: nodes}
  end

  test "a state whose record loses to a takeover is merged once, and not into a later child",
       %{nodes: [a, b, c]} do
    # After this trial the source asks all its workers at once.
    start(c, :trial)
    {:ok, _} = Test.call(c, Holt.Supervisor, :move, [@sup, :trial, a])
    Lab.await(fn -> held([c], @sup) == [] end)

    ids = [:two_holders, :source_only, :terminated]
    for id <- ids, do: start(c, id)

    {:ok, _} =
      Test.call(c, Holt, :register, [:named, {Worker, :start_link, [:named]}, [handoff: true]])

    names = names_supervisor(c)
    children = [{names, :named} | for(id <- ids, do: {@sup, id})]
    for sup <- [names, @sup], do: :ok = Test.await_in_sync(sup, 60_000)

    # The states reach their targets, but the records of the moves stay on the source.
    book = pause(c, :begin_handoff)
    Test.call(c, :erlang, :spawn, [Holt, :drain, []])
    Test.call(c, :erlang, :spawn, [Holt.Supervisor, :drain, [@sup]])
    paused = await_paused(book, 4)
    for node <- [a, b], do: :ok = Test.cut_one_way(c, node)
    resume(c, paused)
    Lab.await(fn -> length(held([a, b], names) ++ held([a, b], @sup)) == 4 end)
    for node <- [a, b], {sup, id} <- children, id != :two_holders, do: lose_copy(node, sup, id)
    :ok = Test.partition([a, b], [c])

    merged = [resolve_conflict: {c, []}]
    await_given(a, @sup, :two_holders, merged)
    for {sup, id} <- children, id != :two_holders, do: await_given(a, sup, id, [])
    :ok = Test.call(a, Holt.Supervisor, :terminate_child, [@sup, :terminated])
    start(a, :terminated)

    # The source stops as soon as it knows the new processes.
    :ok = Test.heal()
    for {sup, id} <- children, do: Lab.await(fn -> process(c, sup, id) == process(a, sup, id) end)
    :ok = Test.shutdown(c)
    for {sup, id} <- children, id != :terminated, do: await_given(a, sup, id, merged)
    assert given(a, @sup, :terminated) == []
  end

  test "a state whose receipt is lost is not merged into a successor of its process",
       %{nodes: [a, b, c]} do
    start(a, :child)
    book = pause(b, :init)
    Test.call(a, :erlang, :spawn, [Holt.Supervisor, :move, [@sup, :child, b]])
    paused = await_paused(book, 1)
    scheduler = Test.call(a, :holt_children, :process_name, [@sup])
    :ok = Test.call(a, :sys, :suspend, [scheduler])
    :ok = Test.cut(a, b)
    resume(b, paused)

    first = [end_handoff: {a, []}]
    await_given(c, @sup, :child, first)
    {:ok, _} = Test.call(c, Holt.Supervisor, :move, [@sup, :child, c])
    assert [_] = held([a], @sup)
    :ok = Test.call(a, :sys, :resume, [scheduler])
    Lab.await(fn -> held([a, b, c], @sup) == [] end)
    assert given(c, @sup, :child) == [end_handoff: {b, first}]
    assert Lab.metric(a, :child_states_lost) == 0
  end

  test "a state that could not be fetched is merged when its source returns",
       %{nodes: [a, b, c]} do
    start(c, :child)
    book = pause(a, :init)
    Test.call(c, :erlang, :spawn, [Holt.Supervisor, :move, [@sup, :child, a]])
    await_paused(book, 1)
    :ok = Test.await_in_sync(@sup, 60_000)

    # A drained source leaves the child to the remaining member, which reaches neither holder.
    Test.call(c, Holt.Supervisor, :drain, [@sup, [timeout: 0]])
    :ok = Test.partition([a, b], [c])
    :ok = Test.kill(a)
    await_given(b, @sup, :child, [])
    :ok = Test.heal()
    Lab.await(fn -> held([b, c], @sup) == [] and length(Lab.alive([b, c])) == 1 end)
    await_given(b, @sup, :child, resolve_conflict: {c, []})
  end

  defp start(node, id) do
    spec = %{id: id, start: {Worker, :start_link, [id]}}
    {:ok, _} = Test.call(node, Holt.Supervisor, :start_child, [@sup, spec])
  end

  defp names_supervisor(node) do
    [{_, pid}] = Test.call(node, Holt, :registered, [])
    Test.call(node, :holt_lineage, :child_of, [pid]).supervisor
  end

  defp pause(node, step) do
    book = Lab.book(node)
    Lab.set(node, :pause, {step, book})
    book
  end

  defp await_paused(book, count) do
    Lab.await(fn -> length(Lab.notes(book)) == count end)
    Lab.notes(book)
  end

  defp resume(node, pids) do
    Lab.set(node, :pause, nil)
    for pid <- pids, do: Test.call(node, :erlang, :send, [pid, :go])
  end

  defp table(sup), do: :"holt.#{sup}.children.states"
  defp held(nodes, sup), do: Enum.flat_map(nodes, &Test.call(&1, :ets, :tab2list, [table(sup)]))

  defp lose_copy(node, sup, id),
    do: Test.call(node, :ets, :match_delete, [table(sup), {{id, :_}, :_, :_}])

  defp process(node, sup, id) do
    case Test.call(node, :holt_child, :read, [sup, id]) do
      {owner, pid, _} when owner != :absent and is_pid(pid) -> pid
      _ -> nil
    end
  end

  defp given(node, sup, id) do
    with pid when is_pid(pid) <- process(node, sup, id),
         do: Test.call(node, Lab, :attempt, [GenServer, :call, [pid, :given]])
  end

  defp await_given(node, sup, id, expected),
    do: Lab.await(fn -> with ^expected <- given(node, sup, id), do: true end)
end
