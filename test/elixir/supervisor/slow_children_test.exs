# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/kinds_helper.exs", __DIR__)

# These tests mostly wait for holt's time limits, so their modules run side by side.
defmodule Holt.HangingStartsTest do
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 180_000
  setup_all do: Kinds.database()

  @tag :extended
  test "a start that hangs is tried on another member", %{db: db} do
    keys = Kinds.keys(1)
    %{nodes: [old]} = cluster = Kinds.cluster(1, db, keys)
    broken = Kinds.add_node(cluster, [old], init_ms: :infinity)
    Lab.record_logs(broken, logs = Lab.book(broken))
    :ok = Test.shutdown(old)
    Lab.await(fn -> length(Lab.alive([broken])) == length(keys) end)

    new_keys = Kinds.keys(2, Kinds.dynamic()) -- keys
    callers = Task.async(fn -> Kinds.start(broken, new_keys, []) end)
    Lab.await(fn -> length(Lab.alive([broken])) == length(keys ++ new_keys) end)

    healthy = Kinds.add_node(cluster, [broken])
    %{lease: lease} = Test.call(healthy, :holt_singleton_sup, :find, [{:leased, 1}])
    :ok = Test.call(healthy, :sys, :suspend, [lease])
    for result <- Task.await(callers, 60_000), do: assert({:ok, _} = result)

    # The lease waits for a member that is late by more than a poll.
    Lab.await(fn -> not List.keymember?(Lab.alive([broken]), {:leased, 1}, 0) end)
    Process.sleep(1500)
    refute List.keymember?(Lab.alive([broken]), {:leased, 1}, 0)
    :ok = Test.call(healthy, :sys, :resume, [lease])

    Kinds.once([healthy], keys ++ new_keys)
    assert Lab.logs(logs, "has not returned") != []
  end
end

defmodule Holt.InterruptedStartsTest do
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 180_000
  setup_all do: Kinds.database()

  for place <- [:local, :remote] do
    @tag :extended
    test "the names of a #{place} start that was interrupted are free for the next", %{db: db} do
      %{nodes: [broken, other] = nodes} = cluster = Kinds.cluster(2, db, [])
      Kinds.empty(other, [])
      keys = Kinds.keys(1, Kinds.dynamic())
      caller = Map.fetch!(%{local: broken, remote: other}, unquote(place))
      options = [in_init: {Lab.Starts, :claim_and_hang, [broken]}]
      callers = Task.async(fn -> Kinds.start(caller, keys, options) end)
      Lab.await(fn -> length(Lab.alive([broken])) == length(keys) end)

      healthy = Kinds.add_node(cluster, nodes)
      registries = [Lab.Names, :holt_default]
      for name <- registries, do: :ok = Test.await_in_sync(cluster, name, 30_000)
      replicas = for name <- registries, do: [:holt_replica.process_name(name)]

      # One node is late to remove the names, and the other one to learn of that.
      for node <- [broken, healthy], do: [:ok, :ok] = Lab.all(node, {:sys, :suspend}, replicas)
      drain = Task.async(fn -> Kinds.empty(broken, []) end)
      Lab.await(fn -> Lab.alive([broken]) == [] end)

      # The pauses give a start that does not wait the time to fail.
      for replica <- replicas, node <- [broken, healthy] do
        Process.sleep(200)
        :ok = Test.call(node, :sys, :resume, replica)
      end

      results = Enum.zip(keys, Task.await(callers, 60_000))
      assert Enum.reject(results, &match?({_, {:ok, _}}, &1)) == []
      Task.await(drain, 60_000)
      Kinds.once([healthy], keys)
    end
  end

  @tag :extended
  test "a drain interrupts a first start before that counts as slow", %{db: db} do
    %{nodes: [drained, other] = nodes} = Kinds.cluster(2, db, [])
    keys = Kinds.keys(12, Kinds.dynamic())
    Lab.set(drained, :init_ms, 9500)
    callers = Task.async(fn -> Kinds.start(other, keys, []) end)
    Lab.await(fn -> length(Lab.alive(nodes)) == length(keys) end)
    assert Lab.alive([drained]) != []
    Kinds.empty(drained, [])

    assert Enum.uniq(for {:ok, pid} <- Task.await(callers, 60_000), do: node(pid)) == [other]
    Kinds.once([other], keys)
  end
