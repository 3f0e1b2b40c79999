# SPDX-License-Identifier: Apache-2.0
defmodule Holt.PostgresProxy do
  @moduledoc """
  A TCP proxy between a driver and PostgreSQL, which does one of these to a statement:

    * `:pass`
    * `{:delay, ms}` - delivers it after a pause
    * `:drop` - closes the connection, and never delivers it
    * `:lose_reply` - delivers it, and closes the connection when it has been committed
    * `:hold` - closes the connection, and delivers it at `deliver_held/0`
  """
  use Agent

  @sync <<?S, 4::32>>
  @ready <<?Z, 5::32, ?I>>
  @loopback {127, 0, 0, 1}

  def start_link(server) do
    Agent.start_link(fn -> listen(server) end, name: __MODULE__)
  end

  def port, do: Agent.get(__MODULE__, & &1.port)

  @doc "Applies these faults, in turn, to the next statements that contain the bytes."
  def plan(bytes, faults), do: Agent.update(__MODULE__, &%{&1 | bytes: bytes, faults: faults})

  def faults_left, do: Agent.get(__MODULE__, & &1.faults)

  @doc "Returns the number of held statements, when the server has run them all."
  def deliver_held do
    held = Agent.get_and_update(__MODULE__, &{&1.held, %{&1 | held: []}})
    for pid <- held, do: {:ok, :delivered} = :gen.call(pid, :deliver, [], 30_000)
    length(held)
  end

  defp listen(server) do
    options = [:binary, ip: @loopback, active: false, nodelay: true, backlog: 128]
    {:ok, listener} = :gen_tcp.listen(0, options)
    {:ok, port} = :inet.port(listener)
    proxy = self()
    spawn(fn -> accept(proxy, listener, server) end)
    %{port: port, bytes: "", faults: [], held: []}
  end

  defp accept(proxy, listener, server) do
    Process.link(proxy)

    with {:ok, client} <- :gen_tcp.accept(listener) do
      spawn(fn -> accept(proxy, listener, server) end)
      {:ok, db} = :gen_tcp.connect(@loopback, server, [:binary, nodelay: true])
      :inet.setopts(client, active: true)
      pump(client, db)
    end
  end

  # Both sockets close when this function returns.
  defp pump(client, db) do
    receive do
      # A request to cancel would not reach a server that the driver has lost.
      {:tcp, ^client, <<16::32, 1234::16, 5678::16, _::binary>>} ->
        :ok

      {:tcp, ^client, bytes} ->
        forward(take_fault(bytes), bytes, client, db)

      {:tcp, ^db, bytes} ->
        :gen_tcp.send(client, bytes)
        pump(client, db)

      _closed ->
        :ok
    end
  end

  defp take_fault(bytes) do
    Agent.get_and_update(__MODULE__, fn state ->
      if state.faults != [] and String.contains?(bytes, state.bytes),
        do: {hd(state.faults), %{state | faults: tl(state.faults)}},
        else: {:pass, state}
    end)
  end

  defp forward(:pass, bytes, client, db) do
    :gen_tcp.send(db, bytes)
    pump(client, db)
  end

  defp forward({:delay, ms}, bytes, client, db) do
    Process.sleep(ms)
    forward(:pass, bytes, client, db)
  end

  defp forward(:drop, _bytes, _client, _db), do: :ok
  defp forward(:lose_reply, bytes, client, db), do: run(read(client, bytes, @sync), db)

  defp forward(:hold, bytes, client, db) do
    statement = read(client, bytes, @sync)
    holder = self()
    Agent.update(__MODULE__, &%{&1 | held: [holder | &1.held]})
    :gen_tcp.close(client)

    receive do
      {:deliver, from, []} ->
        run(statement, db)
        :gen.reply(from, :delivered)
    end
  end

  defp run(statement, db) do
    :ok = :gen_tcp.send(db, statement)
    read(db, "", @ready)
  end

  defp read(socket, bytes, ending) do
    if String.ends_with?(bytes, ending) do
      bytes
    else
      receive do: ({:tcp, ^socket, more} -> read(socket, bytes <> more, ending))
    end
  end
end
