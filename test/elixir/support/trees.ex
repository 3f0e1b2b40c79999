# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Trees do
  @moduledoc """
  A child that is a supervisor named `:room`, with a worker named `:worker`. Both answer a taken
  name with `:ignore`. The node's setting `hold` lists the steps that wait: `:start` and `:stop`.
  """

  @doc "The worker takes its name by `:via`, or by a `:claim` in `init`."
  def child_spec(how),
    do: %{id: :room, start: {__MODULE__, :start_room, [how]}, type: :supervisor}

  def start_room(how), do: start_room(:room, %{id: 1, start: {__MODULE__, :start_worker, [how]}})

  @doc "One of many rooms. Its worker is not restarted after losing a name."
  def numbered(number) do
    worker = {Lab.Worker, key: number, name: via(number)}
    arguments = [{:room, number}, Supervisor.child_spec(worker, restart: :transient)]
    %{id: number, start: {__MODULE__, :start_room, arguments}, type: :supervisor}
  end

  def start_room(key, worker) do
    options = [strategy: :one_for_one, name: via(key)]
    with {:error, {:already_started, _}} <- Supervisor.start_link([worker], options), do: :ignore
  end

  def start_worker(how) do
    pass(:start)
    options = [key: :worker, in_terminate: {__MODULE__, :pass, [:stop]}]
    with {:error, :normal} <- Lab.Worker.start_link([naming(how) | options]), do: :ignore
  end

  def pass(step), do: Lab.await(fn -> step not in Application.get_env(:lab, :hold, []) end)
  def via(key), do: {:via, Holt.Registry, {Lab.Names, key}}

  defp naming(:via), do: {:name, via(:worker)}
  defp naming(:claim), do: {:in_init, {Lab, :claim, [:worker]}}
end
