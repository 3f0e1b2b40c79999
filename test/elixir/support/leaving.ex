# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Leaving do
  @moduledoc """
  A server that hands over a list, in both formats. It notes each request in a book.

  Options: `book`, `name`, `names` to register in `init`, and `on_handoff`: `:crash`, `:drop`, or
  `{:hold, reply}`, which answers after the message `:go`, or `:defer`, which answers in a later
  call. With `on_die: :carry_on` it waits for the exit signal. With `slow` it traps no exits, and
  takes a moment for the module's format.
  """
  use GenServer

  def start_link(options),
    do: GenServer.start_link(__MODULE__, options, Keyword.take(options, [:name]))

  def spec(id, options), do: %{id: id, start: {__MODULE__, :start_link, [options]}}

  @doc "As a handler of the logger, sends OTP's reports to a book."
  def log(%{msg: {:report, %{label: label} = report}}, %{config: book}),
    do: send(book, {:report, label, report})

  def log(_event, _handler), do: :ok

  @doc "Starts a holt supervisor below the application's local one."
  def start_supervisor(options) do
    spec = Supervisor.child_spec({Holt.Supervisor, options}, restart: :temporary)
    {:ok, pid} = DynamicSupervisor.start_child(Lab.Local, spec)
    pid
  end

  @doc "Returns what a call by pid gets, once the request is in the mailbox and `:go` behind it."
  def call_and_go(pid, request) do
    GenServer.cast(pid, {:add, :cast})
    id = :gen_server.send_request(pid, request)
    send(pid, :go)
    with {:error, {_reason, _pid}} <- :gen_server.receive_response(id, :infinity), do: :exit
  end

  @doc "Kills a child, casts to these addresses in turn, and calls it while its `init` still waits."
  def cast_and_call(pid, addresses, {m, f, a}) do
    monitor = Process.monitor(pid)
    Application.put_env(:lab, :init, :held)
    Process.exit(pid, :kill)
    receive do: ({:DOWN, ^monitor, _, _, _} -> :ok)
    for {n, address} <- Enum.zip(1..300, Stream.cycle(addresses)), do: Holt.cast(address, {:add, n})
    Application.delete_env(:lab, :init)
    apply(m, f, a ++ [:list, 60_000])
  end

  @impl true
  def init(options) do
    Process.flag(:trap_exit, options[:slow] == nil)
    for key <- options[:names] || [], do: {:ok, _} = Holt.Registry.register(Lab.Names, key, nil)
    Lab.await(fn -> Application.get_env(:lab, :init) != :held end)
    if Application.get_env(:lab, :init) == :failing, do: Keyword.fetch!(options, :missing)
    {:ok, Map.merge(%{list: [], on_handoff: nil, on_die: :stop}, Map.new(options))}
  end

  @impl true
  def handle_call({:add, item}, _from, state), do: {:reply, :ok, add(state, item)}
  def handle_call(:list, _from, state), do: {:reply, Enum.reverse(state.list), state}

  def handle_call(:answer, _from, state),
    do: {:reply, GenServer.reply(state.asker, hold(state, :resume)), state}

  def handle_call({:holt, :begin_handoff}, from, %{on_handoff: how} = state) when how != :crash do
    case how do
      nil -> {:reply, {:resume, state.list}, state}
      {:hold, reply} -> {:reply, hold(state, reply), state}
      :defer -> send(state.book, :deferred) && {:noreply, Map.put(state, :asker, from)}
    end
  end

  @impl true
  def handle_cast({:add, item}, state), do: {:noreply, add(state, item)}
  def handle_cast(:crash, _state), do: raise("the provider is down")
  def handle_cast({:holt, :end_handoff, list}, state), do: {:noreply, %{state | list: list}}

  @impl true
  def handle_info({:holt, :die}, %{on_die: :stop} = state), do: {:stop, :shutdown, state}
  def handle_info({:holt, :die}, state), do: send(state.book, :carries_on) && {:noreply, state}
  def handle_info({Lab, :begin_handoff, _, _}, %{on_handoff: :drop} = state), do: {:noreply, state}

  def handle_info({Lab, :begin_handoff, from, ref}, state) do
    if state.on_handoff, do: hold(state, :resume)
    if state[:slow], do: Process.sleep(50)
    send(from, {ref, :handoff_state, state.list})
    {:noreply, state}
  end

  def handle_info({Lab, :end_handoff, list}, state), do: {:noreply, %{state | list: list}}
  def handle_info(item, state), do: {:noreply, add(state, item)}

  @impl true
  def terminate(_reason, state), do: state[:book] && send(state.book, :terminates)

  defp add(state, item) do
    if state[:book], do: send(state.book, {:handled, item})
    %{state | list: [item | state.list]}
  end

  defp hold(state, reply) do
    send(state.book, :holds)
    receive do: (:go -> if(reply == :resume, do: {:resume, state.list}, else: reply))
  end
end
