# SPDX-License-Identifier: Apache-2.0
defmodule Meters.Meter do
  @moduledoc "A meter that hands off its reading. The port did not change this module."
  use GenServer, restart: :temporary

  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_), do: GenServer.start_link(__MODULE__, 0)

  @impl true
  def init(total), do: {:ok, total}

  @impl true
  def handle_call({:record, kwh}, _from, total), do: {:reply, total + kwh, total + kwh}
  def handle_call(:read, _from, total), do: {:reply, total, total}
  def handle_call({:swarm, :begin_handoff}, _from, total), do: {:reply, {:resume, total}, total}

  @impl true
  def handle_cast({:swarm, :end_handoff, total}, _), do: {:noreply, total}
  def handle_cast({:swarm, :resolve_conflict, other}, total), do: {:noreply, total + other}

  @impl true
  def handle_info(:reset, _), do: {:noreply, 0}
  def handle_info({:swarm, :die}, total), do: {:stop, :shutdown, total}
end
