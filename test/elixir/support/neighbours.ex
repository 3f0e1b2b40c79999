# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Neighbours do
  @moduledoc "What the workers of `Holt.NeighboursTest` do on the nodes."

  @doc "For `in_init`: fails once the node has the setting `:rows_deleted`."
  def needs_row(book) do
    if Application.get_env(:lab, :rows_deleted) do
      send(book, {:failed, Process.get(Lab), node()})
      exit({:shutdown, :no_row})
    end
  end

  @doc "Notes the caller in a book, and waits until it is sent `:go`."
  def pause(book) do
    send(book, {:paused, self()})
    receive do: (:go -> :ok)
  end

  @doc "For `in_init`: pauses on this node only."
  def pause(book, node), do: node() != node or pause(book)

  @doc "For `in_terminate`."
  def note_duplicate(book), do: send(book, {Process.get(Lab), node(), Holt.duplicate?()})

  @doc "Starts a supervisor with a named and an unnamed worker, which note whether they lost."
  def start_tree(book) do
    specs =
      for {key, name} <- [unnamed: [], named: [name: {:via, Holt.Registry, {Lab.Names, :tree}}]] do
        options = [key: key, in_terminate: {__MODULE__, :note_duplicate, [book]}] ++ name
        %{id: key, start: {GenServer, :start_link, [Lab.Loser, options, name]}}
      end

    Supervisor.start_link(specs, strategy: :one_for_one)
  end

  @doc "Makes a call in another process, which sends the result to a book."
  def call_later(key, request, book),
    do: spawn(Lab, :note, [book, Holt, :call, [key, request, 60_000]])
end