end

defmodule Holt.SlowStartsTest do
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 180_000
  setup_all do: Kinds.database()

  test "a start that is slow everywhere finishes", %{db: db} do
    keys = Kinds.keys(1)
    options = [worker: [in_init: {Lab.Starts, :note, []}], default: [redistribution: :passive]]
    %{nodes: [old]} = cluster = Kinds.cluster(1, db, keys, options)
    a = Kinds.add_node(cluster, [old], init_ms: 13_000)
    Lab.set(a, :book, book = Lab.book(a))
    b = Kinds.add_node(cluster, [old, a], init_ms: 13_000, book: book)
    :ok = Test.shutdown(old)

    Lab.await(fn -> with [] <- keys -- Lab.notes(book), do: true end)
    assert Kinds.call(b, keys, :ops) == Map.new(keys, &{&1, %{}})
    assert Enum.sort(Lab.notes(book)) == Enum.sort(keys)
  end

  @tag :extended
  test "a start that hangs does not hold a stop", %{db: db} do
    keys = Kinds.keys(1)
    worker = [shutdown: :infinity, restart: :permanent]
    options = [worker: worker, default: [start_ms: 600_000], lease: [poll_ms: 100]]
    %{nodes: [old]} = cluster = Kinds.cluster(1, db, keys, options)
    broken = Kinds.add_node(cluster, [old], init_ms: :infinity)
    :ok = Test.kill(old)
    {:ok, _} = :holt_ct_postgres.sql(db, "DELETE FROM holt_store")
    Lab.await(fn -> length(Lab.alive([broken])) == length(keys) end)

    healthy = Kinds.add_node(cluster, [broken])
    Kinds.empty(broken, keys)
    Kinds.once([healthy], keys)
  end
end

defmodule Holt.BacklogTest do
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 180_000
  setup_all do: Kinds.database()

  @tag :extended
  test "a stop waits while a mailbox shrinks", %{db: db} do
    %{node: node, finished: finished, logs: logs} = stop_behind(db, 8, [])
    assert Enum.sort(finished) == Enum.sort(Kinds.keys(1))
    assert logs == []
    assert Enum.uniq(Map.values(Kinds.call(node, [child: 1, named: 1], :ops))) == [%{last: 1}]
  end

  @tag :extended
  test "a stop does not wait beyond a shutdown that was given", %{db: db} do
    %{finished: finished, logs: logs} = stop_behind(db, 24, shutdown: 5000)
    assert finished == []
    assert length(logs) == length(Kinds.all())
  end

  defp stop_behind(db, seconds, worker) do
    keys = Kinds.keys(1)
    options = [worker: worker, default: [redistribution: :passive]]
    %{nodes: [old]} = cluster = Kinds.cluster(1, db, keys, options)
    new = Kinds.add_node(cluster, [old])
    Lab.record_logs(old, book = Lab.book(old))

    for {key, pid} <- Kinds.once([old], keys) do
      Lab.all(old, {GenServer, :cast}, List.duplicate([pid, {:sleep, 100}], 10 * seconds))
      Test.call(old, GenServer, :cast, [pid, {:add, :last}])
      Test.call(old, :erlang, :send, [pid, {:reply, {book, key}, :finished}])
    end

    Kinds.empty(old, keys)
    Kinds.once([new], keys)
    finished = for {key, :finished} <- Lab.notes(book), do: key
    %{node: new, finished: finished, logs: Lab.logs(book, "still in its mailbox")}
  end
end
