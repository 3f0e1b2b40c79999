# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Reach do
  @moduledoc """
  Callers and starts that depend on other instances. Runs on the nodes.

  The default instance is in no tree, so the kind `:own` is a named process of `Lab.Own`.
  """

  def call({:own, _} = key, request), do: Lab.Own.call(key, request, 30_000)
  def call({:pid, pid}, request), do: Holt.Supervisor.call(Lab.Unique, pid, request, 30_000)
  def call(key, request), do: Lab.Kinds.call(key, request, 30_000)

  @doc "Applies an operation, by a cast if the kind has one, and returns how often a call sees it."
  def add({kind, _} = key, op) do
    case kind do
      :own -> Lab.Own.cast(key, {:add, op})
      _ when kind in [:named, :inside_named] -> Holt.cast(key, {:add, op})
      _ when kind in [:singleton, :leased] -> Holt.Singleton.cast(key, {:add, op})
      _ -> call(key, {:add, op})
    end

    call(key, :ops)[op]
  end

  def ping(key, _op), do: attempt(fn -> call(key, {:sleep, 0}) end)

  @doc "Sends a book the keys on which `add/2` fails."
  def visit(book, keys, op) do
    add = fn key -> {key, attempt(fn -> add(key, {op, key}) end)} end
    results = Task.async_stream(keys, add, max_concurrency: 100, timeout: :infinity)
    send(book, {op, for({:ok, {key, result}} <- results, result != 1, do: {key, result})})
  end

  @doc "Makes calls to instances that no node has, and to unknown targets of those that one has."
  def mistakes do
    for call <- [
          fn -> Holt.Supervisor.call(Lab.Typo, :id, :ops, :infinity) end,
          fn -> Holt.Supervisor.call(Lab.Unique, {:via, Holt.Registry, {Lab.Typo, 1}}, :ops) end,
          fn -> Holt.Names.call(Lab.Typo, :name, :ops, :infinity) end,
          fn -> Holt.Singleton.call(Lab.Typo, :ops, :infinity) end,
          fn -> Holt.Supervisor.call(Lab.Unique, :typo, :ops, :infinity) end,
          fn -> Lab.Own.call(:typo, :ops, :infinity) end
        ],
        do: attempt(call)
  end

  defp attempt(fun) do
    fun.()
  catch
    :exit, {reason, _} -> reason
    :error, :badarg -> :badarg
  end

  @doc "For `in_init`: sends a book the holder of a name."
  def look(book, name), do: send(book, {node(), Holt.Registry.whereis_name(name)})

  @doc "Starts a worker if this node has switched it on, and notes the attempt in a book."
  def start_if_on(book, key) do
    send(book, {key, node()})
    if Application.get_env(:lab, :on), do: Lab.Worker.start_link(key: key), else: :ignore
  end
end
