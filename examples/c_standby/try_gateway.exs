# SPDX-License-Identifier: Apache-2.0
[program, socket] = System.argv()
{:ok, _} = Application.ensure_all_started(:holt)
children = [{Holt.Registry, name: Names, keys: :unique}]
{:ok, _} = Supervisor.start_link(children, strategy: :one_for_one)
true = Node.connect(:"holtd@127.0.0.1")

gateway = {:via, Holt.Registry, {Names, :gateway}}

expect = fn port, line ->
  receive do
    {^port, {:data, {:eol, printed}}} -> ^line = printed
  after
    30_000 -> raise "the program has not printed #{line}"
  end
end

start = fn label ->
  port = Port.open({:spawn_executable, program}, [:binary, args: [socket, label], line: 80])
  expect.(port, "standing by")
  port
end

kill = fn port ->
  {:os_pid, os_pid} = Port.info(port, :os_pid)
  :os.cmd(~c"kill -KILL #{os_pid}")
end

# The daemon knows of a new holder a moment before this node does.
await_successor = fn previous ->
  has_moved? = fn -> GenServer.whereis(gateway) not in [nil, previous] end
  true = Enum.any?(1..3000, fn _ -> has_moved?.() or Process.sleep(10) != :ok end)
  GenServer.whereis(gateway)
end

east = start.("east")
expect.(east, "active")
west = start.("west")
first = await_successor.(nil)
"east" = GenServer.call(gateway, :label)
IO.puts("east holds the name, and west stands by")

kill.(east)
expect.(west, "active")
second = await_successor.(first)
"west" = GenServer.call(gateway, :label)
IO.puts("east was killed, and west has taken over")

east = start.("east")
"west" = GenServer.call(gateway, :label)
kill.(west)
expect.(east, "active")
await_successor.(second)
"east" = GenServer.call(gateway, :label)
IO.puts("east came back as a standby, and took over when west was killed")
