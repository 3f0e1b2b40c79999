# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/chat_helper.exs", __DIR__)

defmodule Holt.ChatTest do
  @moduledoc "examples/chat on one node."
  use ExUnit.Case

  alias Chat.{Conversation, Page}

  setup do
    start_supervised!({FakeModel, word_ms: 0})
    Application.put_env(:chat, :model_port, FakeModel.port())
    for child <- Chat.children(settle_ms: 1), do: start_supervised!(child)
    assert %{question: nil, recent: []} = Chat.watch(1)
    :ok
  end

  test "an answer streams, and is stored" do
    converse("one two")
    for text <- ["You said:", "You said: one"], do: assert_received({:draft, 1, ^text})
    assert Enum.to_list(Chat.history(1)) == [%{question: "one two", answer: "You said: one two"}]
    assert Chat.ask(1, String.duplicate("a", 8001)) == {:error, :too_long}
  end

  test "a cancellation closes the request" do
    :ok = FakeModel.hold()
    :ok = Chat.ask(1, "first")
    assert_receive {:draft, 1, _}
    assert Chat.ask(1, "second") == {:error, :busy}

    for _twice <- 1..2, do: :ok = Chat.cancel(1)
    Lab.await(fn -> FakeModel.open() == 0 end)
    :ok = FakeModel.release()
    converse("third")
    assert Enum.map(Chat.history(1), & &1.answer) == ["You said: third", :cancelled]
  end

  @tag :extended
  test "a question fails if no attempt can ask the model" do
    Application.delete_env(:chat, :model_port)
    :ok = Chat.ask(1, "anyone?")
    assert_receive {:saved, 1, %{question: nil, recent: [%{answer: :failed}]}}, 55_000
  end

  test "the history has no gap while a page is slow, and the pages then catch up" do
    [] = Page.call({1, 1}, :read)
    page = Page.whereis({1, 1})
    :ok = :sys.suspend(page)
    questions = for number <- 1..28, do: String.pad_leading("#{number}", 8000, "a")
    Enum.each(questions, &converse/1)
    assert Enum.map(Chat.history(1), & &1.question) == Enum.reverse(questions)

    :ok = :sys.resume(page)
    Lab.await(fn -> match?({:ok, %{pages: 3, recent: [_, _, _, _]}}, Conversation.peek(1)) end)
    assert Enum.map(Chat.history(1), & &1.question) == Enum.reverse(questions)
  end

  defp converse(question) do
    :ok = Chat.ask(1, question)
    assert_receive {:saved, 1, %{recent: [%{question: ^question} | _]}}
  end
end
