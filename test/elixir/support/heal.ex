# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Heal do
  @moduledoc "What the netsplit tests do on a node."

  def add(key, op, :holt), do: Lab.Kinds.call(key, {:add, op})
  def add(key, op, :via), do: GenServer.call(Lab.Kinds.via(key), {:add, op}, 60_000)

  def instances, do: Enum.map(:holt_nif.instances(), &elem(&1, 0))
  def supervisors, do: Enum.filter(instances(), &(:holt_children.find_config(&1) != :error))

  @doc "Suspends or resumes the scheduler or the replica process of every supervisor."
  def control(action, module),
    do: Enum.each(supervisors(), &apply(:sys, action, [module.process_name(&1)]))

  @doc "Returns the supervisor and id of each child that has a keeper here."
  def children, do: for(sup <- supervisors(), {id, _, _} <- :holt_keepers.all(sup), do: {sup, id})

  @doc "Returns what the local records of these children say, as `{owner's node, confirmed?}`."
  def claims(children) do
    for {sup, id} <- children, uniq: true do
      with {_, _, {_, node}, _, _, _, confirmed?} <- :holt_nif.child_get(sup, id),
           do: {node, confirmed?}
    end
  end

  @doc "Suspends all keepers until the returned process exits."
  def hold_keepers do
    {:ok, holder} = Agent.start(fn -> Enum.each(keepers(), &:erlang.suspend_process/1) end)
    holder
  end

  @doc "Delays the stops of losing copies until the returned process exits, as an admission does."
  def hold_losers do
    {:ok, holder} = Agent.start(fn -> nil end)
    for sup <- supervisors(), do: :holt_children.notify(sup, {:healing, holder})
    holder
  end

  def request_reviews, do: Enum.each(keepers(), &:holt_keeper.notify(&1, {:review, :run}))

  @doc "Returns whether a keeper has yet to read that its copy is stale."
  def told_stale? do
    messages = for keeper <- keepers(), {_, all} <- [Process.info(keeper, :messages)], do: all
    Enum.any?(Enum.concat(messages), &match?({:"$gen_call", _, :settle}, &1))
  end

  defp keepers, do: for(sup <- supervisors(), {_, keeper, _} <- :holt_keepers.all(sup), do: keeper)

  @doc "Returns the number of jobs that the schedulers have parked."
  def parked,
    do: Enum.sum(for sup <- supervisors(), do: :holt_children.ask({sup, node()}, :jobs).parked)

  @doc "Makes the registries show a member at once, as an older `holtd` does."
  def admit_all, do: Enum.each(instances(), &:holt_nif.require_admission(&1, 0))

  @doc "Returns whether no child that was taken over has a name with a minority's rank."
  def promoted? do
    early =
      for {sup, id} <- children(),
          {:here, _, _, _, _, epoch, _} when epoch > 1 <- [:holt_nif.child_get(sup, id)],
          top <- :holt_keepers.process(sup, id),
          pid <- :holt_keepers.tree(top),
          {registry, key} <- :holt_lineage.names(pid),
          %{pid: ^pid, early: true} <- :holt_nif.explain(registry, key),
          do: key

    early == []
  end

  @doc "Returns whether no supervisor has a check to come."
  def settled?, do: Enum.all?(supervisors(), &(:holt_settling.state(&1) == :settled))

  def confirmed?, do: claims(children()) -- [{node(), true}] == []
  def votes, do: Enum.uniq(Enum.map(supervisors(), &:holt_nif.census/1))
end
