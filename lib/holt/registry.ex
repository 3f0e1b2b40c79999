# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Registry do
  @moduledoc """
  A distributed, eventually consistent process registry.

  Start a registry under the same name on every node. Each node holds a full replica, so lookups and
  local registrations run in the caller and send no message. A change is visible on the caller's
  node when the call returns, and on other nodes shortly after. A name is removed when its process
  exits, and hidden while its node is unreachable.

      children = [
        {Holt.Registry, name: MyApp.Registry, keys: :unique}
      ]

  ## Using a via tuple

  `{:via, Holt.Registry, {registry, key}}` works wherever OTP accepts a process name. The form
  `{registry, key, value}` also stores a value.

      iex> {:ok, _} = Holt.Registry.start_link(name: MyApp.Registry, keys: :unique)
      iex> name = {:via, Holt.Registry, {MyApp.Registry, "agent 7"}}
      iex> {:ok, _pid} = Agent.start_link(fn -> 0 end, name: name)
      iex> Agent.update(name, &(&1 + 1))
      iex> Agent.get(name, & &1)
      1

  ## Name conflicts

  Two nodes can register the same key during a netsplit, or within one network delay of each other.
  All nodes then pick the same winner. By default that is the newer registration, unless its node
  had not yet synchronized with any peer. The loser receives the exit signal `{:shutdown,
  {:name_conflict, {key, value}, registry,
  winner}}`, so a `:transient` child is not restarted. With `keys: :duplicate`, a key holds any
  number of entries and there are no conflicts.

  ## Errors

  A function raises `ArgumentError` if an argument is invalid or the registry is not running on this
  node. An operation on a remote process is forwarded to its node and can return
  `{:error, {:no_instance, node}}` if the registry is not running there, or
  `{:error, {:unreachable, node}}` if there is no reply within 5 seconds. In the second case it may
  still take effect.

  ## Module-based registries

      defmodule MyApp.Names do
        use Holt.Registry, restart: :transient

        def start_link(_argument) do
          Holt.Registry.start_link(__MODULE__, [], name: __MODULE__)
        end

        @impl true
        def init(_argument), do: {:ok, keys: :unique, members: :auto}
      end

  `use Holt.Registry` defines an overridable `child_spec/1` and merges its options into it.

  See the [registry guide](docs/guides/registry.md) for more, and the [compatibility
  table](docs/compat.md) for differences from other registries.
  """

  @typedoc "The name of a registry."
  @type registry :: atom()

  @typedoc "Any term without functions or native records. Keys are compared with `===/2`."
  @type key :: term()

  @typedoc """
  Any term. A node whose OTP release cannot decode a value reads it as `{:holt_encoded, bytes}`.
  """
  @type value :: term()

  @typedoc "The last element of a via tuple."
  @type name :: {registry(), key()} | {registry(), key(), value()}

  @typedoc "An ETS match pattern for a value."
  @type match_pattern :: atom() | term()

  @typedoc "The guards of an ETS match specification."
  @type guards :: [term()]

  @typedoc "An ETS match specification over `{key, pid, value}`."
  @type spec :: [{match_pattern :: term(), guards(), body :: [term()]}]

  @typedoc "The failure of an operation that was forwarded to another node."
  @type elsewhere :: {:no_instance | :unreachable, node()}

  @typedoc "A subscriber's position in the change log; see `subscribe/3`."
  @type token :: term()

  @doc "Returns the options of a registry started with `start_link/3`, or `:ignore`."
  @callback init(argument :: term()) :: {:ok, :holt_registry.options()} | :ignore

  @doc false
  defmacro __using__(options), do: Holt.Use.start(__MODULE__, options)

  @doc """
  Returns a specification to start a registry under a supervisor.

  See `start_link/1` for the options. Without options, the registry is named `Holt.Registry`.

  ## Examples

      iex> Holt.Registry.child_spec(name: MyApp.Registry)
      %{
        id: MyApp.Registry,
        start: {Holt.Registry, :start_link, [[name: MyApp.Registry]]},
        type: :supervisor
      }
  """
  @spec child_spec(:holt_registry.options()) :: Supervisor.child_spec()
  def child_spec([]), do: child_spec(name: __MODULE__)

  def child_spec(options) do
    %{:holt_registry.child_spec(options) | start: {__MODULE__, :start_link, [options]}}
  end

  @doc """
  Starts a registry on this node and links it to the caller.

  Returns `{:ok, pid}`, or `{:error, {:already_started, pid}}` if the name is in use. The pid is the
  registry's root process. If it exits with `:normal`, `:shutdown` or `{:shutdown, _}`, this node's
  names are removed from the cluster. After any other exit they are kept for `:orphan_ms`, and a
  restart with the same options within that time takes them over.

  ## Options

    * `:name` - the registry's name, an atom. Required, and the same on every node.
    * `:keys` - `:unique` (default), `:duplicate`, or `:group` for a `Holt.Group` scope.
    * `:members` - `:auto` (default) for every connected node that runs the registry, or a list as
      for `Holt.Cluster.set_members/3`.
    * `:node_allow`, `:node_deny` - filters for the nodes that may be members. They default to the
      application settings.
    * `:conflict` - the winner of a name conflict: `:keep_newest` (default), `:keep_oldest`, or
      `{module, function}` for a custom resolver.
    * `:conflict_exit` - the loser's exit signal: `:wrapped` (default) in `{:shutdown, _}`, `:bare`,
      or `:none` to leave it running without the name.
    * `:conflict_grace_ms` - the time before a loser that traps exits is killed. Defaults to 5,000.
    * `:owner_only` - if `true`, only a process itself may change its registrations; other callers
      get `{:error, :not_owner}`. Defaults to `false`.
    * `:quorum` - the members that must be present to register a name: `:none` (default),
      `:majority` or a number.
    * `:listeners` - names of local processes that receive `{:register, registry, key, pid, value}`
      and `{:unregister, registry, key, pid}` for all nodes, or a module with syn's callbacks.
    * `:meta` - default metadata, as a map or a list of pairs; see `put_meta/3`.
    * `:compat` - `:horde` for [Horde's behaviour](docs/guides/migrate-from-horde.md), or `:none`.
      With unique keys, it defaults to the application setting.
    * `:settle_ms` - how long a starting member waits for peers. Defaults to 1,000.
    * `:orphan_ms` - how long names survive a crash of the root process. Defaults to 10,000.
    * `:key_bytes_max`, `:value_bytes_max` - limits on the encoded size of a key and a value. They
      default to 8,192 and 1,048,576.

  The [option reference](docs/reference/options.md) adds the options that tune replication and
  failure detection, and those of other libraries that are ignored. An unknown or invalid option
  raises `ArgumentError`.

  ## Examples

      iex> {:ok, root} = Holt.Registry.start_link(name: Doc.Start, keys: :duplicate)
      iex> {:error, {:already_started, ^root}} = Holt.Registry.start_link(name: Doc.Start)
      iex> Process.whereis(Doc.Start) == root
      true
  """
  @spec start_link(:holt_registry.options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_registry

  @doc """
  Starts a registry with options computed by `module`.

  Calls the module's `init/1` with `argument`. If it returns `{:ok, overrides}`, they are merged
  over `options` and passed to `start_link/1`. If it returns `:ignore`, so does this function.
  """
  @spec start_link(module(), argument :: term(), :holt_registry.options()) ::
          Supervisor.on_start()
  defdelegate start_link(module, argument, options \\ []), to: :holt_registry

  @doc false
  # What an init/1 that was written for Horde calls at its end.
  @spec init(:holt_registry.options()) :: {:ok, :holt_registry.options()}
  def init(options), do: {:ok, options}

  @doc """
  Stops the registry on this node and returns `:ok`.

  This node's names are removed from the cluster. Their processes keep running. The children of a
  holt supervisor, and the processes below them, get their names back if the registry starts again.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Stop)
      iex> Holt.Registry.stop(Doc.Stop)
      :ok
  """
  @spec stop(:holt_cluster.instance(), reason :: term(), timeout()) :: :ok
  defdelegate stop(registry, reason \\ :normal, timeout \\ :infinity), to: :holt_registry

  ## Giving names

  @doc """
  Registers the calling process under `key` with `value`.

  Returns `{:ok, replica}`, where `replica` is the pid of the local replica process. With duplicate
  keys, every call adds an entry. The errors are:

    * `{:already_registered, pid}` - the key is unique and taken, possibly by the caller.
    * `:no_quorum` - fewer members are present than the `:quorum` option requires.
    * `{:too_large, bytes, max}` - the value exceeds `:value_bytes_max`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Register)
      iex> {:ok, _} = Holt.Registry.register(Doc.Register, "hello", :world)
      iex> {:error, {:already_registered, pid}} = Holt.Registry.register(Doc.Register, "hello", 1)
      iex> pid == self()
      true
  """
  @spec register(registry(), key(), value()) ::
          {:ok, replica :: pid()}
          | {:error,
             {:already_registered, pid()}
             | :no_quorum
             | {:too_large, bytes :: non_neg_integer(), max :: pos_integer()}}
  defdelegate register(registry, key, value), to: :holt_registry

  @doc """
  Registers a local or remote process under `key`, and optionally waits for replication.

  For a remote process, the call returns once the name is visible on both nodes. Besides the errors
  of `register/3`, it can return `:not_alive`, `:not_owner`, `{:no_instance, node}`,
  `{:unreachable, node}` and `:timeout`. After `{:error, :timeout}` the name is still registered.

  ## Options

    * `:pid` - the process to register. Defaults to the caller.
    * `:sync` - `:none` (default), `:all` to wait until every present member has the name, or
      `:quorum` to wait for as many as the `:quorum` option requires, by default a majority.
    * `:timeout` - how long to wait for other nodes, in milliseconds. Defaults to 5,000.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.RegisterFor)
      iex> {:ok, agent} = Agent.start_link(fn -> 0 end)
      iex> {:ok, _} = Holt.Registry.register(Doc.RegisterFor, :agent, nil, pid: agent, sync: :all)
      iex> Holt.Registry.whereis_name({Doc.RegisterFor, :agent}) == agent
      true
  """
  @spec register(registry(), key(), value(), keyword() | map()) ::
          {:ok, replica :: pid()} | {:error, reason :: term()}
  defdelegate register(registry, key, value, options), to: :holt_registry

  @doc """
  Registers the calling process under each key of a list of `{key, value}` pairs.

  Returns `{:ok, replica}` if all succeed. Otherwise returns `{:error, [{key, reason}]}` with the
  reasons of `register/3`; the other keys stay registered.

  As in Horde 0.2, any other argument is a single key with the value `nil`, and the result is
  `{:ok, self()}`. If a key can be `[]` or a list of pairs, use `register/3`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.RegisterAll)
      iex> {:ok, _} = Holt.Registry.register(Doc.RegisterAll, [{:a, 1}, {:b, 2}])
      iex> {:error, [{:b, {:already_registered, pid}}]} =
      ...>   Holt.Registry.register(Doc.RegisterAll, [{:b, 3}, {:c, 4}])
      iex> pid == self()
      true
      iex> Enum.sort(Holt.Registry.keys(Doc.RegisterAll, self()))
      [:a, :b, :c]

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.RegisterOne)
      iex> Holt.Registry.register(Doc.RegisterOne, "one") == {:ok, self()}
      true
  """
  @spec register(registry(), [{key(), value()}] | key()) ::
          {:ok, pid()} | {:error, [{key(), reason :: term()}] | (reason :: term())}
  def register(registry, pairs_or_key) do
    if pairs?(pairs_or_key) do
      :holt_registry.register(registry, pairs_or_key)
    else
      with {:ok, _replica} <- :holt_registry.register(registry, pairs_or_key, nil) do
        {:ok, self()}
      end
    end
  end

  defp pairs?([{_, _} | rest]), do: pairs?(rest)
  defp pairs?(rest), do: rest == []

  @doc """
  Unregisters `key`, or each key of a list.

  With unique keys, the name is removed from whichever process holds it, and that process keeps
  running. For a remote holder, the call returns once the removal is visible locally. With duplicate
  keys, only the caller's entries are removed.

  Returns `:ok`, also for an unknown key, or `{:error, :not_owner}` if `:owner_only` forbids it.

  A list counts as one key only while it is registered. Otherwise each element is unregistered, so a
  second `unregister(registry, ["lobby", "ann"])` removes `"lobby"` from any process. If your keys
  can be lists, use `unregister_key/2` or `unregister_keys/2`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Unregister)
      iex> {:ok, _} = Holt.Registry.register(Doc.Unregister, "hello", :world)
      iex> Holt.Registry.unregister(Doc.Unregister, "hello")
      :ok
      iex> Holt.Registry.unregister(Doc.Unregister, "hello")
      :ok
      iex> Holt.Registry.keys(Doc.Unregister, self())
      []

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.UnregisterAll)
      iex> {:ok, _} = Holt.Registry.register(Doc.UnregisterAll, [{:a, 1}, {:b, 2}, {~c"a b", 3}])
      iex> :ok = Holt.Registry.unregister(Doc.UnregisterAll, ~c"a b")
      iex> :ok = Holt.Registry.unregister(Doc.UnregisterAll, [:a, :b])
      iex> Holt.Registry.count(Doc.UnregisterAll)
      0
  """
  @spec unregister(registry(), key() | [key()]) ::
          :ok
          | {:error, elsewhere() | :not_owner}
          | {:error, [{key(), elsewhere() | :not_owner}]}
  def unregister(registry, keys) when is_list(keys) do
    if List.improper?(keys) or :holt_registry.is_registered(registry, keys) do
      :holt_registry.unregister(registry, keys)
    else
      :holt_registry.unregister_keys(registry, keys)
    end
  end

  def unregister(registry, key), do: :holt_registry.unregister(registry, key)

  @doc """
  Unregisters exactly one key, even if it is a list. Otherwise the same as `unregister/2`.

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.UnregisterKey)
      iex> {:ok, _} = Holt.Registry.register(Doc.UnregisterKey, "lobby", nil)
      iex> {:ok, _} = Holt.Registry.register(Doc.UnregisterKey, ["lobby", "ann"], nil)
      iex> :ok = Holt.Registry.unregister_key(Doc.UnregisterKey, ["lobby", "ann"])
      iex> :ok = Holt.Registry.unregister_key(Doc.UnregisterKey, ["lobby", "ann"])
      iex> Holt.Registry.keys(Doc.UnregisterKey, self())
      ["lobby"]
  """
  @spec unregister_key(registry(), key()) :: :ok | {:error, elsewhere() | :not_owner}
  defdelegate unregister_key(registry, key), to: :holt_registry

  @doc """
  Unregisters each key of a list, even if the list is itself a registered key.

  Returns `:ok`, or the keys that could not be unregistered, each with its reason.

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.UnregisterKeys)
      iex> {:ok, _} = Holt.Registry.register(Doc.UnregisterKeys, [{:a, 1}, {[:a, :b], 2}])
      iex> :ok = Holt.Registry.unregister_keys(Doc.UnregisterKeys, [:a, :b])
      iex> Holt.Registry.keys(Doc.UnregisterKeys, self())
      [[:a, :b]]
  """
  @spec unregister_keys(registry(), [key()]) ::
          :ok | {:error, [{key(), elsewhere() | :not_owner}]}
  defdelegate unregister_keys(registry, keys), to: :holt_registry

  @doc """
  Unregisters the caller's entries under `key` whose value matches `pattern` and `guards`.

  Returns `:ok`. See `match/4` for the patterns.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.UnregisterMatch, keys: :duplicate)
      iex> {:ok, _} = Holt.Registry.register(Doc.UnregisterMatch, "hello", :world)
      iex> {:ok, _} = Holt.Registry.register(Doc.UnregisterMatch, "hello", {:old, 1})
      iex> {:ok, _} = Holt.Registry.register(Doc.UnregisterMatch, "hello", {:old, 2})
      iex> Holt.Registry.unregister_match(Doc.UnregisterMatch, "hello", {:old, :_})
      :ok
      iex> Holt.Registry.values(Doc.UnregisterMatch, "hello", self())
      [:world]
  """
  @spec unregister_match(registry(), key(), match_pattern(), guards()) :: :ok
  defdelegate unregister_match(registry, key, pattern, guards \\ []), to: :holt_registry

  @doc """
  Transfers the name `key` and its value to `pid`, which may be on any node.

  The previous holder keeps running. The name is never free on the nodes of the two processes, but a
  third node may briefly see no holder.

  Returns `:ok`, or `{:error, reason}` with `:not_found` if the key is not registered, `:changed` if
  it changed hands during the call, or a reason of `register/4`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.GiveAway)
      iex> {:ok, _} = Holt.Registry.register(Doc.GiveAway, :leader, :since_monday)
      iex> {:ok, agent} = Agent.start_link(fn -> 0 end)
      iex> Holt.Registry.give_away(Doc.GiveAway, :leader, agent)
      :ok
      iex> Holt.Registry.lookup(Doc.GiveAway, :leader) == [{agent, :since_monday}]
      true
  """
  @spec give_away(registry(), key(), pid()) :: :ok | {:error, reason :: term()}
  defdelegate give_away(registry, key, pid), to: :holt_registry

  @doc """
  Makes the calling process a standby for `key`: it gets the name, with `value`, when the holder
  goes.

  If the key is free, the caller gets it at once. Of several standbys, the oldest is first. A
  standby takes over just after the holder's exit, so a lookup in between finds no process. It
  receives no message; use `subscribe/3` or `await/3` for that.

  Returns `:ok`, or an error as for `register/3`. `unregister/2` removes only the holder. To
  withdraw, the standby calls `:holt_registry.unregister_name/1`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Standby)
      iex> {:ok, agent} = Agent.start(fn -> 0 end)
      iex> {:ok, _} = Holt.Registry.register(Doc.Standby, :leader, nil, pid: agent)
      iex> Holt.Registry.standby(Doc.Standby, :leader, :second)
      :ok
      iex> Holt.Registry.whereis_name({Doc.Standby, :leader}) == agent
      true
      iex> Agent.stop(agent)
      iex> Holt.Registry.await(Doc.Standby, :leader, 5_000) == {self(), :second}
      true
  """
  @spec standby(registry(), key(), value()) :: :ok | {:error, reason :: term()}
  defdelegate standby(registry, key, value \\ nil), to: :holt_registry

  ## Finding names

  @doc """
  Returns the `{pid, value}` pairs registered under `key` in the local replica, or `[]`.

  With unique keys there is at most one. The result never contains a dead local process, but may
  contain a remote process that has just exited.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Lookup)
      iex> Holt.Registry.lookup(Doc.Lookup, "hello")
      []
      iex> {:ok, _} = Holt.Registry.register(Doc.Lookup, "hello", :world)
      iex> Holt.Registry.lookup(Doc.Lookup, "hello") == [{self(), :world}]
      true
  """
  @spec lookup(registry(), key()) :: [{pid(), value()}]
  defdelegate lookup(registry, key), to: :holt_registry

  @doc """
  Returns the pid registered under a via tuple, or `:undefined`, as in Horde 0.2.

  With `compat: :horde`, it returns the list of `lookup/2`, as in Horde 0.10.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.LookupVia)
      iex> Holt.Registry.lookup({:via, Holt.Registry, {Doc.LookupVia, "hello"}})
      :undefined
  """
  @spec lookup({:via, module(), name()}) :: pid() | :undefined | [{pid(), value()}]
  def lookup({:via, _module, name}) when tuple_size(name) in 2..3 do
    if :holt_compat.is_horde(elem(name, 0)),
      do: lookup(elem(name, 0), elem(name, 1)),
      else: :holt_registry.lookup_name(name)
  end

  def lookup({:via, _module, invalid}), do: whereis_name(invalid)

  @doc "Looks up a via tuple. Same as `lookup/1`."
  @spec whereis({:via, module(), name()}) :: pid() | :undefined | [{pid(), value()}]
  def whereis(via), do: lookup(via)

  @doc """
  Returns `true` if any process is registered under `key`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.IsRegistered)
      iex> Holt.Registry.is_registered(Doc.IsRegistered, "hello")
      false
  """
  @spec is_registered(registry(), key()) :: boolean()
  defdelegate is_registered(registry, key), to: :holt_registry

  @doc """
  Returns the keys of `pid`, which may be on any node, in no particular order.

  With duplicate keys, a key appears once per entry.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Keys)
      iex> {:ok, _} = Holt.Registry.register(Doc.Keys, "hello", :world)
      iex> Holt.Registry.keys(Doc.Keys, self())
      ["hello"]
  """
  @spec keys(registry(), pid()) :: [key()]
  defdelegate keys(registry, pid), to: :holt_registry

  @doc """
  Returns the values that `pid` has registered under `key`, or `[]`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Values, keys: :duplicate)
      iex> {:ok, _} = Holt.Registry.register(Doc.Values, "hello", 1)
      iex> {:ok, _} = Holt.Registry.register(Doc.Values, "hello", 2)
      iex> Enum.sort(Holt.Registry.values(Doc.Values, "hello", self()))
      [1, 2]
      iex> Holt.Registry.values(Doc.Values, "nobody", self())
      []
  """
  @spec values(registry(), key(), pid()) :: [value()]
  defdelegate values(registry, key, pid), to: :holt_registry

  @doc """
  Waits until a process is registered under `key`, and returns `{pid, value}`.

  Returns `{:error, :timeout}` after `timeout` milliseconds, which may be `:infinity`. The
  registration wakes the caller, and no message is left in its mailbox.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Await)
      iex> Holt.Registry.await(Doc.Await, :leader, 0)
      {:error, :timeout}
      iex> {:ok, _} = Holt.Registry.register(Doc.Await, :leader, 1)
      iex> Holt.Registry.await(Doc.Await, :leader, 5_000) == {self(), 1}
      true
  """
  @spec await(registry(), key(), timeout()) :: {pid(), value()} | {:error, :timeout}
  defdelegate await(registry, key, timeout), to: :holt_registry

  ## Values

  @doc """
  Updates the value that the calling process has registered under `key`.

  Returns `{new_value, old_value}`, or `:error` if the caller does not hold the key. The registry
  must have unique keys.

  `fun` runs in the caller, and runs again if the value changed concurrently. If it returns the same
  value, nothing is written and no event is sent.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Update)
      iex> {:ok, _} = Holt.Registry.register(Doc.Update, "hello", 1)
      iex> Holt.Registry.update_value(Doc.Update, "hello", &(&1 + 1))
      {2, 1}
      iex> Holt.Registry.update_value(Doc.Update, "nobody", &(&1 + 1))
      :error
  """
  @spec update_value(registry(), key(), (value() -> value())) ::
          {new :: value(), old :: value()} | :error
  defdelegate update_value(registry, key, fun), to: :holt_registry

  @doc """
  Updates the value that `pid`, which may be on any node, has registered under `key`.

  `fun` runs on the node of `pid`. If it raises, the value is unchanged and the exception is raised
  in the caller. The results are those of `update_value/3`, plus `{:error, :not_owner}` and the
  errors of remote operations.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.UpdateOf)
      iex> {:ok, agent} = Agent.start_link(fn -> 0 end)
      iex> {:ok, _} = Holt.Registry.register(Doc.UpdateOf, "hello", 1, pid: agent)
      iex> Holt.Registry.update_value(Doc.UpdateOf, "hello", agent, &(&1 + 1))
      {2, 1}
  """
  @spec update_value(registry(), key(), pid(), (value() -> value())) ::
          {new :: value(), old :: value()} | :error | {:error, elsewhere() | :not_owner}
  defdelegate update_value(registry, key, pid, fun), to: :holt_registry

  @doc """
  Returns the `{pid, value}` pairs under `key` whose value matches `pattern` and `guards`.

  Both are written as in an ETS match specification: `:_` matches anything, and `:"$1"`, `:"$2"` and
  so on bind variables for the guards. An invalid pattern or guard raises `ArgumentError`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Match)
      iex> {:ok, _} = Holt.Registry.register(Doc.Match, "hello", {1, :atom, 1})
      iex> Holt.Registry.match(Doc.Match, "hello", {1, :_, 1}) == [{self(), {1, :atom, 1}}]
      true
      iex> Holt.Registry.match(Doc.Match, "hello", {:"$1", :_, :"$1"}, [{:>, :"$1", 1}])
      []
  """
  @spec match(registry(), key(), match_pattern(), guards()) :: [{pid(), value()}]
  defdelegate match(registry, key, pattern, guards \\ []), to: :holt_registry

  @doc """
  Calls a function with the `{pid, value}` pairs registered under `key`, and returns `:ok`.

  The function runs in the caller, and is not called if there are no entries. For
  `{module, function, arguments}`, the entries are prepended to the arguments. The option
  `:parallel` of Elixir's registry is accepted and ignored.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Dispatch, keys: :duplicate)
      iex> {:ok, _} = Holt.Registry.register(Doc.Dispatch, "news", :short)
      iex> Holt.Registry.dispatch(Doc.Dispatch, "news", fn entries ->
      ...>   for {pid, form} <- entries, do: send(pid, {form, "it rains"})
      ...> end)
      :ok
      iex> receive do message -> message end
      {:short, "it rains"}
  """
  @spec dispatch(
          registry(),
          key(),
          ([{pid(), value()}] -> term()) | {module(), atom(), [term()]},
          keyword() | map()
        ) :: :ok
  defdelegate dispatch(registry, key, fun_or_mfa, options \\ []), to: :holt_registry

  ## All names

  @doc """
  Runs an ETS match specification over all `{key, pid, value}` entries and returns the results.

  A specification whose keys contain no variables reads only those keys. Any other scans the
  registry, and may or may not see concurrent changes. An invalid specification raises
  `ArgumentError`.

  If values are large maps, return the fields that you need and not the whole value. The other
  fields are then not decoded.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Select)
      iex> {:ok, _} = Holt.Registry.register(Doc.Select, {:user, 1}, :sleeps)
      iex> {:ok, _} = Holt.Registry.register(Doc.Select, {:user, 2}, :works)
      iex> {:ok, _} = Holt.Registry.register(Doc.Select, :other, :works)
      iex> Holt.Registry.select(Doc.Select, [{{{:user, :"$1"}, :_, :works}, [], [:"$1"]}])
      [2]
  """
  @spec select(registry(), spec()) :: [term()]
  defdelegate select(registry, spec), to: :holt_registry

  @doc """
  Returns the number of visible entries in the cluster, without scanning.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Count)
      iex> {:ok, _} = Holt.Registry.register(Doc.Count, [a: 1, b: 2])
      iex> Holt.Registry.count(Doc.Count)
      2
  """
  @spec count(registry()) :: non_neg_integer()
  defdelegate count(registry), to: :holt_registry

  @doc """
  Returns the number of entries whose process runs on `node`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.CountNode)
      iex> {:ok, _} = Holt.Registry.register(Doc.CountNode, :a, 1)
      iex> Holt.Registry.count(Doc.CountNode, node())
      1
  """
  @spec count(registry(), node()) :: non_neg_integer()
  defdelegate count(registry, node), to: :holt_registry

  @doc """
  Returns the number of entries that `match/4` would return.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.CountMatch)
      iex> {:ok, _} = Holt.Registry.register(Doc.CountMatch, "hello", {1, :atom})
      iex> Holt.Registry.count_match(Doc.CountMatch, "hello", {:"$1", :_}, [{:==, :"$1", 1}])
      1
  """
  @spec count_match(registry(), key(), match_pattern(), guards()) :: non_neg_integer()
  defdelegate count_match(registry, key, pattern, guards \\ []), to: :holt_registry

  @doc """
  Returns the number of entries for which a match specification returns `true`. See `select/2`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.CountSelect)
      iex> {:ok, _} = Holt.Registry.register(Doc.CountSelect, [a: 1, b: 2, c: 3])
      iex> spec = [{{:_, :_, :"$1"}, [{:>, :"$1", 1}], [true]}]
      iex> Holt.Registry.count_select(Doc.CountSelect, spec)
      2
  """
  @spec count_select(registry(), spec()) :: non_neg_integer()
  defdelegate count_select(registry, spec), to: :holt_registry

  @doc """
  Returns all `{key, pid, value}` entries in no particular order.

  The result is not a snapshot: concurrent changes may or may not appear.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.ToList)
      iex> {:ok, _} = Holt.Registry.register(Doc.ToList, "hello", :world)
      iex> Holt.Registry.to_list(Doc.ToList) == [{"hello", self(), :world}]
      true
  """
  @spec to_list(registry()) :: [{key(), pid(), value()}]
  defdelegate to_list(registry), to: :holt_registry

  @doc """
  Folds `fun` over all `{key, pid, value}` entries and returns the final accumulator.

  Entries are read in batches, in no particular order. Concurrent changes may or may not appear.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Fold)
      iex> {:ok, _} = Holt.Registry.register(Doc.Fold, [a: 1, b: 2])
      iex> Holt.Registry.fold(Doc.Fold, 0, fn {_key, _pid, value}, sum -> sum + value end)
      3
  """
  @spec fold(registry(), acc, ({key(), pid(), value()}, acc -> acc)) :: acc when acc: term()
  def fold(registry, acc, fun) when is_function(fun, 2) do
    :holt_registry.fold(registry, fun, acc)
  end

  def fold(_registry, _acc, other) do
    raise ArgumentError,
          "the 3rd argument must be a function of {key, pid, value} and an accumulator, " <>
            "got: #{inspect(other)}"
  end

  @doc """
  Returns the `{key, pid, value}` entries whose key is a binary that starts with `prefix`.

  This compares keys in native code and is much faster than `select/2`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Prefix)
      iex> {:ok, _} = Holt.Registry.register(Doc.Prefix, [{"user:1", nil}, {"page:1", nil}])
      iex> Holt.Registry.prefix(Doc.Prefix, "user:") == [{"user:1", self(), nil}]
      true
  """
  @spec prefix(registry(), binary()) :: [{binary(), pid(), value()}]
  defdelegate prefix(registry, prefix), to: :holt_registry

  @doc """
  Returns all names as `%{key => {pid}}`, as in Horde 0.2. Use it with unique keys.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Processes)
      iex> {:ok, _} = Holt.Registry.register(Doc.Processes, "hello")
      iex> Holt.Registry.processes(Doc.Processes) == %{"hello" => {self()}}
      true
  """
  @spec processes(registry()) :: %{key() => {pid()}}
  def processes(registry) do
    registry |> select([{{:"$1", :"$2", :_}, [], [{{:"$1", {{:"$2"}}}}]}]) |> Map.new()
  end

  ## Data of the registry itself

  @doc """
  Reads the registry's metadata under `key`. Returns `{:ok, value}`, or `:error` if there is none.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Meta, meta: [custom_key: "custom_value"])
      iex> Holt.Registry.meta(Doc.Meta, :custom_key)
      {:ok, "custom_value"}
      iex> Holt.Registry.meta(Doc.Meta, :unknown_key)
      :error
  """
  @spec meta(registry(), key()) :: {:ok, value()} | :error
  defdelegate meta(registry, key), to: :holt_registry

  @doc """
  Stores `value` under `key` in the registry's metadata, which is replicated to all members.

  Metadata belongs to no process and outlives the node that wrote it. Of concurrent writes, the last
  wins. The `:meta` option supplies defaults, which never overwrite a value stored by this function.

  Returns `:ok`, or `{:error, {:not_started, :holt}}` if the application is stopped.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.PutMeta)
      iex> Holt.Registry.put_meta(Doc.PutMeta, :custom_key, "custom_value")
      :ok
      iex> Holt.Registry.meta(Doc.PutMeta, :custom_key)
      {:ok, "custom_value"}
  """
  @spec put_meta(registry(), key(), value()) :: :ok | {:error, {:not_started, :holt}}
  defdelegate put_meta(registry, key, value), to: :holt_registry

  @doc """
  Deletes `key` from the registry's metadata on all members, and returns `:ok`.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.DeleteMeta, meta: [custom_key: 1])
      iex> Holt.Registry.delete_meta(Doc.DeleteMeta, :custom_key)
      :ok
      iex> Holt.Registry.meta(Doc.DeleteMeta, :custom_key)
      :error
  """
  @spec delete_meta(registry(), key()) :: :ok
  defdelegate delete_meta(registry, key), to: :holt_registry

  ## Watching

  @doc """
  Subscribes the calling process to changes of names, and returns a reference.

  The second argument selects the names: `:all`, `{:key, key}` or `{:prefix, binary}`. The caller
  receives `{:holt, ref, token, events}`, where `events` is a list of maps, oldest first. Their
  `:type` is one of:

    * `:registered`, `:updated`, `:unregistered` - a name changed. The map also has `:key`, `:pid`,
      `:value`, `:previous` (the former `{pid, value}` or `:undefined`) and `:reason` (`:user`,
      `:down`, `:conflict`, `:given_away`, `:member` or `:unknown`).
    * `:member_down`, `:member_up` - all `:count` names of `:member` became hidden or visible. No
      events follow for the individual names.
    * `:missed` - events were dropped, for example because the subscriber was slow. Reread the
      registry.

  ## Options

    * `:initial` - if `true` (default), existing names are sent too, marked `initial: true`.
    * `:from` - the `token` of the last message processed, to resume after it.

  See the [subscription guide](docs/guides/events.md).

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Subscribe)
      iex> ref = Holt.Registry.subscribe(Doc.Subscribe, {:key, "hello"})
      iex> {:ok, _} = Holt.Registry.register(Doc.Subscribe, "hello", :world)
      iex> receive do
      ...>   {:holt, ^ref, _token, [%{type: type, key: key, value: value}]} -> {type, key, value}
      ...> end
      {:registered, "hello", :world}
      iex> Holt.Registry.unsubscribe(Doc.Subscribe, ref)
      :ok
  """
  @spec subscribe(
          registry(),
          :all | {:key, key()} | {:prefix, binary()},
          keyword() | map()
        ) :: reference()
  defdelegate subscribe(registry, what, options \\ []), to: :holt_registry

  @doc "Cancels a subscription, removes its messages from the caller's mailbox and returns `:ok`."
  @spec unsubscribe(registry(), reference()) :: :ok
  defdelegate unsubscribe(registry, ref), to: :holt_registry

  ## The cluster

  @doc """
  Waits until every present member has all earlier writes of this node.

  Returns `:ok`, or `{:error, :timeout}` after `timeout` milliseconds.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.SyncBarrier)
      iex> Holt.Registry.sync_barrier(Doc.SyncBarrier, 5_000)
      :ok
  """
  @spec sync_barrier(registry(), timeout()) :: :ok | {:error, :timeout}
  defdelegate sync_barrier(registry, timeout), to: :holt_registry

  @doc """
  Returns a map that describes the state of `key` on this node, for debugging.

    * `:owner` - the holder's pid, or `:undefined`. With duplicate keys, the first entry's.
    * `:value`, `:member`, `:time` - the holder's value, its member, and the UTC time of
      registration.
    * `:actor`, `:birth`, `:stamp` - the incarnation, sequence number and timestamp that rank it.
    * `:siblings` - the other claims, in the order in which they would take over.
    * `:last_conflict` - the last conflict that a local process lost for the key, or `:none`.
    * `:lag` - per peer, the number of local changes that it has not acknowledged.

  ## Examples

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Explain)
      iex> {:ok, _} = Holt.Registry.register(Doc.Explain, "hello", :world)
      iex> %{value: value, siblings: []} = Holt.Registry.explain(Doc.Explain, "hello")
      iex> value
      :world
  """
  @spec explain(registry(), key()) :: map()
  defdelegate explain(registry, key), to: :holt_registry

  @doc "Returns the result of `explain/2` as readable text. The third argument must be `:text`."
  @spec explain(registry(), key(), :text) :: String.t()
  def explain(registry, key, form) do
    registry |> :holt_registry.explain(key, form) |> IO.chardata_to_string()
  end

  ## What stands behind :via

  @doc false
  @spec register_name(name(), pid()) :: :yes | :no
  def register_name({registry, key}, pid) do
    :holt_registry.register_name({registry, key, nil}, pid)
  end

  def register_name(name, pid), do: :holt_registry.register_name(name, pid)

  @doc false
  @spec unregister_name(name()) :: :ok | {:error, :not_owner}
  defdelegate unregister_name(name), to: :holt_registry

  @doc false
  @spec whereis_name(name()) :: pid() | :undefined
  defdelegate whereis_name(name), to: :holt_registry

  @doc false
  @spec send(name(), message) :: pid() | message when message: term()
  defdelegate send(name, message), to: :holt_registry

  @doc false
  @spec holt_route(name()) :: :holt_via.route()
  defdelegate holt_route(name), to: :holt_registry
end
