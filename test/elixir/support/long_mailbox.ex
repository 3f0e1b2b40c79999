# SPDX-License-Identifier: Apache-2.0
defmodule Lab.LongMailbox do
  @moduledoc "Calls holt's functions from a process that has many messages waiting."
  alias Holt.{Cluster, Crdt, Entity, Group, Registry, Singleton, Supervisor}

  @messages 200_000

  def tree do
    Lab.Booting.tree(unique: [handoff: true]) ++
      [
        Group.child_spec(name: Lab.Rooms),
        Crdt.child_spec(name: Lab.Saved),
        Singleton.child_spec(child: worker(:only))
      ]
  end

  @doc """
  Returns the calls that have scanned the mailbox, and the messages that they have left in it. A
  receive costs a reduction for each message that it skips.
  """
  def scans(peer) do
    Process.flag(:message_queue_data, :off_heap)
    for _ <- 1..@messages, do: send(self(), :waiting)

    for area <- ~w(supervisor start names registry group map entity singleton cluster)a,
        do: run(area, peer)

    {:messages, messages} = Process.info(self(), :messages)
    {Enum.reverse(Process.get(:scans, [])), Enum.reject(messages, &(&1 == :waiting))}
  end

  defmacrop check(call) do
    quote do: measure(unquote(Macro.to_string(call)), fn -> unquote(call) end)
  end

  defp measure(text, call) do
    {:reductions, before} = Process.info(self(), :reductions)
    result = call.()
    {:reductions, now} = Process.info(self(), :reductions)
    if now - before >= @messages, do: Process.put(:scans, [text | Process.get(:scans, [])])
    result
  end

  defp worker(id, options \\ []), do: %{id: id, start: {Lab.Worker, :start_link, [options]}}

  defp run(:supervisor, peer) do
    for {node, id} <- Enum.with_index([node(), peer]), sup <- [Lab.Unique, {Lab.Unique, peer}] do
      via = {:via, Registry, {Lab.Names, id}}

      start = fn ->
        {:ok, _} = check(Supervisor.start_child(sup, worker(id, name: via)))
        {:ok, pid} = check(Supervisor.move(sup, id, node))
        pid
      end

      pid = start.()
      {:error, {:already_started, ^pid}} = check(Supervisor.start_child(sup, worker(id)))

      for child <- [id, pid, via] do
        %{} = check(Supervisor.call(Lab.Unique, child, :ops))
        %{state: :running} = check(Supervisor.explain(sup, child))
        {:error, :running} = check(Supervisor.restart_child(sup, child))
        {:error, :running} = check(Supervisor.delete_child(sup, child))
      end

      %{} = check(Holt.call(via, :ops))
      :ok = check(Holt.cast(via, {:add, 1}))
      [_] = check(Supervisor.which_children(sup))
      [_] = check(Supervisor.list_children(sup))
      %{specs: 1} = check(Supervisor.count_children(sup))
      {:ok, _} = check(Supervisor.rebalance(sup, :run))
      :ok = check(Supervisor.terminate_child(sup, via))
      pid = start.()
      :ok = check(Supervisor.terminate_child(sup, pid))
      {:error, :not_found} = check(Supervisor.terminate_child(sup, pid))
      start.()
      :ok = check(Supervisor.terminate_child(sup, id))
      {:error, :not_found} = check(Supervisor.terminate_child(sup, id))
      :ok = check(Supervisor.wait_for_quorum(sup, 60_000))
    end
  end

  defp run(:start, _peer) do
    for id <- 101..108 do
      via = {:via, Registry, {Lab.Names, id}}
      spec = worker(id, name: via)

      for find <- [[via, spec, 60_000], [spec, 60_000]] do
        for _new_and_running <- 1..2,
            do: {:ok, _} = check(apply(Supervisor, :find_or_start, [Lab.Unique | find]))

        :ok = Supervisor.terminate_child(Lab.Unique, id)
      end

      for function <- [:cast, :call] do
        check(apply(Holt, function, [via, {:add, 1}, [start: {Lab.Unique, spec}]]))
        %{1 => 1} = check(Holt.call(via, :ops, start: {Lab.Unique, spec}, timeout: 60_000))
        :ok = Supervisor.terminate_child(Lab.Unique, id)
      end
    end
  end

  defp run(:names, peer) do
    for {node, name} <- Enum.with_index([node(), peer]) do
      {:ok, _} = check(Holt.register_name(name, Lab.Worker, :start_link, [[]], 60_000))
      {:ok, _} = check(Holt.whereis_or_register_name(name, Lab.Worker, :start_link, [[]]))
      {:ok, pid} = check(Holt.move(name, node))
      ^pid = check(Holt.whereis_name(name))
      [_] = check(Holt.registered())
      :ok = check(Holt.cast(name, {:add, 1}))
      %{} = check(Holt.call(name, :ops))
      # After half a second, a caller also waits for the failure detector.
      :ok = check(Holt.call(name, {:sleep, if(node == peer, do: 1200, else: 0)}, 60_000))
      :ok = check(Holt.join(:all, pid))
      [^pid] = check(Holt.members(:all))
      :ok = check(Holt.publish(:all, {:"$gen_cast", {:add, 2}}))
      [%{}] = check(Holt.multi_call(:all, :ops))
      :ok = check(Holt.leave(:all, pid))
      :ok = check(Holt.unregister_name(name))
      {:exit, _} = check(Lab.attempt(Holt, :call, [name, :ops, 100]))
    end

    for name <- 10..40, do: Holt.register_name(name, Lab.Worker, :start_link, [[]])
    for name <- 10..40, do: {:ok, _} = Holt.move(name, peer)
    {:ok, %{moved: [_, _ | _]}} = check(Holt.rebalance(:run))
  end

  defp run(:registry, _peer) do
    for sync <- [:none, :all] do
      {:ok, _} = check(:holt_registry.register(Lab.Names, :key, 1, %{sync: sync}))
      {2, 1} = check(Registry.update_value(Lab.Names, :key, &(&1 + 1)))
      [_] = check(Registry.lookup(Lab.Names, :key))
      [_] = check(Registry.select(Lab.Names, [{{:key, :_, :_}, [], [true]}]))
      {_, 2} = check(Registry.await(Lab.Names, :key, 60_000))
      check(Registry.explain(Lab.Names, :key))
      :ok = check(Registry.sync_barrier(Lab.Names, 60_000))
      :ok = check(Registry.unregister(Lab.Names, :key))
    end

    {:error, :timeout} = check(Registry.await(Lab.Names, :nobody, 20))
    nobody = {:via, Registry, {Lab.Names, :nobody}}
    {:exit, _} = check(Lab.attempt(Holt, :call, [nobody, :ops, 100]))
    {:exit, _} = check(Lab.attempt(GenServer, :call, [nobody, :ops, 100]))
    {:error, :not_found} = check(Supervisor.terminate_child(Lab.Unique, nobody))
    :ok = check(Registry.put_meta(Lab.Names, :key, 1))
    {:ok, 1} = check(Registry.meta(Lab.Names, :key))
    :ok = check(Registry.delete_meta(Lab.Names, :key))
    check(Registry.subscribe(Lab.Names, {:key, :nobody}, initial: false))
  end

  defp run(:group, peer) do
    for node <- [node(), peer] do
      {:ok, pid} = :erpc.call(node, GenServer, :start, [Lab.Worker, []])
      :ok = check(Group.join(Lab.Rooms, node, pid))
      [_] = check(Group.members(Lab.Rooms, node))
      check(Group.publish(Lab.Rooms, node, {:"$gen_cast", {:add, 1}}))
      {[_], []} = check(Group.multi_call(Lab.Rooms, node, :ops))
      :ok = check(Group.leave(Lab.Rooms, node, pid))
    end

    {_, []} = check(Group.monitor(Lab.Rooms, :empty))
    check(Group.subscribe(Lab.Rooms, {:group, :empty}, initial: false))
  end

  defp run(:map, _peer) do
    check(Crdt.put(Lab.Saved, :key, 1))
    :ok = check(Crdt.await_replication(Lab.Saved, 60_000))
    1 = check(Crdt.get(Lab.Saved, :key))
    check(Crdt.delete(Lab.Saved, :key))
  end

  defp run(:entity, _peer) do
    for id <- 1..12 do
      pid = check(Entity.call(Lab.Seat, id, :pid))
      ^pid = check(Entity.whereis(Lab.Seat, id))
      :ok = check(Entity.stop(Lab.Seat, id))
      check(Entity.peek(Lab.Seat, id))
      :ok = check(Entity.delete(Lab.Seat, id))
    end

    check(Entity.top(Lab.Seat, 1))
    check(Entity.stuck(Lab.Seat))
    check(Entity.versions(Lab.Seat))
    check(Entity.migrate_all(Lab.Seat))
    :ok = check(Entity.await_casts(Lab.Seat))
    :ok = check(Entity.await_ready(Lab.Seat, members: 2))
  end

  defp run(:singleton, _peer) do
    {:ok, pid} = check(Singleton.await(:only, 60_000))
    ^pid = check(Singleton.whereis(:only))
    %{} = check(Singleton.call(:only, :ops))
    :ok = check(Singleton.cast(:only, {:add, 1}))
    %{} = check(Singleton.explain(:only))
    check(Singleton.restart(:only))
  end

  defp run(:cluster, peer) do
    nodes = [:not@connected, peer, node()]
    [_, {_, {:ok, ^peer}}, _] = check(:holt_remote.multicall(nodes, :erlang, :node, [], 60_000))
    [_, _, _] = check(:holt_parallel.map(&Process.sleep/1, [0, :infinity, 0], 50))
    :timeout = check(:holt_deadline.within(fn -> Process.sleep(:infinity) end, 10))
    check(Cluster.members(Lab.Unique))
    check(Cluster.peers(Lab.Unique))
    check(Cluster.in_sync(Lab.Unique))
    check(Cluster.info(Lab.Unique))
    check(Cluster.info())
    check(Cluster.readiness())
    check(Cluster.status())
    check(:holt_cluster.overview())
    check(Holt.Metrics.collect())
    :ok = check(Supervisor.drain(Lab.Unique, timeout: 60_000))
    brief = Map.put(Registry.child_spec(name: Lab.Brief), :restart, :temporary)
    {:ok, _} = :supervisor.start_child(:kernel_safe_sup, brief)
    :ok = check(Registry.stop(Lab.Brief))
  end
end
