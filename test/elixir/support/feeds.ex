# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Feeds do
  @moduledoc "A table in a file that all nodes share, and a poller for each of its rows."
  use GenServer, restart: :transient

  def new(rows) do
    path = Path.join(System.tmp_dir!(), "feeds-#{System.pid()}-#{System.unique_integer()}")
    ExUnit.Callbacks.on_exit(fn -> File.rm(path) end)
    write(path, rows)
  end

  @doc "Replaces the rows, which are `{id, url}`. With `{:apply, m, f, a}` a read returns that."
  def write(path, rows) do
    File.write!(path <> ".new", :erlang.term_to_binary(rows))
    File.rename!(path <> ".new", path)
    path
  end

  def list(path) do
    :counters.add(reads(), 1, 1)

    case :erlang.binary_to_term(File.read!(path)) do
      {:apply, m, f, a} -> apply(m, f, a)
      rows -> Enum.map(rows, &spec/1)
    end
  end

  def read_count, do: :counters.get(reads(), 1)

  defp reads do
    with nil <- :persistent_term.get(Lab.Feeds, nil) do
      tap(:counters.new(1, []), &:persistent_term.put(Lab.Feeds, &1))
    end
  end

  @doc "For a read: sends a book the reading process, and returns the rows when that gets `:go`."
  def held(book, rows) do
    send(book, {:reading, self()})
    receive do: (:go -> Enum.map(rows, &spec/1))
  end

  @doc "For a read: sends a book the result of a call from a task."
  def calling(book, id, rows) do
    send(book, Task.await(Task.async(fn -> Lab.attempt(Lab.Feeds, :url, [id]) end), :infinity))
    Enum.map(rows, &spec/1)
  end

  def spec({id, _url} = row), do: %{child_spec(row) | id: id}
  def via(id), do: {:via, Holt.Registry, {Lab.Names, id}}
  def url(id, ms \\ 60_000), do: Holt.call(via(id), :url, ms)
  def url(id, _op, ms), do: url(id, ms)

  @doc "Calls a poller, and sends a book the result."
  def ask(book, id), do: send(book, {:answer, id, Lab.attempt(Lab.Feeds, :url, [id])})

  @doc "Returns this node's pollers as `{row, pid}`, whether holt knows them or not."
  def alive do
    for pid <- Process.list(),
        {:dictionary, entries} <- [Process.info(pid, :dictionary)],
        {Lab.Feeds, row} <- entries,
        do: {row, pid}
  end

  def start_link({id, _url} = row), do: GenServer.start_link(Lab.Feeds, row, name: via(id))

  @impl true
  def init({_id, url} = row) do
    case url do
      :broken -> exit(:broken)
      {:held, book} -> send(book, {:starting, self()}) && receive(do: (:go -> :ok))
      {:calls, book, id} -> send(book, Lab.attempt(Lab.Feeds, :url, [id]))
      {:needs, id} -> url(id)
      {:casts, id} -> Holt.cast(via(id), {:url, "cast"})
      _ -> :ok
    end

    Process.put(Lab.Feeds, row)
    {:ok, url, {:continue, url}}
  end

  @impl true
  def handle_continue({:asks, book, id}, url), do: ask(book, id) && {:noreply, url}
  def handle_continue(_url, url), do: {:noreply, url}

  @impl true
  def handle_call(:url, _from, url), do: {:reply, url, url}

  @impl true
  def handle_cast({:url, url}, _old), do: {:noreply, url}
end
