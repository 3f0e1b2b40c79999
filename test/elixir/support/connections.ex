# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Connections do
  @moduledoc "Breaks a node's connections, and counts its attempts to restore them."

  @attempt {:holt_reconnect, :connect, 1}

  def socket(node), do: :erlang.system_info(:dist_ctrl)[node]

  def reset(node), do: Port.close(socket(node))

  def count_attempts do
    Code.ensure_loaded(:holt_reconnect)
    :erlang.trace_pattern(@attempt, true, [:call_count])
  end

  @doc "Returns the number of attempts, once the lost connections have been handled."
  def attempts do
    :sys.get_state(:net_kernel)
    :sys.get_state(:holt_heartbeat)
    parent = {:parent, Process.whereis(:holt_heartbeat)}

    for pid <- Process.list(), Process.info(pid, :parent) == parent do
      monitor = Process.monitor(pid)
      receive do: ({:DOWN, ^monitor, _, _, _} -> :ok)
    end

    {:call_count, count} = :erlang.trace_info(@attempt, :call_count)
    count
  end

  @doc "Applies each `{m, f, a}` as soon as a node is lost, and sends a book `{mfa, result}`."
  def at_nodedown(node, functions, book) do
    caller = self()

    for {m, f, a} = function <- functions do
      spawn(fn ->
        send(caller, Node.monitor(node, true))
        receive do: ({:nodedown, ^node} -> send(book, {function, Lab.attempt(m, f, a)}))
      end)

      receive do: (true -> :ok)
    end
  end

  @doc "Closes each connection to a node as soon as it is there."
  def keep_dropping(node) do
    :ok = :net_kernel.monitor_nodes(true)
    drop(node)
  end

  # A disconnection has no effect while net_kernel has yet to note the connection.
  defp drop(node) do
    if node in Node.list(), do: Node.disconnect(node), else: receive(do: ({:nodeup, ^node} -> :ok))
    drop(node)
  end

  @doc "Closes a process's gate, with a book for a keeper. Returns the nodes that it waits for."
  def close_gate(pid, book) do
    move = %{moving: :none, below: [], linked: []}
    GenServer.cast(:holt_gate, {:close, pid, move, book, make_ref()})
    :ok = :holt_gate.await_notices()
    :ok = :holt_gate.await_notices()
    gates = for %{^pid => gate} <- Tuple.to_list(:sys.get_state(:holt_gate)), do: gate
    Enum.flat_map(gates, &Map.keys(elem(&1, 5)))
  end

  @doc "For `in_init`: sends a book the process, and waits for `:go`."
  def hold(book), do: send(book, self()) && receive(do: (:go -> :ok))

  @doc "Sends a book the result of a call, and whether the calling child is moving afterwards."
  def note_call(book, m, f, a), do: send(book, {Lab.attempt(m, f, a), Holt.moving?() && :moving})

  def trap_exits(state), do: tap(state, fn _ -> Process.flag(:trap_exit, true) end)

  @doc "Starts a process that never reads its messages."
  def idle, do: spawn(Process, :sleep, [:infinity])
end
