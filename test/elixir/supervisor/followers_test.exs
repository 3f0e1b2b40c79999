# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FollowersTest do
  @moduledoc "Which transient children that exit with `shutdown` in a stop have finished."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.{Finding, Following}

  @moduletag timeout: 180_000

  test "a job finishes while a node stops, and the followers of its children run again" do
    [a, b, c] = cluster(3)
    book = Lab.book(a)
    room = child(c, :room, in_terminate: {Finding, :obey, [book]})
    killed = child(c, :killed, shutdown: :brutal_kill)

    # The chain leads back and forth, and through a process that is no child.
    clock = follow(child(a, :clock), :link, room)
    chat = follow(child(b, :chat), :monitor, clock)
    relay = follow(outsider(a), :monitor, chat)
    score = follow(child(a, :score), :link, relay)
    witness = follow(child(b, :witness), :monitor, killed)

    # A registry is linked to all, and passes on no exit.
    registry = follow(outsider(a, outlives: true), :link, clock)
    subscriber = follow(child(a, :subscriber), :link, registry)
    [job, later_job] = [child(a, :job), child(b, :later_job)]
    [late, caller] = [child(b, :late), child(b, :caller)]
    monitor = run(caller, {Process, :monitor, [room]})

    stop = Task.async(fn -> Test.shutdown(c) end)
    held(book, room)
    assert reached?(caller)
    run(caller, {Process, :demonitor, [monitor]})
    follow(late, :monitor, room)
    Lab.await(fn -> reached?(late) and not reached?(caller) end)
    for pid <- [job, subscriber, caller], do: finish(pid)
    go(room)
    :ok = Task.await(stop, :infinity)
    finish(later_job)

    keys = [:room, :killed, :clock, :chat, :score, :witness, :late]
    await_only([a, b], keys, [clock, chat, score, witness, late])
    Enum.each([a, b], &Test.kill/1)
  end

  test "a child that ties itself to a stopping one runs again, though no search has seen that" do
    names = Holt.Registry.child_spec(name: :names)
    children = [names, spec(:jobs), Map.put(spec(:rooms), :restart, :temporary)]
    [a, b] = Lab.ready(Lab.Shared.start(children: children, default: false), [:jobs, :rooms])
    book = Lab.book(a)
    room = child(b, :room, supervisor: :rooms, in_terminate: {Finding, :obey_on, [b, book]})
    {:ok, _} = run(room, {Holt.Registry, :register, [:names, :room, nil]})
    Lab.await(fn -> Test.call(a, Holt.Registry, :is_registered, [:names, :room]) end)

    [monitoring, calling, job] = for key <- [:monitoring, :calling, :job], do: child(a, key)
    [linked, near] = [child(a, :linked), child(b, :near)]
    behind = follow(child(b, :behind), :monitor, monitoring)

    clock = follow(child(a, :clock), :monitor, room)
    [fan, far_fan] = [child(a, :fan), child(b, :far_fan)]

    stop = Task.async(fn -> Test.call(b, :holt_supervisor, :stop, [:rooms]) end)
    held(book, room)
    :ok = Test.call(b, :sys, :suspend, [:holt_followers])
    watched? = &Test.call(&1, :ets, :member, [:holt_late_ties_nodes, {a, :following}])
    Lab.await(fn -> watched?.(a) and watched?.(b) end)
    for pid <- [fan, far_fan], do: follow(pid, :monitor, clock)
    :ok = run(job, {GenServer, :call, [clock, {Function, :identity, [:ok]}]})
    for pid <- [monitoring, near], do: follow(pid, :monitor, room)
    follow(linked, :link, room)
    run(calling, {:erlang, :monitor, [:process, room, [alias: :demonitor]]})
    assert run(job, {Holt.Registry, :lookup, [:names, :room]}) == [{room, nil}]
    Lab.await(fn -> reached?(behind) end)
    finish(job)
    go(room)
    Lab.await(fn -> not alive?(room) end)
    :ok = Test.call(b, :sys, :resume, [:holt_followers])
    :ok = Task.await(stop, :infinity)

    keys = [:room, :monitoring, :calling, :linked, :near, :behind, :clock, :fan, :far_fan]
    former = [room, monitoring, calling, linked, near, behind, clock, fan, far_fan]
    await_only([a, b], keys, former, 8)
    traced = &Test.call(&1, :erlang, :trace_info, [{:erlang, :monitor, 2}, :all])
    Lab.await(fn -> Enum.map([a, b], traced) == [all: false, all: false] end)
  end

  test "a late tie to a follower that is no child counts, on any node" do
    [a, b] = cluster(2)
    book = Lab.book(a)
    room = child(b, :room, in_terminate: {Finding, :obey_on, [b, book]})
    [near, far] = for node <- [a, b], do: follow(outsider(node), :monitor, room)
    registry = follow(outsider(a, outlives: true), :link, room)
    [of_near, of_far, job] = for key <- [:of_near, :of_far, :job], do: child(a, key)
    behind = follow(child(a, :behind), :monitor, of_near)

    stop = Task.async(fn -> Test.shutdown(b) end)
    held(book, room)
    announced? = &Test.call(a, :ets, :member, [:holt_late_ties, &1])
    Lab.await(fn -> Enum.all?([near, far, registry], announced?) end)
    :ok = Test.call(b, :sys, :suspend, [:holt_followers])
    for {pid, of} <- [{of_near, near}, {of_far, far}, {job, registry}], do: follow(pid, :link, of)
    Lab.await(fn -> Test.call(a, :ets, :member, [:holt_ties, {behind, of_near}]) end)
    finish(job)
    go(room)
    :ok = Task.await(stop, :infinity)
    await_only([a], [:room, :of_near, :of_far, :behind], [of_near, of_far, behind])
    Test.kill(a)
  end

  test "a tie to a third node's follower counts, though its announcement comes later" do
    [a, b, c] = cluster(3)
    book = Lab.book(a)
    room = child(b, :room, in_terminate: {Finding, :obey_on, [b, book]})
    stop = Task.async(fn -> Test.shutdown(b) end)
    held(book, room)
    :ok = Test.call(b, :sys, :suspend, [:holt_followers])
    Lab.await(fn -> Test.call(a, :ets, :member, [:holt_late_ties_nodes, {b, :stopping}]) end)
    [relay, bystander] = [outsider(c), outsider(c)]
    [fan, job] = [child(a, :fan), child(a, :job)]
    for {pid, of} <- [{fan, relay}, {job, bystander}], do: follow(pid, :monitor, of)
    :ok = Test.call(a, :holt_late_ties, :await_reports, [])
    refute reached?(fan)

    # This is what a search does whose look at the relay came just before the fan's monitor.
    :ok = Test.call(c, :sys, :suspend, [:holt_followers])
    follow(relay, :monitor, room)
    :ok = Test.call(c, :holt_late_ties, :announce_followers, [[relay]])
    finish(job)
    go(room)
    :ok = Task.await(stop, :infinity)
    await_only([a, c], [:room, :fan], [room, fan])
    Enum.each([a, c], &Test.kill/1)
  end

  test "a tie to a local follower counts from the moment that a search has found that" do
    {[a, b], room, stop} = hold_stop()
    [clock, fan] = [child(a, :clock), child(a, :fan)]

    for server <- [:holt_late_ties, :holt_followers],
        do: :ok = Test.call(a, :sys, :suspend, [server])

    follow(clock, :monitor, room)
    Lab.await(fn -> reached?(clock) end)
    :ok = Test.call(b, :sys, :suspend, [:holt_followers])
    follow(fan, :monitor, clock)
    :ok = Test.call(a, :sys, :resume, [:holt_late_ties])
    go(room)
    Lab.await(fn -> not alive?(fan) end)
    for node <- [a, b], do: :ok = Test.call(node, :sys, :resume, [:holt_followers])
    :ok = Task.await(stop, :infinity)
    await_only([a, b], [:room, :clock, :fan], [room, clock, fan], 2)
  end

  test "a supervisor's stop has no local call reported" do
    {[_a, b], room, stop} = hold_stop()
    server = outsider(b)
    reports = Test.call(b, Process, :whereis, [:holt_late_ties])
    :ok = Test.call(b, :sys, :suspend, [reports])
    callers = for ms <- [5000, :infinity], do: {outsider(b), ms}

    for {caller, ms} <- callers,
        do: :ok = run(caller, {GenServer, :call, [server, {Function, :identity, [:ok]}, ms]})

    follower = follow(outsider(b), :monitor, room)
    Lab.await(fn -> follower in reported(reports) end)
    assert for({caller, _ms} <- callers, caller in reported(reports), do: caller) == []
    :ok = Test.call(b, :sys, :resume, [reports])
    go(room)
    :ok = Task.await(stop, :infinity)
  end

  test "a user's traces outlast a stop, and a late follower still runs again" do
    {[a, b], room, stop} =
      hold_stop(fn [a, _b] ->
        trace(a, {:erlang, :monitor, 2}, [{[:none, :_], [], []}], meta: outsider(a))
        trace(a, {:erlang, :link, 1}, true, [:global])
      end)

    :ok = Test.call(b, :sys, :suspend, [:holt_followers])
    late = follow(child(a, :late), :monitor, room)
    go(room)
    Lab.await(fn -> not alive?(room) end)
    :ok = Test.call(b, :sys, :resume, [:holt_followers])
    :ok = Task.await(stop, :infinity)
    await_only([a, b], [:room, :late], [room, late], 1)

    Lab.await(fn -> Test.call(a, :sys, :get_state, [:holt_late_ties]) == :idle end)
    info = &elem(Test.call(a, :erlang, :trace_info, [&1, &2]), 1)
    assert info.({:erlang, :monitor, 2}, :meta_match_spec) == [{[:none, :_], [], []}]
    assert info.({:erlang, :link, 1}, :traced) == :global
  end

  test "the follower of a singleton with a lease runs again" do
    [a, b] = Lab.ready(Lab.Shared.start(children: [spec(:jobs)], default: false), [:jobs])
    book = Lab.book(a)
    Lab.set(b, :book, book)
    clock = %{id: :clock, start: {Following, :start_link, [[]]}}
    options = %{child: clock, store: Lab.Stopping.Leases, store_check: false, settle_ms: 1}
    {:ok, root} = run(outsider(b, outlives: true), {:holt_singleton, :start_link, [options]})
    {:ok, pid} = Test.call(b, :holt_singleton, :await, [:clock, 30_000])
    [follower, job] = [follow(child(a, :follower), :monitor, pid), child(a, :job)]

    releaser = Test.call(b, :erlang, :spawn, [Lab.Pod, :release_all, []])
    :ok = Test.call(b, Supervisor, :stop, [root])
    Test.call(b, Process, :exit, [releaser, :kill])
    finish(job)
    await_only([a, b], [:follower], [follower])
  end

  for {how, reason} <- [stops: :normal, crashes: :kill] do
    test "a supervisor that #{how} ends no follower, and repeats no job" do
      [a, b] = Lab.ready(Lab.Shared.start(children: [spec(:jobs)], default: false), [:jobs])
      # The records of a supervisor that has crashed stay for the next one of its name.
      rooms = unquote(:"rooms_#{how}")
      {:ok, root} = run(outsider(b, outlives: true), spec(rooms).start)
      room = child(b, :room, supervisor: rooms)
      followers = [follow(child(a, :far), :monitor, room), follow(child(b, :near), :link, room)]
      job = child(a, :job)

      if unquote(reason) == :kill,
        do: Test.call(b, Process, :exit, [root, :kill]),
        else: :ok = Test.call(b, :holt_supervisor, :stop, [rooms])

      Lab.await(fn -> not alive?(room) end)
      finish(job)
      await_only([a, b], [:far, :near], followers)
    end
  end

  test "a tie outlasts a slow follower, and ends for one that has carried on" do
    children = [spec(:jobs), Map.put(spec(:rooms), :restart, :temporary)]
    [a, b] = Lab.ready(Lab.Shared.start(children: children, default: false), [:jobs, :rooms])
    book = Lab.book(a)
    room = child(b, :room, supervisor: :rooms)
    slow = child(a, :slow, in_terminate: {Finding, :obey, [book]}, shutdown: :brutal_kill)
    follow(slow, :monitor, room)
    behind = follow(child(b, :behind), :monitor, slow)
    lobby = follow(child(a, :lobby, outlives: true), :monitor, room)
    job = child(a, :job, supervisor: :rooms)

    :ok = Test.call(b, :holt_supervisor, :stop, [:rooms])
    finish(job)
    held(book, slow)
    Lab.await(fn -> not reached?(lobby) end)
    finish(lobby)
    go(slow)
    await_only([a, b], [:room, :slow, :behind], [room, slow, behind], 2)
  end

  @tag :extended
  test "a node that is frozen during a stop keeps its followers" do
    [a, b, c] = cluster(3)
    room = child(c, :room)
    clock = follow(child(b, :clock), :monitor, room)
    chat = follow(child(b, :chat), :link, clock)
    job = child(a, :job)

    :ok = Test.freeze(b)
    :ok = Test.call(c, :init, :stop, [])
    Lab.await(fn -> List.keymember?(Lab.alive([a]), :room, 0) end)
    finish(job)
    :ok = Test.thaw(b)
    await_only([a, b], [:room, :clock, :chat], [clock, chat])
  end

  @previous :holt_ct_release.previous()

  @tag :extended
  @tag skip: :holt_ct_release.missing(@previous)
  test "followers survive a stop beside the previous release, in both directions" do
    args = :holt_ct_release.args(@previous)
    options = [children: [spec(:jobs)], args: args, env: [holt: [default: false]]]
    cluster = Test.start_cluster(1, options)
    [a, b] = for _ <- 1..2, do: Test.add_node(cluster, args: [])
    [old, _, _] = Lab.ready(cluster.nodes ++ [a, b], [:jobs])
    refute Test.call(a, :holt_release, :is_current, [old])

    room = child(b, :room)
    clock = follow(child(old, :clock), :monitor, room)
    chat = follow(child(a, :chat), :monitor, clock)
    :ok = Test.shutdown(b)
    await_only([old, a], [:room, :clock, :chat], [clock, chat])

    Lab.await(fn -> not Test.call(a, :holt_marks, :is_stop_under_way, [:jobs]) end)
    guest = follow(child(a, :guest), :monitor, child(old, :hall))
    :ok = Test.shutdown(old)
    await_only([a], [:room, :clock, :chat, :hall, :guest], [guest])
  end

  defp spec(name), do: :holt_supervisor.child_spec(name: name, distribution: :local)

  defp cluster(count) do
    cluster = Test.start_cluster(count, children: [spec(:jobs)], env: [holt: [default: false]])
    Lab.ready(cluster.nodes, [:jobs])
  end

  # Stops the second node's supervisor of rooms, whose only room waits in `terminate/2`.
  defp hold_stop(prepare \\ fn _nodes -> :ok end) do
    children = [spec(:jobs), Map.put(spec(:rooms), :restart, :temporary)]
    [a, b] = Lab.ready(Lab.Shared.start(children: children, default: false), [:jobs, :rooms])
    prepare.([a, b])
    book = Lab.book(a)
    room = child(b, :room, supervisor: :rooms, in_terminate: {Finding, :obey_on, [b, book]})
    stop = Task.async(fn -> Test.call(b, :holt_supervisor, :stop, [:rooms]) end)
    held(book, room)
    {[a, b], room, stop}
  end

  defp trace(node, function, match, flags) do
    set = &(1 = Test.call(node, :erlang, :trace_pattern, [function, &1, &2]))
    set.(match, flags)
    on_exit(fn -> for kind <- [:meta, :global], do: set.(false, [kind]) end)
  end

  defp reported(server) do
    {:messages, messages} = Test.call(node(server), Process, :info, [server, :messages])
    for {:trace_ts, pid, :call, _function, _leader, _time} <- messages, do: pid
  end

  defp child(node, key, options \\ []) do
    start = {Following, :start_link, [[key: key] ++ options]}
    spec = %{id: key, start: start, restart: :transient, shutdown: options[:shutdown] || 60_000}

    {:ok, pid} =
      Test.call(node, :holt_supervisor, :start_child, [options[:supervisor] || :jobs, spec])

    assert node(pid) == node
    pid
  end

  defp outsider(node, options \\ []) do
    {:ok, pid} = Test.call(node, Following, :start, [options])
    pid
  end

  defp follow(pid, how, leader), do: run(pid, {Process, how, [leader]}) && pid
  defp run(pid, mfa), do: Test.call(node(pid), GenServer, :call, [pid, mfa, :infinity])
  defp finish(pid), do: :ok = Test.call(node(pid), GenServer, :stop, [pid, :shutdown])
  defp reached?(pid), do: Test.call(node(pid), :holt_ties, :is_reached, [pid])
  defp alive?(pid), do: Test.call(node(pid), Process, :alive?, [pid])
  defp held(book, pid), do: Lab.await(fn -> {:held, pid} in Lab.notes(book) end)
  defp go(pid), do: Test.call(node(pid), :erlang, :send, [pid, :go])

  # Waits until just these children run and have records, and none of them in a former process.
  defp await_only([first | _] = nodes, keys, former, records \\ nil) do
    Lab.await(
      fn ->
        alive = Lab.alive(nodes)
        running = Enum.sort(for {key, pid} <- alive, do: if(pid in former, do: pid, else: key))
        specs = Test.call(first, :holt_supervisor, :count_children, [:jobs]).specs
        {running, specs} == {Enum.sort(keys), records || length(keys)} || {running, specs}
      end,
      30_000
    )
  end
end
