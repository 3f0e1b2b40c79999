# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.NameMover do
  @moduledoc false
  # Keeps moving the names of this node's processes in one registry to the side in charge.
  #
  # A name is copied first, and released once every node sees the copy, so lookups never miss it.
  # It must not stay on both sides: in a conflict each could choose another loser.
  #
  # Names are released only after the children have moved, since a child may have a via tuple of its
  # own side. They are not even copied to Horde before that: when Horde removes the name of a dead
  # process, it may remove that of the successor instead.
  use GenServer

  alias Holt.FromHorde.{Board, Instance, Pace, Plan, Side, Survey}

  @compile {:no_warn_undefined, Horde.Registry}

  @tick_ms 200

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance)

  @doc "Returns the names that this node has yet to move."
  @spec left(Instance.t(), Holt.FromHorde.side()) :: [{term(), pid(), term()}]
  def left(instance, to) do
    for {_, pid, _} = entry <- Side.names(Side.other(to), instance.name, node()),
        Process.alive?(pid),
        do: entry
  end

  @impl true
  def init(instance), do: {:ok, instance, 0}

  @impl true
  def handle_info(_timeout, instance) do
    began = System.monotonic_time(:millisecond)

    with {_, to} = choice <- Board.choice(instance),
         [_ | _] = entries <- left(instance, to) do
      move(instance, to, entries, Board.children_moved?(choice))
    end

    {:noreply, instance, Plan.pause_ms(began, System.monotonic_time(:millisecond), @tick_ms)}
  end

  defp move(_instance, :horde, _entries, false = _children_moved?), do: :ok

  defp move(%{name: registry} = instance, to, entries, children_moved?) do
    there = holders(Side.names(to, registry, node()))
    {copied, missing} = Enum.split_with(entries, &(holder(&1) in there))
    copy = &if(Board.in_charge(instance) == to, do: copy(registry, to, &1, children_moved?))
    if to == :horde, do: Pace.each(instance, missing, copy), else: Enum.each(missing, copy)

    if children_moved? and copied != [] do
      peers = Board.peers(instance)
      views = Map.values(Survey.ask(peers, {Side, :names, [to, registry, node()]}))
      seen = Enum.map(views, &holders/1)

      everywhere? =
        &(length(seen) == length(peers) and Enum.all?(seen, fn s -> holder(&1) in s end))

      release = &if(Board.in_charge(instance) == to, do: release(registry, Side.other(to), &1))
      entries = Enum.filter(copied, everywhere?)
      if to == :holt, do: Pace.each(instance, entries, release), else: Enum.each(entries, release)
    end
  end

  defp holders(entries), do: MapSet.new(entries, &holder/1)
  defp holder({key, pid, _value}), do: {key, pid}

  # A child that is a second copy is left to its mover. An exit signal would restart it, and a few
  # restarts take Horde's supervisor down.
  defp copy(registry, to, {key, pid, value} = entry, children_moved?) do
    case Side.module(to, :registry).lookup(registry, key) do
      [] ->
        register(registry, to, entry)

      [{^pid, _}] ->
        :ok

      [{winner, _}] ->
        if children_moved? and Side.alive?(winner) and holds?(registry, Side.other(to), entry) do
          release(registry, Side.other(to), entry)
          Process.exit(pid, {:name_conflict, {key, value}, registry, winner})
        end
    end
  end

  # The process may change or give up its name meanwhile. It does so on the source first, so either
  # it finds the copy, or the second look here finds the change.
  defp register(registry, to, {key, pid, value} = entry) do
    with true <- holds?(registry, Side.other(to), entry),
         :yes <- Side.module(to, :registry).register_name({registry, key, value}, pid),
         false <- holds?(registry, Side.other(to), entry) do
      release(registry, to, entry)
    end
  end

  defp holds?(registry, side, {key, pid, value}) do
    Side.module(side, :registry).lookup(registry, key) === [{pid, value}]
  end

  # Both libraries unregister whichever process has the key.
  defp release(registry, side, {key, pid, _value}) do
    case {side, Side.module(side, :registry).lookup(registry, key)} do
      {:holt, [{^pid, _}]} -> Holt.Registry.unregister_key(registry, key)
      {:horde, [{^pid, _}]} -> Side.module(:horde, :registry).unregister(registry, key)
      _other -> :ok
    end
  end
end
