# SPDX-License-Identifier: Apache-2.0
#
# One poller runs for each file in the directory `feeds`, which stands in for a table. The script
# prints the pollers that the node has booted with, adds its arguments as feeds, and is killed.

defmodule Poller do
  use GenServer

  def start_link(feed), do: GenServer.start_link(__MODULE__, feed, name: via(feed))
  def via(feed), do: {:via, Holt.Registry, {Names, feed}}

  def init(feed), do: {:ok, feed}
  def handle_call(:status, _from, feed), do: {:reply, "polling #{feed}", feed}
end

defmodule Feeds do
  def all, do: Enum.sort(File.ls!("feeds"))
  def pollers, do: for(feed <- all(), do: {Poller, feed})

  # The row comes first, and the child second.
  def add(feed) do
    File.touch!(Path.join("feeds", feed))
    Holt.DynamicSupervisor.find_or_start(Pollers, Poller.via(feed), {Poller, feed})
  end
end

File.mkdir_p!("feeds")
{:ok, _} = Application.ensure_all_started(:holt)

children = [
  {Holt.Registry, name: Names},
  {Holt.DynamicSupervisor, name: Pollers, children: {Feeds, :pollers, []}}
]

{:ok, _} = Supervisor.start_link(children, strategy: :one_for_one)
IO.puts("booted with #{inspect(for feed <- Feeds.all(), do: Holt.call(Poller.via(feed), :status))}")

if System.argv() != [] do
  IO.puts("adding #{inspect(System.argv())}, then kill -9")
  for feed <- System.argv(), do: {:ok, _} = Feeds.add(feed)
  System.shell("kill -9 #{System.pid()}")
end
