# SPDX-License-Identifier: Apache-2.0
defmodule Chat.Model do
  @moduledoc """
  A client for the server-sent events of `FakeModel`. Replace it with your provider's.

  The caller owns the connection, so cancelling the task also ends the request.
  """

  @silence_ms :timer.minutes(5)

  @doc "Streams the chunks of an answer. Raises if the request fails or the answer is cut off."
  @spec stream(iodata(), String.t()) :: Enumerable.t()
  def stream(prompt, idempotency_key),
    do: Stream.resource(fn -> post(prompt, idempotency_key) end, &next/1, &:gen_tcp.close/1)

  defp post(prompt, idempotency_key) do
    port = Application.fetch_env!(:chat, :model_port)
    options = [:binary, active: false, packet: :line, buffer: 16_384]
    {:ok, socket} = :gen_tcp.connect({127, 0, 0, 1}, port, options, @silence_ms)

    :ok =
      :gen_tcp.send(socket, [
        "POST /answers HTTP/1.0\r\n",
        "Idempotency-Key: #{idempotency_key}\r\n",
        "Content-Length: #{IO.iodata_length(prompt)}\r\n\r\n",
        prompt
      ])

    "HTTP/1.0 200 " <> _ = read_line(socket)
    socket
  end

  defp next(socket) do
    case read_line(socket) do
      "event: done" -> {:halt, socket}
      "data: " <> chunk -> {[chunk], socket}
      _header_or_blank -> {[], socket}
    end
  end

  defp read_line(socket) do
    {:ok, line} = :gen_tcp.recv(socket, 0, @silence_ms)
    String.trim_trailing(line, "\n")
  end
end
