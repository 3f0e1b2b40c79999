# SPDX-License-Identifier: Apache-2.0
defmodule Holt.RelayedStartTest do
  @moduledoc "Starts during a partial netsplit, in which only a daemon reaches both nodes."
  use ExUnit.Case, async: true
  alias Holt.Test

  test "a start for a name behind the daemon does not wait for its release" do
    children = [Holt.DynamicSupervisor.child_spec(name: Lab.Dynamic)]
    cluster = Lab.cluster(2, children: children, instances: [Lab.Names], holtd: 1)
    [a, b] = cluster.nodes
    Lab.ready([a, b], [Lab.Dynamic])
    arguments = [Map, :new, [], [name: {:via, Holt.Registry, {Lab.Names, :room}}]]
    {:ok, holder} = Test.call(b, Agent, :start, arguments)
    Test.await_in_sync(Lab.Names, 60_000)

    wait = {:holt_causal, :await_release, 1}
    Test.call(a, Code, :ensure_loaded!, [:holt_causal])
    1 = Test.call(a, :erlang, :trace_pattern, [wait, true, [:call_count]])
    :ok = Test.cut(a, b)

    # The first start comes while the registry may still be probing the node.
    for _ <- 1..2 do
      child = %{id: :room, start: {Agent, :start_link, arguments}}

      assert Test.call(a, Holt.DynamicSupervisor, :start_child, [Lab.Dynamic, child]) ==
               {:error, {:already_started, holder}}
    end

    assert Test.call(a, :erlang, :trace_info, [wait, :call_count]) == {:call_count, 0}
  end
end
