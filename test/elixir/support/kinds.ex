# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Kinds do
  @moduledoc """
  Starts and addresses a `Lab.Worker` as each kind of supervised process. Runs on the nodes.

  A key is `{kind, number}`. The options `:restart` and `:shutdown` go to the child specification,
  and the others to the worker.
  """

  @doc "Starts a process. A singleton is part of the tree instead."
  def start({kind, _} = key, options) when kind in [:child, :inside_child],
    do: Holt.Supervisor.start_child(Lab.Unique, spec(key, options))

  def start({:generated, _} = key, options),
    do: Holt.DynamicSupervisor.start_child(Lab.Dynamic, spec(key, options))

  def start({kind, _} = key, options) when kind in [:named, :inside_named] do
    %{id: id, start: start} = spec(key, options)
    Holt.register(id, start, Keyword.take(options, [:restart, :shutdown]))
  end

  def spec({kind, _} = key, options) do
    {own, rest} = Keyword.split(options, [:restart, :shutdown])
    worker = [key: key] ++ own_name(key) ++ rest
    spec = %{id: key, start: {Lab.Worker, :start_link, [worker]}}

    if kind in [:inside_child, :inside_named],
      do: Enum.into(own, %{id: {:tree, key}, start: {__MODULE__, :start_tree, [spec]}}),
      else: Enum.into(own, spec)
  end

  defp own_name({kind, _}) when kind in [:named, :singleton, :leased], do: []
  defp own_name(key), do: [name: via(key)]

  @doc "Starts a supervisor of one worker, or returns `:ignore` if the worker does."
  def start_tree(spec) do
    with {:ok, tree} <- Supervisor.start_link([spec], strategy: :one_for_one) do
      case Supervisor.count_children(tree) do
        %{active: 1} -> {:ok, tree}
        %{active: 0} -> Supervisor.stop(tree) && :ignore
      end
    end
  end

  @doc "Stops what runs a singleton on this node, without a restart and without blocking the tree."
  def stop_singleton(key) do
    %{name: name} = :holt_singleton_sup.find(key)
    supervisor = :holt_atom.derive(~c"holt.", name, ~c".sup")

    Enum.each(Supervisor.which_children(supervisor), fn {id, _, _, _} ->
      :ok = Supervisor.terminate_child(supervisor, id)
    end)
  end

  @doc "Returns the name for a plain `GenServer` call."
  def via({kind, _} = key) when kind in [:named, :inside_named], do: {:via, Holt, key}
  def via({kind, _} = key) when kind in [:singleton, :leased], do: {:via, :holt_singleton, key}
  def via(key), do: {:via, Holt.Registry, {Lab.Names, key}}

  @doc "Makes the call that waits while the process moves."
  def call({kind, _} = key, request, timeout \\ 60_000) do
    case kind do
      :child -> Holt.Supervisor.call(Lab.Unique, key, request, timeout)
      :inside_child -> Holt.Supervisor.call(Lab.Unique, via(key), request, timeout)
      :generated -> Holt.DynamicSupervisor.call(Lab.Dynamic, via(key), request, timeout)
      kind when kind in [:named, :inside_named] -> Holt.call(key, request, timeout)
      kind when kind in [:singleton, :leased] -> Holt.Singleton.call(key, request, timeout)
    end
  end
end
