# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Booting do
  @moduledoc "An application whose boot a test holds up. It also runs on earlier releases."
  alias Holt.Test

  @doc "`options` has more options for the `:unique` supervisor and for the `:type`."
  def tree(options \\ []) do
    [
      :holt_registry.child_spec(%{name: Lab.Names}),
      :holt_supervisor.child_spec([name: Lab.Unique] ++ Keyword.get(options, :unique, [])),
      :holt_supervisor.child_spec(%{name: Lab.Dynamic, ids: :generated}),
      :holt_entity.child_spec(Lab.Seat, [redistribution: :passive] ++ (options[:type] || []))
    ]
  end

  @doc "Starts the application on a running node, as `mix run` does. Returns once the tree runs."
  def begin(node, tree) do
    endpoint = %{id: :endpoint, start: {__MODULE__, :hold, []}}
    Test.call(node, :erlang, :spawn, [Lab.Boot, :start, [tree ++ [endpoint]]])
    Lab.await(fn -> is_pid(Test.call(node, Process, :whereis, [__MODULE__])) end)
    node
  end

  @doc "Starts a node whose boot script starts the application, and then waits. `via` reaches it."
  def begin_script(via, tree) do
    path = Path.join(System.tmp_dir!(), "holt-boot-#{System.pid()}")
    clean = File.read!(Path.join(:code.root_dir(), "bin/start_clean.boot"))
    {:script, name, steps} = :erlang.binary_to_term(clean)
    {early, late} = Enum.split_while(steps, &(&1 != {:progress, :started}))
    steps = early ++ [{:apply, {__MODULE__, :run_script, [via, tree]}} | late]
    File.write!(path <> ".boot", :erlang.term_to_binary({:script, name, steps}))

    [_, host] = String.split("#{via}", "@")
    paths = for dir <- :code.get_path(), not List.starts_with?(dir, :code.lib_dir()), do: dir

    args =
      ~w(-boot #{path} -setcookie #{Test.call(via, Node, :get_cookie, [])} -kernel logger_level none
         -kernel inet_dist_use_interface {127,0,0,1} -kernel prevent_overlapping_partitions false)c

    name = :peer.random_name(~c"booting")
    how = %{name: name, host: ~c"#{host}", connection: :standard_io, wait_boot: false}
    {:ok, _peer, _} = :peer.start_link(Map.put(how, :args, args ++ [~c"-pa" | paths]))
    node = :"#{name}@#{host}"
    Lab.await(fn -> node in Test.call(via, Node, :list, []) end)
    Lab.await(fn -> is_pid(on(via, node, Process, :whereis, [__MODULE__])) end)
    File.rm!(path <> ".boot")
    node
  end

  def run_script(via, tree) do
    {:ok, _} = :application.ensure_all_started(:holt)
    true = Node.connect(via)
    :ok = Lab.Boot.start(tree)
    hold()
  end

  def hold do
    Process.register(self(), __MODULE__)
    receive do: (:go -> Process.unregister(__MODULE__))
    :ignore
  end

  def finish(via, node), do: Test.call(via, :erlang, :send, [{__MODULE__, node}, :go])
  def on(via, node, m, f, a), do: Test.call(via, :erpc, :call, [node, m, f, a])

  @doc "Starts or finds a process, and returns it."
  def open({:entity, id}), do: :holt_entity.call(Lab.Seat, id, :pid, %{timeout: 60_000})

  def open({:via, id} = key) do
    options = [key: key, name: Lab.Deploy.via(id)]
    spec = %{id: key, start: {GenServer, :start_link, [Lab.Worker, options, options]}}
    pid(:holt_supervisor.start_child(Lab.Dynamic, spec))
  end

  def open({:child, _} = key), do: pid(Lab.Deploy.start(key))

  @doc "For `Lab.client/3`: calls an entity."
  def visit(id, _op), do: open({:entity, id})

  defp pid({:ok, pid}), do: pid
  defp pid({:error, {:already_started, pid}}), do: pid
  defp pid(error), do: error

  @doc "Returns the nodes on which such processes start."
  def homes(kind, ids), do: Enum.sort(Enum.uniq(for id <- ids, do: node(open({kind, id}))))

  @doc "Opens a new id every few milliseconds, the same as all other racers, until it is stopped."
  def race(kind, opened \\ []) do
    key = {kind, div(System.os_time(:millisecond), 4)}
    opened = [{key, open(key)} | opened]

    receive do
      {:stop, to} -> send(to, {self(), opened})
    after
      1 -> race(kind, opened)
    end
  end

  def stop_racer(racer) do
    send(racer, {:stop, self()})
    receive do: ({^racer, opened} -> opened)
  end

  def count_children,
    do: Enum.sum(for s <- [Lab.Unique, Lab.Dynamic], do: :holt_supervisor.count_children(s).specs)

  def weights do
    for {{_, node}, %{weight: weight}} <- :holt_cluster.attributes(Lab.Seat),
        into: %{},
        do: {node, weight}
  end

  @doc "A static child that fails, or is ignored, on a node without the setting."
  def consumer(topic, book, otherwise),
    do: %{id: topic, start: {__MODULE__, :start_consumer, [topic, book, otherwise]}}

  @doc "A child whose start reports to a book, and then waits for `:go`."
  def slow(id, book), do: %{id: id, start: {__MODULE__, :start_slow, [id, book]}}

  def start_slow(id, book) do
    send(book, {:starting, id, self()})
    receive do: (:go -> Lab.Worker.start_link(key: id))
  end

  @doc "For the option `children`: a child that is ignored. Reading the list reports to a book."
  def child_spec({id, book}) do
    send(book, {:read, node()})
    consumer(id, book, :ignore)
  end

  @doc "A last step of a tree, which waits for the other members."
  def await_members(count) do
    :ok = :holt_cluster.await_ready(Lab.Unique, members: count, timeout: 60_000)
    :ignore
  end

  def start_consumer(topic, book, otherwise) do
    send(book, {topic, node()})
    if Application.get_env(:lab, :topics), do: Lab.Worker.start_link(key: topic), else: otherwise
  end
end

defmodule Lab.Seat do
  @moduledoc "An entity that returns its process, and saves on each call."
  @behaviour :holt_entity

  @impl true
  def init(_id), do: {:ok, 0}

  @impl true
  def handle_call(:pid, _from, count), do: {:reply, self(), count + 1}
  def handle_call(:count, _from, count), do: {:reply, count, count}

  def upgrade(_version, count), do: count
end

defmodule Lab.OnLabel do
  @moduledoc "A strategy that takes only a member with the label `gpu`."
  @behaviour :holt_distribution

  @impl true
  def choose(_spec, members) do
    case for %{state: :present, labels: %{gpu: true}, member: member} <- members, do: member do
      [member | _] -> {:ok, member}
      [] -> {:error, :no_gpu}
    end
  end

  @impl true
  def has_quorum(_members), do: true
end
