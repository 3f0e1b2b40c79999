# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.DynamicSupervisor do
  @moduledoc """
  Stands in for `Horde.DynamicSupervisor` while a cluster moves to holt; see `Holt.FromHorde`.

  It has the functions, options and `use` of that module. New children start in the library in
  charge, and the other functions cover the children of both.
  """

  alias Holt.FromHorde.{Board, Bridge, Instance, Job, Record, Side, Spec, Witness}

  @compile {:no_warn_undefined, Horde.DynamicSupervisor}

  defmodule Member do
    @moduledoc """
    A member of a supervisor, as passed to a `Holt.FromHorde.DistributionStrategy`.

    It has Horde's fields `:name` and `:status`. The field `:origin` is internal.
    """
    defstruct [:name, :status, :origin]

    @type status :: :uninitialized | :alive | :shutting_down | :dead
    @type t :: %__MODULE__{name: {atom(), node()}, status: status(), origin: term()}
  end

  @init_options ~w(extra_arguments max_children max_seconds max_restarts strategy members
                   distribution_strategy process_redistribution proxy_message_ttl
                   delta_crdt_options)a

  @type options :: [option()]
  @type option :: {atom(), term()}

  @doc "Returns the result of `init/1`, or `:ignore`."
  @callback init(argument :: term()) :: {:ok, term()} | :ignore

  @doc "Returns a specification to start the module under a supervisor."
  @callback child_spec(argument :: term()) :: Supervisor.child_spec()

  @doc false
  defmacro __using__(options), do: Bridge.using(__MODULE__, options)

  @doc "Returns a specification to start this supervisor under another."
  @spec child_spec(options()) :: Supervisor.child_spec()
  def child_spec(options) when is_list(options) do
    id = Keyword.get(options, :name, __MODULE__)
    %{id: id, start: {__MODULE__, :start_link, [options]}, type: :supervisor}
  end

  @doc "Starts the supervisor in both libraries, with Horde's options."
  @spec start_link(options()) :: Supervisor.on_start()
  def start_link(options) when is_list(options) do
    {own, others} = Keyword.split(options, @init_options)
    result = init(own)
    Bridge.start_link(:supervisor, fn -> result end, others)
  end

  @doc "Starts the supervisor with the options that the module's `c:init/1` returns."
  @spec start_link(module(), term(), keyword()) :: Supervisor.on_start()
  def start_link(module, argument, options \\ []) do
    Bridge.start_link(:supervisor, fn -> module.init(argument) end, options)
  end

  @doc "Checks Horde's options, for the end of a module's `c:init/1`."
  @spec init(options()) :: {:ok, map()}
  def init(options) when is_list(options), do: Bridge.require_horde(:supervisor).init(options)

  @doc "Stops the supervisor in both libraries. Its children move to the other members."
  @spec stop(Supervisor.supervisor(), term(), timeout()) :: :ok
  def stop(supervisor, reason \\ :normal, timeout \\ :infinity) do
    Bridge.stop(supervisor, reason, timeout)
  end

  @doc """
  Starts a child in the library in charge.

  Via tuples in the specification are rewritten for that library, so that a node without the bridge
  can run the child.
  """
  @spec start_child(GenServer.server(), Holt.DynamicSupervisor.child_spec()) ::
          DynamicSupervisor.on_start_child()
  def start_child(supervisor, child_spec) do
    route(supervisor, :start_child, [child_spec], fn name ->
      spec = Supervisor.child_spec(child_spec, [])
      side = if named_in_holt?(name, spec), do: :holt, else: Side.in_charge(name)
      Job.start_new(Instance.get(name), side, spec, fn -> Side.start_child(side, name, spec) end)
    end)
  end

  # Under Horde, a child with Horde's via tuple would not find that its name is taken in holt.
  defp named_in_holt?(name, spec) do
    with %{} = instance <- Instance.get(name),
         true <- Board.in_charge(instance) == :horde and Board.holt_active?(instance) do
      registries = Instance.registries()

      Enum.any?(Spec.names(Spec.translate(spec, :holt, registries)), fn {registry, key} ->
        registry in registries and Holt.Registry.is_registered(registry, key)
      end)
    end
  end

  @doc "Stops and removes a child, in whichever library it runs."
  @spec terminate_child(GenServer.server(), pid()) :: :ok | {:error, term()}
  def terminate_child(supervisor, pid) when is_pid(pid) do
    route(supervisor, :terminate_child, [pid], fn name ->
      instance = Instance.get(name)

      if instance != nil and Record.open?(instance),
        do: Witness.terminate_child(instance, pid, fn -> terminate_in_either(name, pid) end),
        else: terminate_in_either(name, pid)
    end)
  end

  defp terminate_in_either(name, pid) do
    side = Side.in_charge(name)
    terminate = & &1.terminate_child(name, pid)

    with {:error, :not_found} = error <- terminate.(Side.module(side, :supervisor)) do
      Side.spare(name, side, error, terminate)
    end
  end

  @doc "Returns the children of both libraries. One that is between the two is missing."
  @spec which_children(GenServer.server()) :: [tuple()]
  def which_children(supervisor) do
    route(supervisor, :which_children, [], fn name ->
      side = Side.in_charge(name)
      children = Side.module(side, :supervisor).which_children(name)
      children ++ Side.spare(name, side, [], & &1.which_children(name))
    end)
  end

  @doc "Counts the children of both libraries."
  @spec count_children(GenServer.server()) :: %{atom() => non_neg_integer()}
  def count_children(supervisor) do
    route(supervisor, :count_children, [], fn name ->
      side = Side.in_charge(name)
      counts = Side.module(side, :supervisor).count_children(name)
      spare = Side.spare(name, side, %{}, & &1.count_children(name))
      Map.merge(counts, spare, fn _key, one, other -> one + other end)
    end)
  end

  @doc "Waits until the library in charge has its quorum. The caller exits after `timeout`."
  @spec wait_for_quorum(GenServer.server(), timeout()) :: :ok
  def wait_for_quorum(supervisor, timeout) do
    route(supervisor, :wait_for_quorum, [timeout], fn name ->
      Side.module(Side.in_charge(name), :supervisor).wait_for_quorum(name, timeout)
    end)
  end

  # As in Horde, a supervisor may be given as `{name, node}` or by the pid of its named process.
  # The other node may lack the bridge, so the local member stands in for it if there is one.
  defp route(name, _function, _arguments, fun) when is_atom(name), do: fun.(name)

  defp route(server, function, arguments, fun) do
    case Enum.find(Instance.all(:supervisor), &addressed?(&1.name, server)) do
      nil -> apply(fallback(), function, [server | arguments])
      instance -> fun.(instance.name)
    end
  end

  defp addressed?(name, {other, _node}), do: name == other
  defp addressed?(name, server), do: Process.whereis(name) == server

  defp fallback do
    horde = Side.module(:horde, :supervisor)
    if Code.ensure_loaded?(horde), do: horde, else: Holt.DynamicSupervisor
  end
end
