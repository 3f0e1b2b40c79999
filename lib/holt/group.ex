# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Group do
  @moduledoc """
  Distributed process groups with per-process metadata.

  Groups live in a scope. Start the scope under the same name on every node. A process can be in any
  number of groups, at most once in each. A group exists while it has members. A process leaves all
  groups when it exits, and is hidden while its node is unreachable.

      children = [
        {Holt.Group, name: MyApp.Chat}
      ]

  Each node holds a full replica, so reads and local joins run in the caller and send no message. A
  change is visible on the caller's node when the call returns, and on other nodes shortly after.

  A scope is a kind of registry, so `Holt.Cluster` and the read functions of `Holt.Registry` accept
  it. A function raises `ArgumentError` if an argument is invalid or the scope is not running on
  this node.

  `use Holt.Group` defines an overridable `child_spec/1` for a module that calls `start_link/3`, as
  `use Holt.Registry` does.

  See the [groups guide](docs/guides/groups.md).

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: MyApp.Chat)
      iex> Holt.Group.join(MyApp.Chat, "room 7", self(), %{nick: "ann"})
      :ok
      iex> Holt.Group.members(MyApp.Chat, "room 7") == [{self(), %{nick: "ann"}}]
      true
      iex> Holt.Group.publish(MyApp.Chat, "room 7", :hello)
      {:ok, 1}
  """

  @typedoc "The name of a scope."
  @type scope :: atom()

  @typedoc "Any term without functions or native records. Groups are compared with `===/2`."
  @type group :: term()

  @typedoc "The metadata of a group member: any term."
  @type meta :: term()

  @typedoc """
  The reason why a process could not join.

    * `:not_alive` - the process has exited.
    * `:not_owner` - the scope has `owner_only: true` and the caller is another process.
    * `:no_quorum` - fewer nodes are present than the `:quorum` option requires.
    * `{:too_large, bytes, max}` - the metadata exceeds `:value_bytes_max`.
    * `{:no_instance, node}` - the scope is not running on the process's node.
    * `{:unreachable, node}` - that node did not reply in time. The process may have joined.
  """
  @type refusal ::
          :not_alive
          | :not_owner
          | :no_quorum
          | {:too_large, bytes :: non_neg_integer(), max :: pos_integer()}
          | {:no_instance | :unreachable, node()}

  @doc "Returns the options of a scope started with `start_link/3`, or `:ignore`."
  @callback init(argument :: term()) :: {:ok, :holt_group.options()} | :ignore

  @doc false
  defmacro __using__(options), do: Holt.Use.start(__MODULE__, options)

  @doc """
  Returns a specification to start a scope under a supervisor.

  See `start_link/1` for the options. Without options, the scope is named `Holt.Group`.

  ## Examples

      iex> Holt.Group.child_spec(name: MyApp.Chat)
      %{
        id: MyApp.Chat,
        start: {Holt.Group, :start_link, [[name: MyApp.Chat]]},
        type: :supervisor
      }
  """
  @spec child_spec(:holt_group.options()) :: Supervisor.child_spec()
  def child_spec([]), do: child_spec(name: __MODULE__)

  def child_spec(options) do
    %{:holt_group.child_spec(options) | start: {__MODULE__, :start_link, [options]}}
  end

  @doc """
  Starts a scope on this node and links it to the caller.

  The options and results are those of `Holt.Registry.start_link/1`, except `:keys` and the three
  conflict options. `:name` is required. It also takes:

    * `:publish` - where `publish/3` sends. `:all` (default) is every node of the scope. `:members`
      is only the nodes with a known member, which saves traffic, but a process that has just joined
      can miss a message.

  ## Examples

      iex> {:ok, root} = Holt.Group.start_link(name: Doc.GroupStart)
      iex> Process.whereis(Doc.GroupStart) == root
      true
  """
  @spec start_link(:holt_group.options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_group

  @doc """
  Starts a scope with options computed by `module`.

  Calls the module's `init/1` with `argument`. If it returns `{:ok, overrides}`, they are merged
  over `options` and passed to `start_link/1`. If it returns `:ignore`, so does this function.
  """
  @spec start_link(module(), argument :: term(), :holt_group.options()) :: Supervisor.on_start()
  defdelegate start_link(module, argument, options \\ []), to: :holt_group

  @doc """
  Stops the scope on this node and returns `:ok`.

  This node's processes leave all groups of the scope and keep running. The children of a holt
  supervisor join their groups again if the scope starts again.
  """
  @spec stop(scope(), reason :: term(), timeout()) :: :ok
  defdelegate stop(scope, reason \\ :normal, timeout \\ :infinity), to: :holt_group

  ## Joining and leaving

  @doc """
  Adds a process, or a list of processes, to `group` with the metadata `meta`.

  The processes may be on any node. Joining again replaces the metadata. For a remote process, the
  call returns once the change is visible on both nodes.

  Returns `:ok`, or `{:error, reason}` with a `t:refusal/0`. For a list, the error is
  `{:error, [{pid, reason}]}` and the other processes have joined.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Join)
      iex> Holt.Group.join(Doc.Join, "room", self(), :first)
      :ok
      iex> Holt.Group.join(Doc.Join, "room", self(), :second)
      :ok
      iex> Holt.Group.members(Doc.Join, "room") == [{self(), :second}]
      true
      iex> {dead, ref} = spawn_monitor(fn -> :ok end)
      iex> receive do {:DOWN, ^ref, :process, ^dead, _} -> :ok end
      iex> Holt.Group.join(Doc.Join, "room", dead)
      {:error, :not_alive}
      iex> Holt.Group.join(Doc.Join, "room", [self(), dead]) == {:error, [{dead, :not_alive}]}
      true
  """
  @spec join(scope(), group(), pid() | [pid()], meta()) ::
          :ok | {:error, refusal() | [{pid(), refusal()}]}
  defdelegate join(scope, group, pid_or_pids, meta \\ nil), to: :holt_group

  @doc """
  Removes a process, or a list of processes, from `group`.

  Returns `:ok`, or `{:error, reason}` with `:not_in_group`, `:not_owner`, `{:no_instance, node}` or
  `{:unreachable, node}`. For a list, the error is `{:error, [{pid, reason}]}` and the other
  processes have left.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Leave)
      iex> :ok = Holt.Group.join(Doc.Leave, "room", self())
      iex> Holt.Group.leave(Doc.Leave, "room", self())
      :ok
      iex> Holt.Group.leave(Doc.Leave, "room", self())
      {:error, :not_in_group}
  """
  @spec leave(scope(), group(), pid() | [pid()]) :: :ok | {:error, reason | [{pid(), reason}]}
        when reason: :not_in_group | :not_owner | {:no_instance | :unreachable, node()}
  defdelegate leave(scope, group, pid_or_pids), to: :holt_group

  @doc """
  Updates the metadata of `pid` in `group` with `fun`.

  `fun` runs on the node of `pid`, and runs again if the metadata changed concurrently. If it
  raises, nothing changes and the exception is raised in the caller.

  Returns `{:ok, {pid, new_meta}}`, `{:error, :not_in_group}` if the process is dead or not in the
  group, or an error with a `t:refusal/0`.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.UpdateMember)
      iex> :ok = Holt.Group.join(Doc.UpdateMember, "room", self(), %{typing: false})
      iex> {:ok, {pid, meta}} =
      ...>   Holt.Group.update_member(Doc.UpdateMember, "room", self(), &%{&1 | typing: true})
      iex> {pid == self(), meta}
      {true, %{typing: true}}
      iex> Holt.Group.update_member(Doc.UpdateMember, "hall", self(), & &1)
      {:error, :not_in_group}
  """
  @spec update_member(scope(), group(), pid(), (meta() -> meta())) ::
          {:ok, {pid(), meta()}} | {:error, :not_in_group | refusal()}
  defdelegate update_member(scope, group, pid, fun), to: :holt_group

  ## Who is there?

  @doc """
  Returns the `{pid, meta}` pairs of `group` in no particular order, or `[]`.

  The cost depends on the size of the result, not of the group.

  ## Options

    * `:limit` - the maximum number of pairs, chosen arbitrarily. Defaults to `:infinity`.
    * `:local` - if `true`, returns only processes on this node. Defaults to `false`.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Members)
      iex> agents = for _ <- 1..5, do: elem(Agent.start_link(fn -> 0 end), 1)
      iex> :ok = Holt.Group.join(Doc.Members, "room", agents, :agent)
      iex> length(Holt.Group.members(Doc.Members, "room"))
      5
      iex> [{_, :agent}, {_, :agent}] = Holt.Group.members(Doc.Members, "room", limit: 2)
      iex> Holt.Group.members(Doc.Members, "hall")
      []
  """
  @spec members(scope(), group(), keyword() | map()) :: [{pid(), meta()}]
  def members(scope, group, options \\ [])
  def members(scope, group, []), do: :holt_group.members(scope, group)
  def members(scope, group, options), do: :holt_group.members(scope, group, options)

  @doc """
  Returns `{pid, meta}` if `pid` is in `group`, or `nil`.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Member)
      iex> Holt.Group.member(Doc.Member, "room", self())
      nil
      iex> :ok = Holt.Group.join(Doc.Member, "room", self(), :meta)
      iex> Holt.Group.member(Doc.Member, "room", self()) == {self(), :meta}
      true
  """
  @spec member(scope(), group(), pid()) :: {pid(), meta()} | nil
  def member(scope, group, pid) do
    with :undefined <- :holt_group.member(scope, group, pid), do: nil
  end

  @doc """
  Returns `true` if `pid` is in `group`.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.IsMember)
      iex> Holt.Group.is_member(Doc.IsMember, "room", self())
      false
  """
  @spec is_member(scope(), group(), pid()) :: boolean()
  defdelegate is_member(scope, group, pid), to: :holt_group

  @doc """
  Returns the number of groups in the scope.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.GroupCount)
      iex> :ok = Holt.Group.join(Doc.GroupCount, "room", self())
      iex> :ok = Holt.Group.join(Doc.GroupCount, "hall", self())
      iex> Holt.Group.count(Doc.GroupCount)
      2
      iex> Holt.Group.count(Doc.GroupCount, "hall")
      1
      iex> Holt.Group.count(Doc.GroupCount, "hall", node())
      1
  """
  @spec count(scope()) :: non_neg_integer()
  defdelegate count(scope), to: :holt_group

  @doc "Returns the number of processes in `group`."
  @spec count(scope(), group()) :: non_neg_integer()
  defdelegate count(scope, group), to: :holt_group

  @doc "Returns the number of processes in `group` that run on `node`."
  @spec count(scope(), group(), node()) :: non_neg_integer()
  defdelegate count(scope, group, node), to: :holt_group

  @doc """
  Returns all groups that have members, in no particular order.

  Concurrent changes may or may not appear.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Groups)
      iex> for room <- [1, 2, 3], do: Holt.Group.join(Doc.Groups, room, self())
      iex> Enum.sort(Holt.Group.groups(Doc.Groups))
      [1, 2, 3]
  """
  @spec groups(scope()) :: [group()]
  defdelegate groups(scope), to: :holt_group

  ## Messages

  @doc """
  Sends `message` to every process in `group`, including the caller if it is a member.

  Returns `{:ok, count}` with the number of members known locally. One message travels to each node
  of the scope and is delivered there. So it also reaches a process that has just joined, unless the
  connection to its node is full or the scope has `publish: :members`. Delivery is not acknowledged.

  While connections stay up, each member receives one sender's messages in order. A direct send to a
  remote member can overtake an earlier published message.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Publish)
      iex> :ok = Holt.Group.join(Doc.Publish, "room", self())
      iex> Holt.Group.publish(Doc.Publish, "room", {:says, "hello"})
      {:ok, 1}
      iex> receive do {:says, words} -> words end
      "hello"
  """
  @spec publish(scope(), group(), message :: term()) :: {:ok, non_neg_integer()}
  defdelegate publish(scope, group, message), to: :holt_group

  @doc """
  Sends `message` to the processes in `group` on this node, and returns `{:ok, count}`.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.PublishLocal)
      iex> Holt.Group.publish_local(Doc.PublishLocal, "room", :hello)
      {:ok, 0}
  """
  @spec publish_local(scope(), group(), message :: term()) :: {:ok, non_neg_integer()}
  defdelegate publish_local(scope, group, message), to: :holt_group

  @doc """
  Calls every process in `group` concurrently, as `GenServer.call/3` does, and collects the replies.

  Returns `{[{pid, reply}], bad_pids}`. `bad_pids` lists the members that exited or did not reply
  within `timeout` milliseconds, and the caller if it is a member. An unresponsive node adds up to
  half a second. Late replies are discarded. Only nodes with a known member are asked.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.MultiCall)
      iex> {:ok, agent} = Agent.start_link(fn -> 42 end)
      iex> :ok = Holt.Group.join(Doc.MultiCall, "agents", agent)
      iex> get = {:get, &Function.identity/1}
      iex> Holt.Group.multi_call(Doc.MultiCall, "agents", get) == {[{agent, 42}], []}
      true
  """
  @spec multi_call(scope(), group(), request :: term(), timeout()) ::
          {replies :: [{pid(), reply :: term()}], bad :: [pid()]}
  defdelegate multi_call(scope, group, request, timeout \\ 5_000), to: :holt_group

  ## Watching

  @doc """
  Monitors the membership of `group`, and returns a reference and the current members.

  As with OTP's `:pg`, the caller receives `{ref, :join, group, pids}` and
  `{ref, :leave, group, pids}`. Use `subscribe/3` to get metadata and reasons too.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Monitor)
      iex> {ref, []} = Holt.Group.monitor(Doc.Monitor, "room")
      iex> :ok = Holt.Group.join(Doc.Monitor, "room", self())
      iex> receive do {^ref, :join, "room", pids} -> pids == [self()] end
      true
      iex> Holt.Group.demonitor(Doc.Monitor, ref)
      :ok
  """
  @spec monitor(scope(), group()) :: {reference(), [pid()]}
  defdelegate monitor(scope, group), to: :holt_group

  @doc """
  Monitors all groups as `monitor/2` does, and returns a reference and a map of the current members.
  """
  @spec monitor_scope(scope()) :: {reference(), %{group() => [pid()]}}
  defdelegate monitor_scope(scope), to: :holt_group

  @doc """
  Cancels a monitor and removes its messages from the caller's mailbox.

  Returns `:ok`, or `false` if there is no such monitor.
  """
  @spec demonitor(scope(), reference()) :: :ok | false
  defdelegate demonitor(scope, ref), to: :holt_group

  @doc """
  Subscribes the calling process to changes of groups, and returns a reference.

  The second argument selects the groups: `:all`, `{:group, group}` or `{:prefix, binary}`. The
  options and messages are those of `Holt.Registry.subscribe/3`, except that the event types are
  `:joined`, `:updated` and `:left`, with `:group` and `:meta` in place of `:key` and `:value`.

  ## Examples

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.GroupSubscribe)
      iex> ref = Holt.Group.subscribe(Doc.GroupSubscribe, {:group, "room"})
      iex> :ok = Holt.Group.join(Doc.GroupSubscribe, "room", self(), "ann")
      iex> receive do
      ...>   {:holt, ^ref, _token, [%{type: type, meta: meta}]} -> {type, meta}
      ...> end
      {:joined, "ann"}
      iex> Holt.Group.unsubscribe(Doc.GroupSubscribe, ref)
      :ok
  """
  @spec subscribe(scope(), :all | {:group, group()} | {:prefix, binary()}, keyword() | map()) ::
          reference()
  defdelegate subscribe(scope, what, options \\ []), to: :holt_group

  @doc "Cancels a subscription, removes its messages from the caller's mailbox and returns `:ok`."
  @spec unsubscribe(scope(), reference()) :: :ok
  defdelegate unsubscribe(scope, ref), to: :holt_group
end
