# SPDX-License-Identifier: Apache-2.0
defmodule Kinds do
  @moduledoc "Clusters that run every kind of supervised process at once. See `Lab.Kinds`."
  alias Holt.Test

  @singletons [:singleton, :leased]

  def all, do: dynamic() ++ @singletons
  def dynamic, do: [:child, :generated, :named, :inside_child, :inside_named]
  def keys(count, kinds \\ all()), do: for(kind <- kinds, n <- 1..count, do: {kind, n})

  @doc "For `setup_all`: starts the database of the leases."
  def database, do: [db: Holt.TestDatabase.start()]

  @doc """
  Starts nodes, and a process for each key.

  Options: `:worker` for `Lab.Kinds`; `:supervisor` for every supervisor, including those of the
  default instance and of singletons; `:default` for the default instance; and `:lease`.
  """
  def cluster(count, db, keys, options \\ []) do
    {:ok, _} = :holt_ct_postgres.sql(db, "TRUNCATE holt_store")
    default = Keyword.get(options, :default, []) ++ Keyword.get(options, :supervisor, [])
    cluster = Lab.cluster(count, children: tree(db, keys, options), default: default)
    ready(cluster.nodes)
    for result <- start(hd(cluster.nodes), keys, options[:worker] || []), do: {:ok, _} = result
    once(cluster.nodes, keys)
    cluster
  end

  def tree(db, keys, options) do
    supervisor = Keyword.get(options, :supervisor, [])
    lease = [store: :holt_ct_postgres.store(%{})] ++ Keyword.get(options, :lease, [])

    singletons =
      for {kind, _} = key <- keys, kind in @singletons do
        more = if kind == :leased, do: lease, else: supervisor
        Holt.Singleton.child_spec([child: Lab.Kinds.spec(key, options[:worker] || [])] ++ more)
      end

    [
      :holt_ct_postgres.pool(db),
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.Supervisor.child_spec([name: Lab.Unique, handoff: true] ++ supervisor),
      Holt.DynamicSupervisor.child_spec([name: Lab.Dynamic] ++ supervisor)
      | singletons
    ]
  end

  def ready(nodes), do: Lab.ready(nodes, [:holt_default, Lab.Names, Lab.Unique, Lab.Dynamic])

  @doc "Starts the processes that are not singletons, and returns the results."
  def start(node, keys, options) do
    arguments = for {kind, _} = key <- keys, kind not in @singletons, do: [key, options]
    Lab.all(node, {Lab.Kinds, :start}, arguments)
  end

  @doc "Adds a node with these settings for `Lab.set/3`, and waits until it has met the others."
  def add_node(cluster, others, settings \\ []) do
    default = Test.call(hd(others), Application, :get_env, [:holt, :default])
    node = Test.add_node(cluster, env: [lab: settings, holt: [default: default]])
    ready([node | others])

    for {name, _} <- Test.call(node, :holt_nif, :instances, []),
        String.ends_with?("#{name}", [".singleton", ".lease"]),
        do: Lab.ready([node | others], [name])

    node
  end

  @doc "Takes all kinds off a node at the same time. A stop would take them in turn."
  def empty(node, keys) do
    drains =
      for name <- [:holt_default, Lab.Unique, Lab.Dynamic], do: [Holt.Supervisor, :drain, [name]]

    stops =
      for {kind, _} = key <- keys, kind in @singletons, do: [Lab.Kinds, :stop_singleton, [key]]

    [:ok] = Enum.uniq(Lab.all(node, {:erlang, :apply}, drains ++ stops))
  end

  @doc "Calls each process, and returns the results by key."
  def call(node, keys, request) do
    results = Lab.all(node, {Lab.Kinds, :call}, for(key <- keys, do: [key, request]))
    Map.new(Enum.zip(keys, results))
  end

  @doc "Waits until each key has one process on these nodes, which all find. Returns the pids."
  def once(nodes, keys) do
    Lab.await(fn ->
      alive = Enum.group_by(Lab.alive(nodes), &elem(&1, 0), &elem(&1, 1))
      once? = &(match?([_], alive[&1]) and alive[&1] == found(nodes, &1))
      with [] <- Enum.reject(keys, once?), do: true
    end)

    Map.take(Map.new(Lab.alive(nodes)), keys)
  end

  defp found(nodes, key),
    do: Enum.uniq(for node <- nodes, do: Test.call(node, GenServer, :whereis, [Lab.Kinds.via(key)]))
end
