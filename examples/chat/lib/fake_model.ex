# SPDX-License-Identifier: Apache-2.0
defmodule FakeModel do
  @moduledoc "An HTTP server on the loopback that streams a prompt's last line back, word by word."
  use GenServer

  @spec start_link(word_ms: non_neg_integer()) :: GenServer.on_start()
  def start_link(word_ms: ms), do: GenServer.start_link(__MODULE__, ms, name: __MODULE__)

  @spec port() :: :inet.port_number()
  def port, do: call(:port)

  @doc "Makes new answers stall after their first words, until `release/0`."
  @spec hold() :: :ok
  def hold, do: call(:hold)

  @spec release() :: :ok
  def release, do: call(:release)

  @doc "Returns the number of requests whose connection is open."
  @spec open() :: non_neg_integer()
  def open, do: call(:open)

  @doc "Returns the idempotency key of each request for a question."
  @spec requests(String.t()) :: [String.t()]
  def requests(question), do: call({:requests, question})

  defp call(request), do: GenServer.call(__MODULE__, request, :infinity)

  @impl true
  def init(word_ms) do
    options = [:binary, ip: {127, 0, 0, 1}, active: false, packet: :http_bin, backlog: 4096]
    {:ok, listener} = :gen_tcp.listen(0, options)
    {:ok, port} = :inet.port(listener)
    spawn(fn -> accept(listener, word_ms) end)
    {:ok, %{port: port, held?: false, open: MapSet.new(), requests: %{}}}
  end

  @impl true
  def handle_call(:port, _from, state), do: {:reply, state.port, state}
  def handle_call(:open, _from, state), do: {:reply, MapSet.size(state.open), state}
  def handle_call(:hold, _from, state), do: {:reply, :ok, %{state | held?: true}}

  def handle_call(:release, _from, state) do
    for pid <- state.open, do: send(pid, :release)
    {:reply, :ok, %{state | held?: false}}
  end

  def handle_call({:requests, question}, _from, state),
    do: {:reply, Map.get(state.requests, question, []), state}

  def handle_call({:begin, question, key}, {pid, _tag}, state) do
    Process.monitor(pid)
    if not state.held?, do: send(pid, :release)
    requests = Map.update(state.requests, question, [key], &[key | &1])
    {:reply, :ok, %{state | open: MapSet.put(state.open, pid), requests: requests}}
  end

  @impl true
  def handle_info({:DOWN, _ref, :process, pid, _reason}, state),
    do: {:noreply, %{state | open: MapSet.delete(state.open, pid)}}

  # Each process serves one connection, and ends quietly if its client has left.
  defp accept(listener, word_ms) do
    with {:ok, socket} <- :gen_tcp.accept(listener),
         _next = spawn(fn -> accept(listener, word_ms) end),
         {:ok, headers} <- read_headers(socket, %{}),
         :ok <- :inet.setopts(socket, packet: :raw, nodelay: true),
         {:ok, prompt} <- read_body(socket, String.to_integer(headers["Content-Length"])),
         :ok <- :inet.setopts(socket, active: true) do
      question = prompt |> String.split("\n") |> List.last()
      :ok = call({:begin, question, headers["Idempotency-Key"]})
      answer(socket, question, word_ms)
    end
  end

  defp read_headers(socket, headers) do
    case :gen_tcp.recv(socket, 0) do
      {:ok, {:http_request, :POST, _path, _version}} -> read_headers(socket, headers)
      {:ok, {:http_header, _, _, name, value}} -> read_headers(socket, put_in(headers[name], value))
      {:ok, :http_eoh} -> {:ok, headers}
      {:error, reason} -> {:error, reason}
    end
  end

  defp read_body(_socket, 0), do: {:ok, ""}
  defp read_body(socket, bytes), do: :gen_tcp.recv(socket, bytes)

  defp answer(socket, question, word_ms) do
    :gen_tcp.send(socket, "HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
    :gen_tcp.send(socket, "data: You said:\n\n")

    receive do
      :release -> send_words(socket, String.split(question), word_ms)
      {:tcp_closed, ^socket} -> :ok
    end
  end

  defp send_words(socket, [], _word_ms), do: :gen_tcp.send(socket, "event: done\ndata:\n\n")

  defp send_words(socket, [word | words], word_ms) do
    Process.sleep(word_ms)
    with :ok <- :gen_tcp.send(socket, "data:  #{word}\n\n"), do: send_words(socket, words, word_ms)
  end
end
