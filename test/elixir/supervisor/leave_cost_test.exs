# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LeaveCostTest do
  @moduledoc "A node's leave crowds out no child's save, and repeats no wait and no work."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.{Booting, Pod, Stopping}
  alias Lab.Stopping.{Brake, First}

  @moduletag timeout: 180_000
  @passive_type %{store: :holt_store_map, save_init: false, redistribution: :passive}

  test "a supervisor keeps its lead while its children keep ending" do
    {[a, b], book} = cluster(2)
    boot(a, supervisors())
    start_child(a, :one, Pod.slow(:earlier))

    for n <- 0..40,
        do: start_child(a, :two, Pod.child(n, in_terminate: {Process, :sleep, [50 * n]}))

    boot(b, supervisors())
    Lab.ready([a, b], [:one, :two])

    began = System.monotonic_time(:millisecond)
    stop(a)
    held(book, :earlier)
    assert System.monotonic_time(:millisecond) - began >= 2000
    Enum.each([a, b], &Test.kill/1)
  end

  test "a child whose taker goes ends at its turn, and does not start again" do
    {[a, b, _keeps_book], book} = cluster(3)
    boot(a, supervisors())
    start_child(a, :one, Pod.slow(:slow))
    boot(b, supervisors())
    Lab.ready([a, b], [:one, :two])

    stop(a)
    slow = held(book, :slow)
    :ok = Test.kill(b)
    Lab.await(fn -> not Test.call(a, :holt_keepers, :is_open, [:one]) end, 20_000)
    go(slow)
    Lab.await(fn -> all_held(book, :brake) != [] or all_held(book, :slow) != [slow] end)
    assert all_held(book, :slow) == [slow]
    Test.kill(a)
  end

  test "an entity whose turn has come takes no new long poll" do
    {[a, b], book} = cluster(2)
    for node <- [a, b], do: boot(node, [{First, handoff_ms: 120_000} | supervisors()])
    Lab.ready([a, b], [First])
    %{supervisor: supervisor} = Test.call(a, :holt_entity_config, :find, [First])
    able = %{a => :able, b => :able}
    Lab.await(fn -> Test.call(a, :holt_attributes, :statuses, [supervisor]) == able end)
    Test.call(a, :erlang, :spawn, [Stopping, :call, [First, 1, :defer]])
    poll = held(book, {First, 1})

    stop(a)
    Lab.await(fn -> Test.call(b, Lab, :attempt, [First, :call, [1, :node, 2000]]) != a end, 30_000)
    go(poll)
    Lab.await(fn -> {:answer, First, 1, :ok} in Lab.notes(book) end)
    assert Test.call(b, First, :call, [1, :node, 60_000]) == b
    Enum.each([a, b], &Test.kill/1)
  end

  # A wait of 500 ms counts a type's entities 30 times. CPU load can only lower that number.
  test "the long polls of many entity types hold up the leave once" do
    {[a, b], book} = cluster(2)
    types = :holt_ct_types.names(12)
    specs = for type <- types, do: :holt_entity.child_spec(type, @passive_type)
    for node <- [a, b], do: Test.call(node, :holt_ct_types, :define, [types, First])
    boot(a, supervisors() ++ specs)
    start_child(a, :one, Pod.slow(:earlier))

    for type <- types do
      Test.call(a, :erlang, :spawn, [:holt_entity, :call, [type, type, :defer, 100_000]])
      held(book, {First, type})
    end

    boot(b, supervisors() ++ specs)
    Lab.ready([a, b], [:one | types])

    for type <- types,
        do: Lab.await(fn -> Test.call(a, :holt_ct_types, :are_able, [type, [a, b]]) end)

    count = {:holt_entity_names, :count, 2}
    {:module, _} = Test.call(a, :code, :ensure_loaded, [:holt_entity_names])
    1 = Test.call(a, :erlang, :trace_pattern, [count, true, [:call_count]])
    stop(a)
    held(book, :earlier)
    assert {:call_count, looks} = Test.call(a, :erlang, :trace_info, [count, :call_count])
    assert looks in 12..180
    Enum.each([a, b], &Test.kill/1)
  end

  test "a temporary child that ends with shutdown while a peer stops is not run again" do
    {[a, b], book} = cluster(2)
    for node <- [a, b], do: boot(node, supervisors())
    Lab.ready([a, b], [:one, :two])
    slow = start_child(a, :two, Pod.slow(:slow))
    start = {Lab.Following, :start_link, [[]]}
    job = start_child(b, :one, %{id: :job, start: start, restart: :temporary})
    Test.call(b, GenServer, :call, [job, {Process, :monitor, [slow]}])

    stop(a)
    held(book, :slow)
    Lab.await(fn -> Test.call(b, :holt_ties, :is_reached, [job]) end)
    :ok = Test.call(b, GenServer, :stop, [job, :shutdown])
    children = fn -> Test.call(b, :holt_supervisor, :which_children, [:one]) end
    Lab.await(fn -> not match?([{:job, pid, _, _}] when pid in [job, :restarting], children.()) end)
    assert children.() == []
    Enum.each([a, b], &Test.kill/1)
  end

  test "the wait for a booting member takes nothing from a supervisor's shutdown" do
    {[a, b, new], book} = cluster(3)
    tree = [Map.put(List.last(Pod.tree(distribution: :local)), :shutdown, 4900)]
    for node <- [a, b], do: boot(node, tree)
    Booting.begin(new, tree)
    Lab.await(fn -> length(Test.call(a, :holt_placement, :takers, [Lab.Unique])) == 3 end)
    start_child(a, Lab.Unique, Pod.child(:cart))
    call = &Test.call(&1, :holt_supervisor, :call, [Lab.Unique, :cart, &2, 60_000])
    :ok = call.(a, {:add, :n})

    stop(a)
    held(book, :brake)
    assert call.(b, :ops) == %{n: 1}
    Enum.each([a, b, new], &Test.kill/1)
  end

  defp supervisors,
    do: for(name <- [:one, :two], do: Holt.Supervisor.child_spec(name: name, distribution: :local))

  # The brake is in an application that stops after the one of `boot/2`.
  defp cluster(count) do
    %{nodes: nodes} = Test.start_cluster(count, children: [Brake], env: [holt: [default: false]])
    book = Lab.book(List.last(nodes))
    for node <- nodes, do: Lab.set(node, :book, book)
    {nodes, book}
  end

  defp boot(node, tree), do: :ok = Test.call(node, Lab.Boot, :start, [tree])

  defp start_child(node, sup, spec) do
    {:ok, pid} = Test.call(node, :holt_supervisor, :start_child, [sup, spec])
    pid
  end

  defp stop(node), do: :ok = Test.call(node, :init, :stop, [])
  defp go(pid), do: Test.call(node(pid), :erlang, :send, [pid, :go])
  defp all_held(book, what), do: for({:held, ^what, pid} <- Lab.notes(book), do: pid)

  defp held(book, what) do
    Lab.await(fn -> all_held(book, what) != [] end)
    hd(all_held(book, what))
  end
end
