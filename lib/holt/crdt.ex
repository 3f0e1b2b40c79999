# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Crdt do
  @moduledoc """
  A map that a cluster shares: data of your own, which no process has.

  It is part of the supervision tree of each node that takes part, under the same name:

      children = [
        {Holt.Crdt, name: MyApp.Flags}
      ]

  Reading and putting work on this node's copy, in the calling process; the other members have
  what was put a moment later:

      iex> {:ok, _} = Holt.Crdt.start_link(name: MyApp.Flags)
      iex> Holt.Crdt.put(MyApp.Flags, :new_checkout, true)
      iex> Holt.Crdt.get(MyApp.Flags, :new_checkout)
      true

  No call waits for another node, and each goes on while the nodes are cut off from each other.
  When they meet again all come to have the same:

    * of several values put under a key at the same time, the one that was put last
    * what was put beside a `delete/2` that had not seen it

  Entries stay when the node that has put them goes, as long as another member has them. They are
  in memory only: with the last member they are gone.

  Keys are any terms without functions, compared as by `===/2`; values are any terms. Where a map
  is asked for, the pid of its root process on this node will do. Wrong use raises
  `ArgumentError`, which says what was wrong. `Holt.Cluster` tells of members, and how they are.

  ## Coming from DeltaCrdt

  `DeltaCrdt.start_link(DeltaCrdt.AWLWWMap, options)` is `start_link/1`, with a name; the others
  have the names that they have there. `put/3` and `delete/2` return `:ok`. Nodes that run a map of
  the same name are neighbours without being told. See docs/guides/maps.md.
  """

  @typedoc "The name of a map, or the pid of its root process on this node."
  @type name :: atom() | pid()

  @typedoc "Any term without functions."
  @type key :: term()

  @typedoc "Any term."
  @type value :: term()

  @typedoc "A change, as `:on_diffs` is told."
  @type diff :: {:put, key(), value()} | {:delete, key()}

  @doc """
  How a supervisor starts a map; for the options see `start_link/1`.

  `Holt.Crdt` alone in a list of children is a map that is called `Holt.Crdt`.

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
  Start a map on this node and link to it.

  Options, as keyword list or map:

    * `:name` - an atom, needed; the same on every node that takes part
    * `:members` - `:auto`, the default: all connected nodes that run this map; or a list of
      members, see `Holt.Cluster.set_members/3`
    * `:on_diffs` - a function, or `{module, function, arguments}`, that is called with a list of
      changes, `[{:put, key, value} | {:delete, key}]`; it comes behind the arguments. It is told
      all that is there, and then what changes on whatever node, in order. It runs in a process of
      its own; what it raises is logged
    * `:settle_ms`, `:orphan_ms`, `:replica_restart_ms`, `:probe_ms`, `:vouch_ms`, `:flap_ms_max`,
      `:forget_after_ms`, `:clock_bound_ms`, `:vector_interval_ms`, `:window_bytes`,
      `:message_bytes_max`, `:key_bytes_max`, `:value_bytes_max`, `:subscriber_messages_max` - as of
      a registry, `Holt.Registry.start_link/1`

  Others are refused, but for those of DeltaCrdt that mean nothing here.

  The pid is that of the root process, registered as `:name`. When it ends with `:normal`,
  `:shutdown` or `{:shutdown, _}` the map ends here, and the other members keep what it had. When
  it crashes the map waits for `:orphan_ms`, and goes on when it is started again by then.

      iex> test = self()
      iex> told = fn diffs -> send(test, diffs) end
      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.OnDiffs, on_diffs: told)
      iex> Holt.Crdt.put(Doc.OnDiffs, "CRDT", "is magic!")
      iex> receive do diffs -> diffs end
      [{:put, "CRDT", "is magic!"}]
  """
  @spec start_link(:holt_crdt.options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_crdt

  @doc "Stop the map on this node. The other members keep what was put here."
  @spec stop(name(), reason :: term(), timeout()) :: :ok
  defdelegate stop(map, reason \\ :normal, timeout \\ :infinity), to: :holt_crdt

  @doc """
  Make one of this map and others: from now on all have the same entries.

  A neighbour is a node, for the map of the same name there; the name of another map on this node;
  `{name, node}`; or the pid of the root process of a map, on whatever node. Once is enough, for
  both directions, and those who are neighbours already stay: to part with one see
  `Holt.Cluster.set_members/3`. With `[]` this map goes on alone, with what it has.

  One that is not there yet becomes a neighbour when it is. holt connects no nodes: to that of a
  neighbour there has to be a link. Errors are about pids, whose names are not known.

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
  Put a value under a key, in the place of what is there.

  Every later `get/3` on this node finds it, that of others a moment later.

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Put)
      iex> Holt.Crdt.put(Doc.Put, "hello", :world)
      :ok
      iex> Holt.Crdt.get(Doc.Put, "hello")
      :world
  """
  @spec put(name(), key(), value()) :: :ok
  defdelegate put(map, key, value), to: :holt_crdt

  @doc """
  The value of a key, or a default if there is none, as from `Map.get/3`.

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.Get)
      iex> Holt.Crdt.get(Doc.Get, "hello")
      nil
      iex> Holt.Crdt.get(Doc.Get, "hello", :nobody)
      :nobody
  """
  @spec get(name(), key(), default) :: value() | default when default: term()
  defdelegate get(map, key, default \\ nil), to: :holt_crdt

  @doc """
  The value of a key, as from `Map.fetch/2`.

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
  Take a key away, if it is there. What another node puts under it at the same time stays.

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
  How many keys are there?

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.CountKeys)
      iex> Holt.Crdt.count(Doc.CountKeys)
      0
  """
  @spec count(name()) :: non_neg_integer()
  defdelegate count(map), to: :holt_crdt

  @doc """
  All entries, as a map of Elixir.

  The entries are read in slices: what comes or goes meanwhile may be there or not.

      iex> {:ok, _} = Holt.Crdt.start_link(name: Doc.ToMap)
      iex> Holt.Crdt.put(Doc.ToMap, "CRDT", "is magic!")
      iex> Holt.Crdt.to_map(Doc.ToMap)
      %{"CRDT" => "is magic!"}
  """
  @spec to_map(name()) :: %{key() => value()}
  def to_map(map), do: map |> :holt_crdt.to_list() |> Map.new()

  @doc "All entries, in no order, as `{key, value}`."
  @spec to_list(name()) :: [{key(), value()}]
  defdelegate to_list(map), to: :holt_crdt

  @doc """
  Calls a function with each `{key, value}` and what it returned before.

  The entries are read in slices and never copied as a whole.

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
  Tell the calling process what happens to all keys, to one, or to those with a prefix.

  It gets `{:holt, ref, token, events}`, in order, with `events` a list of maps:

    * `%{type: :put, key: key, value: value}`, with `:previous`, the value before, if there was
      one, or with `initial: true` if it was there at the beginning
    * `%{type: :deleted, key: key, previous: value}`
    * `%{type: :missed}`: more has changed than could be told. Read the map, and go on

  The options are those of `Holt.Registry.subscribe/3`.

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

  @doc "End a subscription of the calling process; no message of it comes after this."
  @spec unsubscribe(name(), reference()) :: :ok
  defdelegate unsubscribe(map, ref), to: :holt_crdt

  ## Without Erlang distribution

  @doc """
  What is to be brought to a map that distribution does not reach; `:none`: nothing, by now.

  Whoever has a way to a neighbour, by HTTP, a queue or a serial line, can carry the two maps to the
  same entries: take deltas here and `merge/2` them there, and the other way round, until both sides
  have none. They may get lost, come twice or in another order.

  The neighbour is `{name, node}`, as they are over there. From then on it is a member that is
  reached this way alone, until nothing has come from it for a minute; then the next delta, either
  way, makes it one again.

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
  Take in what `take_delta/2` gave for this map elsewhere.

  Any number of times, and in any order. What is refused does no harm: `:stale` is from before the
  other side began anew, `:not_for_us` is for another map, `:malformed` is no delta. A delta says by
  itself from whom it is: let in whom you trust.
  """
  @spec merge(name(), delta :: binary()) :: :ok | {:error, reason :: atom()}
  defdelegate merge(map, delta), to: :holt_crdt
end
