# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Journal do
  @moduledoc "An entity whose state is the list of what it was given, the latest first."
  use Holt.Entity, idle_ms: 200

  def init(_id), do: {:ok, []}

  def handle_call(:list, _from, items), do: {:reply, Enum.reverse(items), items}
  def handle_call({:add, item}, _from, items), do: {:reply, :ok, [item | items]}
  def handle_call({:apply, m, f, a}, _from, items), do: {:reply, Lab.attempt(m, f, a), items}
  def handle_call(:poll, _from, items), do: {:noreply, items}

  def handle_cast({:add, item}, items), do: {:noreply, [item | items]}
  def handle_cast({:apply, m, f, a}, items), do: apply(m, f, a) && {:noreply, items}
end

defmodule Lab.Total do
  @moduledoc "An entity that counts. Each addition first runs `{m, f, a}`."
  use Holt.Entity

  def init(_id), do: {:ok, 0}

  def handle_call(:get, _from, count), do: {:reply, count, count}
  def handle_call({:apply, m, f, a}, _from, count), do: {:reply, Lab.attempt(m, f, a), count}

  def handle_cast(:add, count), do: {:noreply, count + 1}
  def handle_cast({:add, m, f, a}, count), do: apply(m, f, a) && {:noreply, count + 1}
end

defmodule Lab.Delivery do
  @moduledoc "What the tests of calls and casts run on their nodes."

  @doc "Tells a book that the caller is held, and waits for `:go`."
  def hold(book) do
    send(book, {:held, self()})
    receive do: (:go -> :ok)
  end

  def repeat(count, m, f, a), do: Enum.each(1..count, fn _ -> :ok = apply(m, f, a) end)

  def cast_to_each(count, type, request), do: Enum.each(1..count, &type.cast(&1, request))

  @doc "Has each entity of the path call the next, and returns the last one's result."
  def chain([]), do: :end
  def chain([{type, id} | path]), do: type.call(id, {:apply, __MODULE__, :chain, [path]})

  @doc "Casts numbered chunks to a name, and then tells a book."
  def flood(name, count, bytes, book) do
    chunk = :binary.copy(<<1>>, bytes)
    for n <- 1..count, do: :ok = Holt.cast(name, {:note, book, n, chunk})
    send(book, :flooded)
  end

  def reductions(pid), do: elem(Process.info(pid, :reductions), 1)

  def sleepers, do: :ets.select(:holt_wait, [{{:_, :"$1"}, [], [:"$1"]}]) |> Enum.uniq()
end
