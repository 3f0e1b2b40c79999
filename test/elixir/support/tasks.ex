# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Tasks do
  @moduledoc "An entity that sets any action, and keeps its tasks' outcomes."
  @behaviour :holt_entity

  @impl true
  def init(_id), do: {:ok, []}

  @impl true
  def handle_call({:set, actions}, _from, notes), do: {:reply, :ok, [:set | notes], actions}
  def handle_call(:node, _from, notes), do: {:reply, node(), notes}

  def handle_call({:reply_after, ms}, from, notes) do
    {:ok, _} = :timer.apply_after(ms, GenServer, :reply, [from, node()])
    {:noreply, notes}
  end

  @impl true
  def handle_info({:holt_task, _name, outcome}, notes), do: {:noreply, [outcome | notes]}

  @doc "A task that notes its run in a file, and halts its VM."
  def halt(journal) do
    note(journal)
    :erlang.halt(1, flush: false)
  end

  @doc "A task that notes its run in a file, and ends once its node has the setting `:finish`."
  def wait(journal) do
    note(journal)
    Lab.await(fn -> Application.get_env(:lab, :finish) end, 300_000)
    :finished
  end

  @doc "Like `wait/1`, but fails once the process with this name has gone."
  def depend(journal, name) do
    note(journal)
    has_gone = fn -> Process.whereis(name) == nil end
    Lab.await(fn -> Application.get_env(:lab, :finish) || has_gone.() end, 300_000)
    if has_gone.(), do: exit(:noproc), else: :finished
  end

  @doc "Counts the tasks that this node will not start any more."
  def left_to_next do
    waiting = {:current_function, {:holt_task_runner, :await_stop, 1}}
    Enum.count(Process.list(), &(Process.info(&1, :current_function) == waiting))
  end

  defp note(journal), do: File.write!(journal, :holt_entity.request_id() <> "\n", [:append])

  @doc "For `Lab.client/3`: reads a chat, and sets and cancels a task of another, without `retry`."
  def visit(id, op, type) do
    %{} = :holt_entity.call(type, id, :read)

    with :ok <- :holt_entity.call(type, {:visitor, id}, {:ask, "#{op}"}),
         do: :holt_entity.call(type, {:visitor, id}, :cancel)
  end
end
