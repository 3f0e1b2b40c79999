# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Named do
  @moduledoc """
  The ways in which a start function takes a name in `Lab.Names`, and answers a taken one.
  Those that answer `:ignore` begin only when the node's setting `hold` is off.
  """
  use GenServer

  def start_plain(key), do: GenServer.start_link(Lab.Worker, [key: key], name: via(key))
  def start_via(key), do: held(fn -> start_plain(key) end)
  def start_claiming(key), do: held(fn -> GenServer.start_link(__MODULE__, {:claim, key}) end)

  def start_tree(key) do
    worker = %{id: 1, start: {__MODULE__, :start_plain, [key]}}
    held(fn -> Supervisor.start_link([worker], strategy: :one_for_one) end)
  end

  def start_or_share(key),
    do: with({:error, {:already_started, pid}} <- start_plain(key), do: share(pid))

  def share(pid), do: Process.link(pid) && {:ok, pid}

  @doc "Returns a process that has already crashed."
  def start_crashing(key) do
    {:ok, pid} = start_plain(key)
    monitor = Process.monitor(pid)
    Process.exit(pid, :crash)
    receive do: ({:DOWN, ^monitor, _, _, _} -> {:ok, pid})
  end

  @doc "Counts the starts of this node that wait for another child."
  def waiting do
    :ets.select_count(:holt_wait, [{{{Lab.Names, :_, :_}, :_}, [], [true]}])
  end

  @impl true
  def init({:claim, key}) do
    case Holt.Registry.register(Lab.Names, key, nil) do
      {:ok, _} -> {:ok, Lab.Worker.begin(key: key)}
      {:error, {:already_registered, pid}} when is_pid(pid) -> :ignore
    end
  end

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}

  defp held(start) do
    if Application.get_env(:lab, :hold) do
      Process.sleep(5)
      held(start)
    else
      with {:error, _} <- start.(), do: :ignore
    end
  end
end
