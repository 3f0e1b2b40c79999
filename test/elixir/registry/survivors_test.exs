# SPDX-License-Identifier: Apache-2.0
defmodule Holt.SurvivorsTest do
  @moduledoc "The process that is left after a conflict or a pause is the right one."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 120_000

  test "the survivor has the name if the conflict function fails while the loser is stopping" do
    options = [name: Lab.Names, conflict: {Lab.Resolver, :resolve}, conflict_exit: :none]
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: [Holt.Registry.child_spec(options)])
    Lab.ready(nodes, [Lab.Names])
    :ok = Test.partition([a], [b])

    # A conflict function may take 5 s.
    stops = [[Lab.Names, :slow, 5500], [Lab.Names, :plain, 5500], [Lab.Names, :impatient, 1000]]

    pids =
      Enum.zip(Lab.all(a, {Lab.Resolver, :start}, stops), Lab.all(b, {Lab.Resolver, :start}, stops))

    :ok = Test.heal()

    for {[_, key, _], {left, right}} <- Enum.zip(stops, pids) do
      alive = fn -> Enum.filter([left, right], &Test.call(node(&1), Process, :alive?, [&1])) end
      Lab.await(fn -> length(alive.()) == 1 end)

      holders = fn ->
        Enum.map(nodes, &Test.call(&1, GenServer, :whereis, [Lab.Deploy.via(key)]))
      end

      Lab.await(fn -> Enum.uniq(holders.()) == alive.() || {key, holders.()} end, 10_000)
    end
  end

  test "the copies that served carry on when the other of two nodes wakes" do
    singleton = %{id: :single, start: {Lab.Worker, :start_link, [[key: :single]]}}
    children = [Holt.Singleton.child_spec(singleton), Holt.Supervisor.child_spec(name: Lab.Unique)]
    env = [holt: [default: true, silence_ms: 2000]]
    %{nodes: [a, _] = nodes} = Lab.cluster(2, children: children, env: env)
    instances = [:"single.singleton", Lab.Unique]
    Lab.ready(nodes, instances)
    Lab.all(a, {Lab.Deploy, :start}, for(key <- 1..20, do: [{:child, key}]))
    Lab.await(fn -> length(Lab.alive(nodes)) == 21 end)
    for instance <- instances, do: :ok = Test.await_in_sync(instance, 30_000)
    {:ok, first} = Test.call(a, Holt.Singleton, :await, [:single])
    [other] = nodes -- [node(first)]

    :ok = Test.freeze(node(first))
    Lab.await(fn -> length(Lab.alive([other])) == 21 end)
    served = Enum.sort(Lab.alive([other]))
    :ok = Test.thaw(node(first))

    Lab.await(fn -> length(Lab.alive(nodes)) == 21 end)
    assert Enum.sort(Lab.alive(nodes)) == served
  end
end
