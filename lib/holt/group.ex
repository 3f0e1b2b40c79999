# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Group do
  @moduledoc """
  Groups of processes, the same on every node of a cluster.

  A scope of groups is part of the supervision tree of each node that takes part, under the
  same name:

      children = [
        {Holt.Group, name: MyApp.Chat}
      ]

  A process is in as many groups as it likes, in each of them once, with metadata that all
  nodes see:

      iex> {:ok, _} = Holt.Group.start_link(name: MyApp.Chat)
      iex> Holt.Group.join(MyApp.Chat, "room 7", self(), %{nick: "ann"})
      :ok
      iex> Holt.Group.members(MyApp.Chat, "room 7") == [{self(), %{nick: "ann"}}]
      true
      iex> Holt.Group.publish(MyApp.Chat, "room 7", :hello)
      {:ok, 1}

  A group is there as long as somebody is in it: nobody makes one or takes it away. Who ends has
  left all of its groups, and whoever was on a node that is lost has, too.

  Reading, and joining with a process of this node, work on this node's copy, in the calling
  process: no call waits for another node. `:ok` means that every later look on this node sees
  it; the other nodes see it a moment later. What a call costs does not depend on how large the
  group is, but for what it returns or sends.

  Groups are any terms without functions, compared as by `===/2`. A scope is an instance like a
  registry with duplicate keys: `Holt.Cluster` and the reading functions of `Holt.Registry`, as
  `Holt.Registry.select/2`, take it, too. Wrong use raises `ArgumentError`, which says what was
  wrong.

  docs/guides/groups.md is the guide, by tasks.

  ## A module of your own

      defmodule MyApp.Rooms do
        use Holt.Group, restart: :transient

        def start_link(_argument), do: Holt.Group.start_link(__MODULE__, [], name: __MODULE__)

        @impl true
        def init(_argument), do: {:ok, members: :auto}
      end

  `use Holt.Group` defines `child_spec/1`, which may be overridden; what is written behind it
  goes into that specification. `init/1` returns `{:ok, options}`, or `:ignore`.
  """

  @typedoc "The name of a scope."
  @type scope :: atom()

  @typedoc "Any term without functions."
  @type group :: term()

  @typedoc "Any term."
  @type meta :: term()

  @typedoc """
  Why a process could not join.

    * `:not_alive` - it has ended
    * `:not_owner` - in a scope with `owner_only: true` only the process itself may
    * `:no_quorum` - too few members of the scope are present; see the option `quorum`
    * `{:too_large, bytes, max}` - its metadata
    * `{:no_instance, node}`, `{:unreachable, node}` - its node does not run the scope, or does
      not answer
  """
  @type refusal ::
          :not_alive
          | :not_owner
          | :no_quorum
          | {:too_large, bytes :: non_neg_integer(), max :: pos_integer()}
          | {:no_instance | :unreachable, node()}

  @doc """
  The options of a scope that is started by `start_link/3`.
  """
  @callback init(argument :: term()) :: {:ok, :holt_group.options()} | :ignore

  @doc false
  defmacro __using__(options), do: Holt.Use.start(__MODULE__, options)

  @doc """
  How a supervisor starts a scope; for the options see `start_link/1`.

  `Holt.Group` alone in a list of children is a scope that is called `Holt.Group`.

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
  Start a scope on this node and link to it.

  Options are those of `Holt.Registry.start_link/1`, as keyword list or map, of which `:name` is
  needed; there are no `:keys`, and nothing to be in conflict about. The pid is that of the root
  process, registered as `:name`; what its end means is told there, too.

      iex> {:ok, root} = Holt.Group.start_link(name: Doc.GroupStart)
      iex> Process.whereis(Doc.GroupStart) == root
      true
  """
  @spec start_link(:holt_group.options()) :: Supervisor.on_start()
  defdelegate start_link(options), to: :holt_group

  @doc """
  Start a scope whose options come from `module.init(argument)`.

  `init/1` has the last word: what it returns is put over the options that are given here,
  which is usually the `:name`.
  """
  @spec start_link(module(), argument :: term(), :holt_group.options()) :: Supervisor.on_start()
  defdelegate start_link(module, argument, options \\ []), to: :holt_group

  @doc """
  Stop the scope on this node. Its processes here are in no group any more, on all nodes; they
  live on.
  """
  @spec stop(scope(), reason :: term(), timeout()) :: :ok
  defdelegate stop(scope, reason \\ :normal, timeout \\ :infinity), to: :holt_group

  ## Joining and leaving

  @doc """
  Put a process of any node, or several, into a group, with metadata.

  One that is in the group already has these metadata from now on. Of several each is looked at
  by itself: those that could join have, and the others are listed with the reason. A process of
  another node joins there, and is seen here when this returns.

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
  Take a process of any node, or several, out of a group.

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
  Change the metadata of a process of any node.

  The function gets those it has and runs on the node of the process, and again if somebody
  changed them meanwhile. What it raises is raised here, and nothing changes.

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
  Who is in this group, and with which metadata? In no order.

    * `:limit` - so many at most; `:infinity`, the default. Which ones is not said
    * `:local` - `true`: only processes of this node

  With these it costs what is returned, however large the group is.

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
  Is this process, of any node, in this group, and with which metadata?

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
  Is this process, of any node, in this group?

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.IsMember)
      iex> Holt.Group.is_member(Doc.IsMember, "room", self())
      false
  """
  @spec is_member(scope(), group(), pid()) :: boolean()
  defdelegate is_member(scope, group, pid), to: :holt_group

  @doc """
  How many groups are there?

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

  @doc "How many processes are in this group?"
  @spec count(scope(), group()) :: non_neg_integer()
  defdelegate count(scope, group), to: :holt_group

  @doc "How many processes of this node are in this group?"
  @spec count(scope(), group(), node()) :: non_neg_integer()
  defdelegate count(scope, group, node), to: :holt_group

  @doc """
  All groups, in no order.

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Groups)
      iex> for room <- [1, 2, 3], do: Holt.Group.join(Doc.Groups, room, self())
      iex> Enum.sort(Holt.Group.groups(Doc.Groups))
      [1, 2, 3]
  """
  @spec groups(scope()) :: [group()]
  defdelegate groups(scope), to: :holt_group

  ## Messages

  @doc """
  Send a message to all members, the caller included if it is one; how many there are.

  One message goes to each node, and is handed out there. What one process publishes reaches
  each member in the order in which it was published; a message that it sends to a member of
  another node itself may overtake that. As with `send/2`, nobody says whether it has arrived.

      iex> {:ok, _} = Holt.Group.start_link(name: Doc.Publish)
      iex> :ok = Holt.Group.join(Doc.Publish, "room", self())
      iex> Holt.Group.publish(Doc.Publish, "room", {:says, "hello"})
      {:ok, 1}
      iex> receive do {:says, words} -> words end
      "hello"
  """
  @spec publish(scope(), group(), message :: term()) :: {:ok, non_neg_integer()}
  defdelegate publish(scope, group, message), to: :holt_group

  @doc "Send a message to the members on this node; how many there are."
  @spec publish_local(scope(), group(), message :: term()) :: {:ok, non_neg_integer()}
  defdelegate publish_local(scope, group, message), to: :holt_group

  @doc """
  Ask all members, as `GenServer.call/3` does, and wait for their answers together.

  Members that have ended or do not answer in time are in the second list, as are those of a node
  that does not answer for half a second more, and the caller, if it is a member. No answer that
  is late or comes twice gets into the caller's mailbox.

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
  Be told who joins and leaves a group, as by OTP's `:pg`; who is in it now.

  The messages are `{ref, :join, group, pids}` and `{ref, :leave, group, pids}`, for each process
  once, also when a node is lost with many of them. `subscribe/3` tells more, and of a lost node
  in one message.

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

  @doc "The same of all groups."
  @spec monitor_scope(scope()) :: {reference(), %{group() => [pid()]}}
  defdelegate monitor_scope(scope), to: :holt_group

  @doc """
  End what `monitor/2` or `monitor_scope/1` has begun; no message of it comes after this. `false`:
  it had ended.
  """
  @spec demonitor(scope(), reference()) :: :ok | false
  defdelegate demonitor(scope, ref), to: :holt_group

  @doc """
  Tell the calling process what happens in all groups, in one, or in those with a prefix.

  It gets `{:holt, ref, token, events}`, as with `Holt.Registry.subscribe/3`, which has the
  options, too; but what happens to a process is told as

      %{type: :joined | :updated | :left, group: group, pid: pid, meta: meta,
        previous: {pid, meta} | :undefined, reason: reason}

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

  @doc "End a subscription of the calling process; no message of it comes after this."
  @spec unsubscribe(scope(), reference()) :: :ok
  defdelegate unsubscribe(scope, ref), to: :holt_group
end
