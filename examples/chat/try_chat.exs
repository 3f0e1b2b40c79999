# SPDX-License-Identifier: Apache-2.0
#
# Takes one conversation through a cancellation, a deploy and a kill. The model runs in this VM,
# and the application on other nodes, which share chat.db in the current directory.
defmodule TryChat do
  alias Holt.Test

  @id "ann"
  @wait_ms 60_000

  def run do
    {:ok, _} = FakeModel.start_link(word_ms: 20)
    children = Chat.children(store: {Holt.Store.SQLite, path: Path.expand("chat.db")})
    env = [chat: [model_port: FakeModel.port()], logger: [level: :error]]
    cluster = Test.start_cluster(1, children: children, env: env, applications: [:logger])

    # As a browser would, the viewer outlasts the nodes that run the conversation.
    [first] = cluster.nodes
    web = Test.add_node(cluster, env: [holt: [hosting: false]] ++ env)
    for node <- [first, web], do: await_ready(node)
    viewer = Test.call(web, Viewer, :start, [@id])
    :ok = Test.await_in_sync(Chat.Viewers, @wait_ms)

    begin(viewer, "An answer streams to a viewer on another node.", "hello out there")
    finish(viewer, "hello out there")

    begin(viewer, "A cancellation ends the request.", "never mind")
    :ok = Test.call(web, Chat, :cancel, [@id])
    :cancelled = show_answer(viewer, "never mind")

    begin(viewer, "A deploy replaces the node in mid-answer.", "still there?")
    second = await_ready(Test.add_node(cluster))
    :ok = Test.shutdown(first)
    finish(viewer, "still there?")

    begin(viewer, "The node gets kill -9 in mid-answer, and another starts.", "and now?")
    :ok = Test.kill(second)
    await_ready(Test.add_node(cluster))
    finish(viewer, "and now?")
    [key, key] = FakeModel.requests("and now?")
    IO.puts("  both requests had the idempotency key #{key}")

    fill_pages(viewer)
    Test.stop(cluster)
  end

  defp await_ready(node) do
    :ok = Test.call(node, Chat.Conversation, :await_ready, [[timeout: @wait_ms]])
    node
  end

  defp begin(viewer, title, question) do
    IO.puts("\n#{title}\n  asked:  #{question}")
    :ok = FakeModel.hold()
    :ok = Test.call(node(viewer), Chat, :ask, [@id, question])
    {:draft, text} = next(viewer, question)
    IO.puts("  draft:  #{text}")
  end

  defp finish(viewer, question) do
    :ok = FakeModel.release()
    "You said: " <> ^question = show_answer(viewer, question)
  end

  defp show_answer(viewer, question, show \\ &IO.puts/1) do
    case next(viewer, question) do
      {:draft, text} ->
        show.("  draft:  #{text}")
        show_answer(viewer, question, show)

      {:answer, answer} ->
        show.("  stored: #{answer}")
        answer
    end
  end

  defp next(viewer, question), do: Test.call(node(viewer), Viewer, :next, [viewer, question])

  defp fill_pages(viewer) do
    IO.puts("\nThe history grows, and the conversation's row does not.")
    web = node(viewer)
    questions = Enum.map(5..40, &"##{&1}")

    for question <- questions do
      :ok = Test.call(web, Chat, :ask, [@id, question])
      show_answer(viewer, question, fn _line -> :ok end)
    end

    turns = Test.call(web, Enum, :reverse, [Test.call(web, Chat, :history, [@id])])
    ["hello out there", _, _, _ | ^questions] = Enum.map(turns, & &1.question)
    {:ok, chat} = Test.call(web, Chat.Conversation, :peek, [@id])
    IO.puts("  #{length(turns)} turns: #{length(chat.recent)} recent, and #{chat.pages} pages")
  end
end

TryChat.run()
