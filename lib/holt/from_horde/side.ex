# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Side do
  @moduledoc false
  # Reads Horde and holt in one way. Only this module relies on what they do not document:
  #
  #   * Horde's process `Name.Supervisor`, the records in `Name.Crdt`, and the table of metadata.
  #   * Its process `Name.ProcessesSupervisor`, with its restart limit and its stop by id.
  #   * The names of holt's replica process and metadata map, a child's extra keys, and the notice
  #     of a stop.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, Instance, Plan, Record, Spec}

  @compile {:no_warn_undefined, [DeltaCrdt, Horde.DynamicSupervisor]}
  @compile {:no_warn_undefined, [Horde.ProcessesSupervisor, Horde.Registry]}

  # Horde's replica answers late while it merges thousands of changes.
  @read_ms 30_000
  @alive_ms 5_000
  # Horde keeps a list of the restarts in its period, so the period is short.
  @no_limit %{max_restarts: 1_000_000_000, max_seconds: 1}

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
    records = horde_records(instance)
    linked = links(Process.whereis(processes(instance)))

    for {{:process, id}, {{_, node}, spec, pid}} <- records do
      process = if node == node(), do: horde_process(pid, linked), else: :supervised
      child({:horde, id}, pid, node, process, Spec.portable(spec, registries))
    end
  end

  def children(:holt, instance) do
    registries = Instance.registries()

    for listed <- Holt.DynamicSupervisor.list_children(instance.name) do
      spec = Map.take(listed, [:start, :restart, :shutdown, :type, :modules])
      pid = if is_pid(listed.pid), do: listed.pid
      dead? = pid != nil and node(pid) == node() and not Process.alive?(pid)
      process = if dead?, do: :dead, else: :supervised
      child({:holt, listed.id}, pid, listed.node, process, Spec.portable(spec, registries))
    end
  end

  defp child(key, pid, node, process, spec) do
    %{key: key, pid: pid, node: node, process: process, spec: spec, identity: Spec.identity(spec)}
  end

  defp links(supervisor) do
    case supervisor && Process.info(supervisor, :links) do
      {:links, pids} -> MapSet.new(pids)
      nil -> MapSet.new()
    end
  end

  # The record may be that of an earlier node with this name.
  defp horde_process(pid, linked) do
    cond do
      node(pid) != node() or not attempt(false, fn -> Process.alive?(pid) end) -> :dead
      pid in linked -> :supervised
      true -> :unlinked
    end
  end

  @doc "Adds the keys that only a strategy reads to a listed specification."
  @spec full_spec(atom(), Record.key(), Spec.t()) :: Spec.t()
  def full_spec(name, {:holt, id}, spec) do
    case :holt_nif.child_get(name, id) do
      {_, record, _, _, _, _, _} ->
        {_state, decoded} = :holt_child.decode(record)
        Map.merge(:holt_extra_keys.read(decoded), spec)

      _gone ->
        spec
    end
  end

  def full_spec(_name, _key, spec), do: spec

  @doc """
  Stops and removes a child of this node, if `announce` agrees. That function gets the child's
  process just before the stop. The result is `:unknown` if Horde has crashed meanwhile.

  Horde stops one child at a time, so the requests wait for their turn in the instance's stopper.
  """
  @spec stop_child(Instance.t(), Record.key(), announce :: (pid() | nil -> true | nil)) ::
          :ok | :unknown | {:error, term()} | nil
  def stop_child(instance, {:holt, id} = key, announce) do
    announce.(recorded_pid(instance, key)) &&
      Holt.DynamicSupervisor.terminate_child(instance.name, id)
  end

  def stop_child(instance, {:horde, id} = key, announce) do
    stop = fn ->
      announce.(horde_pid(instance, id) || recorded_pid(instance, key)) && stop(instance, id)
    end

    Agent.get(instance.stopper, fn _ -> attempt(:unknown, stop) end, :infinity)
  end

  @doc "Makes `Holt.moving?/0` true in a child that `stop_child/3` is about to stop."
  @spec note_move(Instance.t(), Record.key(), pid() | nil) :: :ok
  def note_move(instance, {side, id}, pid) do
    pids = if side == :holt, do: :holt_keepers.process(instance.name, id), else: List.wrap(pid)
    Enum.each(pids, &:holt_marks.note_mover(&1, :none))
  end

  defp recorded_pid(instance, key), do: Record.get(instance, key)[:pid]

  # A stop by pid would miss a child that keeps restarting, block Horde's other callers during a
  # slow `terminate/2`, and crash Horde 0.8 if the child ends meanwhile. So it comes second, and
  # only removes the record. The call before it lets Horde note the child's last restart.
  defp stop(instance, id) do
    with :ok <- Horde.ProcessesSupervisor.terminate_child_by_id(processes(instance), id) do
      _ = GenServer.call(instance.name, :members, :infinity)
      pid = horde_pid(instance, id)
      _ = pid && Horde.DynamicSupervisor.terminate_child(instance.name, pid)
      :ok
    end
  end

  defp horde_pid(instance, id) do
    case DeltaCrdt.get(crdt(instance), {:process, id}, :infinity) do
      {{_, node}, _spec, pid} when node == node() -> pid
      _gone -> nil
    end
  end

  @doc "Returns whether a process of any node is a child of Horde's current supervisor there."
  @spec horde_supervises?(Instance.t(), pid()) :: boolean()
  def horde_supervises?(instance, pid) when node(pid) == node(),
    do: pid in links(Process.whereis(processes(instance)))

  def horde_supervises?(instance, pid) do
    :erpc.call(node(pid), __MODULE__, :horde_supervises?, [instance, pid], @alive_ms)
  catch
    :error, {:erpc, _reason} -> false
  end

  @doc "Waits until Horde's supervisor answers, and returns false if it exits instead."
  @spec horde_runs?(Instance.t()) :: boolean()
  def horde_runs?(instance),
    do:
      attempt(false, fn ->
        match?({:ok, _}, :sys.statistics(processes(instance), :get, :infinity))
      end)

  @doc """
  Restores or lifts Horde's restart limit. It does not wait: a busy supervisor still takes the
  change before any later exit.
  """
  @spec limit_restarts(Instance.t(), limit? :: boolean()) :: :ok
  def limit_restarts(instance, limit?) do
    limit = if limit?, do: Map.take(instance.flags, Map.keys(@no_limit)), else: @no_limit
    change = &%{&1 | max_restarts: limit.max_restarts, max_seconds: limit.max_seconds, restarts: []}
    _ = attempt(nil, fn -> :sys.replace_state(processes(instance), change, 0) end)
    :ok
  end

  @doc "Makes the other members restart children that exit with `:shutdown`, for some seconds."
  @spec announce_stop(Instance.t()) :: :ok
  def announce_stop(instance), do: :holt_gate.announce_stop(instance.name)

  @doc "Returns the length of the longest mailbox of Horde's replicas on this node."
  @spec backlog() :: non_neg_integer()
  def backlog do
    lengths =
      for instance <- Instance.all(),
          pid = Process.whereis(crdt(instance)),
          {:message_queue_len, length} <- [Process.info(pid, :message_queue_len)],
          do: length

    Enum.max([0 | lengths])
  end

  @spec start_child(FromHorde.side(), atom(), map()) :: DynamicSupervisor.on_start_child()
  def start_child(side, name, spec) do
    module(side, :supervisor).start_child(name, Spec.translate(spec, side, Instance.registries()))
  end

  @doc "Returns whether Horde's state has the layout that this module reads."
  @spec known_layout?(Instance.t()) :: boolean()
  def known_layout?(%{kind: :registry, name: name}) do
    :ets.whereis(name) != :undefined and Enum.all?(:ets.tab2list(name), &match?({_, _}, &1))
  end

  def known_layout?(%{kind: :supervisor} = instance) do
    Process.whereis(crdt(instance)) != nil and function_exported?(DeltaCrdt, :to_map, 2) and
      known_supervisor?(instance) and Enum.all?(horde_records(instance), &known_record?/1)
  end

  defp known_supervisor?(instance) do
    Process.whereis(processes(instance)) != nil and
      function_exported?(Horde.ProcessesSupervisor, :terminate_child_by_id, 2) and
      match?(%{max_restarts: _, max_seconds: _, restarts: _}, struct(Horde.ProcessesSupervisor))
  end

  defp known_record?({{:process, _}, {{_, _}, %{start: {_, _, _}}, pid}}), do: is_pid(pid)
  # A child that its node has given up, and that no other has started yet.
  defp known_record?({{:process, _}, {nil, %{}}}), do: true
  defp known_record?({{kind, _}, _}), do: kind in [:member, :member_node_info]
  defp known_record?(_other), do: false

  defp horde_records(instance), do: DeltaCrdt.to_map(crdt(instance), @read_ms)
  defp crdt(instance), do: :"#{instance.name}.Crdt"
  defp processes(instance), do: :"#{instance.name}.ProcessesSupervisor"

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
