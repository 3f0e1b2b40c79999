# SPDX-License-Identifier: Apache-2.0
defmodule Holt.EntityRelupTest do
  @moduledoc "OTP's release handler upgrades and downgrades the module of active entities."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Relup

  setup_all do
    %{node: hd(Lab.cluster(1).nodes)}
  end

  setup %{node: node} = context do
    book = Lab.book(node)
    Test.call(node, :logger, :remove_handler, [:lab])
    Lab.record_logs(node, book)
    Relup.load(node, purse(:euros))
    version = Map.get(context, :version, Function.capture(:purse, :version, 0))
    # As in most specifications that users write, `modules` defaults to the entities' module.
    start = {:purse, :start_link, [%{version: version, settle_ms: 1}]}
    Relup.start([node], %{id: :purse, start: start, type: :supervisor, restart: :temporary})
    on_exit(fn -> Test.call(node, Supervisor, :terminate_child, [:holt_test_app, :purse]) end)
    700 = entity(node, :call, [1, {:add, 7}])
    %{book: book, pid: entity(node, :whereis, [1])}
  end

  test "code_change converts the state in memory, up and down", %{node: node} = context do
    Relup.install(node, :up, purse(:cents_in_memory))
    assert entity(node, :call, [1, {:add, 1}]) == 800
    Relup.install(node, :down, purse(:euros))
    assert cents(node, 1) == 800
    assert entity(node, :whereis, [1]) == context.pid
    :ok = entity(node, :stop, [1])
    assert cents(node, 1) == 800
    assert Lab.notes(context.book) == []
  end

  test "an entity that the release handler has missed loads again", %{node: node} do
    activate = &[{:holt_entity, :call, [:purse, &1, {:add, 7}, %{retry: true}]}]
    Relup.install(node, :up, purse(:cents_in_memory), activate.(2))
    assert cents(node, 2) == 700
    Relup.install(node, :down, purse(:euros), activate.(3))
    assert Enum.map(1..3, &cents(node, &1)) == [700, 700, 700]
  end

  test "an entity with a backlog is suspended, and fails no call", %{node: node} = context do
    %{pid: pid, book: book} = context
    calls = for _ <- 1..3, do: add_slowly(node, 1, book, %{})
    Lab.await(fn -> queued(node, pid, :"$gen_call") == 2 and Lab.notes(book) != [] end)
    upgrade = Task.async(Relup, :install, [node, :up, purse(:cents_in_memory)])
    Lab.await(fn -> queued(node, pid, :system) > 0 end)
    release(node, pid)
    Task.await(upgrade, :infinity)
    for number <- 2..3, do: release(node, held(book, number))
    assert Enum.sort(Task.await_many(calls, :infinity)) == [800, 900, 1000]
    assert Lab.notes(book) == List.duplicate({:held, pid}, 3)
  end

  test "an upgrade waits for a handler that it has not listed", %{node: node, book: book} do
    # The release handler lists the processes of both modules, and suspends this one first.
    start = {Agent, :start_link, [Function, :identity, [book]]}
    [{:ok, first}] = Relup.start([node], %{id: :first, start: start})
    Test.call(node, Agent, :cast, [first, Lab.Delivery, :hold, []])
    upgrade = Task.async(Relup, :install, [node, :up, purse(:cents_in_memory), [], [Agent]])
    Lab.await(fn -> queued(node, held(book, 1), :system) > 0 end)

    call = add_slowly(node, 2, book, %{})
    unlisted = held(book, 2)
    release(node, first)
    Lab.await(fn -> queued(node, unlisted, :system) > 0 or not Process.alive?(upgrade.pid) end)
    release(node, unlisted)
    Task.await(upgrade, :infinity)
    assert Task.await(call, :infinity) == 100
    assert cents(node, 2) == 100
  end

  test "a call with retry runs again if the code changes under it", %{node: node, book: book} do
    hold = [{Lab.Delivery, :hold, [book]}]
    upgrade = Task.async(Relup, :install, [node, :up, purse(:cents_in_memory), hold])
    installer = held(book, 1)
    call = add_slowly(node, 2, book, %{retry: true})
    missed = held(book, 2)
    release(node, installer)
    Task.await(upgrade, :infinity)
    release(node, missed)
    release(node, held(book, 3))
    assert Task.await(call, :infinity) == 100
  end

  test "a plain reload after an upgrade passivates nothing", %{node: node, pid: pid} do
    Relup.install(node, :up, purse(:cents_in_memory))
    Relup.load(node, purse(:cents_stored))
    assert cents(node, 1) == 700
    assert entity(node, :whereis, [1]) == pid
  end

  test "a passivation waits for the upgrade", %{node: node, pid: pid} do
    config = Test.call(node, :holt_entity_config, :find, [:purse])
    passivate = [{:holt_entity_host, :passivate, [config, pid]}, {:sys, :get_state, [config.host]}]
    Relup.install(node, :up, purse(:cents_in_memory), passivate)
    Lab.await(fn -> not Test.call(node, Process, :alive?, [pid]) end)
    assert cents(node, 1) == 700
  end

  test "after_save gets no state of the other code", %{node: node, pid: pid, book: book} do
    config = Test.call(node, :holt_entity_config, :find, [:purse])
    writer = Test.call(node, :holt_writer_sup, :find, [config.store])
    :ok = Test.call(node, :sys, :suspend, [writer])
    Test.call(node, :gen_server, :send_request, [pid, {:add, 1}])
    Lab.await(fn -> Test.call(node, :sys, :get_state, [pid]) == 8 end)

    upgrade = Task.async(Relup, :install, [node, :up, purse(:cents_in_memory)])
    under_way? = fn -> Test.call(node, :holt_entity_relup, :is_under_way, [config]) end
    Lab.await(fn -> under_way?.() or not Process.alive?(upgrade.pid) end)
    :ok = Test.call(node, :sys, :resume, [writer])
    Task.await(upgrade, :infinity)

    assert cents(node, 1) == 800
    :ok = entity(node, :stop, [1])
    assert Lab.notes(book) == []
  end

  test "with a new version, only migrate converts", %{node: node, book: book} do
    Relup.install(node, :up, purse(:cents_migrated))
    assert entity(node, :call, [1, {:add, 1}]) == 800
    :ok = entity(node, :stop, [1])
    assert cents(node, 1) == 800
    assert entity(node, :versions, []) == %{2 => 1}
    assert Lab.notes(book) == []
  end

  test "a code_change that alters what is stored logs a warning", %{node: node, book: book} do
    Relup.install(node, :up, purse(:cents_stored))
    assert cents(node, 1) == 700
    assert Lab.logs(book, "code_change/3 has altered the stored state") == [node]
  end

  @tag version: 1
  test "a version that cannot follow the code logs a warning", %{node: node, book: book} do
    Relup.install(node, :up, purse(:cents_migrated))
    Lab.await(fn -> Lab.logs(book, "keeps version 1 after a hot upgrade") == [node] end)
  end

  defp add_slowly(node, id, book, options) do
    arguments = [:purse, id, {:hold, book}, Map.put(options, :timeout, 60_000)]
    Task.async(Test, :call, [node, Lab, :attempt, [:holt_entity, :call, arguments]])
  end

  defp held(book, number) do
    pids = fn -> for {:held, pid} <- Lab.notes(book), do: pid end
    Lab.await(fn -> length(pids.()) >= number end)
    Enum.at(pids.(), number - 1)
  end

  defp release(node, pid), do: Test.call(node, :erlang, :send, [pid, :go])

  defp queued(node, pid, tag) do
    {:messages, messages} = Test.call(node, Process, :info, [pid, :messages])
    Enum.count(messages, &match?({^tag, _, _}, &1))
  end

  defp cents(node, id), do: entity(node, :call, [id, {:add, 0}])
  defp entity(node, function, more), do: Test.call(node, :holt_entity, function, [:purse | more])

  defp purse(kind) do
    Relup.compile(:purse, """
    start_link(Options) -> holt_entity:start_link(purse, Options).
    version() -> #{if kind == :cents_migrated, do: 2, else: 1}.
    handle_call({hold, Book}, From, Sum) ->
        'Elixir.Lab.Delivery':hold(Book),
        handle_call({add, 1}, From, Sum);
    #{source(kind)}init(_Id) -> {ok, 0}.
    """)
  end

  defp source(:euros) do
    """
    handle_call({add, N}, _, Sum) -> {reply, 100 * (Sum + N), Sum + N}.
    after_save(Euros) when Euros < 100 -> ok.
    """
  end

  defp source(:cents_stored) do
    """
    handle_call({add, N}, _, Sum) -> {reply, Sum + 100 * N, Sum + 100 * N}.
    after_save(Cents) when Cents rem 100 =:= 0 -> ok.
    code_change({down, _}, Cents, _) -> {ok, Cents div 100};
    code_change(_, Euros, _) -> {ok, 100 * Euros}.
    """
  end

  defp source(:cents_in_memory),
    do: source(:cents_stored) <> "dump(Cents) -> Cents div 100.\nload(Euros) -> 100 * Euros.\n"

  defp source(:cents_migrated),
    do: source(:cents_stored) <> "migrate(1, Euros) -> {ok, 100 * Euros}.\n"
end
