# SPDX-License-Identifier: Apache-2.0
defmodule Calibration do
  use GenServer

  def start_link(offset) do
    GenServer.start_link(__MODULE__, offset, name: {:via, Holt.Registry, {Names, :calibration}})
  end

  def init(offset), do: {:ok, offset}

  def handle_call(:offset, {caller, _}, offset) do
    IO.puts("the calibration server was called from #{node(caller)}")
    {:reply, offset, offset}
  end
end

[program, socket] = System.argv()
{:ok, _} = Application.ensure_all_started(:holt)
children = [{Holt.Registry, name: Names, keys: :unique}, {Calibration, 1.5}]
{:ok, _} = Supervisor.start_link(children, strategy: :one_for_one)
true = Node.connect(:"holtd@127.0.0.1")

sensor = {:via, Holt.Registry, {Names, :sensor}}

await = fn condition ->
  true = Enum.any?(1..3000, fn _ -> condition.() or Process.sleep(10) != :ok end)
end

start = fn ->
  port = Port.open({:spawn_executable, program}, [:exit_status, args: [socket], line: 80])
  await.(fn -> GenServer.whereis(sensor) != nil end)
  port
end

port = start.()
21.5 = celsius = GenServer.call(sensor, :read)
IO.puts("the C program #{inspect(GenServer.whereis(sensor))} reads #{celsius} degrees")

{_, caller} = spawn_monitor(fn -> GenServer.call(sensor, :read_slowly, :infinity) end)
{:os_pid, os_pid} = Port.info(port, :os_pid)

receive do
  {^port, {:data, {:eol, ~c"warming up"}}} -> :os.cmd(~c"kill -KILL #{os_pid}")
after
  30_000 -> raise "the call did not arrive"
end

receive do
  {:DOWN, ^caller, :process, _, {:disconnected = reason, {GenServer, :call, _}}} ->
    IO.puts("it was killed, and its waiting caller exited with #{inspect(reason)}")
after
  30_000 -> raise "the caller is still waiting"
end

await.(fn -> GenServer.whereis(sensor) == nil end)
start.()
21.5 = GenServer.call(sensor, :read)
IO.puts("its name was free at once, and a new program has taken it")
