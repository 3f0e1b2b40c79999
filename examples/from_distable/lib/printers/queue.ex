# SPDX-License-Identifier: Apache-2.0
defmodule Printers.Queue do
  @moduledoc "A queue that hands off its documents. The port did not change this module."
  use GenServer

  @doc "Returns a bare, unlinked pid, which Distable allows."
  @spec start() :: pid()
  def start do
    {:ok, pid} = GenServer.start(__MODULE__, [])
    pid
  end

  @impl true
  def init(queue), do: {:ok, queue}

  @impl true
  def handle_call(:queue, _, queue), do: {:reply, queue, queue}
  def handle_call({:distable, :begin_handoff}, _, queue), do: {:reply, {:resume, queue}, queue}
  def handle_call({:distable, :end_handoff, queue}, _, _), do: {:reply, :ok, queue}

  @impl true
  def handle_cast({:print, document}, queue), do: {:noreply, queue ++ [document]}

  @impl true
  def handle_info({:distable, :die}, queue), do: {:stop, :shutdown, queue}
end
