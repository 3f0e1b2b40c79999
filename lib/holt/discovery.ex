# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Discovery do
  @moduledoc """
  Finds nodes and keeps this node connected to them. Discovery is off by default.

      # On a laptop or LAN
      config :holt, gossip: [secret: System.fetch_env!("GOSSIP_SECRET")]

      # On Kubernetes, with a headless service
      config :holt, discovery: [holt_discovery_dns: [query: "app.prod.svc.cluster.local"]]

      # Where the base name of the nodes changes with each deploy, as on Fly.io
      config :holt,
        discovery: [holt_discovery_dns: [query: "app.internal", basename: {:prefix, "app-"}]]

      # With a fixed list
      config :holt, discovery: [holt_discovery_static: [nodes: ["app@10.0.0.1", "app@10.0.0.2"]]]

  holt connects to every node that a source lists and that passes `:node_allow` and `:node_deny`,
  retries with backoff, and never disconnects a node. `Holt.Cluster.info/0` shows the state.

  To add a source, implement this behaviour and list it as `{MySource, options}`. Each source runs
  in its own process and may block. An exception in a callback is logged, and a failed `c:init/1`
  or `c:poll/1` is repeated after a second.
  """

  @typedoc "`{:ok, nodes}` replaces the source's list of nodes; the other results keep it."
  @type result :: {:ok, [node()]} | {:error, reason :: term()} | :unchanged

  @doc "Checks and completes the options. An error keeps the application from starting."
  @callback validate(options :: map()) :: {:ok, map()} | {:error, :holt_discovery.invalid()}

  @doc "Returns the initial state. The options are a map, even if configured as a keyword list."
  @callback init(options :: map()) :: {:ok, state :: term()}

  @doc "Returns a result, the milliseconds until the next poll, and the new state."
  @callback poll(state :: term()) :: {result(), timeout(), state :: term()}

  @doc "Handles any other message that the source's process receives."
  @callback handle_info(message :: term(), state :: term()) :: {result(), state :: term()}

  @doc "Returns counters for the metric `discovery_packets`."
  @callback packets(state :: term()) :: %{atom() => non_neg_integer()}

  @optional_callbacks validate: 1, handle_info: 2, packets: 1

  @doc """
  Waits until every source has answered and every node found has been tried once.

  If a source fails, the wait continues until some discovered node is connected. Supervisors call
  this before they start their first child. It returns at most 10 seconds after the application has
  started, and at once if discovery is off.
  """
  @spec await_peers() :: :ok
  defdelegate await_peers(), to: :holt_discovery
end
