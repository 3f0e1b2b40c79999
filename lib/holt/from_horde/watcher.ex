# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Watcher do
  @moduledoc false
  # Keeps this node's instances on one side, and reacts to nodes that lack the bridge. Each instance
  # has a watcher, but after its start only that of the node's first instance acts.
  use GenServer

  alias Holt.FromHorde.{Board, Instance, Rules, Survey, Switch}

  @tick_ms 500
  # A frozen peer delays the boot by this much.
  @ask_ms 1_000

  @spec start_link(Instance.t()) :: GenServer.on_start()
  def start_link(instance), do: GenServer.start_link(__MODULE__, instance)

  # The application may start children as soon as this returns, which is before the board has
  # replicated. So the first instance asks the nodes that are already connected.
  @impl true
  def init(instance) do
    if Instance.all() == [instance], do: learn(Survey.roles(Node.list(), @ask_ms))
    :ok = Board.adopt(Board.choice())
    {:ok, %{instance: instance, logged: nil, holt_nodes?: false}, @tick_ms}
  end

  defp learn(roles) do
    choices = Survey.ask(Rules.having(roles, [:bridge]), {Board, :choice, []}, @ask_ms)
    :ok = Board.adopt(Board.latest(Map.values(choices)))

    with {:holt_joined, _} <- Rules.watch(Board.side(Board.choice()), roles),
         true <- returning?(roles),
         do: follow_holt()
  end

  @impl true
  def handle_info(_timeout, state) do
    first? = List.first(Instance.all()) == state.instance
    {:noreply, if(first?, do: watch(state), else: state), @tick_ms}
  end

  defp watch(state) do
    :ok = Board.adopt(Board.choice())
    peers = Board.peers(state.instance)
    roles = Map.merge(Survey.roles(Node.list() -- peers, @ask_ms), Map.new(peers, &{&1, :bridge}))
    state = free_members(state, Rules.having(roles, [:holt]) != [])

    case Rules.watch(Board.side(Board.choice()), roles) do
      :nothing -> %{state | logged: nil}
      {:horde_joined, nodes} -> log_once(state, horde_joined(nodes))
      {:holt_joined, nodes} -> holt_joined(state, roles, nodes)
    end
  end

  # Nodes with only holt may have set a member list, which no node keeps up once they have left.
  defp free_members(state, holt_nodes?) do
    if state.holt_nodes? and not holt_nodes? do
      Enum.each(Instance.all(), &:holt_cluster.set_members(&1.name, :auto))
    end

    %{state | holt_nodes?: holt_nodes?}
  end

  defp holt_joined(state, roles, nodes) do
    if returning?(roles) do
      follow_holt()
      state
    else
      log_once(state, too_early(nodes, Switch.begin(:holt, :overwrite, [])))
    end
  end

  defp returning?(roles) do
    roles = Map.put(roles, node(), :bridge)
    nodes = Rules.having(roles, [:bridge, :holt])
    clocks = Survey.ask(nodes, {:erlang, :statistics, [:wall_clock]}, @ask_ms)
    Rules.returning?(roles, Map.new(clocks, fn {node, {uptime, _}} -> {node, uptime} end))
  end

  defp follow_holt, do: Board.adopt(Board.next(Board.choice(), :holt))

  defp log_once(%{logged: text} = state, text), do: state

  defp log_once(state, text) do
    Switch.log(:error, text)
    %{state | logged: text}
  end

  defp horde_joined(nodes) do
    "#{inspect(nodes)} run only Horde while holt is in charge, so they find none of the names " <>
      "and children. Stop them, and deploy the build with Holt.FromHorde. To go back, run " <>
      "Holt.FromHorde.switch(to: :horde) before you deploy the original build"
  end

  defp too_early(nodes, :ok) do
    "#{inspect(nodes)} run only holt while Horde was in charge: the last deploy has begun " <>
      "before the switch. Switching to holt now. Pause the deploy until " <>
      "Holt.FromHorde.status() shows left: 0"
  end

  defp too_early(nodes, {:error, refusal}) do
    "#{inspect(nodes)} run only holt while Horde is in charge, and the switch is refused: " <>
      "#{inspect(refusal)}. Pause the deploy, or all children will be lost. Remove that cause, " <>
      "and run Holt.FromHorde.switch(to: :holt)"
  end
end
