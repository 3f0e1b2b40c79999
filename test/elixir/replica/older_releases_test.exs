# SPDX-License-Identifier: Apache-2.0
defmodule Holt.OlderReleasesTest do
  @moduledoc "Releases without a rolling upgrade to this one, which tools/build-released builds."
  use ExUnit.Case, async: true
  import :holt_ct_release, only: [args: 1]
  alias Holt.Test
  alias Lab.Changes.Kept

  @releases :holt_ct_release.all()
  @oldest hd(:holt_ct_release.rolling())
  @refused @releases -- :holt_ct_release.rolling()
  @last_refused List.last(@refused)
  @keys Enum.to_list(1..30)

  @moduletag timeout: 300_000
  @moduletag skip: :holt_ct_release.missing("0.2.0")

  for release <- @refused -- ["0.1.0"] do
    later = Enum.filter(@refused, &(Version.compare(&1, release) == :gt))
    steps = (later -- ~w(0.3.0 0.4.0)) ++ [@oldest]

    test "a cluster of #{release} is refused, and upgrades by way of #{Enum.join(steps, ", ")}" do
      cluster = Lab.cluster(2, args: args(unquote(release)))
      [a, b] = old = Lab.ready(cluster.nodes)
      Lab.register(a, @keys)
      pids = Lab.once(old, @keys)

      early = Test.add_node(cluster, args: [], connect: false)
      book = Lab.book(early)
      Lab.record_logs(early, book)
      :ok = Test.heal()
      Lab.await(fn -> Lab.logs(book, refusal(a, unquote(release))) == [early] end)
      reasons = Enum.sort(for node <- old, do: {:release_too_old, node})
      readiness = fn -> Test.call(early, Holt.Cluster, :readiness, []) end
      Lab.await(fn -> with {:error, found} <- readiness.(), do: Enum.sort(found) == reasons end)
      assert members(early) == [early]
      options = [:holt_default, [timeout: 2000]]
      assert Test.call(early, :holt_cluster, :await_ready, options) == {:error, :timeout}
      for node <- old, do: Lab.await(fn -> members(node) == Enum.sort(old) end)
      assert Lab.once(old, @keys) == pids
      :ok = Test.shutdown(early)

      for args <- Enum.map(unquote(steps), &args/1) ++ [[]], _node <- old, reduce: [a, b] do
        [oldest, stays] ->
          new = Test.add_node(cluster, args: args)
          Lab.ready([oldest, stays, new])
          :ok = Test.shutdown(oldest)
          Lab.once([stays, new], @keys)
          [stays, new]
      end
    end
  end

  # A supervisor of 0.1.0 ignores a newer hello, and repeats its own only rarely.
  test "a cluster of 0.1.0 is refused, also by a late instance, and upgrades by way of 0.7.0" do
    sup = :holt_supervisor.child_spec(%{name: :sup, ids: :unique})
    children = [DynamicSupervisor.child_spec(name: Lab.Local)]
    cluster = Test.start_cluster(1, children: children, args: args("0.1.0"))
    [old] = cluster.nodes
    start = &({:ok, _} = Test.call(&1, :supervisor, :start_child, [:holt_test_app, sup]))
    quiet = :holt_supervisor.child_spec(%{name: :sup, ids: :unique, vector_interval_ms: 600_000})
    {:ok, _} = Test.call(old, :supervisor, :start_child, [:kernel_safe_sup, quiet])
    child = %{id: :job, start: {:gen_event, :start_link, []}}
    {:ok, job} = Test.call(old, :holt_supervisor, :start_child, [:sup, child])

    early = Test.add_node(cluster, args: [])
    book = Lab.book(early)
    Lab.record_logs(early, book)
    start.(early)
    ready = Test.call(early, :holt_cluster, :await_ready, [:sup, [timeout: 5000]])
    assert ready == {:error, :timeout}
    Lab.await(fn -> Lab.logs(book, refusal(old, "0.1.0")) == [early] end)
    assert {:error, reasons} = Test.call(early, Holt.Cluster, :readiness, [])
    assert {:release_too_old, old} in reasons
    assert Test.call(early, :holt_cluster, :await_import, [0]) == :ok
    :ok = Test.shutdown(early)
    assert [{:job, ^job, _, _}] = Test.call(old, :holt_supervisor, :which_children, [:sup])

    for args <- [args("0.7.0"), []], reduce: old do
      leaves ->
        new = Test.add_node(cluster, args: args)
        start.(new)
        :ok = Test.call(new, :holt_cluster, :await_ready, [:sup, [members: 2, timeout: 30_000]])
        :ok = Test.shutdown(leaves)
        children = fn -> Test.call(new, :holt_supervisor, :which_children, [:sup]) end
        Lab.await(fn -> match?([{:job, pid, _, _}] when node(pid) == new, children.()) end)
        new
    end
  end

  test "a refused node starts no singleton, and stays unready when a node of #{@oldest} joins" do
    singleton = :holt_singleton.child_spec(%{child: Lab.Operator.spec(:job)})
    cluster = Lab.cluster(2, children: [singleton], args: args(@last_refused))
    {:ok, job} = Test.call(hd(cluster.nodes), :holt_singleton, :await, [:job, 60_000])
    early = Test.add_node(cluster, args: [])
    assert Test.call(early, :holt_singleton, :await, [:job, 5000]) == {:error, :timeout}

    Test.add_node(cluster, args: args(@oldest))
    Lab.await(fn -> length(members(early)) == 4 end)
    assert {:error, reasons} = Test.call(early, Holt.Cluster, :readiness, [])
    assert {:release_too_old, node(job)} in reasons
  end

  test "a stray old node does not keep a new node from becoming ready" do
    cluster = Lab.cluster(2)
    stray = Test.add_node(cluster, args: args(@last_refused))
    new = Test.add_node(cluster, args: [])
    Lab.await(fn -> Test.call(new, :holt_release, :is_too_old, [stray]) end)
    Lab.ready(cluster.nodes ++ [new])
    Lab.await(fn -> Test.call(new, Holt.Cluster, :ready?, [[members: 3]]) end)
    refute Test.call(new, Holt.Cluster, :ready?, [[members: 4]])
  end

  for release <- @releases -- ~w(0.1.0 0.2.0) do
    test "the entities that #{release} has stored open whole" do
      db = :holt_ct_postgres.start()
      on_exit(fn -> :holt_ct_postgres.stop(db) end)
      type = :holt_entity.child_spec(Kept, %{store: Lab.Changes.store()})
      children = [:holt_ct_postgres.pool(db), type]
      keys = for id <- @keys, do: {Kept, id}
      cluster = Lab.cluster(1, children: children, args: args(unquote(release)))
      [old] = Lab.ready(cluster.nodes, [Kept])
      Lab.Changes.add_all(old, keys, :before)
      :ok = Test.shutdown(old)

      [new] = Lab.ready([Test.add_node(cluster, args: [])], [Kept])
      Lab.Changes.add_all(new, keys, :after)
      state = [before: unquote(release), after: "#{Application.spec(:holt, :vsn)}"]
      rows = Lab.all(new, {:holt_entity, :peek}, Enum.map(@keys, &[Kept, &1]))
      assert rows == List.duplicate({:ok, state}, length(@keys))
    end
  end

  defp refusal(node, release),
    do: ~r/refuses a member: #{node} runs holt #{release}, .* the cluster to #{@oldest} first/

  defp members(node),
    do: Enum.sort(for {_, at} <- Test.call(node, :holt_nif, :members, [:holt_default]), do: at)
end
