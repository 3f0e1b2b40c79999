# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/chat_helper.exs", __DIR__)

defmodule Holt.ChatSoakTest do
  @moduledoc """
  `CHATS` conversations of examples/chat on PostgreSQL each have an answer under way during a join,
  a rolling deploy, a kill and a database outage of `OUTAGE_SECONDS`. A fifth are cancelled.
  """
  use ExUnit.Case

  alias Chat.Conversation
  alias Holt.Test

  @chats String.to_integer(System.get_env("CHATS", "200"))
  @outage_ms 1000 * String.to_integer(System.get_env("OUTAGE_SECONDS", "6"))
  @wait_ms 240_000
  @faults [:join, :deploy, :kill, :outage]

  @moduletag timeout: :infinity

  test "each answer that was not cancelled is stored once" do
    db = Holt.TestDatabase.start()
    start_supervised!({FakeModel, word_ms: 50})
    children = [:holt_ct_postgres.pool(db) | Chat.children(store: Lab.Changes.store())]
    cluster = Lab.cluster(2, children: children, env: [chat: [model_port: FakeModel.port()]])
    nodes = ready(cluster.nodes)

    for round <- 1..9 do
      ask(hd(nodes), Enum.filter(1..@chats, &(round in earlier_rounds(&1))), round)
      await_answers(hd(nodes))
    end

    [node | _] = Enum.reduce(@faults, nodes, &play(&1, &2, Map.put(cluster, :db, db)))
    streams = each(node, {Chat, :history}, 1..@chats)

    for {turns, id} <- Enum.with_index(each(node, {Enum, :reverse}, streams), 1),
        do: assert(turns == Enum.map(earlier_rounds(id) ++ @faults, &turn(id, &1)))

    Lab.await(fn -> Enum.all?(stored(node), &(&1.pages == 1)) end, @wait_ms)
  end

  # A page moves with the tenth turn, so a quarter of the chats move one in each fault.
  defp earlier_rounds(id), do: Enum.to_list(1..(6 + rem(id, 4)))

  defp question(id, round), do: "#{round} of chat #{id}"
  defp cancelled?(id, round), do: rem(id, 5) == Enum.find_index(@faults, &(&1 == round))
  defp cancelled(fault), do: Enum.filter(1..@chats, &cancelled?(&1, fault))

  defp turn(id, round) do
    answer = if cancelled?(id, round), do: :cancelled, else: "You said: #{question(id, round)}"
    %{question: question(id, round), answer: answer}
  end

  defp play(fault, [node | _] = nodes, cluster) do
    began = System.monotonic_time(:second)
    :ok = FakeModel.hold()
    ask(node, 1..@chats, fault)
    await_open(@chats)
    assert Enum.uniq(each(node, {Chat, :cancel}, cancelled(fault))) == [:ok]
    await_running(fault)

    nodes = inject(fault, nodes, cluster)
    :ok = FakeModel.release()
    await_answers(hd(nodes))

    requests =
      for id <- 1..@chats do
        keys = FakeModel.requests(question(id, fault))
        assert [_same] = Enum.uniq(keys)
        if fault == :join or cancelled?(id, fault), do: assert([_once] = keys)
        length(keys)
      end

    seconds = System.monotonic_time(:second) - began
    IO.puts("chats: #{fault}: #{Enum.sum(requests)} requests for #{@chats} chats, #{seconds} s")
    nodes
  end

  # The chats without a task show when the rebalancing has run.
  defp inject(:join, [node | _] = nodes, cluster) do
    nodes = ready(nodes ++ [Test.add_node(cluster)])
    Lab.await(fn -> nil in each(node, {Conversation, :whereis}, cancelled(:join)) end, @wait_ms)
    nodes
  end

  # The answers outlast two stops, and end during the third.
  defp inject(:deploy, nodes, cluster) do
    for old <- nodes, reduce: nodes do
      [^old | others] ->
        new = Test.add_node(cluster)
        ready([old, new | others])
        clients = for ids <- Enum.chunk_every(1..40, 5), do: Lab.client(new, ids, visit())
        if old == List.last(nodes), do: FakeModel.release()
        :ok = Test.shutdown(old)
        results = Enum.flat_map(clients, &Lab.results/1)
        assert Enum.reject(results, &match?({_id, _op, :ok}, &1)) == []
        if old != List.last(nodes), do: await_running(:deploy)
        others ++ [new]
    end
  end

  defp inject(:kill, [killed | others], _cluster) do
    :ok = Test.kill(killed)
    others
  end

  defp inject(:outage, nodes, %{db: db}) do
    :ok = :holt_ct_postgres.crash(db)
    :ok = FakeModel.release()
    Process.sleep(@outage_ms)
    :ok = :holt_ct_postgres.recover(db)
    Lab.await(fn -> Enum.all?(peek(hd(nodes)), &match?({:ok, _}, &1)) end, @wait_ms)
    nodes
  end

  defp visit, do: {Lab.Tasks, :visit, [Conversation]}
  defp ready(nodes), do: Lab.ready(nodes, [Conversation, Chat.Page])
  defp each(node, function, items), do: Lab.all(node, function, Enum.map(items, &[&1]))

  defp ask(node, ids, round) do
    replies = Lab.all(node, {Chat, :ask}, for(id <- ids, do: [id, question(id, round)]))
    assert Enum.uniq(replies) == [:ok]
  end

  defp await_running(fault), do: await_open(@chats - length(cancelled(fault)))

  defp await_open(count),
    do: Lab.await(fn -> FakeModel.open() == count || {FakeModel.open(), :of, count} end, @wait_ms)

  # It activates no entity, so an interrupted task has to start by itself.
  defp await_answers(node) do
    Lab.await(fn -> with [] <- Enum.filter(stored(node), & &1.question), do: true end, @wait_ms)
  end

  defp stored(node) do
    options = [states: true, limit: 2 * @chats]
    {chats, nil} = Test.call(node, Conversation, :list, [options])
    for {id, chat} <- chats, is_integer(id), do: chat
  end

  defp peek(node), do: each(node, {Conversation, :peek}, 1..100)
end
