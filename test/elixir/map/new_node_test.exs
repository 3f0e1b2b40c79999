# SPDX-License-Identifier: Apache-2.0
defmodule Holt.NewNodeTest do
  @moduledoc "A node that lacks the cluster's entries does not replace them with its defaults."
  use ExUnit.Case
  alias Holt.Test
  alias Lab.Writers

  @moduletag timeout: 240_000

  defp cluster(options \\ []) do
    children = [DynamicSupervisor.child_spec(name: Lab.Local)]
    Test.start_cluster(2, [children: children] ++ options).nodes
  end

  defp start(node, kind), do: Test.call(node, Writers, :start, [kind])
  defp run(node, kind, steps), do: Test.call(node, Writers, :run, [kind, steps])

  test "a read that would miss waits for a connected peer's entries" do
    [old, new] = cluster()

    for {kind, reads, expected} <- [
          {:map, [{:get, :limit}, {:get, :unknown}, :count], [500, nil, 1]},
          {:meta, [{:get, :limit}, {:get, :unknown}], [500, nil]}
        ] do
      start(old, kind)
      run(old, kind, [{:put, :limit, 500}])
      assert Test.call(new, Writers, :boot_beside, [old, kind, reads]) == expected
    end
  end

  @tag :extended
  test "a read waits for no node that lacks the map, and for a silent one only while it is new" do
    [old, new] = cluster()
    start(old, :map)
    assert run(old, :map, [{:get, :limit}]) == [nil]
    assert {_, [^new]} = Test.call(old, :holt_node_facts, :get, [{:holt_first_copy, Lab.Saved}])

    run(old, :map, [{:put, :limit, 500}])
    :ok = Test.call(old, :sys, :suspend, [:holt_replica.process_name(Lab.Saved)])
    start(new, :map)
    assert run(new, :map, [{:get, :limit}]) == [nil]

    few = Test.call(new, Writers, :miss, [1..2_000])
    assert Test.call(new, Writers, :miss, [1..20_000]) == few
  end

  test "only a put after a miss loses on a node that has met no peer, and its key is logged" do
    [old, new] = nodes = cluster(connect: false)
    book = Lab.book(new)
    Lab.record_logs(new, book)
    keys = [:limit, :counter, :first, :equal, :blind, :late_miss, :late_blind, :own]

    for kind <- [:map, :meta] do
      start(old, kind)
      run(old, kind, for(key <- keys -- [:first, :own], do: {:put, key, :old}))
      start(new, kind)
      default = &[{:get, &1}, {:put, &1, &2}]
      run(new, kind, Enum.flat_map([:limit, :counter, :first, :own], &default.(&1, :new)))
      run(new, kind, default.(:equal, :old) ++ [{:put, :blind, :new}])
      assert run(new, kind, default.(:counter, :newer)) == [:new, :ok]

      many = for key <- 1..20, do: {:get, key}
      run(new, kind, many ++ default.(:late_miss, :new) ++ [{:put, :late_blind, :new}])

      # Of two nodes that have met no peer, the one that has run the map for longer wins.
      run(old, kind, default.(:first, :old))
    end

    :ok = Test.heal()
    expected = [:old, :old, :old, :old, :new, :old, :new, :new]

    for kind <- [:map, :meta], node <- nodes do
      Lab.await(fn -> run(node, kind, for(key <- keys, do: {:get, key})) == expected end)
    end

    logged = fn ->
      for {:log, _, text} <- Lab.notes(book),
          [_, list] <- [String.split(text, "before it met a peer: ")],
          key <- String.split(list, ", "),
          do: String.trim_leading(key, ":")
    end

    lost = ~w(counter counter first first late_miss late_miss limit limit)
    Lab.await(fn -> Enum.sort(logged.()) == lost || logged.() end)

    # Once they have met, a put after a miss wins by its time.
    :ok = Test.partition([old], [new])
    run(old, :map, [{:put, :split, :old}])
    Process.sleep(2)
    assert run(new, :map, [{:get, :split}, {:put, :split, :new}]) == [nil, :ok]
    :ok = Test.heal()
    Lab.await(fn -> run(old, :map, [{:get, :split}]) == [:new] end)
  end
end
