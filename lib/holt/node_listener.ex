# SPDX-License-Identifier: Apache-2.0
defmodule Holt.NodeListener do
  @moduledoc """
  Keeps an instance's member list equal to the visible nodes, as `Horde.NodeListener` does.

  The default, `members: :auto`, needs no listener. Use this module only if the list must contain
  every visible node, whether or not it runs the instance. That excludes hidden nodes such as
  `holtd`.

      children = [
        {Holt.Registry, name: MyApp.Registry},
        {Holt.NodeListener, MyApp.Registry}
      ]

  A listener that starts before its instance first sets the list when the nodes change, or on the
  cast `:initial_set`.
  """
  use GenServer

  @doc "Starts a listener for `instance` and links it to the caller."
  @spec start_link(instance :: atom()) :: GenServer.on_start()
  def start_link(instance) do
    GenServer.start_link(__MODULE__, instance, name: Module.concat(instance, NodeListener))
  end

  @doc """
  Returns a member of `instance` for this node and for each visible node.

  ## Examples

      iex> {MySup, node()} in Holt.NodeListener.make_members(MySup)
      true
  """
  @spec make_members(instance :: atom()) :: [Holt.Cluster.member()]
  def make_members(instance), do: for(node <- Node.list([:visible, :this]), do: {instance, node})

  @impl true
  def init(instance) do
    :ok = :net_kernel.monitor_nodes(true, node_type: :visible)
    {:ok, instance, {:continue, :set}}
  end

  @impl true
  def handle_continue(:set, instance) do
    if Process.whereis(instance), do: set(instance), else: {:noreply, instance}
  end

  @impl true
  def handle_cast(:initial_set, instance), do: set(instance)

  @impl true
  def handle_info({change, _node, _info}, instance) when change in [:nodeup, :nodedown] do
    set(instance)
  end

  def handle_info(_message, instance), do: {:noreply, instance}

  defp set(instance) do
    :ok = Holt.Cluster.set_members(instance, make_members(instance))
    {:noreply, instance}
  end
end
