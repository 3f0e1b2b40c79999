# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Relay do
  @moduledoc "A server that traps exits, and stops with the reason of a process that it follows."
  use GenServer

  def start_link(options), do: GenServer.start_link(__MODULE__, options)

  @impl true
  def init(options) do
    Process.flag(:trap_exit, true)
    Process.put(Lab, options[:key])
    {:ok, nil}
  end

  @impl true
  def handle_call({:holt, :begin_handoff}, _from, nil), do: {:reply, :restart, nil}

  def handle_call({link_or_monitor, pid}, _from, nil) do
    apply(Process, link_or_monitor, [pid])
    {:reply, :ok, nil}
  end

  @impl true
  def handle_info({:EXIT, _pid, reason}, nil), do: {:stop, reason, nil}
  def handle_info({:DOWN, _, :process, _pid, reason}, nil), do: {:stop, reason, nil}
  def handle_info({:holt, :die}, nil), do: {:stop, :shutdown, nil}
end
