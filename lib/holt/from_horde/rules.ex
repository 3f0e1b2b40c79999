# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Rules do
  @moduledoc false
  # Decides when the side in charge may change, and what metadata it then gets. It is pure.

  alias Holt.FromHorde

  @typedoc "What a connected node runs: the bridge, only one library, or neither. Or it is silent."
  @type role :: :bridge | :horde | :holt | :none | :silent

  @typedoc "What the nodes with the bridge have found against a switch."
  @type findings :: %{unreachable: [node()], unsupported: [FromHorde.cause()]}

  @doc "Returns a node's role, from the names of its processes and those that reveal each role."
  @spec role(registered :: [atom()], [%{root: atom(), horde: atom(), holt: [atom()]}]) :: role()
  def role(registered, signs) do
    {bridged, others} = Enum.split_with(signs, &(&1.root in registered))

    cond do
      Enum.any?(others, &(&1.horde in registered)) -> :horde
      Enum.any?(others, &(&1.holt -- registered == [])) -> :holt
      bridged != [] -> :bridge
      true -> :none
    end
  end

  @spec having(%{node() => role()}, [role()]) :: [node()]
  def having(roles, wanted), do: Enum.sort(for {node, role} <- roles, role in wanted, do: node)

  @doc """
  Returns whether a switch may begin.

  Nodes with only holt do not prevent the switch to it. On the contrary, they need it.
  """
  @spec permit(FromHorde.side(), %{node() => role()}, findings(), ignored :: [node()]) ::
          :ok | {:error, FromHorde.refusal()}
  def permit(to, roles, findings, ignored) do
    without = having(roles, if(to == :holt, do: [:horde], else: [:horde, :holt]))
    unreachable = Enum.sort(Enum.uniq(having(roles, [:silent]) ++ findings.unreachable) -- ignored)

    cond do
      without != [] -> {:error, {:without_bridge, without}}
      unreachable != [] -> {:error, {:unreachable, unreachable}}
      findings.unsupported != [] -> {:error, {:unsupported, findings.unsupported}}
      true -> :ok
    end
  end

  @doc "Returns what a node with the bridge has to do about the nodes that lack it."
  @spec watch(FromHorde.side(), %{node() => role()}) ::
          :nothing | {:horde_joined | :holt_joined, [node()]}
  def watch(in_charge, roles) do
    case {in_charge, having(roles, [:horde]), having(roles, [:holt])} do
      {:holt, [_ | _] = nodes, _} -> {:horde_joined, nodes}
      {:horde, _, [_ | _] = nodes} -> {:holt_joined, nodes}
      _other -> :nothing
    end
  end

  @doc """
  Returns whether the bridge has come to a cluster that runs on holt, as on the way back.

  Otherwise the last deploy has begun before the switch.
  """
  @spec returning?(%{node() => role()}, uptimes :: %{node() => integer()}) :: boolean()
  def returning?(roles, uptimes) do
    oldest = fn role -> Enum.max([0 | Enum.map(having(roles, [role]), &(uptimes[&1] || 0))]) end
    having(roles, [:horde]) == [] and oldest.(:holt) > oldest.(:bridge)
  end

  @doc """
  Returns the changes that bring the target's metadata in line with the source's.

  `:mirror` makes them equal. `:overwrite` keeps what nodes with only holt have added.
  """
  @spec meta_changes(source :: map(), target :: map(), :mirror | :overwrite) ::
          [{:put, term(), term()} | {:delete, term()}]
  def meta_changes(source, target, mode) do
    puts =
      for {key, value} <- source,
          Map.fetch(target, key) !== {:ok, value},
          do: {:put, key, value}

    deletes =
      for {key, _} <- target, mode == :mirror, not is_map_key(source, key), do: {:delete, key}

    puts ++ deletes
  end

  @doc """
  Returns what listeners are to hear when one side reports a change of a key.

  `holders` has each side's `{pid, value}`. Listeners follow the holder that a lookup would find,
  so a name that moves to the other side is no news to them.
  """
  @spec announce(holders, FromHorde.side(), change, in_charge :: FromHorde.side()) ::
          {[change], holders}
        when holders: %{FromHorde.side() => {pid(), term()}},
             change: {:register, pid(), term()} | {:unregister, pid()}
  def announce(holders, side, change, in_charge) do
    changed =
      case {change, holders} do
        {{:register, pid, value}, _} -> Map.put(holders, side, {pid, value})
        {{:unregister, pid}, %{^side => {pid, _}}} -> Map.delete(holders, side)
        {{:unregister, _pid}, _} -> holders
      end

    {news(visible(holders, in_charge), visible(changed, in_charge)), changed}
  end

  defp visible(holders, in_charge), do: holders[in_charge] || List.first(Map.values(holders))

  defp news(same, same), do: []
  defp news(nil, {pid, value}), do: [{:register, pid, value}]
  defp news({pid, _}, nil), do: [{:unregister, pid}]
  defp news({pid, _}, {pid, value}), do: [{:register, pid, value}]
  defp news({old, _}, {pid, value}), do: [{:unregister, old}, {:register, pid, value}]
end
