# SPDX-License-Identifier: Apache-2.0
defmodule Lab.ByVia do
  @moduledoc "Requests by via tuple. It uses the Erlang API, which earlier releases have too."

  def via(key), do: {:via, :holt_registry, {Lab.Names, key}}

  @doc "A registry, and two supervisors that start a child on the caller's node."
  def tree(options \\ %{distribution: :local}) do
    [
      :holt_registry.child_spec(%{name: Lab.Names}),
      :holt_supervisor.child_spec(Map.put(options, :name, Lab.Other)),
      :holt_supervisor.child_spec(Map.put(options, :name, Lab.Unique))
    ]
  end

  @doc "Starts a child. With `held_on: {node, book}`, its start there waits before it has its name."
  def start(key, ledger, options \\ []) do
    {held_on, own} = Keyword.pop(options, :held_on)
    start = {__MODULE__, :start_link, [key, ledger, held_on]}
    :holt_supervisor.start_child(Lab.Unique, Enum.into(own, %{id: key, start: start}))
  end

  def start_link(key, ledger, held_on) do
    with {node, book} <- held_on, do: Lab.Delivery.hold_on(node, book)
    Lab.Sink.start_link(key: key, ledger: ledger, name: via(key))
  end

  def start_and_call(key, ledger) do
    spec = %{id: key, start: {__MODULE__, :start_link, [key, ledger, nil]}}
    {:ok, _} = :holt_supervisor.start_child(Lab.Dynamic, spec)
    :holt.call(via(key), {:add, 1})
  end

  def suspend(pid, book), do: :erlang.suspend_process(pid) && Lab.Delivery.hold(book)

  @doc "Sends the numbers as casts and messages in turn."
  def send_all(via, numbers) do
    for n <- numbers do
      :ok = if rem(n, 2) == 0, do: :holt.cast(via, {:add, n}), else: :holt.send(via, {:add, n})
    end
  end

  @doc "Sends the numbers, and then `:last` by a call."
  def send_and_call(via, numbers),
    do: send_all(via, numbers) && :holt.call(via, {:add, :last}, 60_000)

  @doc """
  Sends `queued` to a name that is missing, holds, and then sends `later`.

  The first numbers stay in the queue until the caller exits, which resumes their courier.
  """
  def send_behind_queue(via, queued, later, book) do
    send_all(via, queued)
    Lab.await(fn -> couriers() != [] end)
    Enum.each(couriers(), &:erlang.suspend_process/1)
    Lab.Delivery.hold(book)
    send_all(via, later)
  end

  def couriers do
    courier = {:initial_call, {:holt_outbox, :courier, 3}}
    Enum.filter(Process.list(), &(Process.info(&1, :initial_call) == courier))
  end

  @doc "For `Lab.client/3`: a call for one operation in four, and otherwise a cast."
  def add(key, op) when rem(op, 4) == 0, do: :holt.call(via(key), {:add, op}, 60_000)
  def add(key, op), do: :holt.cast(via(key), {:add, op})

  def unlinked(m, f, a) do
    {:ok, pid} = apply(m, f, a)
    Process.unlink(pid) && pid
  end

  def message(m, f, a) do
    apply(m, f, a)
  rescue
    error -> Exception.message(error)
  end
end
