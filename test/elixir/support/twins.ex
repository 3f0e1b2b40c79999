# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Twins do
  @moduledoc "Holds the start of a `Lab.Worker` while the node has the setting `:hold`."

  def hold, do: Application.get_env(:lab, :hold, false) && await_go()

  def held?(pid),
    do: Process.info(pid, :current_function) == {:current_function, {__MODULE__, :await_go, 0}}

  @doc "Starts a worker once the node lacks a setting, and tells a book if it has to wait."
  def start_unless(setting, book, options) do
    if set?(setting), do: send(book, {:waits, options[:key]})
    await_unset(setting)
    Lab.Worker.start_link(options)
  end

  @doc "Returns how many local children of `Lab.Dynamic` wait for a name."
  def waiting_for_names do
    Enum.count(:holt_keepers.all(Lab.Dynamic), fn {_id, keeper, _} ->
      match?(%{reason: {:name_taken, _}}, :holt_keeper.call(keeper, :info))
    end)
  end

  def await_unset(setting), do: set?(setting) && Process.sleep(10) && await_unset(setting)
  defp set?(setting), do: Application.get_env(:lab, setting, false)

  @doc "Spawns a process that starts a child, and exits with the result."
  def spawn_caller(key),
    do: spawn(fn -> exit({:result, Lab.Kinds.start(key, in_init: {__MODULE__, :hold, []})}) end)

  @doc "Suspends a process for as long as the returned one lives."
  def suspend(pid) do
    {:ok, holder} = Agent.start(fn -> :erlang.suspend_process(pid) end)
    holder
  end

  @doc "Resumes a caller, and returns its result."
  def resume({caller, holder}) do
    monitor = Process.monitor(caller)
    :ok = Agent.stop(holder)
    receive(do: ({:DOWN, ^monitor, _, _, {:result, result}} -> result))
  end

  defp await_go, do: receive(do: (:go -> :ok))
end
