# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Requests do
  @moduledoc "Hooks for the `in_init` and `in_terminate` options of `Lab.Worker`."

  @doc "Notes the caller in a book, and waits for `:go` or `:fail`."
  def hold(book) do
    send(book, {:held, self()})

    receive do
      :go -> :ok
      :fail -> exit(:shutdown)
    end
  end

  @doc "Terminates another child when the test says `:go`, and notes the result."
  def terminate(book, supervisor, id) do
    hold(book)
    send(book, {:terminated, id, Holt.Supervisor.terminate_child(supervisor, id)})
  end

  @doc "The processes that carry out the requests of other members."
  def workers do
    call = {:initial_call, {:holt_courier, :work, 3}}
    for pid <- Process.list(), Process.info(pid, :initial_call) == call, do: pid
  end
end
