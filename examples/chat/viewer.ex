# SPDX-License-Identifier: Apache-2.0
defmodule Viewer do
  @moduledoc "Stands in for a LiveView: it watches a conversation for try_chat.exs."

  @wait_ms 60_000

  @spec start(Chat.id()) :: pid()
  def start(id), do: :proc_lib.start(__MODULE__, :init, [id])

  @doc "Waits for the next draft, or for the stored answer to this question."
  @spec next(pid(), String.t()) :: {:draft | :answer, term()} | :timeout
  def next(viewer, question) do
    send(viewer, {:next, question, self()})

    receive do
      {^viewer, event} -> event
    after
      @wait_ms -> :timeout
    end
  end

  @doc false
  @spec init(Chat.id()) :: no_return()
  def init(id) do
    Chat.watch(id)
    :proc_lib.init_ack(self())
    loop()
  end

  defp loop do
    receive do: ({:next, question, caller} -> send(caller, {self(), await(question)}))
    loop()
  end

  defp await(question) do
    receive do
      {:draft, _id, text} -> {:draft, text}
      {:saved, _id, %{recent: [%{question: ^question} = turn | _]}} -> {:answer, turn.answer}
      {:saved, _id, _earlier} -> await(question)
    end
  end
end
