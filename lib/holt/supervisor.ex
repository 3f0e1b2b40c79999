# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Supervisor do
  @moduledoc """
  A supervisor that a cluster shares, with one child of each id.

  It is part of the supervision tree of each node that takes part, under the same name and with the
  same children. Each of them runs on one of the nodes, and elsewhere when that is gone:

      children = [
        {Holt.Supervisor, name: MyApp.Singletons, children: [MyApp.Scheduler, MyApp.Importer]}
      ]

  More are started as with Elixir's own `Supervisor`, from any node:

      iex> children = [%{id: :first, start: {Agent, :start_link, [fn -> 1 end]}}]
      iex> {:ok, _} = Holt.Supervisor.start_link(children, name: MyApp.Singletons)
      iex> spec = %{id: :second, start: {Agent, :start_link, [fn -> 2 end]}}
      iex> {:ok, pid} = Holt.Supervisor.start_child(MyApp.Singletons, spec)
      iex> {:error, {:already_started, ^pid}} = Holt.Supervisor.start_child(MyApp.Singletons, spec)
      iex> Enum.sort(for {id, _, _, _} <- Holt.Supervisor.which_children(MyApp.Singletons), do: id)
      [:first, :second]

  `Holt.DynamicSupervisor` has many children of one specification, and tells more of what a cluster
  does with them; all that it says of options and errors is true here, too.

  ## A module of your own

      defmodule MyApp.Singletons do
        use Holt.Supervisor

        def start_link(argument) do
          Holt.Supervisor.start_link(__MODULE__, argument, name: __MODULE__)
        end

        @impl true
        def init(_argument) do
          Holt.Supervisor.init([MyApp.Scheduler, MyApp.Importer], strategy: :one_for_one)
        end
      end
  """

  @typedoc "Its name on this node, or on another one, or the pid of its root process."
  @type supervisor :: Holt.DynamicSupervisor.supervisor()

  @typedoc "As `Supervisor.start_child/2` takes them."
  @type child_spec :: Holt.DynamicSupervisor.child_spec()

  @doc """
  The children and options of a supervisor that is started by `start_link/3`; see `init/2`.
  """
  @callback init(argument :: term()) :: {:ok, :holt_supervisor.options()} | :ignore

  @doc false
  defmacro __using__(options), do: Holt.Use.start(__MODULE__, options)

  @doc """
  How a supervisor starts this one; for the options see `start_link/1`.

      iex> Holt.Supervisor.child_spec(name: MyApp.Singletons)
      %{
        id: MyApp.Singletons,
        start: {Holt.Supervisor, :start_link, [[name: MyApp.Singletons]]},
        type: :supervisor
      }
  """
  @spec child_spec(:holt_supervisor.options()) :: Supervisor.child_spec()
  def child_spec([]), do: child_spec(name: __MODULE__)

  def child_spec(options) do
    %{:holt_supervisor.child_spec(options) | start: {__MODULE__, :start_link, [options]}}
  end

  @doc """
  Start a supervisor on this node and link to it.

  The options are those of `Holt.DynamicSupervisor.start_link/1`, and `:children`, see
  `start_link/2`.
  """
  @spec start_link(:holt_supervisor.options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_supervisor

  @doc """
  Start a supervisor with children.

  Each node that takes part says which there are, and the cluster has each once: the first node
  starts them, one after the other, and where the others come they are there. One that has ended
  for good by then is started again.

  This returns when they run, like `Supervisor.start_link/2`, and a child that fails to start ends
  the supervisor on this node. Only where a quorum is asked for, and not there yet, they come
  later.

  With a module in place of the children it is `start_link/3` without options.

      iex> children = [{Agent, fn -> 0 end}]
      iex> {:ok, _} = Holt.Supervisor.start_link(children, name: Doc.Initial, settle_ms: 1)
      iex> [{Agent, pid, :worker, [Agent]}] = Holt.Supervisor.which_children(Doc.Initial)
      iex> Agent.get(pid, & &1)
      0
  """
  @spec start_link([child_spec()] | module(), :holt_supervisor.options() | (argument :: term())) ::
          Supervisor.on_start()
  def start_link(children, options) when is_list(children) do
    {:ok, options} = init(children, options)
    start_link(options)
  end

  def start_link(module, argument), do: start_link(module, argument, [])

  @doc """
  Start a supervisor whose children and options come from `module.init(argument)`.

  `init/1` has the last word: what it returns is put over the options that are given here,
  which is usually the `:name`.
  """
  @spec start_link(module(), argument :: term(), :holt_supervisor.options()) ::
          Supervisor.on_start()
  defdelegate start_link(module, argument, options), to: :holt_supervisor

  @doc """
  What `init/1` of a module returns at its end.

      iex> Holt.Supervisor.init([{Agent, &Map.new/0}], strategy: :one_for_one)
      {:ok,
       %{
         children: [%{id: Agent, start: {Agent, :start_link, [&Map.new/0]}}],
         strategy: :one_for_one
       }}
  """
  @spec init([child_spec()], :holt_supervisor.options()) :: {:ok, map()}
  def init(children, options) do
    {:ok, options} = Holt.DynamicSupervisor.init(options)
    specifications = Enum.map(children, &Holt.Use.specification/1)
    {:ok, Map.put(options, :children, specifications)}
  end

  @doc "Stop the supervisor on its node. Its children go on elsewhere."
  @spec stop(supervisor(), reason :: term(), timeout()) :: :ok
  defdelegate stop(supervisor, reason \\ :normal, timeout \\ :infinity), to: :holt_supervisor

  ## Children

  @doc """
  Start a child, on the member that it belongs to.

  `{:error, {:already_started, pid}}`: there is a child with this id, on whatever node;
  `:already_present`: it does not run, for it has crashed. For all else see
  `Holt.DynamicSupervisor.start_child/2`.

      iex> {:ok, _} = Holt.Supervisor.start_link(name: Doc.StartOne, settle_ms: 1)
      iex> {:ok, pid} = Holt.Supervisor.start_child(Doc.StartOne, {Agent, fn -> 0 end})
      iex> {:error, {:already_started, ^pid}} =
      ...>   Holt.Supervisor.start_child(Doc.StartOne, {Agent, fn -> 1 end})
      iex> Agent.get(pid, & &1)
      0
  """
  @spec start_child(supervisor(), child_spec()) ::
          Supervisor.on_start_child() | {:error, :no_alive_nodes | :quorum_not_met}
  defdelegate start_child(supervisor, child_spec), to: Holt.DynamicSupervisor

  @doc """
  Stop a child for good, wherever it runs. Its id may be started again.

  So there is nothing left for `delete_child/2` then, and nothing for `restart_child/2`.

      iex> {:ok, _} = Holt.Supervisor.start_link(name: Doc.TerminateOne, settle_ms: 1)
      iex> {:ok, _} = Holt.Supervisor.start_child(Doc.TerminateOne, {Agent, fn -> 0 end})
      iex> Holt.Supervisor.terminate_child(Doc.TerminateOne, Agent)
      :ok
      iex> Holt.Supervisor.which_children(Doc.TerminateOne)
      []
  """
  @spec terminate_child(supervisor(), id :: term() | pid()) :: :ok | {:error, :not_found}
  defdelegate terminate_child(supervisor, id), to: :holt_supervisor

  @doc "The same for a child that does not run, because it has crashed too often."
  @spec delete_child(supervisor(), id :: term()) :: :ok | {:error, :running | :not_found}
  defdelegate delete_child(supervisor, id), to: :holt_supervisor

  @doc "Start a child again that has crashed: at once, and also if it had crashed too often."
  @spec restart_child(supervisor(), id :: term()) ::
          {:ok, pid()} | {:ok, pid(), term()} | {:error, :running | :not_found | term()}
  defdelegate restart_child(supervisor, id), to: :holt_supervisor

  @doc """
  All children of all members, in no order: `{id, pid, type, modules}`.

  `:restarting` in place of the pid: it is about to be started again, here or elsewhere.
  `:undefined`: it has crashed too often.
  """
  @spec which_children(supervisor()) :: [:holt_supervisor.child()]
  defdelegate which_children(supervisor), to: :holt_supervisor

  @doc "How many children all members have, as `Supervisor.count_children/1` counts them."
  @spec count_children(supervisor()) :: %{atom() => non_neg_integer()}
  defdelegate count_children(supervisor), to: :holt_supervisor

  @doc "Where is this child, and why there? See `Holt.DynamicSupervisor.explain/2`."
  @spec explain(supervisor(), id :: term() | pid()) ::
          :holt_supervisor.explanation() | {:error, :not_found}
  defdelegate explain(supervisor, id), to: :holt_supervisor

  @doc "Moves a child to a node. See `Holt.DynamicSupervisor.move/3`."
  @spec move(supervisor(), id :: term() | pid(), node()) :: {:ok, pid()} | {:error, term()}
  defdelegate move(supervisor, id, node), to: :holt_supervisor

  @doc "Plans or runs a rebalance. See `Holt.DynamicSupervisor.rebalance/3`."
  @spec rebalance(supervisor(), :plan | :run, keyword()) :: :holt_supervisor.rebalanced()
  defdelegate rebalance(supervisor, mode, options \\ []), to: :holt_supervisor

  ## This member

  @doc "Wait until enough members are present; see `Holt.DynamicSupervisor.wait_for_quorum/2`."
  @spec wait_for_quorum(supervisor(), timeout()) :: :ok
  defdelegate wait_for_quorum(supervisor, timeout), to: Holt.DynamicSupervisor

  @doc "Have all children of this member move to others; see `Holt.DynamicSupervisor.drain/2`."
  @spec drain(supervisor(), timeout: timeout()) :: :ok | {:error, {:left, pos_integer()}}
  defdelegate drain(supervisor, options \\ []), to: :holt_supervisor
end
