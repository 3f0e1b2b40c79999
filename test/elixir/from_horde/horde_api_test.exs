# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HordeApiTest do
  # Compares the bridge's API with Horde's. `make test-drivers` finds Horde on ERL_LIBS.
  # Not async: a switch covers all instances of the node.
  use ExUnit.Case

  import Lab, only: [await: 1]
  alias Holt.{FromHorde, Test}

  @compile {:no_warn_undefined, [DeltaCrdt, Horde.Registry]}
  if not Code.ensure_loaded?(Horde.Registry), do: @moduletag(skip: "Horde is not on ERL_LIBS")

  defmodule Names do
    use Holt.FromHorde.Registry, restart: :temporary

    def start_link(options),
      do: FromHorde.Registry.start_link(__MODULE__, options, name: __MODULE__)

    @impl true
    def init(:ignore), do: :ignore
    def init(options), do: FromHorde.Registry.init([keys: :unique] ++ options)
  end

  defmodule Workers do
    use Holt.FromHorde.DynamicSupervisor, restart: :temporary

    def start_link(options) do
      FromHorde.DynamicSupervisor.start_link(__MODULE__, options, name: __MODULE__)
    end

    @impl true
    def init(options), do: FromHorde.DynamicSupervisor.init([strategy: :one_for_one] ++ options)
  end

  setup do
    {:ok, _} = Application.ensure_all_started(:horde)
    :ok
  end

  test "the bridge has every public function of Horde" do
    modules = ~w(Registry DynamicSupervisor Cluster NodeListener UniformDistribution
                 UniformQuorumDistribution UniformRandomDistribution DistributionStrategy)

    callbacks = [
      init: 1,
      handle_call: 3,
      handle_cast: 2,
      handle_info: 2,
      terminate: 2,
      code_change: 3
    ]

    for name <- modules, horde = Module.concat(Horde, name), Code.ensure_loaded?(horde) do
      bridge = Module.concat(FromHorde, name)
      lacking = horde.__info__(:functions) -- bridge.__info__(:functions)
      assert {name, lacking -- if(name == "NodeListener", do: callbacks, else: [])} == {name, []}
      assert horde.__info__(:macros) == bridge.__info__(:macros)
    end
  end

  test "each function answers as Horde's does, with either library in charge" do
    expected = in_process(fn -> play(Horde, :plain, fn -> :ok end) end)
    assert in_process(fn -> play(FromHorde, :before, fn -> :ok end) end) == expected
    assert in_process(fn -> play(FromHorde, :after, fn -> switch(:holt) end) end) == expected
    back = fn -> switch(:holt) && switch(:horde) end
    assert in_process(fn -> play(FromHorde, :back, back) end) == expected
  end

  test "a name keeps its value through switches, and listeners hear of it once" do
    Process.register(self(), :bridge_listener)
    start_supervised!({Names, listeners: [:bridge_listener], meta: [given: 1]})
    me = self()
    {:ok, _} = FromHorde.Registry.register(Names, :key, 1)
    assert_receive {:register, Names, :key, ^me, 1}
    # As a node without the bridge does.
    :ok = Horde.Registry.put_meta(Names, :old, 2)
    :ok = Horde.Registry.delete_meta(Names, :given)

    switch(:holt)
    assert Holt.Registry.lookup(Names, :key) == [{me, 1}]

    assert {Holt.Registry.meta(Names, :old), Holt.Registry.meta(Names, :given)} ==
             {{:ok, 2}, :error}

    switch(:horde)
    assert Horde.Registry.lookup(Names, :key) == [{me, 1}]

    :ok = FromHorde.Registry.unregister(Names, :key)
    assert_receive first
    assert first == {:unregister, Names, :key, me}
  end

  test "a name that is on both sides counts once" do
    start_supervised!({Names, []})

    for side <- [Horde.Registry, Holt.Registry],
        key <- [:both, side],
        do: side.register(Names, key, 0)

    await(fn -> Horde.Registry.count(Names) == 2 end)

    assert FromHorde.Registry.count(Names) == 3
    keys = FromHorde.Registry.select(Names, [{{:"$1", :_, :_}, [], [:"$1"]}])
    assert Enum.sort(keys) == [Holt.Registry, Horde.Registry, :both]
  end

  test "use, :ignore and stop work as in Horde" do
    assert %{id: Names, start: {Names, :start_link, [[]]}, type: :supervisor, restart: :temporary} =
             Names.child_spec([])

    assert Names.start_link(:ignore) == :ignore
    root = start_supervised!({Workers, []})
    assert Workers.start_link([]) == {:error, {:already_started, root}}
    assert FromHorde.DynamicSupervisor.stop(Workers) == :ok
    refute Process.alive?(root)
    refute Workers in Holt.Cluster.info().instances
  end

  test "a crash of Horde reaches the application only while Horde is in charge" do
    monitor = Process.monitor(start_supervised!({Workers, []}))
    Process.exit(Process.whereis(Workers), :kill)
    assert_receive {:DOWN, ^monitor, :process, _, :shutdown}

    await(fn -> Workers not in Holt.Cluster.info().instances end)
    start_supervised!({Workers, []})
    switch(:holt)
    {:ok, child} = FromHorde.DynamicSupervisor.start_child(Workers, {Agent, &Map.new/0})
    horde = Process.whereis(Workers)
    Process.exit(horde, :kill)
    await(fn -> Process.whereis(Workers) not in [nil, horde] end)
    assert [{_, ^child, _, _}] = FromHorde.DynamicSupervisor.which_children(Workers)
  end

  test "what the bridge cannot carry is refused before anything moves" do
    start_supervised!({Names, []})
    start_supervised!({Workers, []})
    key = {:key, &Map.new/0}
    {:ok, _} = FromHorde.Registry.register(Names, key, nil)
    {:ok, child} = FromHorde.DynamicSupervisor.start_child(Workers, {Agent, &Map.new/0})
    DeltaCrdt.put(Workers.Crdt, {:process, 1}, :unheard_of_record_shape)

    assert {:error, {:unsupported, causes}} = FromHorde.switch(to: :holt)
    assert [{Names, _, {:entry_refused, ^key}}, {Workers, _, {:unknown_layout, _}}] = causes
    assert FromHorde.status().in_charge == :horde
    assert Process.alive?(child)
  end

  test "a strategy of the user's places children in both libraries" do
    options = [name: Placed, strategy: :one_for_one, members: :auto]
    child = {FromHorde.DynamicSupervisor, [distribution_strategy: Hotel.FirstNode] ++ options}
    %{nodes: nodes} = Test.start_cluster(2, applications: [:horde], children: [child])
    [first, last] = Enum.sort(nodes)
    spec = &%{id: &1, start: {Agent, :start_link, [List, :wrap, [&1]]}, tenant: &1}

    start = fn n ->
      Test.call(last, FromHorde.DynamicSupervisor, :start_child, [Placed, spec.(n)])
    end

    await(fn -> match?({:ok, pid} when node(pid) == first, start.(0)) end)
    for n <- 1..10, do: {:ok, _} = start.(n)

    for to <- [:holt, :horde] do
      assert Test.call(last, FromHorde, :switch, [[to: to]]) == :ok
      children = Test.call(first, FromHorde.DynamicSupervisor, :which_children, [Placed])
      assert length(children) >= 11
      assert Enum.uniq(for {_, pid, _, _} <- children, do: node(pid)) == [first]
    end
  end

  defp switch(to), do: assert(FromHorde.switch(to: to) == :ok)
  defp in_process(fun), do: fun |> Task.async() |> Task.await(:infinity)

  # Returns the results of many calls, with the caller's pid as `:me`.
  defp play(build, label, prepare) do
    [registry, supervisor] =
      for name <- [Registry, DynamicSupervisor], do: Module.concat(build, name)

    {names, workers} = {:"#{label}_names", :"#{label}_workers"}

    children = [
      {registry, name: names, keys: :unique, meta: [given: 1]},
      {supervisor, name: workers, strategy: :one_for_one}
    ]

    {:ok, root} = Supervisor.start_link(children, strategy: :one_for_one)
    {:ok, _} = registry.register(names, :early, {:count, 1})
    prepare.()
    results = play_names(registry, names) ++ play_children(supervisor, workers)
    members = Module.concat(build, Cluster).members(names) == [{names, node()}]

    # Horde links the holder of a name.
    Process.flag(:trap_exit, true)
    :ok = Supervisor.stop(root)
    [members | String.split(inspect(results, limit: :infinity), inspect(self()))]
  end

  defp play_names(registry, names) do
    via = {:via, registry, {names, :late}}
    {:ok, _} = registry.register(names, :late, {:count, 2})
    await(fn -> registry.count(names) == 2 end)

    [
      registry.register(names, :early, nil),
      registry.lookup(names, :early),
      registry.lookup(via),
      registry.lookup(names, :none),
      GenServer.whereis(via),
      registry.update_value(names, :early, fn {:count, n} -> {:count, n + 10} end),
      registry.update_value(names, :none, & &1),
      registry.match(names, :early, {:count, :"$1"}, [{:>, :"$1", 5}]),
      registry.count_match(names, :late, {:count, 3}),
      Enum.sort(registry.keys(names, self())),
      Enum.sort(registry.select(names, [{{:"$1", :"$2", :"$3"}, [], [{{:"$1", :"$2", :"$3"}}]}])),
      registry.dispatch(names, :late, &send(self(), &1)),
      receive(do: ([_] = entries -> entries)),
      registry.send({names, :late}, :hello),
      catch_error(registry.send({names, :none}, :hello)),
      registry.unregister_match(names, :late, {:count, 3}),
      registry.count(names),
      registry.unregister_match(names, :late, {:count, :_}),
      registry.unregister(names, :early),
      await(fn -> registry.count(names) == 0 end),
      registry.meta(names, :given),
      registry.put_meta(names, :put, 2),
      registry.meta(names, :put),
      registry.delete_meta(names, :put),
      await(fn -> registry.meta(names, :put) == :error end)
    ]
  end

  defp play_children(supervisor, workers) do
    {:ok, child} = supervisor.start_child(workers, {Agent, &Map.new/0})

    [
      supervisor.wait_for_quorum(workers, 5_000),
      supervisor.which_children({workers, node()}) == [{:undefined, child, :worker, [Agent]}],
      supervisor.count_children(workers),
      supervisor.start_child(workers, %{id: 1, start: {Function, :identity, [:ignore]}}),
      supervisor.start_child(workers, %{id: 1, start: {Function, :identity, [{:error, :no}]}}),
      supervisor.terminate_child(workers, child),
      supervisor.terminate_child(workers, self()),
      supervisor.count_children(workers)
    ]
  end
end
