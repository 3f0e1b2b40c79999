# SPDX-License-Identifier: Apache-2.0
defmodule Holt.DynamicSupervisor do
  @moduledoc """
  A supervisor that a cluster shares: each child runs on one of its nodes, and elsewhere when that
  is gone.

  It is part of the supervision tree of each node that takes part, under the same name:

      children = [
        {Holt.DynamicSupervisor, name: MyApp.Workers, strategy: :one_for_one}
      ]

  Children are started from any node, as with Elixir's own `DynamicSupervisor`:

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: MyApp.Workers)
      iex> {:ok, pid} = Holt.DynamicSupervisor.start_child(MyApp.Workers, {Agent, fn -> 0 end})
      iex> Agent.get(pid, & &1)
      0
      iex> Holt.DynamicSupervisor.terminate_child(MyApp.Workers, pid)
      :ok

  A node dies: its children are started again on others. One is stopped: they move before it ends.
  With `:via` and a `Holt.Registry` they have the same name wherever they are.

  The `:id` of a child specification is not looked at: the same one may be started many times, and
  each child is known by its pid. Where there is to be one of each in the cluster, take
  `Holt.Supervisor`.

  Each child is alone: one that takes long to start, or to end, or that crashes over and over
  delays and stops no other. Where a supervisor is asked for, its name, `{name, node}` or the pid of
  its root process will do. Wrong use raises `ArgumentError`, which says what was wrong. What
  differs from Horde is told in docs/guides/migrate-from-horde.md.

  ## A module of your own

      defmodule MyApp.Workers do
        use Holt.DynamicSupervisor

        def start_link(argument) do
          Holt.DynamicSupervisor.start_link(__MODULE__, argument, name: __MODULE__)
        end

        @impl true
        def init(_argument) do
          Holt.DynamicSupervisor.init(strategy: :one_for_one, members: :auto)
        end
      end

  `use Holt.DynamicSupervisor` defines `child_spec/1`, which may be overridden; what is written
  behind it goes into that specification. `init/1` returns `{:ok, options}`, or `:ignore`.
  """

  defmodule Member do
    @moduledoc """
    A member, as a `Holt.DistributionStrategy` is shown it.

      * `:name` - `{name, node}`
      * `:status` - `:alive`; `:shutting_down`: it is there, and takes no children; `:dead`
      * `:weight`, `:labels` - what it says of itself, see `Holt.Cluster.attributes/2`
      * `:voter` - whether it counts towards a majority
    """
    @enforce_keys [:name, :status]
    defstruct [:name, :status, :voter, weight: 1, labels: %{}]

    @type t :: %__MODULE__{
            name: Holt.Cluster.member(),
            status: :alive | :shutting_down | :dead,
            voter: boolean() | nil,
            weight: non_neg_integer(),
            labels: map()
          }
  end

  @typedoc "Its name on this node, or on another one, or the pid of its root process."
  @type supervisor :: atom() | {name :: atom(), node()} | pid()

  @typedoc "As `DynamicSupervisor.start_child/2` takes them."
  @type child_spec ::
          Supervisor.child_spec()
          | {module(), argument :: term()}
          | module()
          | :supervisor.child_spec()

  @typedoc """
  A child, as `DynamicSupervisor.which_children/1` has it; one that has crashed too often has an id
  in place of its pid.
  """
  @type child ::
          {:undefined, pid() | :restarting, :worker | :supervisor, [module()] | :dynamic}
          | {id :: term(), :undefined, :worker | :supervisor, [module()] | :dynamic}

  @doc """
  The options of a supervisor that is started by `start_link/3`.
  """
  @callback init(argument :: term()) :: {:ok, :holt_supervisor.options()} | :ignore

  @doc false
  defmacro __using__(options), do: Holt.Use.start(__MODULE__, options)

  @doc """
  How a supervisor starts this one; for the options see `start_link/1`.

  `Holt.DynamicSupervisor` alone in a list of children is one that is called so.

      iex> Holt.DynamicSupervisor.child_spec(name: MyApp.Workers)
      %{
        id: MyApp.Workers,
        start: {Holt.DynamicSupervisor, :start_link, [[name: MyApp.Workers]]},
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

  Options, as keyword list or map:

    * `:name` - an atom, needed; the same on every node that takes part
    * `:strategy` - `:one_for_one`; there is no other one
    * `:members` - `:auto`, the default: all connected nodes that run this supervisor; or a list
      of members, see `Holt.Cluster.set_members/3`
    * `:max_restarts` (3), `:max_seconds` (5) - a child that crashes more often within that time
      is quarantined. Each child counts for itself
    * `:quarantine_ms` (5,000) - a quarantined child is started again after 75 to 100 % of this
      time, or when it moves. With `:infinity` it stays down until `restart_child/2`
    * `:handoff` (`false`), `:handoff_tag` (`:holt`), `:handoff_ms` (5,000) - see `move/3`
    * `:debug` (`false`) - log each start, move and stop of a child
    * `:backoff` - `%{initial: 100, factor: 2, max: 30_000}`, in milliseconds: after the first
      crash a child is started again at once, after the next one `:initial` later, and so on
    * `:max_children` (`:infinity`) - on this node; children of lost nodes come on top
    * `:extra_arguments` (`[]`) - put before the arguments of each child that is started here
    * `:shutdown` (`:infinity`) - how long the children may take to end, all together, when the
      supervisor ends here, in milliseconds
    * `:distribution` - on which node a child runs. `:uniform`, the default: each has its share;
      `:uniform_quorum`: the same, while more than half of the members are present, and fewer
      stop what they run; `{:static_quorum, count}`: while so many are; `:uniform_random`;
      `:local`: where `start_child/2` was called; or a module, see `Holt.DistributionStrategy`
    * `:attributes` - `:weight` and `:labels` of this member, see `Holt.Cluster.attributes/2`
    * `:redistribution` - `:passive`, the default: a child stays where it is as long as its node
      is there. `:active`: it moves to a member that comes and is nearer to it
    * `:restart_temporary_on_node_down` (`false`) - start temporary children of a lost node
      again, too
    * `:spec_bytes_max` (1,048,576) - of a child specification
    * `:settle_ms`, `:orphan_ms`, and the others in milliseconds and bytes: as of a registry, see
      `Holt.Registry.start_link/1`

  Others are refused. `:distribution_strategy` and `:process_redistribution` are what Horde calls
  `:distribution` and `:redistribution`; its `:delta_crdt_options` and `:proxy_message_ttl`, and
  `:partitions`, mean nothing here, and the log says so once.

  The pid is that of the root process, registered as `:name`. When it ends with `:normal`,
  `:shutdown` or `{:shutdown, _}`, the children move to other members, each as soon as it has ended
  here. When it crashes they end, and are started again here if it is by `:orphan_ms`, or elsewhere
  once this member is missed.

      iex> {:ok, root} = Holt.DynamicSupervisor.start_link(name: Doc.StartSup)
      iex> {:error, {:already_started, ^root}} =
      ...>   Holt.DynamicSupervisor.start_link(name: Doc.StartSup)
      iex> Process.whereis(Doc.StartSup) == root
      true
  """
  @spec start_link(:holt_supervisor.options()) :: Supervisor.on_start()
  def start_link(options), do: :holt_supervisor.start_link(generated(options))

  @doc """
  Start a supervisor whose options come from `module.init(argument)`.

  `init/1` has the last word: what it returns is put over the options that are given here,
  which is usually the `:name`.
  """
  @spec start_link(module(), argument :: term(), :holt_supervisor.options()) ::
          Supervisor.on_start()
  def start_link(module, argument, options \\ []) do
    :holt_supervisor.start_link(module, argument, generated(options))
  end

  # The first of two counts.
  defp generated(options) when is_list(options), do: options ++ [ids: :generated]
  defp generated(options) when is_map(options), do: Map.put_new(options, :ids, :generated)
  defp generated(options), do: options

  @doc """
  What `init/1` of a module returns at its end.

      iex> Holt.DynamicSupervisor.init(strategy: :one_for_one, max_children: 100)
      {:ok, %{strategy: :one_for_one, max_children: 100}}
  """
  @spec init(:holt_supervisor.options()) :: {:ok, map()}
  def init(options), do: {:ok, options |> Enum.reverse() |> Map.new()}

  @doc """
  Stop the supervisor on its node. Its children go on elsewhere.
  """
  @spec stop(supervisor(), reason :: term(), timeout()) :: :ok
  defdelegate stop(supervisor, reason \\ :normal, timeout \\ :infinity), to: :holt_supervisor

  ## Children

  @doc """
  Start a child, on the member that it belongs to.

  It returns what the function that starts the child does, after that, and when one more member
  knows of it, if there is one: so the child is not forgotten when its node dies a moment later.

    * `{:error, :no_alive_nodes}`, `{:error, :quorum_not_met}` - no member may run it
    * `{:error, :max_children}` - its member has as many as it may
    * `{:error, {:too_large, bytes, max}}` - its specification is
    * `{:error, {:no_instance | :unreachable, node}}` - its member went, again and again
    * and what `DynamicSupervisor.start_child/2` returns

  Right after its own start a supervisor waits for `:settle_ms` whether there are others.

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: Doc.StartChild, settle_ms: 1)
      iex> spec = %{id: :ignored, start: {Agent, :start_link, [Map, :new, []]}}
      iex> {:ok, one} = Holt.DynamicSupervisor.start_child(Doc.StartChild, spec)
      iex> {:ok, two} = Holt.DynamicSupervisor.start_child(Doc.StartChild, spec)
      iex> one == two
      false
  """
  @spec start_child(supervisor(), child_spec()) ::
          DynamicSupervisor.on_start_child()
          | {:error, :no_alive_nodes | :quorum_not_met}
  def start_child(supervisor, child_spec) do
    case :holt_supervisor.start_child(supervisor, Holt.Use.specification(child_spec)) do
      {:error, :no_quorum} -> {:error, :quorum_not_met}
      {:error, :no_node_available} -> {:error, :no_alive_nodes}
      answer -> answer
    end
  end

  @doc """
  Stop a child for good, wherever it runs.

  It is told `:shutdown`, and has the time of its specification to end.

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: Doc.Terminate, settle_ms: 1)
      iex> {:ok, pid} = Holt.DynamicSupervisor.start_child(Doc.Terminate, {Agent, fn -> 0 end})
      iex> Holt.DynamicSupervisor.terminate_child(Doc.Terminate, pid)
      :ok
      iex> Holt.DynamicSupervisor.terminate_child(Doc.Terminate, pid)
      {:error, :not_found}
  """
  @spec terminate_child(supervisor(), pid()) :: :ok | {:error, :not_found}
  defdelegate terminate_child(supervisor, pid), to: :holt_supervisor

  @doc """
  Start a child again that has crashed too often; `which_children/1` has its id.
  """
  @spec restart_child(supervisor(), id :: term()) ::
          {:ok, pid()} | {:ok, pid(), term()} | {:error, :running | :not_found | term()}
  defdelegate restart_child(supervisor, id), to: :holt_supervisor

  @doc "Give it up, for good."
  @spec delete_child(supervisor(), id :: term()) :: :ok | {:error, :running | :not_found}
  defdelegate delete_child(supervisor, id), to: :holt_supervisor

  @doc """
  All children of all members, in no order.

  `:restarting` in place of the pid: it is about to be started again, here or elsewhere.
  `:undefined`: it has crashed too often, and has an id for `restart_child/2` and `delete_child/2`.

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: Doc.Which, settle_ms: 1)
      iex> {:ok, pid} = Holt.DynamicSupervisor.start_child(Doc.Which, {Agent, fn -> 0 end})
      iex> Holt.DynamicSupervisor.which_children(Doc.Which) == [{:undefined, pid, :worker, [Agent]}]
      true
  """
  @spec which_children(supervisor()) :: [child()]
  defdelegate which_children(supervisor), to: :holt_supervisor

  @doc """
  How many children all members have, as `DynamicSupervisor.count_children/1` counts them.

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: Doc.CountChildren, settle_ms: 1)
      iex> {:ok, _} = Holt.DynamicSupervisor.start_child(Doc.CountChildren, {Agent, fn -> 0 end})
      iex> Holt.DynamicSupervisor.count_children(Doc.CountChildren)
      %{specs: 1, active: 1, supervisors: 0, workers: 1}
  """
  @spec count_children(supervisor()) :: %{
          specs: non_neg_integer(),
          active: non_neg_integer(),
          supervisors: non_neg_integer(),
          workers: non_neg_integer()
        }
  defdelegate count_children(supervisor), to: :holt_supervisor

  @doc """
  Where is this child, and why there? Who would be next, how often was it started again?

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: Doc.ExplainChild, settle_ms: 1)
      iex> {:ok, pid} = Holt.DynamicSupervisor.start_child(Doc.ExplainChild, {Agent, fn -> 0 end})
      iex> %{state: :running, pid: ^pid, member: member} =
      ...>   Holt.DynamicSupervisor.explain(Doc.ExplainChild, pid)
      iex> member == {Doc.ExplainChild, node()}
      true
  """
  @spec explain(supervisor(), pid()) :: :holt_supervisor.explanation() | {:error, :not_found}
  defdelegate explain(supervisor, pid), to: :holt_supervisor

  @doc """
  Moves a child to a node, and returns its new process.

  With `handoff: true`, a child that moves for any reason takes its state along:

      def handle_call({:holt, :begin_handoff}, _from, state), do: {:reply, {:resume, state}, state}
      def handle_info({:holt, :die}, state), do: {:stop, :shutdown, state}
      def handle_cast({:holt, :end_handoff, state}, _initial), do: {:noreply, state}
      def handle_cast({:holt, :resolve_conflict, other}, state), do: {:noreply, merge(state, other)}

  It may also reply `:restart`, to move without state, or `:ignore`, to stay. `:resolve_conflict`
  brings the state of the copy that is stopped when a netsplit heals. `:holt_supervisor.move/3`
  lists the errors and the messages of the other values of `:handoff_tag`.
  """
  @spec move(supervisor(), pid(), node()) :: {:ok, pid()} | {:error, term()}
  defdelegate move(supervisor, pid, node), to: :holt_supervisor

  @doc """
  Plans or runs the moves that bring all running children to where `:distribution` puts them.

  `:plan` returns `{:ok, [{id, from, to}]}`. `:run` waits for the moves, and returns
  `{:ok, %{moved: steps, failed: [{step, reason}]}}`. Options: `:max_moves` (`:infinity`), and
  `:rate`, the moves begun per second (100, or `:infinity`).
  """
  @spec rebalance(supervisor(), :plan | :run, keyword()) :: :holt_supervisor.rebalanced()
  defdelegate rebalance(supervisor, mode, options \\ []), to: :holt_supervisor

  ## This member

  @doc """
  Wait until enough members are present for children to be started.

  Without a `:distribution` that asks for some it is always so. The caller exits when it is not by
  then, as with Horde.

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: Doc.Quorum)
      iex> Holt.DynamicSupervisor.wait_for_quorum(Doc.Quorum, 5_000)
      :ok
  """
  @spec wait_for_quorum(supervisor(), timeout()) :: :ok
  def wait_for_quorum(supervisor, timeout) do
    with {:error, :timeout} <- :holt_supervisor.wait_for_quorum(supervisor, timeout) do
      exit({:timeout, {__MODULE__, :wait_for_quorum, [supervisor, timeout]}})
    end
  end

  @doc """
  Have all children of this member move to others, and take no new ones until the supervisor is
  started again: before a node is stopped.

  The only option is `:timeout`, in milliseconds (60,000). `{:left, count}`: so many were still here
  by then, and are on their way.

      iex> {:ok, _} = Holt.DynamicSupervisor.start_link(name: Doc.Drain, settle_ms: 1)
      iex> Holt.DynamicSupervisor.drain(Doc.Drain)
      :ok
      iex> Holt.DynamicSupervisor.start_child(Doc.Drain, {Agent, fn -> 0 end})
      {:error, :no_alive_nodes}
  """
  @spec drain(supervisor(), timeout: timeout()) :: :ok | {:error, {:left, pos_integer()}}
  defdelegate drain(supervisor, options \\ []), to: :holt_supervisor
end
