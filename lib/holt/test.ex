# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Test do
  @moduledoc """
  Starts clusters of real nodes for tests, and injects netsplits, message loss and crashes.

  It works on one machine and needs no privileges.

      defmodule MyApp.CutTest do
        use ExUnit.Case

        test "a name survives a partial netsplit" do
          %{nodes: [a, b, _]} = Holt.Test.start_cluster(3, instances: [[name: MyApp.Names]])
          via = {:via, Holt.Registry, {MyApp.Names, :counter}}
          {:ok, pid} = Holt.Test.call(a, Agent, :start, [Map, :new, [], [name: via]])
          :ok = Holt.Test.await_in_sync(MyApp.Names, 10_000)
          :ok = Holt.Test.cut(a, b)
          [{^pid, nil}] = Holt.Test.call(b, Holt.Registry, :lookup, [MyApp.Names, :counter])
        end
      end

  Nodes run on the loopback with unique names and their own cookie, so tests can run concurrently.
  They have this node's code paths and run holt. They are controlled through standard input and
  output, so `call/4` works during a netsplit.

  A cluster is killed by `stop/0`, when its owner exits, or when this node stops. In ExUnit, the
  owner is the test, or the module for a cluster from `setup_all`. Functions without a cluster
  argument use the clusters started by the caller or its ancestors, or else the only one running. An
  invalid argument raises `ArgumentError`.

  See the [testing guide](docs/guides/testing.md).
  """

  @typedoc """
  A running cluster. Its nodes and daemons are listed in the order in which they started.
  """
  @type cluster :: %{nodes: [node()], daemons: [node()], cluster: pid()}

  @typedoc "The options of `start_cluster/2`."
  @type options :: keyword() | map()

  @doc """
  Starts `n` fully connected nodes and returns the cluster.

  The calling node is not part of it. If that node has no name, it becomes a hidden distributed
  node, and stays one.

  ## Options

    * `:instances` - registries to run on every node and daemon, as names or as options of
      `Holt.Registry.start_link/1`. Use `keys: :group` for a scope. They restart with their node.
    * `:children` - a supervision tree for each node, started once the node is connected. It belongs
      to an application, so `shutdown/1` stops it gracefully.
    * `:applications` - applications to start on each node, besides holt.
    * `:env` - the application environment of each node. Nodes do not read your project's
      configuration. Pass, for example, `[holt: Application.get_all_env(:holt)]`.
    * `:holtd` - the number of daemons. They start once there is an instance. Defaults to 0.
    * `:clock_offset_ms` - a list with one offset per node, added to the wall clock that holt sees.
    * `:prevent_overlapping_partitions` - the kernel parameter. Defaults to `false`, unlike in OTP,
      because partial netsplits need that.
    * `:connect` - if `false`, the nodes start disconnected.
    * `:args` - more arguments for `erl`, as charlists.
    * `:cookie` - the cluster's cookie. Defaults to a random one.
    * `:owner` - the process whose exit kills the cluster, or `:none`. Defaults to the caller.
    * `:seed` - the random seed for `drop/3`. Defaults to 1.
  """
  @spec start_cluster(n :: pos_integer(), options()) :: cluster()
  def start_cluster(n, options \\ []), do: :holt_test.start_cluster(n, child_specs(options))

  @doc """
  Starts one more node, under a name that the cluster has never used, and returns the name.

  The node has the cluster's options and connects to every running node. `options` may replace
  `:applications`, `:args`, `:children`, `:connect` and `:env` for this node. With
  `connect: false` it boots alone, and `heal/0` connects it.
  """
  @spec add_node(cluster(), options()) :: node()
  def add_node(cluster, options \\ []), do: :holt_test.add_node(cluster, child_specs(options))

  @doc """
  Sends SIGTERM to a node or daemon, or to several at once, and waits until they have exited.

  Applications stop in order, as in a deploy. Raises after 60 seconds.
  """
  @spec shutdown(node() | [node(), ...]) :: :ok
  defdelegate shutdown(nodes), to: :holt_test

  @doc "Creates a netsplit: disconnects each node of `left` from each of `right` until `heal/0`."
  @spec partition([node(), ...], [node(), ...]) :: :ok
  defdelegate partition(left, right), to: :holt_test

  @doc "Kills the nodes and daemons of the caller's clusters, if any."
  @spec stop :: :ok
  defdelegate stop, to: :holt_test

  @doc "Kills the nodes and daemons of `cluster`."
  @spec stop(cluster()) :: :ok
  defdelegate stop(cluster), to: :holt_test

  @doc """
  Disconnects two nodes until `heal/2`, and leaves their other connections up.

  Both nodes have seen the disconnect when this returns. At most one of them may be a daemon.
  """
  @spec cut(node(), node()) :: :ok
  defdelegate cut(left, right), to: :holt_test

  @doc """
  Drops all of holt's messages from `from` to `to`, but keeps the nodes connected.

  Other messages and monitors are unaffected. This is `drop/3` with a share of 1.
  """
  @spec cut_one_way(from :: node(), to :: node()) :: :ok
  defdelegate cut_one_way(from, to), to: :holt_test

  @doc """
  Drops a random share, from 0 to 1, of holt's messages from `from` to `to`.

  At most one of them may be a daemon. If `from` is a daemon, the connection is reopened.
  """
  @spec drop(from :: node(), to :: node(), share :: number()) :: :ok
  defdelegate drop(from, to, share), to: :holt_test

  @doc """
  Ends all netsplits and message loss, and thaws frozen nodes.

  All running nodes are connected when this returns.
  """
  @spec heal :: :ok
  defdelegate heal, to: :holt_test

  @doc "Heals `cluster` as `heal/0` does."
  @spec heal(cluster()) :: :ok
  defdelegate heal(cluster), to: :holt_test

  @doc "Ends the netsplit and message loss between two nodes, and waits until they are connected."
  @spec heal(node(), node()) :: :ok
  defdelegate heal(left, right), to: :holt_test

  @doc "Kills a node or daemon with SIGKILL and waits until it has exited."
  @spec kill(node()) :: :ok
  defdelegate kill(node), to: :holt_test

  @doc """
  Restarts a node or daemon with the same name and options, killing it first if it is running.

  It reconnects to all nodes except those from which it was cut.
  """
  @spec restart(node()) :: :ok
  defdelegate restart(node), to: :holt_test

  @doc """
  Suspends a node or daemon with SIGSTOP. Its connections stay up until `:net_ticktime` expires.
  """
  @spec freeze(node()) :: :ok
  defdelegate freeze(node), to: :holt_test

  @doc "Resumes a frozen node or daemon with SIGCONT."
  @spec thaw(node()) :: :ok
  defdelegate thaw(node), to: :holt_test

  @doc "Returns the operating system's process id of a node or daemon."
  @spec os_pid(node()) :: charlist()
  defdelegate os_pid(node), to: :holt_test

  @doc """
  Waits until all running members of `instance` are in sync with those they are not cut from.

  Returns `:ok`. After `timeout_ms` it raises an error that contains the last state seen.
  """
  @spec await_in_sync(instance :: atom(), timeout_ms :: non_neg_integer()) :: :ok
  defdelegate await_in_sync(instance, timeout_ms), to: :holt_test

  @doc "Waits for the members of `instance` in `cluster`, as `await_in_sync/2` does."
  @spec await_in_sync(cluster(), instance :: atom(), timeout_ms :: non_neg_integer()) :: :ok
  defdelegate await_in_sync(cluster, instance, timeout_ms), to: :holt_test

  @doc """
  Starts a registry with a unique name that stops when the caller exits, and returns the name.

  The argument is a prefix for the name, or registry options that include one. The registry runs on
  all nodes and daemons of the clusters that the caller owns or that have no owner. Daemons are
  restarted with the new registry. Without such a cluster, it runs on this node.

  ## Examples

      iex> registry = Holt.Test.isolated(:names)
      iex> Holt.Registry.count(registry)
      0
  """
  @spec isolated(atom() | keyword() | map()) :: instance :: atom()
  defdelegate isolated(name_or_options), to: :holt_test

  @doc "Starts a uniquely named registry on all nodes of `cluster`, as `isolated/1` does."
  @spec isolated(cluster(), atom() | keyword() | map()) :: instance :: atom()
  defdelegate isolated(cluster, name_or_options), to: :holt_test

  @doc """
  Stops and removes all children of a supervisor or names instance.

  That includes the children on other nodes, and those that are restarting or in quarantine.
  """
  @spec terminate_children(Holt.Supervisor.supervisor()) :: :ok
  defdelegate terminate_children(supervisor), to: :holt_test

  @doc """
  Checks that a store keeps the contract of `Holt.Store`, for the callbacks that it has.

  It takes the value of the option `:store`, starts the store's `child_specs/1`, and calls it from
  several processes on this node. Its rows have random kinds and ids that begin with `holt_check_`,
  and it deletes them. It skips entities or leases if `init/2` refuses that use.

  For each rule that the store breaks, the result gives the expected and the actual behaviour.

  ## Examples

      iex> Holt.Test.check_store(Holt.Store.Map)
      :ok
  """
  @spec check_store(module() | {module(), keyword() | map()}) ::
          :ok | {:error, [:holt_test.broken_rule(), ...]}
  defdelegate check_store(store), to: :holt_test

  @doc """
  Runs `fun` on `node` and returns its result, even during a netsplit.

  The function's module must be on the code path. Modules in `.exs` files are not; use `call/4` in
  tests.
  """
  @spec call(node(), (() -> result)) :: result when result: term()
  defdelegate call(node, fun), to: :holt_test

  @doc """
  Applies a function on `node` in a temporary process and returns its result, even during a
  netsplit.
  """
  @spec call(node(), module(), atom(), [term()]) :: term()
  defdelegate call(node, module, function, arguments), to: :holt_test

  @spec child_specs(options()) :: options()
  defp child_specs(options) when is_list(options) or is_map(options) do
    Enum.map(options, fn
      {:children, children} when is_list(children) ->
        {:children, Enum.map(children, &Supervisor.child_spec(&1, []))}

      other ->
        other
    end)
  end

  defp child_specs(other), do: other
end
