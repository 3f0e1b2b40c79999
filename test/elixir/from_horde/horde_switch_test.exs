# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HordeSwitchTest do
  # Moves real clusters between Horde and holt. `make test-drivers` finds Horde on ERL_LIBS.
  use ExUnit.Case

  import Lab, only: [await: 1]
  alias Holt.{FromHorde, Test}

  @moduletag timeout: 600_000
  if not Code.ensure_loaded?(Horde.Registry), do: @moduletag(skip: "Horde is not on ERL_LIBS")

  @keys for kind <- [:own, :given, :unnamed, :wing], n <- 1..45, do: {kind, n}
  @setups [[], [members: :list, strategy: UniformQuorumDistribution], [members: :listener]]

  for options <- @setups do
    test "there and back, with #{inspect(options)}" do
      hotel = start(Horde, unquote(options)) |> deploy(FromHorde)
      assert %{in_charge: :horde, left: 0, without_bridge: []} = status(hotel)

      hotel = hotel |> switch(:holt) |> deploy(Holt) |> deploy(FromHorde)
      assert %{in_charge: :holt, left: 0, without_bridge: []} = status(hotel)
      hotel = replace(hotel, hd(hotel.nodes), FromHorde)
      hotel |> switch(:horde) |> deploy(Horde)
    end
  end

  for {to, victim} <- [holt: 0, holt: 2, horde: 0, horde: 2] do
    test "a switch to #{to} survives a kill of node #{victim}" do
      %{nodes: nodes} = hotel = start(FromHorde)
      if unquote(to) == :horde, do: switch(hotel, :holt)
      victim = Enum.at(nodes, unquote(victim))
      for node <- nodes, do: Lab.set(node, :pause_ms, 20)

      stops = Task.async(Test, :call, [victim, Hotel, :await_stops, [15]])
      Test.call(hd(nodes), :erlang, :spawn, [FromHorde, :switch, [[to: unquote(to)]]])
      Task.await(stops, :infinity)
      :ok = Test.kill(victim)

      after_kill(%{hotel | nodes: nodes -- [victim]}, unquote(to))
    end
  end

  test "children that call, monitor and link to each other move there and back" do
    keys = for kind <- [:own, :caller, :monitor, :link], n <- 1..20, do: {kind, n}
    %{nodes: nodes} = hotel = start(FromHorde, keys: keys)
    for node <- nodes, do: Lab.set(node, :save_ms, 20)
    hordes = fn -> Enum.map(nodes, &Test.call(&1, Process, :whereis, [Hotel.Rooms])) end
    before = hordes.()

    for to <- [:holt, :horde] do
      assert try_switch(hd(nodes), to: to, timeout: 300_000) == :ok
      assert Enum.sort(Enum.map(Lab.alive(nodes), &elem(&1, 0))) == Enum.sort(keys)
      whole(hotel)
    end

    assert hordes.() == before

    for node <- nodes do
      state = Test.call(node, :sys, :get_state, [Hotel.Rooms.ProcessesSupervisor])
      assert %{max_restarts: 3, max_seconds: 5} = state
    end
  end

  for to <- [:holt, :horde], count <- [1, 3] do
    test "a switch to #{to} survives a kill of Horde's supervisor on one of #{count} nodes" do
      keys = for(kind <- [:own, :given, :temporary], n <- 1..20, do: {kind, n})
      keys = if unquote(count) == 1, do: keys ++ [unnamed: 1] ++ twins(10), else: keys
      %{nodes: [a | _] = nodes} = hotel = start(FromHorde, count: unquote(count), keys: keys)
      if unquote(to) == :horde, do: switch(hotel, :holt)
      for node <- nodes, do: Lab.set(node, :pause_ms, 50)

      # The kill is to find children in Horde, also one that was started during the switch.
      begin_switch(a, unquote(to), 8)
      {:ok, _} = Test.call(a, Hotel, :start_child, [{:own, 100}])
      kill_horde(a)

      assert try_switch(a, to: unquote(to), timeout: 300_000) == :ok
      hotel = %{hotel | keys: [{:own, 100} | keys]}
      assert Keyword.get_values(faults(hotel), :lost) == []
      if unquote(to) == :horde, do: mend_horde(hotel), else: whole(hotel)
    end
  end

  test "a switch ends although Horde's replica lacks a child that has landed there" do
    %{nodes: [a]} = start(FromHorde, count: 1, keys: [own: 1])
    [{_key, pid}] = Lab.alive([a])
    instance = Test.call(a, FromHorde.Instance, :get, [Hotel.Rooms])
    [%{key: {:horde, id}, spec: spec}] = Test.call(a, FromHorde.Side, :children, [:horde, instance])

    # That is what a start leaves behind if it meets a restart of Horde, and so of the mover.
    Test.call(a, DeltaCrdt, :delete, [Hotel.Rooms.Crdt, {:process, id}])
    former_mover = Test.call(a, :erlang, :spawn, [:erlang, :self, []])
    entry = %{FromHorde.Record.new_entry(spec, :horde, pid, former_mover) | starts: 1, sole?: true}
    Test.call(a, FromHorde.Record, :put, [instance, {:landed, pid}, entry])

    assert try_switch(a, to: :horde, timeout: 40_000) == :ok
    assert Lab.alive([a]) == [{{:own, 1}, pid}]
  end

  test "the record brings back no child that has ended" do
    keys = for(n <- 1..20, do: {:own, n}) ++ for(n <- 1..4, do: {:temporary, n})
    %{nodes: [a]} = hotel = start(FromHorde, count: 1, keys: keys)
    books = record_logs([a])
    pids = Map.new(Lab.alive([a]))

    # No child moves while the stopper is held.
    :ok = Test.call(a, :sys, :suspend, [Hotel.Rooms.FromHorde.Stopper])
    assert {:error, {:unfinished, _}} = try_switch(a, to: :holt, timeout: 0)
    await_requests_to_stop(a, length(keys))
    terminated = [Hotel.Rooms, pids[{:own, 1}]]
    assert Test.call(a, FromHorde.DynamicSupervisor, :terminate_child, terminated) == :ok
    :ok = Test.call(a, GenServer, :stop, [pids[{:own, 2}]])
    :ok = Test.call(a, GenServer, :stop, [pids[{:own, 3}], {:shutdown, :done}])
    :ok = Test.call(a, GenServer, :stop, [pids[{:temporary, 1}]])

    instance = Test.call(a, FromHorde.Instance, :get, [Hotel.Rooms])
    await(fn -> map_size(Test.call(a, FromHorde.Record, :all, [instance])) == 20 end)
    # A child that Horde still lists at its crash counts as lost.
    await(fn -> length(Test.call(a, FromHorde.Side, :children, [:horde, instance])) == 20 end)
    kill_horde(a)
    :ok = Test.call(a, :sys, :resume, [Hotel.Rooms.FromHorde.Stopper])

    switch(%{hotel | keys: keys -- [own: 1, own: 2, own: 3, temporary: 1]}, :holt)
    refute logged?(books, "the temporary child")
    assert logged?(books, "not restarted: 3, such as {:own, 2}")
  end

  for to <- [:holt, :horde] do
    test "a warning counts and names the children that have ended in a switch to #{to}" do
      guests = for n <- 1..8, do: {:own, n}
      %{nodes: [a]} = hotel = start(FromHorde, count: 1, keys: [own: 9, own: 10] ++ guests)
      books = record_logs([a])
      if unquote(to) == :horde, do: switch(hotel, :holt)
      refute logged?(books, "have ended")

      # A child that cannot start keeps the switch open.
      Lab.set(a, :broken, own: 10)
      assert {:error, {:unfinished, _}} = try_switch(a, to: unquote(to), timeout: 0)
      await(fn -> match?(%{left: 1, cannot_start: [_]}, status(hotel)) end)
      pids = Map.new(Lab.alive([a]))
      for guest <- guests, do: :ok = Test.call(a, GenServer, :stop, [pids[guest]])
      terminated = [Hotel.Rooms, pids[{:own, 9}]]
      :ok = Test.call(a, FromHorde.DynamicSupervisor, :terminate_child, terminated)
      Lab.set(a, :broken, [])

      switch(%{hotel | keys: [own: 10]}, unquote(to))
      assert [{:log, _, text}] = Enum.filter(Lab.notes(hd(books)), &(elem(&1, 2) =~ "have ended"))
      assert text =~ "Hotel.Rooms: children of this node have ended during the switch"
      assert text =~ "not restarted: 8, such as {:own, 1} (Hotel.Room.start_link/1), {:own, 2}"
    end
  end

  test "the log names a temporary child that crashes while its move waits" do
    %{nodes: [a]} = hotel = start(FromHorde, count: 1, keys: [temporary: 1])
    books = record_logs([a])
    [{_key, pid}] = Lab.alive([a])
    stopper = Test.call(a, Process, :whereis, [Hotel.Rooms.FromHorde.Stopper])
    :ok = Test.call(a, :sys, :suspend, [stopper])
    assert {:error, {:unfinished, _}} = try_switch(a, to: :holt, timeout: 0)
    await(fn -> Lab.notes(stopper) != [] end)

    Test.call(a, Process, :exit, [pid, :kill])
    :ok = Test.call(a, :sys, :resume, [stopper])
    switch(%{hotel | keys: []}, :holt)
    assert logged?(books, "the temporary child {:temporary, 1} (Hotel.Room.start_link/1)")
  end

  test "a node's stop during a switch ends no child that follows one of its children" do
    keys = for kind <- [:own, :monitor, :link], n <- 1..15, do: {kind, n}
    %{nodes: [a, leaving] = nodes} = hotel = start(FromHorde, count: 2, keys: keys)

    # No child moves, so only Horde's stop sends exit signals.
    for node <- nodes, do: :ok = Test.call(node, :sys, :suspend, [Hotel.Rooms.FromHorde.Stopper])
    assert {:error, {:unfinished, _}} = try_switch(a, to: :holt, timeout: 0)
    :ok = Test.shutdown(leaving)
    :ok = Test.call(a, :sys, :resume, [Hotel.Rooms.FromHorde.Stopper])
    switch(%{hotel | nodes: [a]}, :holt)
  end

  test "a switch keeps a child that is slow to pass on the last exit" do
    %{nodes: [a]} = hotel = start(FromHorde, count: 1, keys: [own: 1])
    :ok = Test.call(a, :sys, :suspend, [Hotel.Rooms.FromHorde.Stopper])
    assert {:error, {:unfinished, _}} = try_switch(a, to: :holt, timeout: 0)
    {:ok, slow} = Test.call(a, Hotel, :start_child, [{:slow_link, 1}])
    [last] = for {{:own, 1}, pid} <- Lab.alive([a]), do: pid
    await(fn -> last in elem(Test.call(a, Process, :info, [slow, :links]), 1) end)

    :ok = Test.call(a, :sys, :resume, [Hotel.Rooms.FromHorde.Stopper])
    await(fn -> not Test.call(a, Process, :alive?, [slow]) end)
    switch(%{hotel | keys: [own: 1, slow_link: 1]}, :holt)
  end

  test "a switch keeps the children on a node with only holt that follow a moved one" do
    keys = for kind <- [:own, :monitor, :link], n <- 1..15, do: {kind, n}
    %{nodes: [old]} = hotel = start(FromHorde, count: 1, keys: keys)
    Lab.set(old, :pause_ms, 50)
    new = add(hotel, Holt)
    await(fn -> match?(%{in_charge: :holt, left: 0}, status(hotel)) end)
    whole(%{hotel | nodes: [old, new]})
  end

  test "a switch finishes although children keep ending with shutdown, and these then stay ended" do
    keys = for kind <- [:own, :brief], n <- 1..10, do: {kind, n}
    %{nodes: [a]} = hotel = start(FromHorde, count: 1, keys: keys)
    Lab.set(a, :brief_ms, 300)
    switch(%{hotel | keys: Keyword.take(keys, [:own])}, :holt)
  end

  test "a node whose bridge has no record stands against a switch" do
    %{nodes: [new, old]} = start(FromHorde, count: 2, keys: [])
    instance = Test.call(new, FromHorde.Instance, :get, [Hotel.Rooms])
    causes = fn -> Test.call(new, FromHorde.Survey, :local_findings, [:holt]).unsupported end

    # A node that is starting lacks the record too, but it has the module.
    for id <- [:movers, instance.record],
        do: :ok = Test.call(old, Supervisor, :terminate_child, [instance.root, id])

    await(fn -> Test.call(new, FromHorde.Record, :nodes, [instance]) == [new] end)
    assert causes.() == []

    true = Test.call(old, :code, :del_path, [:filename.dirname(:code.which(FromHorde))])
    Test.call(old, :code, :delete, [FromHorde.Record])
    assert causes.() == [{Hotel.Rooms, new, {:older_holt, [old]}}]
  end

  test "a node whose children are slow to stop loses none when it stops during a switch" do
    keys = for kind <- [:own, :given], n <- 1..45, do: {kind, n}
    %{nodes: [_, _, leaving] = nodes} = hotel = start(FromHorde, keys: keys)
    Lab.set(leaving, :save_ms, 4_500)
    begin_switch(leaving, :holt, 1)
    :ok = Test.shutdown(leaving)
    switch(%{hotel | nodes: nodes -- [leaving]}, :holt)
  end

  test "the moves slow down while a replica of Horde is behind" do
    %{nodes: [a, b]} = hotel = start(FromHorde, count: 2, keys: for(n <- 1..100, do: {:own, n}))
    :ok = Test.call(b, :sys, :suspend, [Hotel.Staff.Crdt])
    replica = Test.call(b, Process, :whereis, [Hotel.Staff.Crdt])
    await(fn -> length(Lab.notes(replica)) > 10 end)

    # That is one move per tick of 200 ms.
    stops = Task.async(Test, :call, [a, Hotel, :time_stops, [16]])
    await(fn -> is_pid(Test.call(a, Process, :whereis, [:stops])) end)
    assert {:error, {:unfinished, _}} = try_switch(a, to: :holt, timeout: 0)
    assert Task.await(stops, :infinity) >= 2_000

    :ok = Test.call(b, :sys, :resume, [replica])
    switch(hotel, :holt)
  end

  test "a node that stops during a switch counts as gone before its Horde stops" do
    %{nodes: [first, _, leaving] = nodes} = hotel = start(FromHorde)
    for node <- nodes, do: Lab.set(node, :pause_ms, 20)
    stops = Task.async(Test, :call, [leaving, Hotel, :await_stops, [15]])
    Test.call(first, :erlang, :spawn, [FromHorde, :switch, [[to: :holt]]])
    Task.await(stops, :infinity)

    instance = Test.call(first, FromHorde.Instance, :get, [Hotel.Rooms])
    :ok = Test.call(leaving, Supervisor, :terminate_child, [instance.root, :movers])
    await(fn -> length(Test.call(first, FromHorde.Board, :movers, [instance])) == 2 end)
    :ok = Test.shutdown(leaving)
    switch(%{hotel | nodes: nodes -- [leaving]}, :holt)
  end

  test "a switch that is under way can be reversed, and keeps children that are alike" do
    %{nodes: [a, b, _] = nodes} = hotel = start(FromHorde, keys: @keys ++ twins(20))
    for node <- nodes, do: Lab.set(node, :pause_ms, 20)

    for {to, back} <- [holt: :horde, horde: :holt] do
      switch(hotel, back)
      stops = Task.async(Test, :call, [a, Hotel, :await_stops, [10]])
      assert {:error, {:unfinished, %{in_charge: ^to}}} = try_switch(a, to: to, timeout: 0)
      Task.await(stops, :infinity)
      assert try_switch(b, to: back) == :ok
      whole(hotel)
    end
  end

  test "the last deploy, begun too early, switches by itself" do
    %{nodes: nodes} = hotel = start(Horde) |> deploy(FromHorde)
    books = record_logs(nodes)
    first = add(hotel, Holt)
    await(fn -> logged?(books, "the last deploy has begun before the switch") end)

    # Nothing waits for the switch.
    added = [first, add(hotel, Holt), add(hotel, Holt)]
    Enum.each(nodes, &Test.shutdown/1)
    whole(%{hotel | nodes: added})
  end

  test "the last node with the bridge moves its children before it stops" do
    %{nodes: [old]} = hotel = start(FromHorde, count: 1)
    Lab.set(old, :pause_ms, 20)
    stops = Task.async(Test, :call, [old, Hotel, :await_stops, [1]])
    new = add(hotel, Holt)
    Task.await(stops, :infinity)
    :ok = Test.shutdown(old)
    whole(%{hotel | nodes: [new]})
  end

  test "a node with only Horde prevents a switch, and is reported after one" do
    %{nodes: [a | _] = nodes} = hotel = start(FromHorde, count: 2)
    books = record_logs(nodes)
    old = add(hotel, Horde)
    assert try_switch(a, to: :holt) == {:error, {:without_bridge, [old]}}

    new = add(hotel, Holt)
    await(fn -> logged?(books, "the switch is refused: {:without_bridge") end)
    assert %{in_charge: :horde, without_bridge: without} = status(hotel)
    assert without == Enum.sort([old, new])

    :ok = Test.shutdown(old)
    await(fn -> match?(%{in_charge: :holt, left: 0}, status(hotel)) end)
    assert try_switch(a, to: :horde) == {:error, {:without_bridge, [new]}}
    add(hotel, Horde)
    await(fn -> logged?(books, "run only Horde while holt is in charge") end)
  end

  test "a switch is refused while a member is frozen or split off" do
    %{nodes: [a, b, c]} = hotel = start(FromHorde, keys: [])
    :ok = Test.freeze(c)
    assert try_switch(a, to: :holt) == {:error, {:unreachable, [c]}}
    :ok = Test.thaw(c)

    :ok = Test.partition([a, b], [c])

    # Only holt is to remember the node. In Horde, a peer's late entry may outlive its removal.
    await(fn ->
      for node <- [a, b], do: Test.call(node, Hotel, :set_members, [])
      instances = for name <- Hotel.instances(), do: [name]
      lists = Enum.flat_map([a, b], &Lab.all(&1, {FromHorde.Cluster, :members}, instances))
      Enum.all?(lists, &(length(&1) == 2)) || lists
    end)

    assert try_switch(a, to: :holt) == {:error, {:unreachable, [c]}}
    assert status(hotel).in_charge == :horde

    assert try_switch(a, to: :holt, ignore: [c]) == :ok
    :ok = Test.heal()
    await(fn -> Test.call(c, FromHorde, :status, []).in_charge == :holt end)
  end

  test "children that cannot start are named and kept, and do not hold up the others" do
    %{nodes: [a | _] = nodes} = hotel = start(FromHorde, count: 2)
    for node <- nodes, do: Lab.set(node, :broken, own: 1, unnamed: 1)
    assert {:error, {:unfinished, _}} = try_switch(a, to: :holt, timeout: 0)
    await(fn -> match?(%{left: 2, cannot_start: [_, _]}, status(hotel)) end)

    stuck = Enum.sort_by(status(hotel).cannot_start, & &1.start)
    assert [%{start: {Hotel.Room, :start_link, [{{:own, 1}, :own}]}} = own, _] = stuck
    assert %{supervisor: Hotel.Rooms, reason: {:error, {:shutdown, :broken}}} = own
    assert Test.call(a, FromHorde, :discard, [own.id]) == :ok
    await(fn -> match?(%{cannot_start: [_]}, status(hotel)) end)

    for node <- nodes, do: Lab.set(node, :broken, unnamed: 0, own: 1)
    switch(%{hotel | keys: @keys -- [own: 1]}, :holt)
  end

  test "a target that starts nothing leaves most children running" do
    %{nodes: [a]} = hotel = start(FromHorde, count: 1, keys: for(n <- 1..200, do: {:own, n}))
    Lab.set(a, :broken, hotel.keys)
    assert {:error, {:unfinished, %{left: left}}} = try_switch(a, to: :holt, timeout: 3_000)
    assert left >= 200
    assert length(Lab.alive([a])) >= 200 - 25 - 32

    Lab.set(a, :broken, [])
    switch(hotel, :horde)
  end

  test "children that end during a switch stay ended, and take no others along" do
    ending = for n <- 1..20, do: {:own, n}
    %{nodes: [a]} = hotel = start(FromHorde, count: 1, keys: ending ++ [own: 21, own: 22])
    pids = Map.new(Lab.alive([a]))
    horde = Test.call(a, Process, :whereis, [Hotel.Rooms])

    # The first stop hangs, and the others wait behind it.
    Lab.set(a, :pause_ms, 3_000)
    assert {:error, {:unfinished, _}} = try_switch(a, to: :holt, timeout: 500)
    Lab.set(a, :pause_ms, 0)
    ended = Lab.all(a, {GenServer, :stop}, for(key <- ending, do: [pids[key]]))
    kept = for {key, result} <- Enum.zip(ending, ended), result != :ok, do: key

    switch(%{hotel | keys: kept ++ [own: 21, own: 22]}, :holt)
    assert Test.call(a, Process, :whereis, [Hotel.Rooms]) == horde
  end

  test "a child knows that it moves, in both directions" do
    keys = for n <- 1..6, do: {:own, n}
    %{nodes: nodes} = hotel = start(FromHorde, keys: keys, count: 2)
    books = Enum.map(nodes, &Lab.book/1)
    for book <- books, do: Test.call(node(book), Process, :register, [book, :movers])

    hotel |> switch(:holt) |> switch(:horde)
    answers = Enum.frequencies(Enum.flat_map(books, &Lab.notes/1))
    assert answers == Map.new(keys, &{{&1, true}, 2})
  end

  test "a child finds what its predecessor has saved in metadata" do
    keys = for n <- 1..60, do: {:saving, n}
    %{nodes: [a | _]} = hotel = start(FromHorde, keys: keys)

    for {to, moves} <- [holt: 1, horde: 2] do
      switch(hotel, to)
      calls = for {_key, pid} <- Lab.alive(hotel.nodes), do: [pid, :moves]
      assert Enum.uniq(Lab.all(a, {GenServer, :call}, calls)) == [moves]
    end
  end

  test "10,000 children switch, and each node gets its share" do
    keys = for n <- 1..10_000, do: {:own, n}
    hotel = start(FromHorde, keys: keys)
    finished? = fn -> try_switch(hd(hotel.nodes), to: :holt, timeout: 30_000) == :ok end
    {time, true} = :timer.tc(fn -> Lab.await(finished?, 400_000) end)
    IO.puts("10,000 children switched in #{div(time, 1000)} ms")
    whole(hotel)
    for node <- hotel.nodes, do: assert(length(Lab.alive([node])) in 2_800..3_900)
  end

  # Returns once `count` children have stopped on the node.
  defp begin_switch(node, to, count) do
    stops = Task.async(Test, :call, [node, Hotel, :await_stops, [count]])
    await(fn -> is_pid(Test.call(node, Process, :whereis, [:stops])) end)
    Test.call(node, :erlang, :spawn, [FromHorde, :switch, [[to: to]]])
    Task.await(stops, :infinity)
  end

  defp await_requests_to_stop(node, count) do
    stopper = Test.call(node, Process, :whereis, [Hotel.Rooms.FromHorde.Stopper])
    queued = fn -> Test.call(node, Process, :info, [stopper, :message_queue_len]) end
    await(fn -> queued.() == {:message_queue_len, count} end)
  end

  defp kill_horde(node) do
    supervisor = Test.call(node, Process, :whereis, [Hotel.Rooms.ProcessesSupervisor])
    true = Test.call(node, Process, :exit, [supervisor, :kill])
  end

  defp after_kill(hotel, :holt), do: switch(hotel, :holt)

  defp after_kill(hotel, :horde) do
    assert try_switch(hd(hotel.nodes), to: :horde) == :ok
    hotel |> mend_horde() |> switch(:horde)
  end

  defp twins(count), do: for(n <- 1..count, do: {:twin, n})

  defp start(build, options \\ []) do
    cluster = Test.start_cluster(options[:count] || 3, node_options(build, options))

    hotel = %{
      cluster: cluster,
      in_charge: :horde,
      nodes: cluster.nodes,
      options: options,
      keys: options[:keys] || @keys
    }

    first = hd(hotel.nodes)
    if options[:members], do: Test.call(first, Hotel, :set_members, [])
    joined(hotel.nodes)
    Test.call(first, Hotel, :open, [hotel.keys])
    :ok = Test.call(first, Module.concat(build, Registry), :put_meta, [Hotel.Staff, :motto, "open"])
    whole(hotel)
  end

  defp node_options(build, options) do
    [
      applications: [:logger] ++ if(build == Holt, do: [], else: [:horde]),
      env: [lab: [build: build], holt: [compat: :horde, default: false], logger: [level: :warning]],
      children: [%{id: Hotel, start: {Hotel, :start_link, [options]}, type: :supervisor}]
    ]
  end

  defp add(hotel, build), do: Test.add_node(hotel.cluster, node_options(build, hotel.options))
  defp deploy(hotel, build), do: Enum.reduce(hotel.nodes, hotel, &replace(&2, &1, build))

  defp replace(hotel, old, build) do
    new = add(hotel, build)
    nodes = hotel.nodes ++ [new]
    if hotel.options[:members] == :list, do: Test.call(old, Hotel, :set_members, [])
    whole(%{hotel | nodes: nodes})
    :ok = Test.shutdown(old)
    if hotel.options[:members] == :list, do: Test.call(new, Hotel, :set_members, [])
    hotel = %{hotel | nodes: nodes -- [old]}
    if hotel.in_charge == :horde, do: mend_horde(hotel), else: whole(hotel)
  end

  defp joined(nodes) do
    for node <- nodes, do: await(fn -> Test.call(node, Hotel, :joined?, [length(nodes)]) end)
  end

  defp try_switch(node, options), do: Test.call(node, FromHorde, :switch, [options])
  defp status(hotel), do: Test.call(hd(hotel.nodes), FromHorde, :status, [])

  defp switch(hotel, to) do
    assert try_switch(hd(hotel.nodes), to: to) == :ok
    whole(hotel)
    supervisor = if to == :holt, do: Holt.DynamicSupervisor, else: Horde.DynamicSupervisor

    await(fn ->
      counts = for name <- [Hotel.Rooms, Hotel.Wings], do: [name]
      counts = Lab.all(hd(hotel.nodes), {supervisor, :count_children}, counts)
      Enum.sum(Enum.map(counts, & &1.active)) == length(hotel.keys) || counts
    end)

    %{hotel | in_charge: to}
  end

  # Waits until each child runs once, and every node has all names and the metadata.
  defp whole(hotel) do
    await(fn -> with [] <- faults(hotel), do: true end)
    hotel
  end

  defp faults(%{nodes: nodes, keys: keys}) do
    expected = Enum.map(keys, &if(elem(&1, 0) == :twin, do: :twin, else: &1))
    running = Enum.map(Lab.alive(nodes), &elem(&1, 0))
    missing = Enum.uniq(Enum.flat_map(nodes, &Test.call(&1, Hotel, :missing, [keys, nodes])))

    for {kind, list} <- [lost: expected -- running, extra: running -- expected, missing: missing],
        fault <- list,
        do: {kind, fault}
  end

  # Horde by itself, when a node goes, sometimes fails over an unnamed child twice or drops the name
  # of a successor. Those two faults are undone here, so that they do not count against the bridge.
  defp mend_horde(%{nodes: [node | _]} = hotel) do
    await(fn -> with [] <- Keyword.get_values(faults(hotel), :lost), do: true end)

    for fault <- lasting_faults(hotel, 20) do
      IO.puts("mending Horde's fault: #{inspect(fault)}")
      Test.call(node, Hotel, :mend, [fault, Map.new(Lab.alive(hotel.nodes))])
    end

    whole(hotel)
  end

  defp lasting_faults(hotel, tries) do
    with [_ | _] when tries > 0 <- faults(hotel) do
      Process.sleep(250)
      lasting_faults(hotel, tries - 1)
    end
  end

  defp record_logs(nodes) do
    for node <- nodes, book = Lab.book(node), Lab.record_logs(node, book), do: book
  end

  defp logged?(books, text), do: Enum.any?(books, &(Lab.logs(&1, text) != []))
end
