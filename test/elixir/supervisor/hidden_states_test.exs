# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HiddenStatesTest do
  @moduledoc "A child's state is in no line or event of holt, nor in a report that it has caused."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Keeping

  @machine %{id: :machine, start: {Keeping.Machine, :start_link, []}}

  test "a handoff that fails shows its cause and no state" do
    faults = [:no_clause, :bad_match, :bad_key, :bad_return, :bad_reply, :stops, :no_die, :no_end]
    {a, book} = drained([@machine | Enum.map(faults, &Keeping.spec/1)], [])

    lost = fn -> for {[:child, :state_lost], _, event} <- Lab.notes(book), do: event end
    Lab.await(fn -> length(lost.()) == 8 || lost.() end)

    assert Map.new(lost.(), &{&1.id, &1.reason}) == %{
             machine: :function_clause,
             no_clause: :function_clause,
             bad_match: :badmatch,
             bad_key: :badkey,
             bad_return: :bad_return_value,
             bad_reply: {:bad_handoff_reply, %{token: :hidden}},
             stops: :unexpected,
             no_end: :crashed
           }

    Lab.await(fn -> length(Lab.logs(book, "terminating")) == 8 end)
    assert Lab.logs(book, ~r/terminating.*badmatch.*token.*Keeping/) == [a]
    assert leaks(Lab.notes(book)) == []
  end

  test "a crash on the request in a module's format shows no state" do
    {_a, book} = drained([Keeping.spec(:no_clause)], handoff_tag: Lab)
    Lab.await(fn -> Lab.logs(book, "stops without handing over") != [] end)
    assert Lab.logs(book, "terminating") != []
    assert leaks(Lab.notes(book)) == []
  end

  test "a caller that exits with a crash on the request shows no state" do
    [a, _] = nodes = Lab.Shared.start(default: false)
    book = record(nodes)
    {:ok, pid} = Test.call(a, GenServer, :start, [Keeping, :no_clause])
    {:ok, _} = Test.call(a, Task, :start, [GenServer, :call, [pid, {:holt, :begin_handoff}]])
    Lab.await(fn -> length(Lab.logs(book, "terminating")) == 2 end)
    assert leaks(Lab.notes(book)) == []
  end

  test "a move that is called off shows no state" do
    [a, b] = nodes = Lab.Shared.start(default: false)
    book = record(nodes)
    launch(nodes, [Keeping.spec(:bad_reply)], [])
    assert {:error, _} = Test.call(a, Holt.Supervisor, :move, [Lab.Unique, :bad_reply, b])
    Lab.await(fn -> List.keymember?(Lab.notes(book), [:child, :move, :exception], 0) end)
    assert leaks(Lab.notes(book)) == []
  end

  test "the supervisor of a worker of the default instance reports no state" do
    [a, b] = nodes = Lab.Shared.start()
    book = record(nodes)
    {:ok, pid} = Test.call(a, Holt, :register_name, [:key, Keeping, :start_local, [:bad_match]])
    Test.call(node(pid), Holt, :drain, [])
    Lab.await(fn -> Test.call(b, Holt, :whereis_name, [:key]) not in [pid, :undefined] end)

    Lab.await(fn ->
      Enum.any?(Lab.notes(book), &match?({:event, _, {_, %{label: {:supervisor, _}}}}, &1))
    end)

    assert leaks(Lab.notes(book)) == []
  end

  test "only a server's own report of its own crash shows its state" do
    [a, _] = nodes = Lab.Shared.start(default: false)
    book = record(nodes)
    launch([a], [], [])
    {:ok, pid} = start_child(a, Keeping.spec(:healthy))
    Test.call(a, :logger, :set_primary_config, [:level, :notice])
    Test.call(a, GenServer, :cast, [pid, :unknown])
    assert {:error, _} = start_child(a, %{id: :caller, start: {Keeping, :start_by_call, []}})

    of_holt = fn -> Enum.filter(Lab.notes(book), &of_holt?/1) end
    Lab.await(fn -> List.keymember?(of_holt.(), [:child, :crash], 0) end)
    Lab.await(fn -> List.keymember?(of_holt.(), [:child, :start, :exception], 0) end)
    Lab.await(fn -> inspect(of_holt.(), limit: :infinity) =~ "child_terminated" end)

    assert {_, _, %{reason: {:function_clause, [{Keeping, :handle_cast, arguments, _} | _]}}} =
             List.keyfind(of_holt.(), [:child, :crash], 0)

    assert arguments == [:unknown, :hidden]
    assert leaks(of_holt.()) == []
    assert leaks(Lab.notes(book)) != []
  end

  test "the crash of a singleton with a lease shows no state" do
    [a, _] = nodes = Lab.Shared.start(default: false)
    book = record(nodes)
    child = %{id: :job, start: {Keeping, :start_plain, []}, restart: :temporary}
    spec = {Holt.Singleton, child: child, store: Lab.Lease, poll_ms: 50}
    Lab.set(a, :store, true)
    {:ok, _} = Test.call(a, DynamicSupervisor, :start_child, [Lab.Local, spec])

    Lab.await(fn -> Lab.logs(book, ~r/crashed or failed to start.*badmatch/) != [] end)
    assert leaks(Enum.filter(Lab.notes(book), &of_holt?/1)) == []
  end

  defp drained(specs, options) do
    [a, _] = nodes = Lab.Shared.start(default: false)
    book = record(nodes)
    launch(nodes, specs, options)
    :ok = Test.call(a, Holt.Supervisor, :drain, [Lab.Unique, []])
    {a, book}
  end

  # The children start on the first node.
  defp launch([first | others] = nodes, specs, options) do
    options = [name: Lab.Unique, handoff: true] ++ options
    Test.call(first, Lab.Leaving, :start_supervisor, [options])
    for spec <- specs, do: {:ok, _} = start_child(first, spec)
    for node <- others, do: Test.call(node, Lab.Leaving, :start_supervisor, [options])
    Lab.ready(nodes, [Lab.Unique])
  end

  defp start_child(node, spec),
    do: Test.call(node, Holt.Supervisor, :start_child, [Lab.Unique, spec])

  defp record(nodes) do
    book = Lab.book(hd(nodes))

    for node <- nodes do
      Lab.record_logs(node, book)
      Lab.record_events(node, book)
      :ok = Test.call(node, :logger, :add_handler, [:whole, Keeping, %{config: book}])
      on_exit(fn -> Test.call(node, :logger, :remove_handler, [:whole]) end)
    end

    book
  end

  defp of_holt?({:event, domain, _message}), do: :holt in List.wrap(domain)
  defp of_holt?({event, _measurements, _metadata}), do: is_list(event)

  defp leaks(notes), do: Enum.filter(notes, &(:erlang.term_to_binary(&1) =~ Keeping.secret()))
end
