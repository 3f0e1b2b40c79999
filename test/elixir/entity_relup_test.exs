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
    activate = &[{:holt_entity, :call, [:purse, &1, {:add, 7}]}]
    Relup.install(node, :up, purse(:cents_in_memory), activate.(2))
    assert cents(node, 2) == 700
    Relup.install(node, :down, purse(:euros), activate.(3))
    assert Enum.map(1..3, &cents(node, &1)) == [700, 700, 700]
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

  defp cents(node, id), do: entity(node, :call, [id, {:add, 0}])
  defp entity(node, function, more), do: Test.call(node, :holt_entity, function, [:purse | more])

  defp purse(kind) do
    Relup.compile(:purse, """
    start_link(Options) -> holt_entity:start_link(purse, Options).
    version() -> #{if kind == :cents_migrated, do: 2, else: 1}.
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
