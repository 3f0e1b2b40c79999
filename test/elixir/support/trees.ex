# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Trees do
  @moduledoc """
  A child that is a supervisor named `:room`, with a worker named `:worker`. Both answer a taken
  name with `:ignore`. The node's setting `hold` lists the steps that wait: `:start` and `:stop`.
  """

  @doc "The worker takes its name by `:via`, or by a `:claim` in `init`."
  def child_spec(how),
    do: %{id: :room, start: {__MODULE__, :start_room, [how]}, type: :supervisor}

  def start_room(how) do
    worker = %{id: :worker, start: {__MODULE__, :start_worker, [how]}}
    options = [strategy: :one_for_one, name: via(:room)]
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
