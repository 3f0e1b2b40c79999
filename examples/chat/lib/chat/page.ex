# SPDX-License-Identifier: Apache-2.0
defmodule Chat.Page do
  @moduledoc "A full page of turns, which is written once. Its id is `{conversation, number}`."
  use Holt.Entity, idle_ms: 5_000

  @impl true
  def init(_id), do: {:ok, []}

  @impl true
  def handle_cast({:store, turns}, _empty) do
    {conversation, _number} = Holt.Entity.id()
    Chat.Conversation.cast(conversation, :page_stored)
    {:noreply, turns}
  end

  @impl true
  def handle_call(:read, _from, turns), do: {:reply, turns, turns}
end
