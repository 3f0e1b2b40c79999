# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Crdt do
  @moduledoc """
  A replicated, eventually consistent key-value map.

  Start a map under the same name on every node. Each member holds all entries in memory, so reads
  and writes run in the caller and keep working during a netsplit. An entry outlives the node that
  wrote it, and is lost only with the last member.

      children = [
        {Holt.Crdt, name: MyApp.Flags}
      ]

  The map is an add-wins, last-write-wins CRDT. Of concurrent writes to a key, the latest wins, and
  a write survives a concurrent delete. There are no transactions.

  A function raises `ArgumentError` if an argument is invalid, a key or value exceeds the size
  limits, or the map is not running on this node. Use `Holt.Cluster` to manage the members.

  See the [maps guide](docs/guides/maps.md), which also compares it with DeltaCrdt.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: MyApp.Flags)
      iex> Holt.Crdt.put(MyApp.Flags, :new_checkout, true)
      iex> Holt.Crdt.get(MyApp.Flags, :new_checkout)
      true
  """

  @typedoc "The name of a map, or the pid of its root process on this node."
  @type name :: atom() | pid()

  @typedoc "Any term without functions or native records. Keys are compared with `===/2`."
  @type key :: term()

  @typedoc "Any term."
  @type value :: term()

  @typedoc "A change, as passed to the `:on_diffs` callback."
  @type diff :: {:put, key(), value()} | {:delete, key()}

  @doc """
  Returns a specification to start a map under a supervisor.

  See `start_link/1` for the options. Without options, the map is named `Holt.Crdt`.

  ## Examples

      iex> Holt.Crdt.child_spec(name: MyApp.Flags)
      %{
        id: MyApp.Flags,
        start: {Holt.Crdt, :start_link, [[name: MyApp.Flags]]},
        type: :supervisor
      }
  """
  @spec child_spec(:holt_crdt.options()) :: Supervisor.child_spec()
  def child_spec([]), do: child_spec(name: __MODULE__)

  def child_spec(options) do
    %{:holt_crdt.child_spec(options) | start: {__MODULE__, :start_link, [options]}}
  end

  @doc """
  Starts a map on this node and links it to the caller.

  Returns `{:ok, pid}`, or `{:error, {:already_started, pid}}` if the name is in use. The pid is the
  map's root process. If it crashes, the local replica is kept for `:orphan_ms` and a restart within
  that time takes it over.

  ## Options

    * `:name` - the map's name, an atom. Required.
    * `:members` - `:auto` (default) for every connected node that runs the map, or a list as for
      `Holt.Cluster.set_members/3`.
    * `:on_diffs` - a function that is called with a list of `t:diff/0`: first the existing entries,
      then each batch of changes from any node, in order. For `{module, function, arguments}`, the
      list is appended to the arguments. It runs in its own process, and exceptions are logged.

  The [option reference](docs/reference/options.md) adds the options common to all instances, and
  those of DeltaCrdt that are ignored. An unknown or invalid option raises `ArgumentError`.

  ## Examples

      iex> me = self()
      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.OnDiffs, on_diffs: &send(me, &1))
      iex> Holt.Crdt.put(Doc.OnDiffs, "hello", :world)
      iex> receive do diffs -> diffs end
      [{:put, "hello", :world}]
  """
  @spec start_link(:holt_crdt.options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_crdt

  @doc """
  Stops the map on this node and returns `:ok`. The other members keep the entries written here.
  """
  @spec stop(name(), reason :: term(), timeout()) :: :ok
  defdelegate stop(map, reason \\ :normal, timeout \\ :infinity), to: :holt_crdt

  @doc """
  Joins this map with other maps, so that all replicate the same entries.

  A neighbour is a node (the map of the same name there), the name of another local map,
  `{name, node}`, or the pid of a map's root process. Call this on one side only. Neighbours
  accumulate; use `Holt.Cluster.set_members/3` to remove one. With `[]`, this map leaves and keeps
  its entries.

  A neighbour that is not running yet joins once it has started and its node is connected. Returns
  `:ok`, `{:error, :timeout}`, or for a pid that cannot be resolved to a map,
  `{:error, {:no_instance, node}}` or `{:error, {:unreachable, node}}`.

  ## Examples

      iex> {:ok, one} = Holt.Crdt.start_link(name: Doc.One)
      iex> {:ok, other} = Holt.Crdt.start_link(name: Doc.Other)
      iex> Holt.Crdt.set_neighbours(one, [other])
      :ok
      iex> Holt.Crdt.put(one, "hello", :world)
      iex> ref = Holt.Crdt.subscribe(other, {:key, "hello"})
      iex> receive do {:holt, ^ref, _token, [%{value: value}]} -> value end
      :world
  """
  @spec set_neighbours(name(), [Holt.Cluster.member_like() | pid()]) ::
          :ok | {:error, :timeout | {:no_instance | :unreachable, node()}}
  defdelegate set_neighbours(map, neighbours), to: :holt_crdt

  ## Entries

  @doc """
  Stores `value` under `key`, replacing any previous value, and returns `:ok`.

  The write is visible on this node at once, and on other members shortly after.

  After a freeze of this node, a write by a supervised child first waits for the peers. If they have
  replaced that child, it exits with `{:shutdown, :process_redistribution}` as a duplicate. The same
  holds for `delete/2` and `await_replication/2`.

  Once a copy of a process has lost to another, its puts and deletes of keys that it has read have
  no effect and are logged, unless it has read the key again since it was told to stop. Until the
  map has met a peer, a put after a miss loses to the cluster's value.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Put)
      iex> Holt.Crdt.put(Doc.Put, "hello", :world)
      :ok
      iex> Holt.Crdt.get(Doc.Put, "hello")
      :world
  """
  @spec put(name(), key(), value()) :: :ok
  defdelegate put(map, key, value), to: :holt_crdt

  @doc """
  Returns the value under `key` in the local replica, or `default`.

  In the map's first 5 s, a read that would miss waits for the entries of the connected nodes. A
  named node also waits `:settle_ms` for nodes to connect, once. So do `count/1`, `to_map/1`,
  `to_list/1` and `fold/3`.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Get)
      iex> Holt.Crdt.get(Doc.Get, "hello")
      nil
      iex> Holt.Crdt.get(Doc.Get, "hello", :nobody)
      :nobody
  """
  @spec get(name(), key(), default) :: value() | default when default: term()
  defdelegate get(map, key, default \\ nil), to: :holt_crdt

  @doc """
  Returns `{:ok, value}` for `key` in the local replica, or `:error` if there is none.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Fetch)
      iex> Holt.Crdt.put(Doc.Fetch, "hello", nil)
      iex> Holt.Crdt.fetch(Doc.Fetch, "hello")
      {:ok, nil}
      iex> Holt.Crdt.fetch(Doc.Fetch, "goodbye")
      :error
  """
  @spec fetch(name(), key()) :: {:ok, value()} | :error
  defdelegate fetch(map, key), to: :holt_crdt, as: :get

  @doc """
  Deletes `key`, if present, and returns `:ok`. A concurrent write on another node survives.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Delete)
      iex> Holt.Crdt.put(Doc.Delete, "hello", :world)
      iex> Holt.Crdt.delete(Doc.Delete, "hello")
      :ok
      iex> Holt.Crdt.to_map(Doc.Delete)
      %{}
  """
  @spec delete(name(), key()) :: :ok
  defdelegate delete(map, key), to: :holt_crdt

  @doc """
  Waits until another member has all writes that this node has made so far.

  Those writes then survive the loss of this node. Returns `:ok`, `{:error, :no_peers}` if no other
  member is present, or `{:error, :timeout}`. The writes stay either way.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.AwaitReplication)
      iex> Holt.Crdt.put(Doc.AwaitReplication, "hello", :world)
      iex> Holt.Crdt.await_replication(Doc.AwaitReplication)
      {:error, :no_peers}
  """
  @spec await_replication(name(), timeout()) :: :ok | {:error, :no_peers | :timeout}
  defdelegate await_replication(map, timeout \\ 5000), to: :holt_crdt

  @doc """
  Returns the number of keys.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.CountKeys)
      iex> Holt.Crdt.count(Doc.CountKeys)
      0
  """
  @spec count(name()) :: non_neg_integer()
  defdelegate count(map), to: :holt_crdt

  @doc """
  Returns all entries as a map.

  The result is not a snapshot: concurrent changes may or may not appear.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.ToMap)
      iex> Holt.Crdt.put(Doc.ToMap, "CRDT", "is magic!")
      iex> Holt.Crdt.to_map(Doc.ToMap)
      %{"CRDT" => "is magic!"}
  """
  @spec to_map(name()) :: %{key() => value()}
  def to_map(map), do: map |> :holt_crdt.to_list() |> Map.new()

  @doc """
  Returns all `{key, value}` entries in no particular order.

  The result is not a snapshot: concurrent changes may or may not appear.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.EntryList)
      iex> Holt.Crdt.put(Doc.EntryList, "hello", :world)
      iex> Holt.Crdt.to_list(Doc.EntryList)
      [{"hello", :world}]
  """
  @spec to_list(name()) :: [{key(), value()}]
  defdelegate to_list(map), to: :holt_crdt

  @doc """
  Folds `fun` over all `{key, value}` entries and returns the final accumulator.

  Entries are read in batches, in no particular order. Concurrent changes may or may not appear.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.FoldEntries)
      iex> for n <- 1..10, do: Holt.Crdt.put(Doc.FoldEntries, n, n)
      iex> Holt.Crdt.fold(Doc.FoldEntries, 0, fn {_key, value}, sum -> sum + value end)
      55
  """
  @spec fold(name(), acc, ({key(), value()}, acc -> acc)) :: acc when acc: term()
  def fold(map, acc, fun) when is_function(fun, 2), do: :holt_crdt.fold(map, fun, acc)

  def fold(_map, _acc, other) do
    raise ArgumentError,
          "the 3rd argument must be a function of {key, value} and an accumulator, " <>
            "got: #{inspect(other)}"
  end

  ## Watching

  @doc """
  Subscribes the calling process to changes of entries, and returns a reference.

  The second argument selects the keys: `:all`, `{:key, key}` or `{:prefix, binary}`. The options
  are those of `Holt.Registry.subscribe/3`. The caller receives `{:holt, ref, token, events}`, where
  `events` is a list of maps, oldest first. Their `:type` is one of:

    * `:put` - has `:key` and `:value`, and `:previous` if a value was replaced. An entry that
      existed before the subscription is marked `initial: true`.
    * `:deleted` - has `:key` and `:previous`.
    * `:missed` - events were dropped. Reread the map.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.SubscribeKeys)
      iex> ref = Holt.Crdt.subscribe(Doc.SubscribeKeys, :all)
      iex> Holt.Crdt.put(Doc.SubscribeKeys, "hello", :world)
      iex> receive do {:holt, ^ref, _token, events} -> events end
      [%{type: :put, key: "hello", value: :world}]
      iex> Holt.Crdt.unsubscribe(Doc.SubscribeKeys, ref)
      :ok
  """
  @spec subscribe(name(), :all | {:key, key()} | {:prefix, binary()}, keyword() | map()) ::
          reference()
  defdelegate subscribe(map, what, options \\ []), to: :holt_crdt

  @doc "Cancels a subscription, removes its messages from the caller's mailbox and returns `:ok`."
  @spec unsubscribe(name(), reference()) :: :ok
  defdelegate unsubscribe(map, ref), to: :holt_crdt

  ## Without Erlang distribution

  @doc """
  Returns the next delta for a neighbour that you reach over your own transport.

  Returns `{:ok, delta}`, or `:none` if there is nothing to send. The neighbour is the
  `{name, node}` of the other map. Pass each delta to `merge/2` there, and do the same in the other
  direction, until both sides return `:none`. Deltas may be lost, duplicated or reordered.

  The neighbour becomes a member that is reached only in this way. After a minute without a delta
  from it, it counts as absent until the next one.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Here)
      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.There)
      iex> {:ok, delta} = Holt.Crdt.take_delta(Doc.Here, {Doc.There, node()})
      iex> Holt.Crdt.merge(Doc.There, delta)
      :ok
  """
  @spec take_delta(name(), neighbour :: {name :: atom(), node()}) ::
          {:ok, delta :: binary()} | :none
  defdelegate take_delta(map, neighbour), to: :holt_crdt

  @doc """
  Applies a delta that `take_delta/2` produced for this map.

  Returns `:ok`, or `{:error, reason}` without changing the map. Common reasons are `:stale` (from
  an earlier session), `:not_for_us` (for another map), `:malformed` and `:version`. Deltas are not
  signed, so the transport must authenticate the sender.

  ## Examples

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Merge)
      iex> Holt.Crdt.merge(Doc.Merge, "not a delta")
      {:error, :malformed}
  """
  @spec merge(name(), delta :: binary()) :: :ok | {:error, reason :: atom()}
  defdelegate merge(map, delta), to: :holt_crdt
end
