# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

defmodule MyApp.Repo do
  # Has the interface of an Ecto repository, and a real database behind it.
  def child_spec(_), do: :holt_ct_postgres.pool(:persistent_term.get(__MODULE__))

  def query(sql, parameters, _options) do
    with {:ok, rows} <- :holt_ct_postgres.query(sql, parameters), do: {:ok, %{rows: rows}}
  end
end

defmodule Holt.EntityTest do
  # The Elixir interface, and the guide's blocks that need a database or a compiler.
  use ExUnit.Case

  import Holt.Manual

  @guide "docs/guides/entities.md"
  @recipes "docs/guides/recipes.md"
  @reference "docs/reference/entities.md"
  @singletons "docs/guides/singletons.md"

  defmodule Counter do
    use Holt.Entity, settle_ms: 1, version: 2

    @impl true
    def init(id), do: {:ok, {id, 0}}

    @impl true
    def handle_call(:get, _from, state), do: {:reply, {Holt.Entity.id(), state}, state}
    def handle_call(:raise, _from, _state), do: raise("refused")

    @impl true
    def handle_cast(:add, {id, count}), do: {:noreply, {id, count + 1}}
  end

  test "use defines the functions of the type" do
    start_supervised!({Counter, store: Holt.Store.Map, version: 3})
    assert %{version: 3} = :holt_entity_config.find(Counter)
    assert Counter.await_ready() == :ok
    assert Counter.whereis("a") == nil
    assert Counter.cast("a", :add) == :ok
    assert Counter.call("a", :get, retry: true, confirm: true) == {"a", {"a", 1}}
    assert is_pid(Counter.whereis("a"))
    assert {{:crashed, {%RuntimeError{}, _}}, _} = catch_exit(Counter.call("a", :raise))
    assert Counter.stop("a") == :ok
    assert Counter.call("a", :get, 5000) == {"a", {"a", 1}}
    assert Counter.delete("a") == :ok
    assert Counter.call("a", :get) == {"a", {"a", 0}}
  end

  @tag :capture_log
  test "a recompile with another version migrates each state once" do
    lot = __MODULE__.Lot
    call = &Holt.Entity.call(lot, &1, &2)
    compile_lot(lot, 1, 1)
    start_supervised!({lot, settle_ms: 1})
    for id <- [:active, :stored], do: :ok = call.(id, {:price, 5})
    :ok = Holt.Entity.stop(lot, :stored)

    compile_lot(lot, 2, 100)
    :ok = call.(:new, {:price, 5})
    ids = [:active, :stored, :new]
    assert Enum.map(ids, &call.(&1, :cents)) == [500, 500, 500]
    assert Enum.map(ids, &Holt.Entity.peek(lot, &1)) == List.duplicate({:ok, 500}, 3)
  end

  defp compile_lot(module, version, unit) do
    :code.purge(module)
    :code.delete(module)

    Code.compile_string("""
    defmodule #{inspect(module)} do
      use Holt.Entity, version: #{version}
      def init(_id), do: {:ok, 0}
      def migrate(1, euros), do: {:ok, euros * 100}
      def handle_call({:price, euros}, _from, _price), do: {:reply, :ok, euros * #{unit}}
      def handle_call(:cents, _from, price), do: {:reply, div(price * 100, #{unit}), price}
    end
    """)
  end

  test "bad options are explained" do
    for {options, text} <- [
          {[store: {Holt.Store.Postgres, repo: Enum}], "repo must be an Ecto repository"},
          {[store: Holt.Store.Postgres], "repo must be an Ecto repository"},
          {[store: {Holt.Store.Postgres, repo: MyApp.Repo, table: "A b"}], "table must be"},
          {[idle_ms: :never], "idle_ms must be"},
          {:nonsense, "neither a map nor a list"}
        ] do
      error = assert_raise ArgumentError, fn -> Counter.start_link(options) end
      assert error.message =~ text
    end
  end

  defmodule Naming do
    def query(_sql, _parameters, options), do: options[:cache_statement]
  end

  test "each statement gets a name of its own, without using up a time slice" do
    facts = :atomics.new(1, [])
    statements = Enum.uniq(Map.values(:holt_postgres_sql.statements("holt_store")))
    sized = Enum.map(statements, &:holt_postgres_facts.with_size(&1, facts))
    name = &Holt.Store.Postgres.query(Naming, 5000, &1, [])
    assert Enum.uniq_by(sized, name) == sized

    longest = Enum.max_by(sized, &byte_size/1)
    :erlang.garbage_collect()
    {_, before} = Process.info(self(), :reductions)
    assert "holt_" <> _ = name.(longest)
    {_, later} = Process.info(self(), :reductions)
    assert later - before < 4000
  end

  test "the reference's Erlang module runs" do
    [%{code: module}] = blocks(@reference, "entity_module")
    [%{code: calls}] = blocks(@reference, "entity_calls")
    forms = for form <- tokens(module), do: elem(:erl_parse.parse_form(form), 1)
    {:ok, :cart, beam} = :compile.forms(forms, [:warnings_as_errors])
    {:module, :cart} = :code.load_binary(:cart, ~c"cart", beam)
    expressions = Enum.flat_map(tokens(calls), &elem(:erl_parse.parse_exprs(&1), 1))
    assert {:value, [:tea], _} = :erl_eval.exprs(expressions, [])
  end

  test "the guide's cart and singleton run on PostgreSQL" do
    db = Holt.TestDatabase.start()
    :persistent_term.put(MyApp.Repo, db)

    for %{code: "defmodule " <> name = code} <- blocks(@guide, nil) ++ blocks(@singletons, nil),
        String.starts_with?(name, ["MyApp.Cart", "MyApp.Billing"]),
        do: Code.eval_string(code)

    [%{code: postgres}] = blocks(@guide, "postgres")
    [%{code: lease}] = blocks(@singletons, "lease")
    {entities, binding} = Code.eval_string(postgres)
    {singletons, _} = Code.eval_string(lease, binding)
    for child <- Enum.uniq(entities ++ singletons), do: start_supervised!(child)

    assert Holt.Entity.call(MyApp.Cart, 7, {:add, :tea}) == :ok
    stop_supervised!(MyApp.Cart)
    start_supervised!(List.last(entities))
    assert Holt.Entity.call(MyApp.Cart, 7, :list) == [:tea]

    assert {:ok, pid} = Holt.Singleton.await(MyApp.Billing, 30_000)
    assert {:ok, token} = Holt.Singleton.token(MyApp.Billing)
    assert GenServer.call(pid, :token) == {:ok, token}
    stop_supervised!(MyApp.Billing)

    assert {Holt.Singleton.whereis(MyApp.Billing), Holt.Singleton.token(MyApp.Billing)} ==
             {nil, :error}
  end

  test "the guide's account refunds a credit that it cannot take" do
    [code] = for %{code: "defmodule MyApp.Account" <> _ = code} <- blocks(@guide, nil), do: code
    [module, _calls] = String.split(code, ~r/^end\n\K/m, parts: 2)
    Code.eval_string(String.replace(module, "MyApp.Account", "MyApp.Refunding"))
    start_supervised!({MyApp.Refunding, settle_ms: 1})

    for payer <- 1..10, do: :ok = Holt.Entity.call(MyApp.Refunding, payer, {:pay, :bob, 100})
    ids = [:bob | Enum.to_list(1..10)]
    balances = fn -> for id <- ids, do: Holt.Entity.peek(MyApp.Refunding, id) end
    expected = List.duplicate({:ok, 0}, 9) ++ [{:ok, 100}, {:ok, 1000}]
    Holt.Eventually.eventually(fn -> Enum.sort(balances.()) == expected end, 30_000)
  end

  test "the guide's after_save broadcasts a stored state" do
    [%{code: callback}] = blocks(@guide, "after_save")

    Code.eval_string("""
    defmodule MyApp.Shown do
      use Holt.Entity, settle_ms: 1
      def init(_id), do: {:ok, []}
      def handle_call(item, _from, items), do: {:reply, :ok, [item | items]}
      #{String.replace(callback, "Phoenix.PubSub.", "")}
      defp broadcast(name, topic, message), do: send(name, {topic, message})
    end
    """)

    Process.register(self(), MyApp.PubSub)
    start_supervised!(MyApp.Shown)
    :ok = Holt.Entity.call(MyApp.Shown, 7, :tea)
    assert_receive {"cart:7", {:cart, [:tea]}}, 30_000
  end

  @tag :capture_log
  test "the guide's commands remove a stuck cast" do
    [%{code: commands}] = blocks(@recipes, "stuck")

    Code.eval_string("""
    defmodule MyApp.Payer do
      use Holt.Entity, settle_ms: 1
      def init(_id), do: {:ok, 0}
      def handle_call(amount, _from, paid), do: {:reply, cast(:payee, amount), paid + 1}
      def handle_cast(amount, balance), do: {:noreply, balance + amount}
    end
    """)

    start_supervised!(MyApp.Payer)
    for amount <- [:poison, 5], do: :ok = Holt.Entity.call(MyApp.Payer, 1, amount)
    Holt.Eventually.eventually(fn -> Holt.Entity.stuck(MyApp.Payer) != [] end, 30_000)
    Code.eval_string(String.replace(commands, "MyApp.Account", "MyApp.Payer"))
    Holt.Eventually.eventually(fn -> Holt.Entity.peek(MyApp.Payer, :payee) == {:ok, 5} end, 30_000)
  end

  test "the guide's insert happens once for a cast that is handled twice" do
    db = Holt.TestDatabase.start()
    :persistent_term.put(MyApp.Repo, db)
    start_supervised!(MyApp.Repo)

    {:ok, _} =
      :holt_ct_postgres.sql(db, "CREATE TABLE credits (request_id text UNIQUE, amount bigint)")

    [%{code: handler}] = blocks(@recipes, "request_id")

    Code.eval_string("""
    defmodule MyApp.Wallet do
      use Holt.Entity, settle_ms: 1
      def init(_id), do: {:ok, 0}
      def handle_call(:pay, _from, balance), do: {:reply, cast(2, {:credit, 5}), balance - 5}
      #{handler}

      # The first change to a credit fails.
      def dump(5), do: if(:persistent_term.erase(__MODULE__), do: exit(:once), else: 5)
      def dump(balance), do: balance
    end
    """)

    :persistent_term.put(MyApp.Wallet, :fail)
    start_supervised!(MyApp.Wallet)
    assert Holt.Entity.call(MyApp.Wallet, 1, :pay) == :ok
    Holt.Eventually.eventually(fn -> Holt.Entity.peek(MyApp.Wallet, 2) == {:ok, 5} end, 30_000)
    assert :persistent_term.get(MyApp.Wallet, :failed) == :failed
    assert :holt_ct_postgres.sql(db, "SELECT amount FROM credits") == {:ok, [[5]]}
  end

  test "the reference's metrics name events and their measurements" do
    [%{code: code}] = blocks(@reference, "metrics")
    rows = String.split(read("docs/reference/observability.md"), "\n")

    for {_kind, _, [name, _options]} <- Code.string_to_quoted!(code) do
      {measurement, event} = List.pop_at(String.split(name, "."), -1)
      assert Enum.map(event, &String.to_atom/1) in :holt_telemetry.events()
      row = Enum.find(rows, &String.starts_with?(&1, "| `[#{Enum.join(event, ", ")}]`"))
      assert Enum.at(String.split(row, "|"), 2) =~ "`#{measurement}`"
    end
  end

  defp tokens(code) do
    for text <- String.split(code, ".\n", trim: true),
        do: elem(:erl_scan.string(String.to_charlist(text <> ".")), 1)
  end
end
