# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.View do
  @moduledoc false
  # Reads the record and both sides for `Holt.FromHorde.Plan`, and writes what that decides.

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, Instance, Plan, Record, Side, Witness}

  @doc "Returns the view of a mover. The target is read only if there is something to look after."
  @spec read(Instance.t(), Board.choice(), me :: pid(), recording? :: boolean()) :: Plan.view()
  def read(instance, choice, me, recording?) do
    to = Board.side(choice)
    record = Record.all(instance)
    source = Side.children(Side.other(to), instance)
    own = for child <- source, child.node == node(), child.process != :dead, do: child.identity
    target = if recording? or record != %{} or own != [], do: Side.children(to, instance), else: []

    %{
      new(instance, to, me, record, source ++ target)
      | movers: Enum.uniq([me | Record.movers(instance)]),
        hit: Witness.hit(instance),
        marks: Board.marks(instance, own, choice)
    }
  end

  @doc "Returns the view of a process that is alone with these entries and children."
  @spec new(Instance.t(), FromHorde.side(), me :: pid(), Record.t(), [Plan.child()]) :: Plan.view()
  def new(instance, to, me, record, children) do
    found = for {_key, %{found: token}} <- record, token != nil, do: token

    %{
      to: to,
      now: System.monotonic_time(:millisecond),
      me: me,
      movers: [me],
      record: record,
      children: Map.new(children, &{&1.key, &1}),
      hit: MapSet.new(),
      marks: %{},
      matched: Board.matched(instance, found),
      busy: [],
      doubted: %{}
    }
  end

  @doc "Makes these changes, and returns the view with them."
  @spec write(Plan.view(), Instance.t(), [Plan.write()]) :: Plan.view()
  def write(view, instance, writes) do
    registries = Instance.registries()
    writes = Enum.map(writes, &complete(&1, view, instance, registries))
    Enum.each(writes, &perform(&1, view, instance))
    Plan.apply_writes(view, writes)
  end

  # A listing has neither a child's names nor the extra keys of its specification.
  defp complete({:put, key, %{phase: :runs} = entry}, view, instance, registries) do
    spec = if view.record[key], do: entry.spec, else: Side.full_spec(instance.name, key, entry.spec)
    {:put, key, with_names(%{entry | spec: spec}, registries)}
  end

  defp complete(write, _view, _instance, _registries), do: write

  @doc "Adds the names that the entry's process has now. One that has just exited has none."
  @spec with_names(Record.entry(), registries :: [atom()]) :: Record.entry()
  def with_names(%{pid: nil} = entry, _registries), do: entry

  def with_names(entry, registries) do
    names =
      for registry <- registries,
          key <- Side.attempt([], fn -> FromHorde.Registry.keys(registry, entry.pid) end),
          do: {registry, key}

    if names == [], do: entry, else: %{entry | names: names}
  end

  defp perform({:put, key, entry}, view, instance) do
    Record.put(instance, key, entry)
    restarted? = is_map_key(view.record, key) and view.record[key].pid != entry.pid
    successor? = restarted? or entry.starts > 0 or entry.found != nil
    if entry.phase == :runs, do: Witness.watch(instance, key, entry, successor?)
  end

  defp perform({:delete, key}, _view, instance), do: Record.delete(instance, key)

  defp perform({:match, key, found}, _view, instance) do
    Board.put_match(instance, found)
    Record.delete(instance, key)
  end
end
