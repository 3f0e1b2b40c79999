# SPDX-License-Identifier: Apache-2.0
defmodule Rollout do
  @moduledoc """
  Deploys `Lab.Chat` under load, and asserts that no request fails, no child stops as a duplicate,
  and no state is lost.

  As behind a load balancer, a node has clients from when it is ready until just before it stops.
  Its successor has them by then, so the requests never pause.
  """
  import ExUnit.Assertions
  alias Holt.Test
  alias Lab.Chat

  @rooms for kind <- [:child, :via], number <- 1..10, do: {kind, number}
  @entities for number <- 1..10, do: {:entity, number}
  @clients [@rooms, @entities, [singleton: 1], [new: :child, new: :via]]

  @doc """
  Starts `size` nodes with the first VM arguments, and deploys each of the others in turn. `booted`
  gets each new node and its arguments.
  """
  def run(size, [first | deploys], booted \\ fn _node, _args -> :ok end) do
    journal = new_journal()
    cluster = Test.start_cluster(size, children: Chat.tree(journal), args: first)
    for node <- cluster.nodes, do: booted.(node, first)
    for node <- cluster.nodes, do: await_ready(node, size)
    for room <- @rooms, do: {:ok, _} = Test.call(hd(cluster.nodes), Chat, :open, [room])

    {serving, ledger} =
      for args <- deploys, _ <- 1..size, reduce: {Enum.map(cluster.nodes, &serve/1), %{}} do
        {[{old, _clients} = oldest | others], ledger} ->
          new = Test.add_node(cluster, args: args)
          booted.(new, args)
          await_ready(new, size + 1)
          serving = others ++ [serve(new)]
          ledger = retire(oldest, ledger)
          :ok = Test.shutdown(old)
          audit(new, ledger, journal)
          {serving, ledger}
      end

    nodes = Keyword.keys(serving)
    ledger = Enum.reduce(serving, ledger, &retire/2)
    audit(hd(nodes), ledger, journal)
    rooms = for {{kind, _} = target, _} <- ledger, kind != :entity, do: target
    assert Enum.sort(for {room, _pid} <- Lab.alive(nodes), do: room) == Enum.sort(rooms)
  end

  defp new_journal do
    name = "holt_rollout_#{System.pid()}_#{System.unique_integer([:positive])}"
    path = Path.join(System.tmp_dir!(), name)
    File.write!(path, "")
    ExUnit.Callbacks.on_exit(fn -> File.rm(path) end)
    path
  end

  defp await_ready(node, members),
    do: Lab.await(fn -> Test.call(node, :holt_cluster, :is_ready, [[members: members]]) end)

  # Starts a node's clients, and waits until each kind of target has had some of their requests.
  defp serve(node) do
    clients = for targets <- @clients, do: Lab.client(node, targets, {Chat, :add, []})

    for target <- [via: 10, entity: 10, singleton: 1],
        do: Lab.await(fn -> Map.get(Test.call(node, Chat, :counts, [target]), node, 0) >= 5 end)

    {node, clients}
  end

  # Stops a node's clients, and adds their requests to the ledger: `%{target => %{node => count}}`.
  defp retire({node, clients}, ledger) do
    results = Enum.flat_map(clients, &Lab.results/1)
    assert Enum.reject(results, &match?({_, _, {:ok, _}}, &1)) == []
    counts = Enum.frequencies(for {_, _, {:ok, target}} <- results, do: target)

    for {target, count} <- counts,
        into: ledger,
        do: {target, Map.put(ledger[target] || %{}, node, count)}
  end

  defp audit(node, ledger, journal) do
    entries = Enum.sort(ledger)
    states = Lab.all(node, {Chat, :counts}, for({target, _} <- entries, do: [target]))
    assert File.read!(journal) == ""

    for {{target, expected}, state} <- Enum.zip(entries, states) do
      assert {^target, %{}} = {target, state}
      assert {target, Map.take(state, Map.keys(expected))} == {target, expected}
    end
  end
end
