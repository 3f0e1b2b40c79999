# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Side do
  @moduledoc false
  # Reads Horde and holt in one way. Only this module relies on what they do not document:
  #
  #   * Horde's process `Name.Supervisor`, the records in `Name.Crdt`, and the table of metadata.
  #   * The names of holt's replica process and metadata map, and a child's extra keys.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, Instance, Plan, Spec}

  @compile {:no_warn_undefined, [DeltaCrdt, Horde.DynamicSupervisor, Horde.Registry]}

  # Horde's replica answers late while it merges thousands of changes.
  @read_ms 30_000
  @alive_ms 5_000

  @spec other(FromHorde.side()) :: FromHorde.side()
  def other(:holt), do: :horde
  def other(:horde), do: :holt

  @spec module(FromHorde.side(), :registry | :supervisor) :: module()
  def module(:holt, :registry), do: Holt.Registry
  def module(:holt, :supervisor), do: Holt.DynamicSupervisor
  def module(:horde, :registry), do: Horde.Registry
  def module(:horde, :supervisor), do: Horde.DynamicSupervisor

  @doc """
  Returns the side in charge. Without a bridge that is holt, because via tuples and functions of
  the bridge can reach the nodes of the last deploy.
  """
  @spec in_charge(name :: term()) :: FromHorde.side()
  def in_charge(name) do
    case Instance.get(name) do
      nil -> :holt
      instance -> Board.in_charge(instance)
    end
  end

  @doc "Returns `default` if `fun` meets an instance that is down, or a term that holt refuses."
  @spec attempt(result, (() -> result)) :: result when result: term()
  def attempt(default, fun) do
    fun.()
  rescue
    ArgumentError -> default
  catch
    :exit, _reason -> default
  end

  @doc "Calls `fun` with the side that is not in charge, whose trouble must not harm the caller."
  @spec spare(atom(), FromHorde.side(), result, (module() -> result)) :: result when result: term()
  def spare(name, in_charge, default, fun) do
    case Instance.get(name) do
      nil -> default
      instance -> attempt(default, fn -> fun.(module(other(in_charge), instance.kind)) end)
    end
  end

  @doc "Returns whether a process lives. One whose node is slow to answer does."
  @spec alive?(pid()) :: boolean()
  def alive?(pid) when node(pid) == node(), do: Process.alive?(pid)

  def alive?(pid) do
    node(pid) in Node.list() and :erpc.call(node(pid), :erlang, :is_process_alive, [pid], @alive_ms)
  catch
    :error, {:erpc, reason} -> reason == :timeout
  end

  @doc "Returns the names of the processes that show how a node runs an instance."
  @spec signs(atom()) :: %{root: atom(), horde: atom(), holt: [atom()]}
  def signs(name) do
    holt = [name, :holt_replica.process_name(name)]
    %{root: Instance.root(name), horde: :"#{name}.Supervisor", holt: holt}
  end

  ## Children

  @doc "Returns a side's children in the cluster, from the local replica."
  @spec children(FromHorde.side(), Instance.t()) :: [Plan.child()]
  def children(:horde, instance) do
    registries = Instance.registries()

    for {{:process, id}, {{_, node}, spec, pid}} <- horde_records(instance),
        node != node() or Process.alive?(pid),
        do: child(id, pid, node, :settled, Spec.portable(spec, registries))
  end

  def children(:holt, instance) do
    registries = Instance.registries()

    for listed <- Holt.DynamicSupervisor.list_children(instance.name) do
      spec = Map.take(listed, [:start, :restart, :shutdown, :type, :modules])
      pid = if is_pid(listed.pid), do: listed.pid
      child(listed.id, pid, listed.node, holt_state(listed), Spec.portable(spec, registries))
    end
  end

  defp child(id, pid, node, state, spec) do
    %{id: id, pid: pid, node: node, state: state, spec: spec, identity: Spec.identity(spec)}
  end

  # A child that is restarting or waiting may still be dropped, if its start returns `:ignore`.
  defp holt_state(%{state: state}) when state in [:running, :quarantined], do: :settled
  defp holt_state(_listed), do: :waiting

  @doc "Returns a child's whole specification, with the keys that only a strategy reads."
  @spec full_spec(FromHorde.side(), atom(), Plan.child()) :: Spec.t()
  def full_spec(:horde, _name, child), do: child.spec

  def full_spec(:holt, name, child) do
    case :holt_nif.child_get(name, child.id) do
      {_, record, _, _, _, _, _} ->
        {_state, decoded} = :holt_child.decode(record)
        Map.merge(:holt_extra_keys.read(decoded), child.spec)

      _gone ->
        child.spec
    end
  end

  @doc """
  Stops and removes a child. The result is `:unknown` if Horde has crashed meanwhile.

  Horde 0.8 crashes if a child exits while the request to stop it waits in Horde's mailbox. So the
  requests wait for the instance's stopper instead, which passes on those of living children.
  """
  @spec stop_child(FromHorde.side(), Instance.t(), Plan.child()) ::
          :ok | :unknown | {:error, term()}
  def stop_child(:holt, instance, child) do
    Holt.DynamicSupervisor.terminate_child(instance.name, child.id)
  end

  def stop_child(:horde, instance, %{pid: pid}) do
    stop = fn ->
      if Process.alive?(pid),
        do: Horde.DynamicSupervisor.terminate_child(instance.name, pid),
        else: {:error, :not_found}
    end

    Agent.get(instance.stopper, fn _ -> attempt(:unknown, stop) end, :infinity)
  end

  @spec start_child(FromHorde.side(), atom(), map()) :: DynamicSupervisor.on_start_child()
  def start_child(side, name, spec) do
    module(side, :supervisor).start_child(name, Spec.translate(spec, side, Instance.registries()))
  end

  @doc "Returns those of the processes that Horde on this node knows as children."
  @spec known_children(atom(), [pid()]) :: [pid()]
  def known_children(name, pids) do
    known = for {{:process, _}, {_, _, pid}} <- horde_records(Instance.get(name)), do: pid
    pids -- pids -- known
  end

  @doc "Returns whether Horde's state has the layout that this module reads."
  @spec known_layout?(Instance.t()) :: boolean()
  def known_layout?(%{kind: :registry, name: name}) do
    :ets.whereis(name) != :undefined and Enum.all?(:ets.tab2list(name), &match?({_, _}, &1))
  end

  def known_layout?(%{kind: :supervisor} = instance) do
    Process.whereis(crdt(instance)) != nil and function_exported?(DeltaCrdt, :to_map, 2) and
      Enum.all?(horde_records(instance), &known_record?/1)
  end

  defp known_record?({{:process, _}, {{_, _}, %{start: {_, _, _}}, pid}}), do: is_pid(pid)
  # A child that its node has given up, and that no other has started yet.
  defp known_record?({{:process, _}, {nil, %{}}}), do: true
  defp known_record?({{kind, _}, _}), do: kind in [:member, :member_node_info]
  defp known_record?(_other), do: false

  defp horde_records(instance), do: DeltaCrdt.to_map(crdt(instance), @read_ms)
  defp crdt(instance), do: :"#{instance.name}.Crdt"

  ## Names and metadata

  @doc "Returns the `{key, pid, value}` of the processes of a node, from the local replica."
  @spec names(FromHorde.side(), atom(), node()) :: [{term(), pid(), term()}]
  def names(side, registry, node) do
    entry = {:"$1", :"$2", :"$3"}
    module(side, :registry).select(registry, [{entry, [{:==, {:node, :"$2"}, node}], [{entry}]}])
  end

  @spec meta(FromHorde.side(), atom()) :: map()
  def meta(:horde, registry), do: Map.new(:ets.tab2list(registry))
  def meta(:holt, registry), do: Holt.Crdt.to_map(meta_map(registry))

  @doc "Returns the name of the replicated map that has a holt registry's metadata."
  @spec meta_map(atom()) :: atom()
  def meta_map(registry), do: :holt_meta.name(registry)
end
