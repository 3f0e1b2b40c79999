# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Keeping do
  @moduledoc """
  A server with a secret that is in its state and not in its arguments. Its argument says how it
  fails on holt's messages.
  """
  use GenServer, restart: :temporary

  def secret, do: "made-up-session-token"
  def start_link(fault), do: GenServer.start_link(__MODULE__, fault)
  def start_local(fault), do: DynamicSupervisor.start_child(Lab.Local, {__MODULE__, fault})
  def spec(fault), do: %{id: fault, start: {__MODULE__, fault, []}}

  # holt learns per start function whether processes know its messages.
  for fault <- ~w(no_clause bad_match bad_key bad_return bad_reply stops no_die no_end healthy)a do
    def unquote(fault)(), do: start_link(unquote(fault))
  end

  @doc "A start function that calls a server which has no clause for the request."
  def start_by_call do
    {:ok, pid} = GenServer.start(__MODULE__, :called)
    GenServer.call(pid, :unknown)
  end

  @doc "Starts a process that is no server, and crashes."
  def start_plain,
    do: {:ok, :proc_lib.spawn_link(fn -> %{missing: _} = Map.new(token: secret()) end)}

  @doc "As a handler of the logger, sends each event to a book as it is."
  def log(event, %{config: book}), do: send(book, {:event, event.meta[:domain], event.msg})

  @impl true
  def init(fault), do: {:ok, {fault, %{token: secret()}}}

  @impl true
  def handle_call({:holt, :begin_handoff}, _from, {fault, data} = state) when fault != :no_clause do
    case fault do
      :bad_match -> %{missing: _} = data
      :bad_key -> Map.fetch!(data, :missing)
      :bad_return -> {:answer, data}
      :bad_reply -> {:reply, data, state}
      :stops -> {:stop, {:unexpected, data}, state}
      _later -> {:reply, {:resume, data}, state}
    end
  end

  @impl true
  def handle_cast({:holt, :end_handoff, data}, {fault, _}) when fault != :no_end,
    do: {:noreply, {fault, data}}

  @impl true
  def handle_info({:holt, :die}, {fault, _} = state) when fault != :no_die,
    do: {:stop, :shutdown, state}
end

defmodule Lab.Keeping.Machine do
  @moduledoc "A state machine with that secret, and no clause for holt's messages."
  @behaviour :gen_statem

  def start_link, do: :gen_statem.start_link(__MODULE__, [], [])

  @impl true
  def callback_mode, do: :handle_event_function

  @impl true
  def init([]), do: {:ok, :open, %{token: Lab.Keeping.secret()}}

  @impl true
  def handle_event(:cast, :ping, :open, _data), do: :keep_state_and_data
end
