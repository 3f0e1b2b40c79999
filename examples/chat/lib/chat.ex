# SPDX-License-Identifier: Apache-2.0
defmodule Chat do
  @moduledoc "Conversations with a language model. Every function works on any node."

  alias Chat.{Conversation, Page}

  # With the model's limit on an answer, this keeps a page well below `state_bytes_max`.
  @question_bytes_max 8_000

  @type id :: Holt.Entity.id()
  @type turn :: %{question: String.t(), answer: String.t() | :cancelled | :failed}

  @doc "Returns the children for your supervision tree. The options are those of `Holt.Entity`."
  @spec children(keyword()) :: [{module(), keyword()}]
  def children(options),
    do: [{Holt.Group, name: Chat.Viewers}, {Page, options}, {Conversation, options}]

  @doc "Stores a question. From then on, it is answered even if this node is lost."
  @spec ask(id(), String.t()) :: :ok | {:error, :busy | :too_long}
  def ask(_id, question) when byte_size(question) > @question_bytes_max, do: {:error, :too_long}

  def ask(id, question) when is_binary(question),
    do: Conversation.call(id, {:ask, question}, retry: true, timeout: 15_000)

  @doc "Stops the answer that is being written, if there is one."
  @spec cancel(id()) :: :ok
  def cancel(id), do: Conversation.call(id, :cancel, retry: true, timeout: 15_000)

  @doc """
  Returns the conversation, and sends the caller these messages until it exits:

    * `{:saved, id, conversation}` after a change.
    * `{:draft, id, text}` with the answer so far. It replaces the last draft, and begins anew if
      the answer restarts. Ignore it while the conversation has no `question`.
  """
  @spec watch(id()) :: Conversation.t()
  def watch(id) do
    :ok = Holt.Group.join(Chat.Viewers, id, self())
    Conversation.call(id, :read)
  end

  @doc "Returns the finished turns, newest first. It reads only the pages that you take."
  @spec history(id()) :: Enumerable.t()
  def history(id) do
    %{recent: recent, pages: pages} = Conversation.call(id, :read)
    Stream.concat(recent, Stream.flat_map(pages..1//-1, &Page.call({id, &1}, :read)))
  end
end
