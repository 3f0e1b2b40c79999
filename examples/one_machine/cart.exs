# SPDX-License-Identifier: Apache-2.0
#
# A cart that keeps its items in holt.db, in the current directory. It prints them, adds its
# arguments, and has its node killed as soon as the last call has returned.

defmodule Cart do
  use Holt.Entity

  def init(_id), do: {:ok, []}
  def handle_call({:add, item}, _from, items), do: {:reply, :ok, items ++ [item]}
  def handle_call(:list, _from, items), do: {:reply, items, items}
end

{:ok, _} = Application.ensure_all_started(:holt)

store = {Holt.Store.SQLite, path: "holt.db"}
{:ok, _} = Supervisor.start_link([{Cart, store: store}], strategy: :one_for_one)
:ok = Cart.await_ready(timeout: 60_000)

IO.puts("cart 7 has #{inspect(Cart.call(7, :list))}")

if System.argv() != [] do
  IO.puts("adding #{inspect(System.argv())}, then kill -9")
  for item <- System.argv(), do: :ok = Cart.call(7, {:add, item})
  System.shell("kill -9 #{System.pid()}")
end
