# SPDX-License-Identifier: Apache-2.0
defmodule Lab do
  @moduledoc "Real nodes that run an application, and what the tests do on them."
  import ExUnit.Assertions
  alias Holt.Test

  @doc "The application's tree: a local supervisor and an instance of each kind."
  def tree do
    [
      DynamicSupervisor.child_spec(name: Lab.Local),
      Holt.Registry.child_spec(name: Lab.Names),
      Lab.Own.child_spec([]),
      Holt.Supervisor.child_spec(name: Lab.Unique, handoff: true, redistribution: :active),
      Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic)
    ]
  end

  def instances, do: [:holt_default, Lab.Own, Lab.Unique, Lab.Dynamic, Lab.Names]

  @doc "Starts nodes. `default` has the options of the default instance."
  def cluster(count, options \\ []) do
    {default, options} = Keyword.pop(options, :default, true)
    local = [DynamicSupervisor.child_spec(name: Lab.Local)]
    defaults = [children: local, env: [holt: [default: default]]]
    cluster = Test.start_cluster(count, Keyword.merge(defaults, options))
    ready(cluster.nodes)
    cluster
  end

  def ready(nodes, instances \\ [:holt_default]) do
    for node <- nodes, instance <- instances do
      options = [members: length(nodes), timeout: 60_000]
      :ok = Test.call(node, :holt_cluster, :await_ready, [instance, options])
    end

    nodes
  end

  @doc "Applies `{m, f}` to each list of arguments on a node, a hundred at a time."
  def all(node, {m, f}, argument_lists), do: Test.call(node, Lab, :all, [{m, f}, argument_lists])

  def all({m, f}, argument_lists) do
    argument_lists
    |> Task.async_stream(&attempt(m, f, &1), max_concurrency: 100, timeout: :infinity)
    |> Enum.map(fn {:ok, result} -> result end)
  end

  def attempt(m, f, a) do
    apply(m, f, a)
  catch
    :exit, {reason, _} -> {:exit, reason}
  end

  @doc "Returns false once a node has halted."
  def running?(node) do
    Test.call(node, :erlang, :is_alive, [])
  catch
    _kind, _halted -> false
  end

  @doc "Registers processes of the default instance, and returns their pids by key."
  def register(node, keys, {m, f} \\ {Lab.Worker, :start_link}, options \\ []) do
    {own, rest} = Keyword.split(options, [:shutdown, :restart, :handoff])
    arguments = for key <- keys, do: [key, {m, f, [[key: key] ++ rest]}, own]
    pids = for result <- all(node, {Holt, :register}, arguments), do: elem({:ok, _} = result, 1)
    Map.new(Enum.zip(keys, pids))
  end

  @doc "Calls processes of the default instance, and counts the replies."
  def tally(node, keys, request) do
    Enum.frequencies(all(node, {Holt, :call}, for(key <- keys, do: [key, request, 60_000])))
  end

  @doc "The workers of these nodes, whether holt knows them or not, as `{key, pid}`."
  def alive(nodes), do: Enum.flat_map(nodes, &Test.call(&1, Lab, :alive, []))

  def alive do
    for pid <- Process.list(),
        {:dictionary, entries} <- [Process.info(pid, :dictionary)],
        {Lab, key} <- entries,
        do: {key, pid}
  end

  @doc "Waits until each key has one process, which all nodes find by name. Returns the pids."
  def once(nodes, keys) do
    await(fn ->
      alive = Enum.sort(alive(nodes))
      views = Enum.uniq(for node <- nodes, do: Enum.sort(Test.call(node, Holt, :registered, [])))

      (Enum.map(alive, &elem(&1, 0)) == Enum.sort(keys) and views == [alive]) ||
        {:alive, length(alive), :named, Enum.map(views, &length/1)}
    end)

    Map.new(alive(nodes))
  end

  @doc "Waits until the function returns true. Any other result is shown after the deadline."
  def await(fun, ms \\ 60_000), do: await_until(fun, System.monotonic_time(:millisecond) + ms, 10)

  defp await_until(fun, deadline, pause) do
    with last when last != true <- fun.() do
      assert System.monotonic_time(:millisecond) < deadline, inspect(last, limit: 40)
      Process.sleep(pause)
      await_until(fun, deadline, min(2 * pause, 300))
    end
  end

  @doc "Waits until redistribution has nothing left to move, or only `except` processes."
  def balanced(node, except \\ 0) do
    await(fn ->
      {:ok, plan} = Test.call(node, Holt, :rebalance, [:plan])
      length(plan) <= except || length(plan)
    end)
  end

  @doc "Starts a client that repeats `{m, f, a}` with each key and a counter put first."
  def client(node, keys, mfa), do: Test.call(node, :erlang, :spawn, [Lab, :loop, [keys, mfa, []]])

  def loop(keys, {m, f, a} = mfa, results) do
    results =
      Enum.reduce(keys, results, fn key, results ->
        op = System.unique_integer([:positive, :monotonic]) + :erlang.phash2(node()) * 10 ** 9
        [{key, op, attempt(m, f, [key, op | a])} | results]
      end)

    receive do
      {:stop, to} -> send(to, {self(), results})
    after
      20 -> loop(keys, mfa, results)
    end
  end

  @doc "Stops a client, and returns its `{key, operation, result}`."
  def results(client) when node(client) != node(),
    do: Test.call(node(client), Lab, :results, [client])

  def results(client) do
    send(client, {:stop, self()})
    receive do: ({^client, results} -> results)
  end

  def call(key, op, instance), do: Holt.Names.call(instance, key, {:add, op}, 60_000)
  def call(key, _op, instance, request), do: Holt.Names.call(instance, key, request, 60_000)
  def call_default(key, op), do: :holt.call(key, {:add, op}, 60_000)

  def call_by_task(key, op), do: Holt.call(key, {:by_task, op}, 60_000)

  @doc "Calls the front worker of a pair, which calls its own back one and that of another pair."
  def call_pair(key, _op, other),
    do: call_role(:front, key, {:apply, Lab, :call_back, [key, other]})

  def call_back(key, other) do
    Process.sleep(100)
    with :ok <- call_role(:back, key, {:sleep, 20}), do: call_role(:back, other, {:sleep, 0})
  end

  def call_role(role, key, request) do
    name = {:via, Holt.Registry, {Lab.Names, {role, key}}}
    Holt.DynamicSupervisor.call(Lab.Dynamic, name, request, 60_000)
  end

  def cast_and_read(key, op),
    do: Holt.cast(key, {:add, op}) && Holt.call(key, :ops, 60_000)[op] && :ok

  def cast(key, op, instance), do: Holt.Names.cast(instance, key, {:add, op})

  @doc "A process that keeps the messages which it is sent."
  def book(node) do
    # A process that loads a module has the code server's reply in its mailbox for a moment.
    {:module, _} = Test.call(node, :code, :ensure_loaded, [Process])
    Test.call(node, :erlang, :spawn, [Process, :sleep, [:infinity]])
  end

  def notes(book), do: elem(Test.call(node(book), Process, :info, [book, :messages]), 1)

  @doc "Sends a node's warnings and errors to a book, instead of the console."
  def record_logs(node, book) do
    Test.call(node, :logger, :remove_handler, [:default])
    :ok = Test.call(node, :logger, :set_primary_config, [:level, :warning])
    :ok = Test.call(node, :logger, :add_handler, [:lab, Lab, %{level: :warning, config: book}])
  end

  def log(%{meta: %{domain: [:otp, :sasl | _]}}, _handler), do: :ok

  def log(event, %{config: book}) do
    text = :logger_formatter.format(event, %{template: [:msg], single_line: true})
    send(book, {:log, node(), IO.chardata_to_string(text)})
  end

  @doc "Sends a node's telemetry events about children to a book."
  def record_events(node, book) do
    set(node, :book, book)
    setting = {{Lab, :event}, [[:holt, :child], [:holt, :supervisor], [:holt, :quorum]]}
    Test.call(node, Application, :put_env, [:holt, :telemetry, setting])
    Test.call(node, Holt.Telemetry, :refresh, [])
  end

  def event([:holt | event], measurements, metadata) do
    Process.sleep(Application.get_env(:lab, :handler_ms, 0))
    send(Application.get_env(:lab, :book), {event, measurements, metadata})
  end

  def logs(book, part), do: for({:log, node, text} <- notes(book), text =~ part, do: node)

  @doc "Defines `module.function/arity` on a node. It starts a worker with its first argument."
  def define(node, module, function, arity \\ 1) do
    variables = for n <- 1..arity, do: {:var, 1, :"_#{n}"}
    start = {:remote, 1, {:atom, 1, Lab.Worker}, {:atom, 1, :start_link}}
    clause = {:clause, 1, variables, [], [{:call, 1, start, [hd(variables)]}]}
    head = [{:attribute, 1, :module, module}, {:attribute, 1, :export, [{function, arity}]}]
    {:ok, _, beam} = :compile.forms(head ++ [{:function, 1, function, arity, [clause]}])
    {:module, _} = Test.call(node, :code, :load_binary, [module, ~c"lab", beam])
  end

  @doc "For `in_init`: notes the node in a book, and fails unless the node has the setting."
  def needs(setting, book) do
    send(book, node())
    await(fn -> Application.get_env(:lab, setting) != :recovering end)
    Application.get_env(:lab, setting) || exit({:shutdown, setting})
  end

  @doc "For `in_init`: takes a name, or makes the start fail."
  def claim(key), do: match?({:ok, _}, Holt.Registry.register(Lab.Names, key, nil)) || exit(:normal)

  @doc "For `in_terminate`: sends a book the result of a call."
  def note(book, m, f, a), do: send(book, {:result, attempt(m, f, a)})

  def read_saved(book), do: send(book, Holt.Crdt.get(Lab.Saved, :version))
  def fill(map, count), do: Enum.each(1..count, &Holt.Crdt.put(map, &1, &1))
  def fill(map, count, value), do: Enum.each(1..count, &Holt.Crdt.put(map, &1, value))
  def set(node, setting, value), do: Test.call(node, Application, :put_env, [:lab, setting, value])

  @doc "The sum of a metric over a node's instances."
  def metric(node, name),
    do: Enum.sum(for %{name: ^name, value: n} <- Test.call(node, Holt.Metrics, :collect, []), do: n)

  def sent_bytes do
    Enum.sum(
      for {_, port} <- :erlang.system_info(:dist_ctrl),
          {:ok, [send_oct: bytes]} <- [:inet.getstat(port, [:send_oct])],
          do: bytes
    )
  end
end

defmodule Lab.Boot do
  @moduledoc "An application that a node starts late."
  use Application

  def load(children, modules) do
    :ok = :application.load({:application, :late, mod: {__MODULE__, children}, modules: modules})
  end

  def start(children), do: load(children, []) && Application.start(:late)

  @impl true
  def start(_type, children), do: Supervisor.start_link(children, strategy: :one_for_one)
end
