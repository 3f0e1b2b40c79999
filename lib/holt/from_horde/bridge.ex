# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Bridge do
  @moduledoc false
  # The supervision tree of one registry or supervisor, which runs in Horde and in holt at once.
  #
  # Both must have the user's name, to replicate with the nodes that have only one library, and
  # both register it. Horde needs the registration, whereas holt finds an instance in native memory.
  # So holt starts first, and then gives up the name.
  #
  # holt's side always has `members: :auto`. Nodes with only Horde change Horde's member list
  # without the bridge, so a copy of that list would go stale.
  use Supervisor

  alias Holt.FromHorde.{Board, ChildMover, Instance, LastStarts, NameMover, Record, Relay, Side}
  alias Holt.FromHorde.{Strategy, Watcher, Witness}

  @compile {:no_warn_undefined, [Horde.DynamicSupervisor, Horde.Registry]}

  @doc "Starts the tree. `init` returns what Horde's `init/1` does, or `:ignore`."
  @spec start_link(:registry | :supervisor, (() -> term()), keyword()) :: Supervisor.on_start()
  def start_link(kind, init, options) do
    name = options[:name]

    if name == nil or not is_atom(name) do
      raise ArgumentError, "expected the option :name to be an atom, got: #{inspect(name)}"
    end

    require_horde(kind)
    # Horde has no application that needs to be started, so its users' tests start none.
    if Process.whereis(:holt_sup) == nil, do: {:ok, _} = Application.ensure_all_started(:holt)
    Supervisor.start_link(__MODULE__, {kind, init, options}, name: Instance.root(name))
  end

  @doc "Returns Horde's module for this kind of instance, and raises if Horde is missing."
  @spec require_horde(:registry | :supervisor) :: module()
  def require_horde(kind) do
    module = Side.module(:horde, kind)

    if not Code.ensure_loaded?(module) do
      raise ArgumentError,
            "Holt.FromHorde needs #{inspect(module)}, which is not available. Keep :horde in " <>
              "your dependencies, or rename Holt.FromHorde. to Holt. once holt is in charge"
    end

    module
  end

  @doc "Returns the code for `use`. As in Horde, `child_spec/1` is a callback."
  @spec using(module(), Macro.t()) :: Macro.t()
  def using(behaviour, options) do
    quote location: :keep, bind_quoted: [behaviour: behaviour, options: options] do
      @behaviour behaviour

      @impl true
      def child_spec(argument) do
        default = %{id: __MODULE__, start: {__MODULE__, :start_link, [argument]}, type: :supervisor}
        Supervisor.child_spec(default, unquote(Macro.escape(options)))
      end

      defoverridable child_spec: 1
    end
  end

  @spec stop(Supervisor.supervisor(), term(), timeout()) :: :ok
  def stop(name, reason, timeout) when is_atom(name) do
    instance = Enum.find(Instance.all(), &(name in [&1.name, Side.signs(&1.name).horde]))
    Supervisor.stop(if(instance, do: instance.root, else: name), reason, timeout)
  end

  def stop(root, reason, timeout), do: Supervisor.stop(root, reason, timeout)

  @impl true
  def init({kind, init, options}) do
    case init.() do
      {:ok, %{} = flags} ->
        instance = Instance.new(options[:name], kind, flags)
        :ok = Instance.publish(instance)
        Supervisor.init(children(instance, options), strategy: :rest_for_one)

      :ignore ->
        :ignore

      other ->
        exit({:bad_return, other})
    end
  end

  # Horde's supervisor calls this one.
  def init({:flags, flags}), do: {:ok, flags}

  defp children(instance, options) do
    # The movers work at intervals, so they never exceed this limit and take an instance down.
    limit = [strategy: :one_for_one, max_restarts: 100, max_seconds: 1]

    [map(name: instance.board)] ++
      parts(instance) ++
      [subtree(:holt, {__MODULE__, :start_holt, [instance]})] ++
      if(instance.kind == :supervisor, do: [{LastStarts, instance}], else: []) ++
      [
        subtree(:horde, {__MODULE__, :start_horde, [instance, options]}),
        subtree(
          :movers,
          {Supervisor, :start_link, [[{Watcher, instance} | movers(instance)], limit]}
        )
      ]
  end

  # Most reads of these maps miss, and the application's boot must not wait for peers there.
  defp map(options), do: {Holt.Crdt, [settle_ms: 1] ++ options}

  defp subtree(id, start), do: %{id: id, start: start, type: :supervisor}

  defp parts(%{kind: :supervisor} = instance) do
    stopper = {Agent, :start_link, [Map, :new, [], [name: instance.stopper]]}
    # An entry has more than the specification, which may have holt's default size.
    record = map(name: instance.record, value_bytes_max: 16_777_216)
    [record, %{id: :stopper, start: stopper}]
  end

  defp parts(%{flags: %{listeners: []}}), do: []
  defp parts(instance), do: [{Relay, instance}]

  defp movers(%{kind: :supervisor} = instance), do: [{Witness, instance}, {ChildMover, instance}]
  defp movers(%{kind: :registry} = instance), do: [{NameMover, instance}]

  @spec start_holt(Instance.t()) :: Supervisor.on_start()
  def start_holt(%{name: name} = instance) do
    options = [name: name, compat: :horde, members: :auto] ++ holt_options(instance)

    with {:ok, root} <- Side.module(:holt, instance.kind).start_link(options) do
      if instance.kind == :registry, do: start_meta(name)
      Process.unregister(name)
      {:ok, root}
    end
  end

  # The first write starts the metadata, and calls the registered name for that.
  defp start_meta(registry) do
    :ok = Holt.Registry.put_meta(registry, {__MODULE__, node()}, nil)
    :ok = Holt.Registry.delete_meta(registry, {__MODULE__, node()})
  end

  defp holt_options(%{kind: :registry, flags: flags}) do
    listeners = if flags.listeners == [], do: [], else: Relay
    [meta: flags.meta || [], listeners: listeners]
  end

  defp holt_options(%{kind: :supervisor, flags: flags}) do
    same = [:max_restarts, :max_seconds, :max_children, :extra_arguments, :process_redistribution]
    strategy = Strategy.for_side(flags.distribution_strategy, :holt)
    [distribution_strategy: strategy] ++ Map.to_list(Map.take(flags, same))
  end

  # While Horde is in charge, its exit has to reach the user's supervisor, as without the bridge.
  # So the restart fails, except during a switch, where the record must survive. This function runs
  # in the root, whose dictionary shows a restart.
  @spec start_horde(Instance.t(), keyword()) :: Supervisor.on_start()
  def start_horde(instance, options) do
    restart? = Process.put(:horde_has_run, true) == true

    switching? = Enum.any?(Instance.all(:supervisor), &Record.open?/1)

    if restart? and Board.in_charge(instance) == :horde and not switching? do
      {:error, :horde_has_exited}
    else
      flags = {:flags, horde_flags(instance)}
      Side.module(:horde, instance.kind).start_link(__MODULE__, flags, options)
    end
  end

  defp horde_flags(%{kind: :supervisor, flags: flags}) do
    Map.update!(flags, :distribution_strategy, &Strategy.for_side(&1, :horde))
  end

  defp horde_flags(%{flags: %{listeners: []} = flags}), do: flags
  defp horde_flags(instance), do: %{instance.flags | listeners: [instance.relay]}
end
