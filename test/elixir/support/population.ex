# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Population do
  @moduledoc """
  The children of one seed of the combination test. These functions run on the nodes.

  All have the same start function. The key of a healthy child is `{seed, n}`. A few others,
  `{seed, {oddity, n}}`, cannot start again anywhere (`:bad`), are `:slow` to start and stop, or are
  `:linked` in pairs. `Lab.Callers` starts and terminates `{seed, {:brief, n}}` during the event.
  """

  @workers [:server, :machine, :agent, :task, :supervisor, :local]
  @traits [:quick, :slow, :busy, :large, :unaware, :crashing]
  @instances [:holt_default, Lab.Own, Lab.Unique, Lab.Dynamic]
  @events ~w(join drain sigterm sigkill netsplit freeze new_code slow_boot broken_node)a
  @oddities [[], [:bad], [:bad], [:slow], [:linked], [:bad, :slow, :linked]]

  def draw(seed) do
    :rand.seed(:exsss, seed)
    [worker, trait, size] = Enum.map([@workers, @traits, [1, 12, 40, 150]], &Enum.random/1)
    instance = Enum.random(if worker == :local, do: Enum.take(@instances, 2), else: @instances)
    size = if trait in [:large, :slow], do: min(size, 12), else: size
    event = Enum.at(@events, rem(seed, length(@events)))
    # A task has no init that could fail, and cannot be made to link.
    oddities = Enum.filter(Enum.random(@oddities), &(worker != :task or &1 == :slow))
    restart = Enum.random([:permanent, :transient])
    plan = %{seed: seed, worker: worker, trait: trait, instance: instance, event: event, size: size}
    Map.merge(plan, %{oddities: oddities, restart: restart})
  end

  def keys(plan), do: for(n <- 1..plan.size, do: {plan.seed, n})

  @doc "Six children on four nodes make at least one pair on the same node."
  def keys(plan, oddity) do
    count = max(div(plan.size, 10), if(oddity == :linked, do: 6, else: 2))
    for n <- 1..count, oddity in plan.oddities, do: {plan.seed, {oddity, n}}
  end

  @doc "The healthy children that `disturb/1` does not kill."
  def calm_keys(%{trait: :crashing} = plan),
    do: Enum.reject(keys(plan), &(rem(elem(&1, 1), 3) == 1))

  def calm_keys(plan), do: keys(plan)

  def running_keys(plan), do: keys(plan) ++ keys(plan, :slow) ++ keys(plan, :linked)
  def all_keys(plan), do: running_keys(plan) ++ keys(plan, :bad)

  def kind({_seed, {kind, _}}), do: kind
  def kind({_seed, _n}), do: :healthy

  def graceful?(plan), do: plan.event not in [:sigkill, :netsplit]
  def named?(plan), do: plan.instance in [:holt_default, Lab.Own]
  def handoff?(plan), do: plan.instance in [:holt_default, Lab.Unique]
  def counts?(plan), do: plan.worker in [:server, :machine, :local]
  def aware?(plan), do: counts?(plan) and plan.trait != :unaware

  @doc "The module whose `start/1` starts the children. Some events leave it out on a node."
  def module(plan), do: :"lab_release_#{plan.seed}"

  def load(plan) do
    {m, f} = start_function(plan)
    call = {:call, 1, {:remote, 1, {:atom, 1, m}, {:atom, 1, f}}, [{:var, 1, :O}]}
    start = {:function, 1, :start, 1, [{:clause, 1, [{:var, 1, :O}], [], [call]}]}
    head = [{:attribute, 1, :module, module(plan)}, {:attribute, 1, :export, [start: 1]}]
    {:ok, _, beam} = :compile.forms(head ++ [start])
    beam
  end

  defp start_function(%{worker: worker, trait: trait}) do
    case {worker, trait == :unaware} do
      {:server, false} -> {Lab.Worker, :start_link}
      {:server, true} -> {Lab.Unaware, :start_link}
      {:local, false} -> {Lab.Worker, :start_local}
      {:local, true} -> {Lab.Unaware, :start_local}
      {:machine, false} -> {Lab.Machine, :start_link}
      {:machine, true} -> {Lab.DeafMachine, :start_link}
      {plain, _} -> {Lab.Plain, plain}
    end
  end

  def start(key, plan) do
    name = if plan.instance == Lab.Dynamic, do: [name: via(key)], else: []
    check = if plan.worker == :task, do: [], else: [in_init: {__MODULE__, :check_start, [key]}]
    start = {module(plan), :start, [[key: key] ++ name ++ check ++ traits(kind(key), plan.trait)]}
    spec = %{id: key, start: start, restart: restart(kind(key), plan)}

    case plan.instance do
      Lab.Unique -> Holt.Supervisor.start_child(Lab.Unique, spec)
      Lab.Dynamic -> Holt.DynamicSupervisor.start_child(Lab.Dynamic, spec)
      instance -> Holt.Names.register(instance, key, start, restart: spec.restart)
    end
  end

  defp traits(:slow, _trait), do: [init_ms: 400, terminate_ms: 600]
  defp traits(:healthy, :slow), do: [init_ms: 100, terminate_ms: 300]
  defp traits(:healthy, :large), do: [bytes: 1_500_000]
  defp traits(_kind, _trait), do: []

  defp restart(:linked, plan), do: if(graceful?(plan), do: :transient, else: :permanent)
  defp restart(_kind, plan), do: plan.restart

  def check_start(key) do
    cond do
      Application.get_env(:lab, :broken) -> exit({:shutdown, :broken})
      Application.get_env(:lab, :rows_deleted) && kind(key) == :bad -> exit(:no_row)
      true -> :ok
    end
  end

  @doc "Links the children that are to be linked, in pairs on the same node."
  def link(plan) do
    pids = for key <- keys(plan, :linked), do: whereis(key, plan)

    for {_node, local} <- Enum.group_by(pids, &node/1),
        [one, other] <- Enum.chunk_every(local, 2),
        do: :sys.replace_state(one, &(Process.link(other) && &1))
  end

  @doc """
  Kills every second bad child; the others fail only when they move. Returns the generated ids,
  because a child that cannot start has no pid to terminate it by.
  """
  def spoil(plan) do
    bad = for key <- keys(plan, :bad), do: whereis(key, plan)
    generated = if plan.instance == Lab.Dynamic, do: bad, else: []
    ids = for pid <- generated, do: :holt_supervisor.explain(Lab.Dynamic, pid).id
    for pid <- Enum.take_every(bad, 2), do: Process.exit(pid, :kill)
    ids
  end

  @doc "The number of this seed's children that the supervisor lists, running or not."
  def listed(plan) do
    children = :holt_supervisor.which_children(plan.instance)
    Enum.count(children, fn {_, _, _, modules} -> modules == [module(plan)] end)
  end

  def stop(key, plan), do: stop(key, whereis(key, plan), plan)

  def stop(key, pid, plan) do
    case plan.instance do
      Lab.Unique -> Holt.Supervisor.terminate_child(Lab.Unique, key)
      Lab.Dynamic -> Holt.DynamicSupervisor.terminate_child(Lab.Dynamic, pid)
      instance -> Holt.Names.unregister_name(instance, key, stop: true)
    end
  end

  def find(plan, keys), do: for(key <- keys, do: {key, whereis(key, plan)})

  def whereis(key, %{instance: Lab.Dynamic}), do: GenServer.whereis(via(key))

  def whereis(key, %{instance: Lab.Unique}),
    do: with({_, pid, _} <- :holt_child.read(Lab.Unique, key), do: pid)

  def whereis(key, plan), do: Holt.Names.whereis_name(plan.instance, key)

  @doc "One request of a client. Every second operation of a named counter is a cast."
  def work(key, op, plan) do
    cond do
      counts?(plan) and named?(plan) and rem(op, 2) == 0 ->
        {:cast, Lab.cast(key, op, plan.instance)}

      counts?(plan) ->
        call(key, {:add, op}, plan)

      plan.worker == :agent ->
        call(key, {:get, {Map, :get, [:open]}}, plan) && :ok

      plan.worker == :supervisor ->
        call(key, :count_children, plan) && :ok

      plan.worker == :task ->
        :ok
    end
  end

  def call(key, request, plan) do
    case plan.instance do
      Lab.Unique -> Holt.Supervisor.call(Lab.Unique, key, request, 60_000)
      Lab.Dynamic -> Holt.DynamicSupervisor.call(Lab.Dynamic, via(key), request, 60_000)
      instance -> Holt.Names.call(instance, key, request, 60_000)
    end
  end

  @doc "Makes every third child busy, or kills it, as its trait says."
  def disturb(plan) do
    for {{_, n}, pid} <- find(plan, keys(plan)), is_pid(pid), rem(n, 3) == 1 do
      case plan do
        %{trait: :crashing} -> Process.exit(pid, :kill)
        %{trait: :busy, worker: :agent} -> Agent.cast(pid, __MODULE__, :sleep, [])
        %{trait: :busy} -> counts?(plan) && GenServer.cast(pid, {:sleep, 1500})
        _ -> :ok
      end
    end
  end

  def sleep(state), do: Process.sleep(1500) && state
  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}
end
