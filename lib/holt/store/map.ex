# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Store.Map do
  @moduledoc """
  Stores entities in a replicated map. It takes no options.

  Every node of the entity type holds all states in memory. A save returns once a second member has
  it, or at once on a node that is alone or whose peers are still receiving the map. The state
  survives the crash of one node at a time and rolling deploys. A netsplit or a frozen node can lose
  acknowledged changes, and stopping all nodes loses everything; use `Holt.Store.SQLite` or
  `Holt.Store.Postgres` where that matters.

  When nodes that were not connected have each created a state for one id, the state created first
  stays, unless it was deleted. The changes to the other are discarded, logged and counted.

  The map stores no index. A query by field runs `c:Holt.Entity.Index.index/1` on every state, for
  each page.

  The map cannot grant a lease, so `Holt.Singleton` refuses it.
  """

  @behaviour Holt.Store

  @impl true
  defdelegate init(options, context), to: :holt_store_map

  @impl true
  defdelegate child_specs(handle), to: :holt_store_map

  @impl true
  defdelegate acquire(handle, key, lease_ms), to: :holt_store_map

  @impl true
  defdelegate save(handle, key, token, data, due), to: :holt_store_map

  @impl true
  defdelegate renew(handle, key, token, lease_ms), to: :holt_store_map

  @impl true
  defdelegate delete(handle, key, token), to: :holt_store_map

  @impl true
  defdelegate due(handle, now, previous, max), to: :holt_store_map

  @impl true
  defdelegate list(handle, previous, max), to: :holt_store_map

  @impl true
  defdelegate peek(handle, key), to: :holt_store_map

  @impl true
  defdelegate release(handle), to: :holt_store_map

  @impl true
  defdelegate classify(handle, reason), to: :holt_store_map

  @doc false
  @spec holt_features(Holt.Store.handle()) :: :holt_store_features.features()
  def holt_features(handle), do: %{:holt_store_map.holt_features(handle) | store: __MODULE__}
end
