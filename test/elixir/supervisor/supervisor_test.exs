# SPDX-License-Identifier: Apache-2.0
defmodule Holt.SupervisorTest do
  # Supervisors on one node: `use`, the shapes that those know who come from Horde, wrong use.
  # Not async: capture_log/1 also captures what concurrent tests log.
  use ExUnit.Case

  import ExUnit.CaptureLog

  defmodule Workers do
    use Holt.DynamicSupervisor

    def start_link(argument, options \\ []) do
      options = Keyword.merge([name: __MODULE__], options)
      Holt.DynamicSupervisor.start_link(__MODULE__, argument, options)
    end

    @impl true
    def init(argument) do
      [strategy: :one_for_one, members: [], settle_ms: 1]
      |> Keyword.merge(argument)
      |> Holt.DynamicSupervisor.init()
    end
  end

  defmodule Singletons do
    use Holt.Supervisor, id: :singletons, restart: :transient

    def start_link(argument), do: Holt.Supervisor.start_link(__MODULE__, argument)

    @impl true
    def init(:ignore), do: :ignore

    def init(children) do
      Holt.Supervisor.init(children, strategy: :one_for_one, name: __MODULE__, settle_ms: 1)
    end
  end

  defmodule Picky do
    @behaviour Holt.DistributionStrategy

    @impl true
    def choose_node(%{start: {_, _, [fun]}}, [%Holt.DynamicSupervisor.Member{} = member]) do
      case fun.() do
        :none -> {:error, :no_alive_nodes}
        :mine -> {:error, :mine}
        :wrong -> :wrong
        _ -> Holt.UniformDistribution.choose_node(%{start: fun}, [member])
      end
    end

    @impl true
    def has_quorum?([%{name: {_, node}, status: :alive}]) do
      node == node() and :persistent_term.get({__MODULE__, :quorum}, true)
    end
  end

  defmodule MajorityOfAll do
    @behaviour Holt.DistributionStrategy

    @impl true
    defdelegate choose_node(child_spec, members), to: Holt.UniformDistribution

    @impl true
    defdelegate has_quorum?(members), to: Holt.UniformQuorumDistribution
  end

  defp agent(state \\ 0), do: {Agent, fn -> state end}

  defp dynamic(context, options \\ []), do: start(Holt.DynamicSupervisor, context, options)
  defp unique(context, options \\ []), do: start(Holt.Supervisor, context, options)

  defp start(module, %{test: test}, options) do
    name = Module.concat(__MODULE__, "Of #{test}")
    start_supervised!({module, [name: name, strategy: :one_for_one, settle_ms: 1] ++ options})
    name
  end

  describe "Holt.DynamicSupervisor" do
    test "has many children of one specification", context do
      sup = dynamic(context)
      {:ok, one} = Holt.DynamicSupervisor.start_child(sup, agent(1))
      {:ok, two} = Holt.DynamicSupervisor.start_child(Process.whereis(sup), agent(2))
      without_id = %{start: {Agent, :start_link, [fn -> 3 end]}, restart: :temporary}
      {:ok, three} = Holt.DynamicSupervisor.start_child({sup, node()}, without_id)
      old = {:old, {Agent, :start_link, [fn -> 4 end]}, :transient, 100, :worker, [Agent]}
      {:ok, four} = Holt.DynamicSupervisor.start_child(sup, old)
      pids = [one, two, three, four]
      assert for(pid <- pids, do: Agent.get(pid, & &1)) == [1, 2, 3, 4]

      assert Enum.sort(Holt.DynamicSupervisor.which_children(sup)) ==
               Enum.sort(for pid <- pids, do: {:undefined, pid, :worker, [Agent]})

      assert Holt.DynamicSupervisor.count_children(sup) ==
               %{specs: 4, active: 4, supervisors: 0, workers: 4}

      assert Holt.DynamicSupervisor.terminate_child(sup, one) == :ok
      refute Process.alive?(one)
      assert Holt.DynamicSupervisor.terminate_child(sup, one) == {:error, :not_found}
    end

    test "returns what the start of a child does", context do
      sup = dynamic(context, max_children: 1)
      start = fn answer -> %{start: {Kernel, :hd, [[answer]]}} end
      {:ok, agent} = Agent.start_link(fn -> 0 end)
      assert Holt.DynamicSupervisor.start_child(sup, start.(:ignore)) == :ignore
      assert Holt.DynamicSupervisor.start_child(sup, start.({:error, :why})) == {:error, :why}
      assert {:ok, ^agent, 1} = Holt.DynamicSupervisor.start_child(sup, start.({:ok, agent, 1}))
      assert Holt.DynamicSupervisor.start_child(sup, agent()) == {:error, :max_children}
    end

    test "a child that crashes over and over is left alone", context do
      sup = dynamic(context, max_restarts: 0, quarantine_ms: :infinity)
      {:ok, calm} = Holt.DynamicSupervisor.start_child(sup, agent())
      {:ok, pid} = Holt.DynamicSupervisor.start_child(sup, agent(1))

      log =
        capture_log(fn ->
          Process.exit(pid, :kill)
          Holt.Eventually.eventually(fn -> down(sup) != [] end, 20_000)
        end)

      assert log =~ "has crashed too often, and waits for restart_child/2"
      [id] = down(sup)
      assert {:ok, new} = Holt.DynamicSupervisor.restart_child(sup, id)
      assert Agent.get(new, & &1) == 1
      assert Agent.get(calm, & &1) == 0
    end

    defp down(sup) do
      for {id, :undefined, _, _} <- Holt.DynamicSupervisor.which_children(sup), do: id
    end

    test "of a module", %{test: test} do
      assert Workers.child_spec([]) ==
               %{id: Workers, start: {Workers, :start_link, [[]]}, type: :supervisor}

      pid = start_supervised!({Workers, max_children: 1})
      assert Process.whereis(Workers) == pid
      assert {:ok, _} = Holt.DynamicSupervisor.start_child(Workers, agent())
      assert {:error, :max_children} = Holt.DynamicSupervisor.start_child(Workers, agent())
      assert {:ok, other} = Workers.start_link([], name: test)
      assert Holt.DynamicSupervisor.stop(other) == :ok
    end

    test "bare in a list of children its name is the module's" do
      start_supervised!(Holt.DynamicSupervisor)
      assert %{specs: 0} = Holt.DynamicSupervisor.count_children(Holt.DynamicSupervisor)
    end
  end

  describe "options of Horde" do
    test "are known by their names, and what means nothing is said once", context do
      options = [
        distribution_strategy: Holt.UniformQuorumDistribution,
        process_redistribution: :active,
        proxy_message_ttl: 3,
        delta_crdt_options: [sync_interval: 100],
        partitions: 2,
        members: []
      ]

      # Another test may have been the first.
      :persistent_term.erase({:holt_options, :said, :proxy_message_ttl})
      log = capture_log(fn -> send(self(), dynamic(context, options)) end)
      assert log =~ "the option :proxy_message_ttl has no effect in holt and is ignored"
      assert_received sup
      assert Holt.DynamicSupervisor.wait_for_quorum(sup, 5_000) == :ok
      assert {:ok, _} = Holt.DynamicSupervisor.start_child(sup, agent())
      again = [proxy_message_ttl: 3, name: Module.concat(sup, Again)]
      assert capture_log(fn -> Holt.DynamicSupervisor.start_link(again) end) == ""
    end

    test "without a quorum", context do
      sup = dynamic(context, distribution: {:static_quorum, 2})
      assert Holt.DynamicSupervisor.start_child(sup, agent()) == {:error, :quorum_not_met}
      assert {:timeout, _} = catch_exit(Holt.DynamicSupervisor.wait_for_quorum(sup, 1))
    end

    test "members that have never been seen count for a strategy of one's own", context do
      options = [distribution: __MODULE__.MajorityOfAll, members: [:"a@127.0.0.9", :"b@127.0.0.9"]]
      sup = dynamic(context, options)
      assert Holt.DynamicSupervisor.start_child(sup, agent()) == {:error, :quorum_not_met}
    end

    test "a strategy of one's own", context do
      sup = dynamic(context, distribution_strategy: Picky)
      assert {:ok, _} = Holt.DynamicSupervisor.start_child(sup, agent())
      start = &Holt.DynamicSupervisor.start_child(sup, agent(&1))
      assert start.(:none) == {:error, :no_alive_nodes}
      assert start.(:mine) == {:error, :mine}
      assert {:error, {:bad_distribution, Picky, :wrong}} = start.(:wrong)
      :persistent_term.put({Picky, :quorum}, false)
      assert start.(0) == {:error, :quorum_not_met}
      :persistent_term.erase({Picky, :quorum})
    end
  end

  describe "Holt.Supervisor" do
    test "has one child of each id", context do
      sup = unique(context)
      {:ok, pid} = Holt.Supervisor.start_child(sup, agent())
      assert Holt.Supervisor.start_child(sup, agent()) == {:error, {:already_started, pid}}
      assert Holt.Supervisor.which_children(sup) == [{Agent, pid, :worker, [Agent]}]
      assert %{id: Agent, pid: ^pid} = Holt.Supervisor.explain(sup, Agent)
      assert Holt.Supervisor.delete_child(sup, Agent) == {:error, :running}
      assert Holt.Supervisor.terminate_child(sup, Agent) == :ok
      assert Holt.Supervisor.delete_child(sup, Agent) == {:error, :not_found}
      assert Holt.Supervisor.restart_child(sup, Agent) == {:error, :not_found}
      assert Holt.Supervisor.count_children(sup).specs == 0
    end

    test "starts with children, and says why not", %{test: test} do
      Process.flag(:trap_exit, true)
      children = [agent(1), Supervisor.child_spec(agent(2), id: :second)]
      {:ok, root} = Holt.Supervisor.start_link(children, name: test, settle_ms: 1)
      assert %{specs: 2, active: 2} = Holt.Supervisor.count_children(test)
      assert Holt.Supervisor.stop(root) == :ok
      assert_receive {:EXIT, ^root, :normal}

      fails = %{id: :fails, start: {Kernel, :hd, [[{:error, :why}]]}}

      assert Holt.Supervisor.start_link([agent(), fails], name: test, settle_ms: 1) ==
               {:error, {:shutdown, {:failed_to_start_child, :fails, :why}}}

      assert Process.whereis(test) == nil
      refute_received {:EXIT, _, _}
    end

    test "of a module" do
      assert %{id: :singletons, restart: :transient} = Singletons.child_spec([])
      assert Singletons.start_link(:ignore) == :ignore
      start_supervised!({Singletons, [agent()]})
      assert [{Agent, _, :worker, [Agent]}] = Holt.Supervisor.which_children(Singletons)
    end

    test "its children come when there is a quorum", context do
      child = %{id: :late, start: {Agent, :start_link, [fn -> 0 end]}}
      quorum = [distribution: {:static_quorum, 2}]
      sup = unique(context, [children: [child]] ++ quorum)
      assert Holt.Supervisor.which_children(sup) == []
      other = Module.concat(sup, Other)
      start_supervised!({Holt.Supervisor, [name: other, settle_ms: 1] ++ quorum})
      assert Holt.Cluster.join(sup, other) == :ok

      Holt.Eventually.eventually(
        fn -> match?([{:late, _, _, _}], Holt.Supervisor.which_children(sup)) end,
        20_000
      )
    end
  end

  describe "wrong use is explained:" do
    defp message(fun), do: Exception.message(assert_raise(ArgumentError, fun))

    test "options" do
      for {option, words} <- [
            {{:strategy, :one_for_all}, "the option strategy must be one_for_one"},
            {{:distribution_strategy, Enum}, "a module with choose_node/2 and has_quorum?/1"},
            {{:process_redistribution, :often}, "must be active or passive, not :often"},
            {{:colour, :red}, "there is no option colour"}
          ] do
        start = fn -> Holt.DynamicSupervisor.start_link([{:name, WrongOption}, option]) end
        assert message(start) =~ words
      end

      assert message(fn -> Holt.DynamicSupervisor.start_link([]) end) =~ "name is missing"

      twice = [name: WrongOption, distribution: :uniform, distribution_strategy: Picky]
      assert message(fn -> Holt.Supervisor.start_link(twice) end) =~ "does not go with"
      generated = [name: WrongOption, ids: :generated]
      assert message(fn -> Holt.Supervisor.start_link([agent()], generated) end) =~ "children"
    end

    test "children and supervisors", context do
      sup = dynamic(context)
      start = fn child -> message(fn -> Holt.DynamicSupervisor.start_child(sup, child) end) end
      assert start.(NoSuchModule) =~ "NoSuchModule"
      assert start.({Enum, 1}) =~ "child_spec/1"

      assert Holt.DynamicSupervisor.start_child(sup, %{id: 1}) == {:error, :missing_start}

      assert message(fn -> Holt.DynamicSupervisor.which_children(NoSuch) end) =~
               "no supervisor named NoSuch on this node"

      assert message(fn -> Holt.Supervisor.start_child(NoSuch, agent()) end) =~ "NoSuch"
    end
  end

  test "members, as Horde has them" do
    names = [HordeSupOne, HordeSupTwo, HordeSupThree]

    roots =
      for name <- names do
        start_supervised!({Holt.DynamicSupervisor, name: name, members: [], settle_ms: 1})
      end

    all = Enum.sort(for name <- names, do: {name, node()})
    assert Holt.Cluster.set_members(HordeSupOne, names) == :ok
    for name <- names, do: await_members(name, all)
    {:ok, pid} = Holt.DynamicSupervisor.start_child(HordeSupOne, agent())

    for name <- names do
      Holt.Eventually.eventually(
        fn ->
          Holt.DynamicSupervisor.which_children(name) == [{:undefined, pid, :worker, [Agent]}]
        end,
        20_000
      )
    end

    # In Horde 0.1 by their pids.
    [_, two, three] = roots
    assert Holt.Tracker.leave_hordes(two) == :ok
    await_members(HordeSupOne, all -- [{HordeSupTwo, node()}])
    assert Holt.Tracker.join_hordes(two, three) == true
    await_members(HordeSupOne, all)
    stop_supervised(HordeSupThree)
    assert Holt.Cluster.join_hordes(HordeSupOne, three) == false
  end

  defp await_members(name, members) do
    Holt.Eventually.eventually(
      fn -> Enum.sort(Holt.Cluster.members(name)) == members end,
      20_000
    )
  end

  test "a listener keeps the members to the visible nodes" do
    start_supervised!({Holt.Registry, name: Listened, members: [:"gone@127.0.0.9"]})
    start_supervised!({Holt.NodeListener, Listened})
    await_members(Listened, [{Listened, node()}])
  end
end
