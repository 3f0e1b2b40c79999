# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Singleton do
  @moduledoc """
  Runs one child on one node of the cluster. Put it in every node's tree.

  Without a store the singleton is eventually consistent: during a netsplit each side runs a copy,
  and one stops when the cluster heals.

  With a store the child runs only while its node holds a lease there, so at most one node has a
  valid lease. A VM can still pause just after checking. Where a second copy must not act, pass
  `token/1` with each write, and have the receiver refuse a token lower than one it has seen.

  `call/3` and `cast/2` address the child by the id of its specification, and wait for it during a
  deploy. `{:via, Holt.Singleton, id}` does not wait. See the
  [singleton guide](docs/guides/singletons.md).

      iex> child = Supervisor.child_spec({Agent, fn -> 42 end}, id: Doc.Billing)
      iex> {:ok, _} = Supervisor.start_link([{Holt.Singleton, child}], strategy: :one_for_one)
      iex> {:ok, _pid} = Holt.Singleton.await(Doc.Billing)
      iex> Agent.get({:via, Holt.Singleton, Doc.Billing}, & &1)
      42
  """

  @typedoc "A child specification, or a keyword list with one under `:child`."
  @type options :: :holt_singleton.options()

  @doc """
  Makes this node a candidate for running the child, and links to the caller.

  A node with the setting `hosting: false` is no candidate and does not use the store, but can call
  the child.

  Returns `{:ok, pid}` without waiting for the child. An invalid option raises `ArgumentError`. The
  child restarts according to its restart type, and a start that fails is repeated. The caller does
  not exit in either case.

  A child of any restart type fails over. If it returns `:ignore`, the start is tried on the other
  nodes, and on each node that starts later. A child that exits without a crash and is not to be
  restarted stays finished until `restart/1`, for as long as any node has the singleton in its tree.

  With a store, a node on which the child fails twice in a row backs off, for up to 30 seconds. The
  failure count resets after the child has run for five seconds. The lease is released only when the
  processes below the child are dead too. If the child exits before them, they get its `:shutdown`
  time, or five seconds if that is `:infinity`, and are then killed.

  ## Options

    * `:child` - the child specification. Required.
    * `:store` - a store that grants leases, such as `{Holt.Store.Postgres, repo: Repo}`.
    * `:store_check` - `false` lets this node take the lease although its database differs from its
      peers', for a deliberate move. Defaults to `true`.
    * `:lease_ms` - the length of the lease. Defaults to 15,000. If it cannot be renewed, the child
      is asked to stop after 70% of this time, and killed after 90%.
    * `:poll_ms` - how often the other nodes try to take the lease. Defaults to 1,000.

  It also takes `:members`, `:node_allow`, `:node_deny` and `:settle_ms`. Without a store it takes
  `:distribution`, `:attributes`, `:takeover_ms`, `:max_restarts`, `:max_seconds`, `:backoff` and
  `:quarantine_ms`. See `Holt.Supervisor.start_link/1`.
  """
  @spec start_link(options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_singleton

  @doc "Returns a specification that starts the singleton under a supervisor, with the child's id."
  @spec child_spec(options()) :: Supervisor.child_spec()
  defdelegate child_spec(options), to: :holt_singleton

  @doc """
  Returns the child's pid from the local replica, or `nil`.

  It is also `nil` on a node that does not have this singleton in its tree.
  """
  @spec whereis(term()) :: pid() | nil
  def whereis(id), do: with(:undefined <- :holt_singleton.whereis(id), do: nil)

  @doc "Waits until the child runs on some node. Returns `{:ok, pid}` or `{:error, :timeout}`."
  @spec await(term(), timeout()) :: {:ok, pid()} | {:error, :timeout}
  defdelegate await(id, timeout \\ 5000), to: :holt_singleton

  @doc """
  Calls the child and returns its reply, waiting for it while it starts, moves or restarts.

  The request is handled at most once. As with any call, the caller exits on a timeout, if the child
  exits without replying, or if its node is lost. An id that is not in this node's tree raises
  `ArgumentError`.
  """
  @spec call(term(), term(), timeout()) :: term()
  defdelegate call(id, request, timeout \\ 5000), to: :holt_singleton

  @doc """
  Sends a cast to the child and returns `:ok`.

  While the child starts, moves or restarts, the cast waits on this node, and then arrives once. The
  casts and calls of one sender keep their order. An id that is not in this node's tree raises
  `ArgumentError`.
  """
  @spec cast(term(), term()) :: :ok
  defdelegate cast(id, request), to: :holt_singleton

  @doc """
  Returns `{:ok, token}` if this node holds a valid lease for the singleton, or else `:error`.

  Each new lease has a greater token. A singleton without a store has none. The child may call this
  while it starts.
  """
  @spec token(term()) :: {:ok, non_neg_integer()} | :error
  defdelegate token(id), to: :holt_singleton

  @doc """
  Returns a map that describes where the child runs or why it does not.

  It has the child's `:id`, `:state` and `:pid`, and the `:member` that runs it or will run it. An
  id that is not in this node's tree raises `ArgumentError`.

  Without a store, the map is that of `Holt.DynamicSupervisor.explain/2`. If no member has the
  child, the state is `:waiting`, and the `:reason` is `:no_quorum` or `:not_started`. The latter
  also covers a child that has exited and is not to be restarted.

  With a store, a child that is down is `:waiting`, and this function asks the members which of them
  holds the lease. The `:reason` is `:lease_held` if the child is starting or has ended on
  `:member`, or `:no_lease` if no member that answers holds one. Unless the child has returned
  `:ignore`, the members' logs then show the store's or the child's error.

  In both cases, a child that hangs in a callback has the key `:hung`, as a supervisor's does.

  A singleton that has finished also has the key `:finished`, a map with the exit `:reason` and the
  `:time` in RFC 3339 format. A reason of over 1 kB becomes `{:shutdown, {:truncated, text}}`. Both
  are `:unknown` if the exit was recorded without them. See `restart/1`.

      iex> child = Supervisor.child_spec({Agent, fn -> 42 end}, id: Doc.Explained)
      iex> {:ok, _} = Holt.Singleton.start_link(child: child, settle_ms: 1)
      iex> {:ok, _pid} = Holt.Singleton.await(Doc.Explained)
      iex> Holt.Singleton.explain(Doc.Explained).state
      :running
  """
  @spec explain(term()) :: :holt_singleton.explanation()
  defdelegate explain(id), to: :holt_singleton

  @doc """
  Starts a singleton that has finished, and returns `:ok` without waiting for the child.

  A transient or temporary child has finished once it has exited with `:normal`, `:shutdown` or
  `{:shutdown, _}`, and `explain/1` then has the key `:finished`. It starts on any member, with a
  new lease if it has a store. `call/3` and `await/2` wait for it.

  Returns `{:error, :not_finished}` for any other singleton, such as one that is running. An id that
  is not in this node's tree raises `ArgumentError`.

      iex> child = Supervisor.child_spec({Agent, fn -> 42 end}, id: Doc.Import, restart: :transient)
      iex> {:ok, _} = Holt.Singleton.start_link(child: child, settle_ms: 1)
      iex> Holt.Singleton.restart(Doc.Import)
      {:error, :not_finished}
  """
  @spec restart(term()) :: :ok | {:error, :not_finished}
  defdelegate restart(id), to: :holt_singleton

  @doc false
  defdelegate whereis_name(id), to: :holt_singleton

  @doc false
  defdelegate send(id, message), to: :holt_singleton

  @doc false
  @spec holt_route(term()) :: :holt_via.route()
  defdelegate holt_route(id), to: :holt_singleton
end
