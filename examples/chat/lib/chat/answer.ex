# SPDX-License-Identifier: Apache-2.0
defmodule Chat.Answer do
  @moduledoc "The task of a `Chat.Conversation`. It runs again if it raises or loses its node."

  @doc "Returns the model's answer. Drafts go straight to the viewers, and are not stored."
  @spec write([Chat.turn()], String.t()) :: String.t()
  def write(context, question) do
    id = Holt.Entity.id()
    earlier = for turn <- context, is_binary(turn.answer), do: "#{turn.question}\n#{turn.answer}\n"

    [earlier, question]
    |> Chat.Model.stream(Holt.Entity.request_id())
    |> Enum.reduce("", fn chunk, text ->
      draft = text <> chunk
      Holt.Group.publish(Chat.Viewers, id, {:draft, id, draft})
      draft
    end)
  end
end
