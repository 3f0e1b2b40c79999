# SPDX-License-Identifier: Apache-2.0
Code.require_file("manual_helper.exs", __DIR__)

defmodule Holt.Drivers do
  @moduledoc "Starts the PostgreSQL drivers that are on the code path, as the guide does."

  import ExUnit.Callbacks

  @compile {:no_warn_undefined, [Postgrex, :pgo]}

  @modules [
    p1_pgsql: :holt_ct_postgres,
    p1_pgsql_resending: :holt_ct_postgres,
    ecto: Ecto.Adapters.Postgres,
    postgrex: Postgrex,
    postgrex_resending: Postgrex,
    pgo: :pgo,
    epgsql: :epgsql
  ]

  if Code.ensure_loaded?(Ecto.Adapters.Postgres) do
    Module.create(
      __MODULE__.Repo,
      quote(do: use(Ecto.Repo, otp_app: :holt_drivers, adapter: Ecto.Adapters.Postgres)),
      __ENV__
    )
  end

  # Without Ecto, a migration runs at once, through p1_pgsql.
  if not Code.ensure_loaded?(Ecto.Migration) do
    Module.create(
      Ecto.Migration,
      quote do
        def execute(function), do: function.()
        def prefix, do: Process.get(:migration_prefix)
        def repo, do: __MODULE__
        def in_transaction?, do: false

        def query(sql, [], _options) do
          case :holt_ct_postgres.sql(Process.get(:migration_db), sql) do
            {:ok, rows} -> {:ok, %{rows: rows}}
            {:error, reason} -> {:error, %ErlangError{original: reason}}
          end
        end
      end,
      __ENV__
    )
  end

  def found, do: for({driver, module} <- @modules, Code.ensure_loaded?(module), do: driver)
  def resends?(driver), do: driver in [:p1_pgsql_resending, :postgrex_resending]

  @doc "Starts a pool for the calling test, and returns the option `:store` for it."
  def start(:p1_pgsql, port) do
    start_supervised!(:holt_ct_postgres.pool(%{port: port}))
    :holt_ct_postgres.store(%{})
  end

  def start(:p1_pgsql_resending, port) do
    start(:p1_pgsql, port)
    {Holt.Store.Postgres, query: {__MODULE__, :resend, [3]}}
  end

  def start(:ecto, port) do
    start_repo(port, [])
    {Holt.Store.Postgres, repo: __MODULE__.Repo}
  end

  def start(:postgrex, port) do
    {:ok, _} = Application.ensure_all_started(:postgrex)
    start_supervised!({Postgrex, [name: __MODULE__] ++ postgrex_options(port)})
    {Holt.Store.Postgres, query: {Postgrex, :query, [__MODULE__]}}
  end

  def start(:postgrex_resending, port) do
    start(:postgrex, port)
    {Holt.Store.Postgres, query: {__MODULE__, :postgrex_with_defaults, []}}
  end

  def start(:pgo, port) do
    on_exit(fn -> Application.stop(:pgo) end)
    evaluate("pgo", Map.put(login(port), :user, ~c"postgres"))
  end

  def start(:epgsql, port) do
    :erlang.module_loaded(:my_db) || load("examples/epgsql/my_db.erl")
    store = evaluate("epgsql", Map.put(login(port), :username, ~c"postgres"))
    stop_after_test(Process.whereis(:my_db))
    store
  end

  def start_repo(port, options) do
    for app <- [:ecto_sql, :postgrex], do: {:ok, _} = Application.ensure_all_started(app)
    start_supervised!({__MODULE__.Repo, options ++ postgrex_options(port)})
  end

  @doc "Runs `:up` and `:down` of a migration with this body, in the given order."
  def migrate(db, body, directions, prefix \\ nil) do
    version = System.unique_integer([:positive])
    module = Module.concat(__MODULE__, "Migration#{version}")
    ecto? = :ecto in found()
    Code.eval_string("defmodule #{module} do\n#{if ecto?, do: "use Ecto.Migration"}\n#{body}\nend")
    if ecto? and Process.whereis(__MODULE__.Repo) == nil, do: start_repo(db.port, [])

    for direction <- directions do
      if ecto? do
        options = [log: false, prefix: prefix]
        :ok = apply(Ecto.Migrator, direction, [__MODULE__.Repo, version, module, options])
      else
        Process.put(:migration_db, db)
        Process.put(:migration_prefix, prefix)
        apply(module, direction, [])
      end
    end
  end

  def resend(retries, sql, parameters) do
    case :holt_ct_postgres.query(sql, parameters) do
      {:error, {:connection, _}} when retries > 0 -> resend(retries - 1, sql, parameters)
      result -> result
    end
  end

  def postgrex_with_defaults(sql, parameters), do: Postgrex.query(__MODULE__, sql, parameters)

  defp postgrex_options(port),
    do: [
      hostname: "127.0.0.1",
      port: port,
      username: "postgres",
      database: "postgres",
      pool_size: 10
    ]

  defp login(port), do: %{host: ~c"127.0.0.1", port: port, database: ~c"postgres"}

  defp stop_after_test(pid) do
    Process.unlink(pid)
    on_exit(fn -> GenServer.stop(pid, :shutdown) end)
  end

  defp evaluate(marker, login) do
    {:ok, tokens, _} = :erl_scan.string(recipe(marker))
    {:ok, expressions} = :erl_parse.parse_exprs(tokens)
    {:value, store, _} = :erl_eval.exprs(expressions, Login: login)
    store
  end

  defp load(file) do
    path = String.to_charlist(Holt.Manual.path(file))
    {:ok, module, binary} = :compile.file(path, [:binary, :report])
    {:module, _} = :code.load_binary(module, path, binary)
  end

  defp recipe(marker) do
    [%{code: code}] = Holt.Manual.blocks("docs/reference/stores.md", marker)
    String.to_charlist(code)
  end
end
