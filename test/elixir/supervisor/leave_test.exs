# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LeaveTest do
  @moduledoc "A stopping node moves all its work at once, and its replicas serve until its end."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.{Booting, Pod, Stopping}
  alias Lab.Stopping.Brake

  @moduletag timeout: 180_000

  test "every instance serves the children that leave, and the applications that stop later" do
    %{nodes: [a, b], book: book} = cluster(2)
    # The turn of the registry waits for the leave, during which its metadata starts.
    tree = [Holt.Supervisor.child_spec(name: Lab.First) | Enum.reverse(Pod.tree())]
    boot([a], tree)
    user = Pod.child(:user, in_terminate: {Pod, :note_use, [:early]})
    {:ok, _} = Test.call(a, :holt_supervisor, :start_child, [Lab.First, user])
    boot([b], tree)
    Lab.ready([a, b], [Lab.First | Pod.instances()])
    Test.call(b, :holt_group, :join, [Lab.Chat, :lobby, book])
    Lab.await(fn -> Test.call(a, :holt_group, :members, [Lab.Chat, :lobby]) != [] end)

    brake = stop_application(a, book)
    assert [early] = for({:used, :early, pid} <- Lab.notes(book), do: pid)
    assert node(early) == b
    assert node(Test.call(a, Pod, :use_all, [:late])) == b
    finish(a, brake)

    for key <- [:early, :late] do
      assert Test.call(b, Holt.Crdt, :get, [Lab.Saved, key])
      Lab.await(fn -> Test.call(b, Holt.Registry, :meta, [Lab.Names, key]) == {:ok, true} end)
      assert {:published, key} in Lab.notes(book)
    end

    # A member that has not said goodbye would be absent.
    for name <- Pod.instances(),
        do: Lab.await(fn -> Test.call(b, :holt_view, :others, [name]) == [] end)

    assert Lab.logs(book, "") == []
  end

  test "slow supervisors and singletons leave side by side, the last one first" do
    %{nodes: [a, b], book: book} = cluster(2)
    lease = [store: {Stopping.Leases, []}, lease_ms: 600_000]

    tree = [
      Holt.Supervisor.child_spec(name: :one),
      {Holt.Singleton, [child: Pod.slow(:two)] ++ lease},
      {Holt.Singleton, Pod.slow(:three)},
      Holt.Supervisor.child_spec(name: :four)
    ]

    boot([a], tree)
    for id <- [:one, :four], do: {:ok, _} = start_child(a, id, Pod.slow(id))
    for id <- [:two, :three], do: {:ok, _} = Test.call(a, Holt.Singleton, :await, [id, 60_000])
    boot([b], tree)
    Lab.ready([a, b], [:one, :four, :"two.lease", :"three.singleton"])

    stop(a)
    held = fn -> for {:held, id, pid} <- Lab.notes(book), node(pid) == a, do: id end
    Lab.await(fn -> held.() == [:four, :three, :two, :one] || held.() end)
    Enum.each([a, b], &Test.kill/1)
  end

  test "a node that has left takes children again if its peer stops too" do
    %{nodes: [a, b], book: book} = cluster(2)
    tree = Pod.tree() ++ [Holt.Supervisor.child_spec(name: :one)]
    boot([a], tree)
    {:ok, _} = start_child(a, :one, Pod.slow(:slow))
    for id <- 1..10, do: {:ok, _} = start_child(a, Lab.Unique, Pod.child(id))
    boot([b], Pod.tree())
    Lab.ready([a, b], Pod.instances())

    stop(a)
    held(book, :slow)
    Lab.await(fn -> length(Lab.alive([b])) == 10 end)
    stop(b)
    Lab.await(fn -> length(Lab.alive([a])) == 11 || Lab.alive([a]) end)
    assert tally(a, {:add, :n}) == %{ok: 10}
    Enum.each([a, b], &Test.kill/1)
  end

  @tag :extended
  test "a child whose turn has come does not start again when its taker goes" do
    %{nodes: [a, b, _keeps_book], book: book} = cluster(3)
    boot([a], Pod.tree())
    {:ok, _} = start_child(a, Lab.Unique, Pod.slow(:slow))
    boot([b], Pod.tree())
    Lab.ready([a, b], Pod.instances())

    stop(a)
    slow = held(book, :slow)
    :ok = Test.kill(b)
    Lab.await(fn -> Test.call(a, :holt_view, :present, [Lab.Unique]) == [] end)
    go(slow)
    finish(a, held(book, :brake))
    assert [_once] = for({:held, :slow, pid} <- Lab.notes(book), do: pid)
  end

  @tag :extended
  test "a node that has left takes a lease again if its peer stops too" do
    db = Holt.TestDatabase.start()
    %{nodes: [a, b], book: book} = cluster(2)
    singleton = {Holt.Singleton, child: Pod.child(:leased), store: Lab.Changes.store()}
    tree = [:holt_ct_postgres.pool(db), singleton, Holt.Supervisor.child_spec(name: :one)]
    boot([a], tree)
    {:ok, _} = start_child(a, :one, Pod.slow(:slow))
    {:ok, _} = Test.call(a, Holt.Singleton, :await, [:leased, 60_000])
    boot([b], Enum.drop(tree, -1))
    Lab.ready([a, b], [:"leased.lease"])
    runs_on? = fn node -> Keyword.has_key?(Lab.alive([node]), :leased) end

    stop(a)
    held(book, :slow)
    Lab.await(fn -> runs_on?.(b) end)
    stop(b)
    Lab.await(fn -> runs_on?.(a) end)
    assert Test.call(a, Holt.Singleton, :call, [:leased, {:add, :n}, 60_000]) == :ok
    Enum.each([a, b], &Test.kill/1)
  end

  test "beside peers that all stop, children stay until their turn" do
    %{nodes: [a, b], book: book} = cluster(2)
    tree = for name <- [:one, :two], do: Holt.Supervisor.child_spec(name: name)
    boot([a], tree)
    for id <- [:one, :two], do: {:ok, _} = start_child(a, id, Pod.slow(id))
    boot([b], tree ++ [Pod.slow(:gate)])
    Lab.ready([a, b], [:one, :two])

    stop(b)
    held(book, :gate)
    stop(a)
    held(book, :two)
    # This outlasts the lead.
    Process.sleep(1000)
    refute Enum.any?(Lab.notes(book), &match?({:held, :one, _}, &1))
    Enum.each([a, b], &Test.kill/1)
  end

  test "the last node stops in the order of its tree" do
    %{nodes: [a, _b], book: book} = cluster(2)
    boot([a], for(name <- [:one, :two], do: Holt.Supervisor.child_spec(name: name)))
    for id <- [:one, :two], do: {:ok, _} = start_child(a, id, Pod.slow(id))

    stop(a)
    two = held(book, :two)
    # This outlasts the lead.
    Process.sleep(1000)
    assert {:ok, _} = start_child(a, :one, Pod.child(:new))
    refute Enum.any?(Lab.notes(book), &match?({:held, :one, _}, &1))
    go(two)
    go(held(book, :one))
    brake = held(book, :brake)
    refute Test.call(a, :holt_nif, :is_open, [:one])
    finish(a, brake)
  end

  test "the stop of one child or application ends its instances, and moves nothing else" do
    %{nodes: [a, b]} = cluster(2, children: Pod.tree(distribution: :local))
    boot([a, b], [Holt.Supervisor.child_spec(name: :one)])
    Lab.ready([a, b], [:one | Pod.instances()])
    {:ok, pid} = start_child(a, Lab.Unique, Pod.child(:stays))

    :ok = Test.call(a, Application, :stop, [:late])
    :ok = Test.call(a, Supervisor, :terminate_child, [:holt_test_app, Lab.Saved])
    for name <- [:one, Lab.Saved], do: refute(Test.call(a, :holt_nif, :is_open, [name]))
    assert Lab.alive([a, b]) == [stays: pid]
    assert {:ok, next} = start_child(a, Lab.Unique, Pod.child(:next))
    assert node(next) == a
  end

  test "a stop without a signal moves the default instance before any application stops" do
    env = [kernel: [shutdown_func: {Pod, :note_shutdown}]]
    local = [DynamicSupervisor.child_spec(name: Lab.Local)]
    %{nodes: [a, b], book: book} = cluster(2, children: local, env: env)
    Lab.ready([a, b])
    keys = Enum.to_list(1..20)
    pids = Lab.register(a, keys, {Lab.Worker, :start_local})
    assert Enum.any?(Map.values(pids), &(node(&1) == a))
    assert Lab.tally(a, keys, {:add, :n}) == %{ok: 20}

    stop(a)
    Lab.await(fn -> not Lab.running?(a) end)
    assert Lab.tally(b, keys, :ops) == %{%{n: 1} => 20}
    assert :shutdown_func in Lab.notes(book)
  end

  for {sets, config} <- [adds: [shutdown_func: {Pod, :note_shutdown}], drops: []] do
    if sets == :drops, do: @tag(:extended)

    test "a stop after a hot upgrade that #{sets} the user's function moves the default instance" do
      env = [kernel: [shutdown_func: {Pod, :note_shutdown}]]
      env = if unquote(sets) == :drops, do: env, else: []
      local = [DynamicSupervisor.child_spec(name: Lab.Local)]
      %{nodes: [a, b], book: book} = cluster(2, children: local, env: env)
      Lab.ready([a, b])
      keys = Enum.to_list(1..20)
      pids = Lab.register(a, keys, {Lab.Worker, :start_local})
      assert Enum.any?(Map.values(pids), &(node(&1) == a))
      assert Lab.tally(a, keys, {:add, :n}) == %{ok: 20}

      :ok = Test.call(a, Pod, :upgrade_and_stop, [[kernel: unquote(config)]])
      Lab.await(fn -> not Lab.running?(a) end)
      assert Lab.tally(b, keys, :ops) == %{%{n: 1} => 20}
      assert :shutdown_func in Lab.notes(book) == (unquote(sets) == :adds)
    end
  end

  @tag skip: System.otp_release() == "25" && "OTP 25 answers no call to a stopping controller"
  test "a stop without a signal refuses the calls of its workers to the application controller" do
    local = [DynamicSupervisor.child_spec(name: Lab.Local)]
    %{nodes: [a, b]} = cluster(2, children: local, env: [])
    Lab.ready([a, b])

    keys =
      for key <- 1..20,
          {:ok, pid} = Test.call(a, Holt, :register_name, [key, Pod.Reporter, :start, []]),
          node(pid) == a,
          do: key

    assert keys != []
    stop(a)
    Lab.await(fn -> not Lab.running?(a) end)
    assert Lab.tally(b, keys, :results) == %{[{:exit, :terminating}] => length(keys)}
  end

  # Holt.FromHorde gives the name of each instance to Horde.
  @tag :extended
  test "an instance without its name ends at its turn" do
    %{nodes: [a, b], book: book} = cluster(2)
    boot([a, b], Pod.tree())
    Lab.ready([a, b], Pod.instances())
    true = Test.call(a, Process, :unregister, [Lab.Names])

    brake = stop_application(a, book)
    refute Test.call(a, :holt_nif, :is_open, [Lab.Names])
    finish(a, brake)
    assert Lab.logs(book, "") == []
  end

  test "a node that is killed while its members linger has no vote" do
    %{nodes: [a, b], book: book} = cluster(2)
    boot([a, b], Pod.tree())
    Lab.ready([a, b], Pod.instances())
    census = fn -> Enum.map(Pod.instances(), &Test.call(b, :holt_nif, :census, [&1])) end
    Lab.await(fn -> Enum.uniq(census.()) == [{2, 2}] end)

    stop_application(a, book)
    assert Enum.uniq(census.()) == [{2, 2}]
    :ok = Test.kill(a)
    Lab.await(fn -> Enum.uniq(census.()) == [{1, 1}] || census.() end)
    assert {:ok, _} = Test.call(b, :holt_registry, :register, [Lab.Names, 1, 1, [sync: :quorum]])
  end

  @tag :extended
  test "a minority does not take the vote of a member that lingers beyond a netsplit" do
    %{nodes: [a, b, c], book: book} = cluster(3)
    boot([a, b, c], Pod.tree())
    Lab.ready([a, b, c], Pod.instances())
    census = fn node -> Test.call(node, :holt_nif, :census, [Lab.Names]) end
    Lab.await(fn -> census.(c) == {3, 3} end)

    stop_application(a, book)
    :ok = Test.cut(b, c)
    :ok = Test.cut(a, c)
    Lab.await(fn -> census.(c) == {3, 1} end)
    Lab.await(fn -> Test.call(c, :sys, :get_state, [:holt_departures]) == [] end)
    assert census.(c) == {3, 1}
    Enum.each([a, b, c], &Test.kill/1)
  end

  @tag :extended
  test "singletons, entities and supervisors without a majority serve after their turn" do
    %{nodes: [a, b], book: book} = cluster(2)

    tree = [
      Holt.Supervisor.child_spec(name: :counted, distribution: {:static_quorum, 1}),
      Holt.Supervisor.child_spec(name: :placed, distribution: Lab.OnLabel),
      {Holt.Singleton, Pod.child(:one)},
      :holt_entity.child_spec(Lab.Seat, %{store: :holt_store_map})
    ]

    boot([a, b], tree)
    Lab.ready([a, b], [:counted, :placed, Lab.Seat])
    Test.call(b, :holt_cluster, :attributes, [:placed, %{labels: %{gpu: true}}])
    on_a = &Test.call(a, &1, &2, &3)
    for id <- 1..10, do: on_a.(:holt_entity, :call, [Lab.Seat, id, :pid])

    brake = stop_application(a, book)

    for sup <- [:counted, :placed] do
      assert {:ok, pid} = start_child(a, sup, Pod.child(sup))
      assert node(pid) == b
      assert [{_, ^pid, _, _}] = on_a.(:holt_supervisor, :which_children, [sup])
      assert on_a.(:holt_supervisor, :terminate_child, [sup, pid]) == :ok
    end

    assert {:ok, singleton} = on_a.(:holt_singleton, :await, [:one, 60_000])
    assert node(singleton) == b
    assert on_a.(:holt_singleton, :whereis, [:one]) == singleton
    assert on_a.(:holt_singleton, :call, [:one, {:add, :n}]) == :ok

    pids = for id <- 1..11, do: on_a.(:holt_entity, :call, [Lab.Seat, id, :pid])
    assert Enum.all?(pids, &(node(&1) == b))
    Lab.await(fn -> on_a.(:holt_entity, :whereis, [Lab.Seat, 1]) == hd(pids) end)
    assert on_a.(:holt_entity, :peek, [Lab.Seat, 1]) == {:ok, 2}
    assert on_a.(:holt_entity, :delete, [Lab.Seat, 11]) == :ok
    assert on_a.(:holt_entity, :count, [Lab.Seat]) == 10
    finish(a, brake)
    assert Lab.logs(book, "") == []
  end

  test "an instance with a majority has given up its vote at its turn" do
    %{nodes: [a, b], book: book} = cluster(2)
    boot([a, b], Pod.tree(distribution: :uniform_quorum))
    Lab.ready([a, b], Pod.instances())
    Lab.await(fn -> Test.call(b, :holt_nif, :census, [Lab.Unique]) == {2, 2} end)
    for id <- 1..10, do: {:ok, _} = start_child(a, Lab.Unique, Pod.child(id))
    register = &Test.call(&1, :holt_registry, :register, [Lab.Names, &1, nil, [sync: :quorum]])
    assert {:ok, _} = register.(a)

    stop_application(a, book)
    assert Test.call(a, :holt_supervisor, :call, [Lab.Unique, 1, {:add, :n}, 60_000]) == :ok
    :ok = Test.kill(a)
    Lab.await(fn -> Test.call(b, :holt_view, :present, [Lab.Saved]) == [] end)
    assert Test.call(b, :holt_nif, :census, [Lab.Unique]) == {1, 1}
    assert {:ok, _} = register.(b)
    assert {:ok, _} = start_child(b, Lab.Unique, Pod.child(:new))
    Lab.await(fn -> length(Lab.alive([b])) == 11 end)
  end

  test "a stop waits for a member that is booting, and its children serve meanwhile" do
    {[a, b, new], book} = beside_booting()
    stop(a)
    Lab.await(fn -> Test.call(a, :holt_node_facts, :get, [boots()]) != :none end)
    Booting.finish(new, new)
    finish(a, held(book, :brake))

    Lab.await(fn -> length(Lab.alive([b, new])) == 30 end)
    assert Lab.alive([new]) != []
    assert Lab.logs(book, "still booting") == []
  end

  @tag :extended
  test "a stop that passes over a booting member says how to rebalance" do
    {[a, b, new], book} = beside_booting()
    stop(a)
    finish(a, held(book, :brake))
    Lab.await(fn -> length(Lab.alive([b])) == 30 end)
    assert Lab.logs(book, ~r/Lab.Unique gives no children to .*#{new}.*rebalance/) == [a]
  end

  @tag :extended
  test "a supervisor's finite shutdown limits its leave" do
    :holt_ct_rest.expect([:timed_out_stop])
    %{nodes: [a, b], book: book} = cluster(2, children: [])
    tree = [Holt.Supervisor.child_spec(name: :one, shutdown: 1000), Brake | Pod.tree()]
    boot([a], tree)
    {:ok, _} = start_child(a, :one, Pod.slow(:hung))
    boot([b], tree)
    Lab.ready([a, b], [:one])

    stop(a)
    held(book, :brake)
    Lab.await(fn -> match?([hung: _], Lab.alive([b])) end)
    assert Lab.logs(book, "the stop has timed out") != []
    Enum.each([a, b], &Test.kill/1)
  end

  @tag :extended
  test "an entity type with a database serves after its turn" do
    db = Holt.TestDatabase.start()
    %{nodes: [a, b], book: book} = cluster(2)
    type = :holt_entity.child_spec(Lab.Seat, %{store: Lab.Changes.store()})
    boot([a, b], [:holt_ct_postgres.pool(db), type])
    Lab.ready([a, b], [Lab.Seat])
    open = fn id -> Test.call(a, Booting, :open, [{:entity, id}]) end
    Enum.each(1..10, open)

    brake = stop_application(a, book)
    pids = Enum.map(1..20, open)
    assert Enum.all?(pids, &(node(&1) == b))
    Lab.await(fn -> Test.call(a, :holt_entity, :whereis, [Lab.Seat, 1]) == hd(pids) end)
    assert Test.call(a, :holt_entity, :peek, [Lab.Seat, 1]) == {:ok, 2}
    finish(a, brake)
    assert Test.call(b, :holt_entity, :call, [Lab.Seat, 1, :count]) == 2
  end

  for fault <- [:netsplit, :kill] do
    @tag :extended
    test "a #{fault} during the leave loses no child" do
      %{nodes: [a, b, c], book: book} = cluster(3)
      boot([a], Pod.tree() ++ [Holt.Supervisor.child_spec(name: :one)])
      {:ok, _} = start_child(a, :one, Pod.slow(:slow))
      for id <- 1..10, do: {:ok, _} = start_child(a, Lab.Unique, Pod.child(id))
      assert tally(a, {:add, :n}) == %{ok: 10}
      boot([b, c], Pod.tree() ++ [Holt.Supervisor.child_spec(name: :one)])
      Lab.ready([a, b, c], [:one | Pod.instances()])

      stop(a)
      held(book, :slow)
      Lab.await(fn -> length(Lab.alive([b, c])) == 10 end)
      disturb(unquote(fault), a, [b, c])
      Lab.await(fn -> length(Lab.alive([b, c])) == 11 end)
      assert tally(b, :ops) == %{%{n: 1} => 10}
      Enum.each([b, c], &Test.kill/1)
    end
  end

  @tag :extended
  test "a write of a lingering member outlasts a netsplit that heals before its end" do
    %{nodes: [a, b], book: book} = cluster(2)
    boot([a, b], Pod.tree())
    Lab.ready([a, b], Pod.instances())
    for id <- 1..10, do: {:ok, _} = start_child(a, Lab.Unique, Pod.child(id))
    assert tally(a, {:add, :n}) == %{ok: 10}

    brake = stop_application(a, book)
    :ok = Test.cut(a, b)
    Lab.await(fn -> Test.call(a, :holt_view, :present, [Lab.Unique]) == [] end)
    Test.call(a, Holt.Crdt, :put, [Lab.Saved, :alone, true])
    Process.sleep(1000)
    assert Lab.alive([a]) == []
    :ok = Test.heal(a, b)
    Lab.await(fn -> Test.call(a, :holt_view, :present, [Lab.Saved]) != [] end)
    finish(a, brake)
    assert Test.call(b, Holt.Crdt, :get, [Lab.Saved, :alone])
    assert tally(b, :ops) == %{%{n: 1} => 10}
  end

  test "a script that ends hands over its processes, and says goodbye" do
    %{nodes: [host]} = Lab.cluster(1)
    keys = Enum.to_list(1..20)
    Lab.register(host, keys)
    assert Lab.tally(host, keys, {:add, :n}) == %{ok: 20}
    [name, address] = String.split("#{host}", "@")
    naming = if address =~ ".", do: "--name", else: "--sname"

    script = """
    {:ok, _} = Application.ensure_all_started(:holt)
    true = Node.connect(#{inspect(host)})
    Stream.repeatedly(fn -> Process.sleep(50) && Lab.alive() end) |> Enum.find(&(&1 != []))
    """

    paths = Enum.flat_map([:holt, Holt, Lab], &["-pa", Path.dirname(:code.which(&1))])

    flags = [
      naming,
      "task_#{name}@#{address}",
      "--cookie",
      "#{Test.call(host, &Node.get_cookie/0)}"
    ]

    loopback = ["--erl", "-kernel inet_dist_use_interface {127,0,0,1}"]
    arguments = paths ++ loopback ++ flags ++ ["-e", script]
    assert {_output, 0} = System.cmd("elixir", arguments, stderr_to_stdout: true)
    assert Lab.tally(host, keys, :ops) == %{%{n: 1} => 20}
    Lab.await(fn -> Test.call(host, :holt_view, :others, [:holt_default]) == [] end)
  end

  defp disturb(:kill, node, _peers), do: :ok = Test.kill(node)

  # A child that finds no member may start again, and stop once more at its supervisor's turn.
  defp disturb(:netsplit, node, peers) do
    :ok = Test.partition([node], peers)
    Test.call(node, :erlang, :spawn, [Pod, :release_all, []])
    Lab.await(fn -> not Lab.running?(node) end)
  end

  # The brake is in an application that stops after the one of `boot/2`.
  defp cluster(count, options \\ []) do
    defaults = [children: [Brake], env: [holt: [default: false]]]
    %{nodes: nodes} = cluster = Test.start_cluster(count, Keyword.merge(defaults, options))
    book = Lab.book(List.last(nodes))
    for node <- nodes, do: Lab.set(node, :book, book)
    Lab.record_logs(hd(nodes), book)
    Map.put(cluster, :book, book)
  end

  defp beside_booting do
    %{nodes: [a, b], book: book} = cluster = cluster(2)
    boot([a, b], Pod.tree())
    Lab.ready([a, b], Pod.instances())
    for id <- 1..30, do: {:ok, _} = start_child(a, Lab.Unique, Pod.child(id))
    new = Booting.begin(Test.add_node(Map.delete(cluster, :book), children: []), Pod.tree())
    Lab.await(fn -> length(Test.call(a, :holt_placement, :takers, [Lab.Unique])) == 3 end)
    {[a, b, new], book}
  end

  defp boots, do: {:holt_supervisor_leave, :boots, :awaited}

  defp boot(nodes, tree),
    do: for(node <- nodes, do: :ok = Test.call(node, Lab.Boot, :start, [tree]))

  defp start_child(node, sup, spec),
    do: Test.call(node, :holt_supervisor, :start_child, [sup, spec])

  defp tally(node, request) do
    calls = for id <- 1..10, do: [Lab.Unique, id, request, 60_000]
    Enum.frequencies(Lab.all(node, {:holt_supervisor, :call}, calls))
  end

  # Returns the brake, once the node has got there.
  defp stop_application(node, book), do: stop(node) && held(book, :brake)
  defp stop(node), do: :ok = Test.call(node, :init, :stop, [])
  defp go(pid), do: Test.call(node(pid), :erlang, :send, [pid, :go])

  defp finish(node, brake) do
    Test.call(node, :erlang, :send_after, [0, brake, :go])
    Lab.await(fn -> not Lab.running?(node) end)
  end

  defp held(book, what) do
    pids = fn -> for {:held, ^what, pid} <- Lab.notes(book), do: pid end
    Lab.await(fn -> pids.() != [] end)
    hd(pids.())
  end
end
