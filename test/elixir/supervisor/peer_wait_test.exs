# SPDX-License-Identifier: Apache-2.0
defmodule Holt.PeerWaitTest do
  @moduledoc "A node waits for peers once, and not once for each supervisor."
  use ExUnit.Case, async: true
  alias Holt.Test

  @ms 1000
  @child %{id: 1, start: {Agent, :start_link, [Map, :new, []]}}

  test "a node waits again only for more time, or beside a node that is no member" do
    %{nodes: [a]} = cluster = Test.start_cluster(1)
    assert waited(a, First, @ms) >= @ms
    assert_no_wait(a, Second)
    assert waited(a, Longer, @ms + 200) >= @ms + 200

    b = Test.add_node(cluster)
    Lab.await(fn -> b in Test.call(a, Node, :list, []) end)
    assert waited(a, Connected, @ms) >= @ms
    assert waited(a, OnlyHere, @ms) >= @ms

    # The new member has to know the child before it may start one.
    start(b, Shared, 1)
    {:ok, pid} = Test.call(b, Holt.Supervisor, :start_child, [Shared, @child])
    start(a, Shared, @ms)
    started = Test.call(a, Holt.Supervisor, :start_child, [Shared, @child])
    assert started == {:error, {:already_started, pid}}
  end

  defp start(node, name, ms) do
    spec = Holt.Supervisor.child_spec(name: name, settle_ms: ms)
    {:ok, _} = Test.call(node, :supervisor, :start_child, [:kernel_safe_sup, spec])
  end

  defp waited(node, name, ms) do
    began = System.monotonic_time(:millisecond)
    start(node, name, ms)
    {:ok, _} = Test.call(node, Holt.Supervisor, :start_child, [name, @child])
    System.monotonic_time(:millisecond) - began
  end

  # The replica answers at once, or else not before the caller has given up.
  defp assert_no_wait(node, name) do
    start(node, name, @ms)
    request = {:await, {:ready, %{settle: :unless_complete}}, 0}
    replica = Test.call(node, :holt_replica, :process_name, [name])
    assert Test.call(node, GenServer, :call, [replica, request, 20_000]) == :ok
  end
end
