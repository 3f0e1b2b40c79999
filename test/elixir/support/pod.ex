# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Pod do
  @moduledoc "What the tests of a node's leave run on their nodes, also on earlier releases."
  alias Lab.{Stopping, Worker}

  @doc "One instance of each kind."
  def tree(supervisor \\ []) do
    [
      :holt_registry.child_spec(name: Lab.Names),
      :holt_crdt.child_spec(name: Lab.Saved),
      :holt_group.child_spec(name: Lab.Chat),
      :holt_supervisor.child_spec([name: Lab.Unique, handoff: true] ++ supervisor)
    ]
  end

  def instances, do: [Lab.Names, Lab.Saved, Lab.Chat, Lab.Unique]

  def child(id, options \\ []),
    do: %{id: id, start: {Worker, :start_link, [[key: id] ++ options]}, shutdown: :infinity}

  @doc "A child whose `terminate/2` waits for `:go`."
  def slow(id), do: child(id, in_terminate: {Stopping, :hold, [id]})

  @doc "Writes to each instance of the tree, and returns the pid of the new child."
  def use_all(key) do
    {:ok, _} = :holt_registry.register(Lab.Names, key, nil)
    [{_, nil}] = :holt_registry.lookup(Lab.Names, key)
    :ok = :holt_registry.put_meta(Lab.Names, key, true)
    :holt_crdt.put(Lab.Saved, key, true)
    :holt_group.publish(Lab.Chat, :lobby, {:published, key})
    {:ok, pid} = :holt_supervisor.start_child(Lab.Unique, child(key))
    pid
  end

  def note_use(key), do: Stopping.note({:used, key, use_all(key)})

  @doc "Keeps sending `:go` to the processes that wait for it."
  def release_all do
    holding = {:current_function, {Stopping, :hold, 1}}
    for pid <- Process.list(), Process.info(pid, :current_function) == holding, do: send(pid, :go)
    Process.sleep(50)
    release_all()
  end

  @doc "Gives the kernel a new `sys.config`, as `install_release` does, and stops the node at once."
  def upgrade_and_stop(config) do
    {:ok, kernel} = :file.consult(:code.where_is_file(~c"kernel.app"))
    before = :application_controller.prep_config_change()
    :ok = :application_controller.change_application_data(kernel, config)
    :ok = :application_controller.config_change(before)
    :init.stop()
  end

  @doc "A `shutdown_func` of the kernel."
  def note_shutdown(_reason), do: Stopping.note(:shutdown_func)
end

defmodule Lab.Pod.Reporter do
  @moduledoc "A worker of the default instance that starts an application as it hands over."
  use GenServer, restart: :temporary

  def start, do: DynamicSupervisor.start_child(Lab.Local, __MODULE__)
  def start_link(_), do: GenServer.start_link(__MODULE__, [])

  @impl true
  def init(results), do: {:ok, results}

  @impl true
  def handle_call(:results, _from, results), do: {:reply, results, results}

  def handle_call({:holt, :begin_handoff}, _from, results) do
    {:reply, {:resume, [Application.ensure_all_started(:crypto) | results]}, results}
  catch
    :exit, reason -> {:reply, {:resume, [{:exit, reason} | results]}, results}
  end

  @impl true
  def handle_cast({:holt, :end_handoff, results}, _), do: {:noreply, results}

  @impl true
  def handle_info({:holt, :die}, results), do: {:stop, :shutdown, results}
end
