# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Shared do
  @moduledoc """
  Two nodes that the tests of a file use in turn, since booting a VM costs more than most tests.

  Each test gets newly started applications. A test needs `Lab.cluster/2` instead if it stops,
  freezes, disconnects or adds a node, or if it needs a node on which nothing has run.
  """
  import ExUnit.Assertions
  alias Holt.Test

  @doc "Takes the options `children` and `default` of `Lab.cluster/2`, and returns the nodes."
  def start(options \\ []) do
    local = [DynamicSupervisor.child_spec(name: Lab.Local)]
    options = Keyword.validate!(options, children: local, default: true)
    nodes = nodes()
    idle = for node <- nodes, do: {node, Test.call(node, __MODULE__, :snapshot, [])}
    ExUnit.Callbacks.on_exit(fn -> finish(idle) end)

    for node <- nodes do
      :ok = Test.call(node, Application, :put_env, [:holt, :default, options[:default]])
      :ok = Test.call(node, Application, :start, [:holt])
    end

    for node <- nodes, do: :ok = Test.call(node, :holt_test_app, :launch, [options[:children]])
    if options[:default], do: Lab.ready(nodes), else: nodes
  end

  @doc "For `setup`: the same, but a test with the tag `:own_nodes` gets two new nodes."
  def start(%{own_nodes: true}, options), do: Lab.cluster(2, options).nodes
  def start(_context, options), do: start(options)

  defp nodes do
    with nil <- :persistent_term.get(__MODULE__, nil) do
      # A cluster that a test's own process starts would end with that test.
      options = [owner: :none, env: [holt: [default: false]]]
      %{nodes: nodes} = Task.await(Task.async(Test, :start_cluster, [2, options]), :infinity)
      for node <- nodes, do: Test.call(node, __MODULE__, :stop_applications, [])
      :persistent_term.put(__MODULE__, nodes)
      nodes
    end
  end

  defp finish(idle) do
    :ok = :holt_ct_rest.check_clusters()
    findings = :holt_ct_rest.take_findings()

    for {node, _snapshot} <- idle, do: Test.call(node, __MODULE__, :stop_applications, [])
    for {node, snapshot} <- idle, do: Test.call(node, __MODULE__, :restore, [snapshot])

    # A test may leave children that never stop, so a timeout of the stop above is no finding.
    :holt_ct_rest.take_findings()
    assert findings == [], "holt is not at rest: #{inspect(findings)}"
  end

  @doc false
  def snapshot do
    %{
      processes: Process.list(),
      env: Application.get_all_env(:holt),
      level: :logger.get_primary_config().level,
      handlers: :logger.get_handler_config()
    }
  end

  @doc false
  def stop_applications do
    :ok = :logger.set_primary_config(:level, :none)
    Application.stop(:holt_test_app)
    Application.unload(:holt_test_app)
    Application.stop(:holt)
    :ok = :logger.set_primary_config(:level, :error)
  end

  @doc false
  def restore(snapshot) do
    :logger.remove_handler(:lab)
    for pid <- Process.list() -- [self() | snapshot.processes], of_test?(pid), do: kill(pid)

    for app <- [:holt, :lab], {key, _value} <- Application.get_all_env(app) do
      Application.delete_env(app, key)
    end

    Application.put_all_env(holt: snapshot.env)

    for %{id: id, module: module} = config <- snapshot.handlers,
        id not in :logger.get_handler_ids(),
        do: :ok = :logger.add_handler(id, module, config)

    :logger.set_primary_config(:level, snapshot.level)
  end

  # The kernel starts some of its servers on first use.
  defp of_test?(pid), do: :application.get_application(pid) != {:ok, :kernel}

  defp kill(pid) do
    monitor = Process.monitor(pid)
    Process.exit(pid, :kill)
    receive do: ({:DOWN, ^monitor, :process, _, _} -> :ok)
  end
end
