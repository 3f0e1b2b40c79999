# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Population do
  @moduledoc "The children of one seed of the combination test. These functions run on the nodes."

  @workers [:server, :machine, :agent, :task, :supervisor, :local]
  @traits [:quick, :slow, :busy, :large, :unaware, :crashing]
  @instances [:holt_default, Lab.Own, Lab.Unique, Lab.Dynamic]
  @events ~w(join drain sigterm sigkill netsplit freeze new_code slow_boot broken_node)a

  def draw(seed) do
    :rand.seed(:exsss, seed)
    [worker, trait, size] = Enum.map([@workers, @traits, [1, 12, 40, 150]], &Enum.random/1)
    instance = Enum.random(if worker == :local, do: Enum.take(@instances, 2), else: @instances)
    size = if trait in [:large, :slow], do: min(size, 12), else: size
    event = Enum.at(@events, rem(seed, length(@events)))
    %{seed: seed, worker: worker, trait: trait, instance: instance, event: event, size: size}
  end

  def keys(plan), do: for(n <- 1..plan.size, do: {plan.seed, n})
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
    traits = %{slow: [init_ms: 100, terminate_ms: 300], large: [bytes: 1_500_000]}
    name = if plan.instance == Lab.Dynamic, do: [name: via(key)], else: []
    check = if plan.worker == :task, do: [], else: [in_init: {__MODULE__, :check_setting, []}]
    start = {module(plan), :start, [[key: key] ++ name ++ check ++ Map.get(traits, plan.trait, [])]}

    case plan.instance do
      Lab.Unique -> Holt.Supervisor.start_child(Lab.Unique, %{id: key, start: start})
      Lab.Dynamic -> Holt.DynamicSupervisor.start_child(Lab.Dynamic, %{id: key, start: start})
      instance -> Holt.Names.register(instance, key, start, restart: :permanent)
    end
  end

  def check_setting, do: Application.get_env(:lab, :broken) && exit({:shutdown, :broken})

  def stop(key, plan) do
    case plan.instance do
      Lab.Unique -> Holt.Supervisor.terminate_child(Lab.Unique, key)
      Lab.Dynamic -> Holt.DynamicSupervisor.terminate_child(Lab.Dynamic, whereis(key, plan))
      instance -> Holt.Names.unregister_name(instance, key, stop: true)
    end
  end

  def find(plan), do: for(key <- keys(plan), do: {key, whereis(key, plan)})

  defp whereis(key, %{instance: Lab.Dynamic}), do: GenServer.whereis(via(key))

  defp whereis(key, %{instance: Lab.Unique}),
    do: with({_, pid, _} <- :holt_child.read(Lab.Unique, key), do: pid)

  defp whereis(key, plan), do: Holt.Names.whereis_name(plan.instance, key)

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
    for {{_, n}, pid} <- find(plan), is_pid(pid), rem(n, 3) == 1 do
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
