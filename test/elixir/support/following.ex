# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Following do
  @moduledoc """
  A server that traps exits, and stops with `:shutdown` when a process that it follows has exited.

  Options: `key`, `outlives` to carry on instead, and `in_terminate`, an `{m, f, a}`.
  """
  use GenServer

  def start_link(options), do: GenServer.start_link(__MODULE__, options)

  @doc "Starts one that is no child."
  def start(options), do: GenServer.start(__MODULE__, options)

  @impl true
  def init(options) do
    Process.flag(:trap_exit, true)
    if options[:key], do: Process.put(Lab, options[:key])
    {:ok, options}
  end

  @impl true
  def handle_call({m, f, a}, _from, options), do: {:reply, apply(m, f, a), options}

  @impl true
  def handle_info({:EXIT, _pid, _reason}, options), do: follow(options)
  def handle_info({:DOWN, _, :process, _pid, _reason}, options), do: follow(options)

  @impl true
  def terminate(_reason, options), do: with({m, f, a} <- options[:in_terminate], do: apply(m, f, a))

  defp follow(options),
    do: if(options[:outlives], do: {:noreply, options}, else: {:stop, :shutdown, options})
end
