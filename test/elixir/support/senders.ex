# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Senders do
  @moduledoc """
  Sends numbered requests to each kind of target. A target is `{kind, n}`, and an item is
  `{sender, number}`. An entity keeps its items, and any other target writes them to the ledger.
  """
  alias Lab.{Journal, Ledger, Room, Sink}

  @wait_ms 60_000

  def tree do
    [
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.Supervisor.child_spec(name: Lab.Unique),
      Journal.child_spec(idle_ms: 30)
    ]
  end

  def singleton(ledger) do
    start = {Sink, :start_link, [[key: {:singleton, 1}, ledger: ledger]]}
    Holt.Singleton.child_spec(%{id: Sink, start: start})
  end

  def start({:name, _} = key, ledger) do
    start = {Sink, :start_link, [[key: key, ledger: ledger]]}
    {:ok, _} = Holt.register(key, start, restart: :permanent)
  end

  # A room traps exits, because any number of casts can come before the one that its player needs.
  def start({:room, _} = key, ledger) do
    hooks = [in_init: {Room, :load, []}, in_terminate: {:erlang, :self, []}]
    spec = Room.spec([key: key, ledger: ledger] ++ hooks)
    {:ok, _} = Holt.Supervisor.start_child(Lab.Unique, spec)
  end

  def start({kind, _} = key, ledger) when kind in [:child, :via, :below] do
    options = [key: key, ledger: ledger, name: via(key)]

    spec =
      case kind do
        :below -> %{id: key, start: {Sink, :start_tree, [options]}, type: :supervisor}
        _ -> %{id: key, start: {Sink, :start_link, [options]}}
      end

    {:ok, _} = Holt.Supervisor.start_child(Lab.Unique, spec)
  end

  def start(_entity_or_singleton, _ledger), do: :ok

  def takes_casts?({kind, _}), do: kind != :child

  def call({:name, _} = key, request), do: Holt.call(key, request, @wait_ms)
  def call({:entity, _} = key, request), do: Journal.call(key, request, @wait_ms)
  def call({:singleton, _}, request), do: Holt.Singleton.call(Sink, request, @wait_ms)
  def call({:child, _} = key, request), do: Holt.Supervisor.call(Lab.Unique, key, request, @wait_ms)
  def call(key, request), do: Holt.call(via(key), request, @wait_ms)

  def cast({:name, _} = key, request), do: Holt.cast(key, request)
  def cast({:entity, _} = key, request), do: Journal.cast(key, request)
  def cast({:singleton, _}, request), do: Holt.Singleton.cast(Sink, request)
  def cast(key, request), do: Holt.cast(via(key), request)

  def whereis({:name, _} = key), do: Holt.whereis_name(key)
  def whereis({:entity, _} = key), do: Journal.whereis(key)
  def whereis({:singleton, _}), do: Holt.Singleton.whereis(Sink)
  def whereis(key), do: GenServer.whereis(via(key))

  @doc "Moves a target if it can be moved, and passivates an entity."
  def move({:name, _} = key, node), do: Holt.move(key, node)
  def move({:entity, _} = key, _node), do: Journal.stop(key)
  def move({:singleton, _}, node), do: Holt.Supervisor.move(:"#{Sink}.singleton", Sink, node)
  def move(key, node), do: Holt.Supervisor.move(Lab.Unique, key, node)

  @doc "Makes calls that a cast completes, until `Lab.results/1` asks for their results."
  def play(key, results \\ []) do
    player = Task.async(Lab, :attempt, [__MODULE__, :call, [key, :await]])
    results = [wake_until_done(key, player) | results]

    receive do
      {:stop, to} -> send(to, {self(), results})
    after
      0 -> play(key, results)
    end
  end

  # The cast comes late enough to find the gate of a move closed.
  defp wake_until_done(key, player) do
    case Task.yield(player, 150) do
      {:ok, result} -> result
      nil -> cast(key, {:wake, :ok}) && wake_until_done(key, player)
    end
  end

  def kill(key), do: with(pid when is_pid(pid) <- whereis(key), do: Process.exit(pid, :kill))

  @doc "Returns the numbers of a sender's items that a target has handled, in that order."
  def handled(key, sender, ledger) do
    items = if elem(key, 0) == :entity, do: call(key, :list), else: Ledger.read(ledger, key)
    for {^sender, number} <- items, do: number
  end

  @doc "Casts to each target, and returns what `run/3` does for each."
  def burst(keys, sender, count) do
    for key <- keys, do: {key, sender, for(n <- 1..count, do: request(:cast, key, sender, n))}
  end

  @doc "Sends requests until `Lab.results/1` asks for their `{number, form, result}`."
  def run(key, sender, seed) do
    :rand.seed(:exsss, seed)
    run(key, sender, 1, [])
  end

  defp run(key, sender, n, sent) do
    form = if takes_casts?(key) and :rand.uniform(4) > 1, do: :cast, else: :call
    sent = [request(form, key, sender, n) | sent]

    receive do
      {:stop, to} -> send(to, {self(), Enum.reverse(sent)})
    after
      Enum.random([0, 0, 5, 20, 60]) -> run(key, sender, n + 1, sent)
    end
  end

  defp request(form, key, sender, n),
    do: {n, form, Lab.attempt(__MODULE__, form, [key, {:add, {sender, n}}])}

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}
end
