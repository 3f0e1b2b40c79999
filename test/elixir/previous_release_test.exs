# SPDX-License-Identifier: Apache-2.0
defmodule Holt.PreviousReleaseTest do
  @moduledoc "Rolling deploys from release 0.2.0, which tools/build-released builds, and back."
  use ExUnit.Case
  alias Holt.Test

  @ebin Path.join(System.get_env("HOLT_PREVIOUS", "none"), "holt/ebin")
  @sup %{name: Lab.Unique, handoff: true}

  @tag timeout: 300_000
  @tag skip: not File.dir?(@ebin) && "git lacks release 0.2.0; run git fetch --unshallow"
  test "every child keeps its state and groups, forward and back" do
    old = [~c"-pa", to_charlist(@ebin)]
    cluster = Lab.cluster(3, children: [:holt_supervisor.child_spec(@sup)], args: old)
    [front | _] = nodes = Lab.ready(cluster.nodes, [Lab.Unique])
    keys = Enum.to_list(1..200)
    start = &{Lab.Worker, :start_link, [[key: &1]]}
    Lab.all(front, {:holt, :register}, for(k <- keys, do: [k, start.(k), []]))
    specs = for k <- keys, do: [Lab.Unique, %{id: k, start: start.({:child, k})}]

    children =
      for {:ok, pid} <- Lab.all(front, {:holt_supervisor, :start_child}, specs),
          do: [pid, {:add, 0}]

    Lab.all(front, {GenServer, :call}, children)
    feed = Test.call(front, :holt, :whereis_name, [1])
    Lab.all(front, {:holt, :join}, for(group <- 1..50, do: [group, feed]))

    Enum.reduce(Enum.with_index([[], [], [], old, old, old], 1), nodes, fn {args, step}, nodes ->
      [oldest, caller | rest] = nodes
      client = Lab.client(caller, keys, {Lab, :call_default, []})
      new = Test.add_node(cluster, args: args)
      assert Test.call(new, Code, :ensure_loaded?, [:holt_keeper_move]) == (args == old)
      Lab.ready(nodes ++ [new], [:holt_default, Lab.Unique])
      :ok = Test.shutdown(oldest)
      left = [caller | rest] ++ [new]
      results = Lab.results(client)

      states =
        Map.new(Enum.zip(keys, Lab.all(new, {:holt, :call}, for(k <- keys, do: [k, :ops, 60_000]))))

      assert for(
               {key, op, result} <- results,
               {result, states[key][op]} != {:ok, 1},
               do: {step, key, result}
             ) == []

      Lab.await(fn -> length(Lab.alive(left)) == 400 end)
      pids = for {{:child, _}, pid} <- Lab.alive(left), do: [pid, :ops]
      Lab.await(fn -> Enum.uniq(Lab.all(new, {GenServer, :call}, pids)) == [%{0 => 1}] end)

      Lab.await(fn ->
        length(Enum.concat(Lab.all(new, {:holt, :members}, Enum.map(1..50, &[&1])))) == 50
      end)

      left
    end)
  end
end
