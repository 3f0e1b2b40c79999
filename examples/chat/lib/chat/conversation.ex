# SPDX-License-Identifier: Apache-2.0
defmodule Chat.Conversation do
  @moduledoc """
  Holds the open question and the recent turns, newest first.

  A save writes the whole state, so older turns move to a `Chat.Page`.
  """
  use Holt.Entity

  require Logger

  @page_turns 8
  # The model gets this many earlier turns, so they stay when a page moves.
  @context_turns 2

  @type t :: %{
          question: String.t() | nil,
          recent: [Chat.turn()],
          pages: non_neg_integer(),
          moving?: boolean()
        }

  @impl true
  def init(_id), do: {:ok, %{question: nil, recent: [], pages: 0, moving?: false}}

  @impl true
  def handle_call({:ask, question}, _from, %{question: nil} = chat) do
    context = chat.recent |> Enum.take(@context_turns) |> Enum.reverse()
    task = {:task, :answer, {Chat.Answer, :write, [context, question]}, timeout: :timer.minutes(10)}
    {:reply, :ok, %{chat | question: question}, task}
  end

  def handle_call({:ask, _question}, _from, chat), do: {:reply, {:error, :busy}, chat}

  def handle_call(:cancel, _from, %{question: nil} = chat), do: {:reply, :ok, chat}

  def handle_call(:cancel, _from, chat),
    do: {:reply, :ok, finish(chat, :cancelled), {:task, :answer, :cancel}}

  def handle_call(:read, _from, chat), do: {:reply, chat, chat}

  @impl true
  def handle_info({:holt_task, :answer, {:ok, text}}, chat), do: {:noreply, finish(chat, text)}

  def handle_info({:holt_task, :answer, {:error, reason}}, chat) do
    Logger.error("the model has not answered: #{inspect(reason)}")
    {:noreply, finish(chat, :failed)}
  end

  # The turns stay here until their page has stored them, so a reader never finds a gap.
  @impl true
  def handle_cast(:page_stored, chat) do
    recent = Enum.drop(chat.recent, -@page_turns)
    {:noreply, move_page(%{chat | recent: recent, pages: chat.pages + 1, moving?: false})}
  end

  @impl true
  def after_save(chat) do
    id = Holt.Entity.id()
    Holt.Group.publish(Chat.Viewers, id, {:saved, id, chat})
  end

  defp finish(chat, answer) do
    turn = %{question: chat.question, answer: answer}
    move_page(%{chat | question: nil, recent: [turn | chat.recent]})
  end

  defp move_page(%{moving?: false, recent: recent} = chat)
       when length(recent) >= @page_turns + @context_turns do
    Chat.Page.cast({Holt.Entity.id(), chat.pages + 1}, {:store, Enum.take(recent, -@page_turns)})
    %{chat | moving?: true}
  end

  defp move_page(chat), do: chat
end
