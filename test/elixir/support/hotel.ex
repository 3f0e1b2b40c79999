# SPDX-License-Identifier: Apache-2.0
defmodule Hotel do
  @moduledoc """
  An application in three builds, whose code has the prefix `Horde`, `Holt.FromHorde` or `Holt`.
  These functions run on its nodes.
  """

  @instances [Hotel.Names, Hotel.Staff, Hotel.Rooms, Hotel.Wings]

  def instances, do: @instances
  def build, do: Application.fetch_env!(:lab, :build)
  def module(name), do: Module.concat(build(), name)
  def via(registry, key), do: {:via, module(Registry), {registry, key}}

  @doc "`members` is `:auto`, `:list` or `:listener`, and `strategy` the end of a module's name."
  def start_link(options) do
    # The last build does not have Horde.
    if build() == Holt, do: Enum.each([:horde, :delta_crdt], &:code.del_path/1)
    members = Keyword.get(options, :members, :auto)
    strategy = module(Keyword.get(options, :strategy, UniformDistribution))
    common = &[name: &1, members: members(members, &1)]
    supervisor = [strategy: :one_for_one, distribution_strategy: strategy]

    instances = [
      {module(Registry), [keys: :unique] ++ common.(Hotel.Names)},
      {module(Registry), [keys: :unique] ++ common.(Hotel.Staff)},
      {module(DynamicSupervisor), supervisor ++ common.(Hotel.Rooms)},
      {module(DynamicSupervisor), supervisor ++ common.(Hotel.Wings)}
    ]

    listeners =
      for name <- @instances,
          members == :listener,
          do: Supervisor.child_spec({module(NodeListener), name}, id: {:listener, name})

    desk = %{
      id: :desk,
      start: {Agent, :start_link, [Map, :new, [], [name: via(Hotel.Staff, node())]]}
    }

    Supervisor.start_link(instances ++ listeners ++ [desk], strategy: :one_for_one)
  end

  defp members(:auto, _name), do: :auto
  defp members(:listener, _name), do: []
  defp members(:list, name), do: for(node <- [node() | Node.list()], do: {name, node})

  def set_members do
    for name <- @instances, do: :ok = module(Cluster).set_members(name, members(:list, name))
  end

  @doc "Whether Horde on this node has `count` members, and that many desks."
  def joined?(count) do
    Enum.all?(@instances, &(length(module(Cluster).members(&1)) == count)) and
      module(Registry).count(Hotel.Staff) == count
  end

  @doc "Starts a child for each key."
  def open(keys) do
    keys
    |> Task.async_stream(&({:ok, _} = start_child(&1)), max_concurrency: 8, timeout: :infinity)
    |> Stream.run()
  end

  def start_child({:wing, _} = key) do
    spec = %{id: key, start: {Hotel, :start_wing, [key]}, type: :supervisor}
    module(DynamicSupervisor).start_child(Hotel.Wings, spec)
  end

  def start_child({:given, _} = key), do: start_room({key, via(Hotel.Names, key)})
  def start_child({:unnamed, _} = key), do: start_room({key, nil})
  def start_child({:twin, _}), do: start_room({:twin, nil})

  def start_child({:temporary, _} = key) do
    spec = Supervisor.child_spec({Hotel.Room, {key, :own}}, restart: :temporary)
    module(DynamicSupervisor).start_child(Hotel.Rooms, spec)
  end

  def start_child(key), do: start_room({key, :own})

  defp start_room(argument) do
    module(DynamicSupervisor).start_child(Hotel.Rooms, {Hotel.Room, argument})
  end

  def start_wing(key) do
    room = %{
      id: :room,
      start: {GenServer, :start_link, [Hotel.Room, key, [name: via(Hotel.Names, key)]]}
    }

    Supervisor.start_link([room], strategy: :one_for_one)
  end

  @doc "Returns what this node lacks of the names, the desks and the metadata, alike in each build."
  def missing(keys, nodes) do
    names = for {kind, _} = key <- keys, kind not in [:unnamed, :twin], do: {Hotel.Names, key}
    desks = for node <- nodes, do: {Hotel.Staff, node}
    motto = for {:ok, "open"} <- [module(Registry).meta(Hotel.Staff, :motto)], do: :motto
    found? = fn {registry, key} -> GenServer.whereis(via(registry, key)) end
    Enum.reject(names ++ desks, found?) ++ ([:motto] -- motto)
  end

  @doc "Stops the second copy of an unnamed child, or restarts a child that has lost its name."
  def mend({:extra, {:unnamed, _} = key}, pids) do
    module(DynamicSupervisor).terminate_child(Hotel.Rooms, pids[key])
  end

  def mend({:missing, {Hotel.Names, {:wing, _} = key}}, pids) do
    Process.exit(pids[key], :kill)
  end

  def mend({:missing, {Hotel.Names, key}}, pids) do
    :ok = module(DynamicSupervisor).terminate_child(Hotel.Rooms, pids[key])
    start_child(key)
  end

  @doc "Returns once `count` more children have stopped on this node."
  def await_stops(count) do
    Process.register(self(), :stops)
    for _ <- 1..count, do: receive(do: (:stopped -> :ok))
  end

  @doc "Returns the milliseconds from the first of `count` more stops to the last."
  def time_stops(count) do
    await_stops(1)
    {time, _} = :timer.tc(fn -> for _ <- 2..count, do: receive(do: (:stopped -> :ok)) end)
    div(time, 1_000)
  end
end

defmodule Hotel.Room do
  @moduledoc """
  A child. The settings `:pause_ms`, `:save_ms` and `:broken` slow it down, and fail its start.

  `{:monitor, n}` and `{:link, n}` exit with the reason of `{:own, n}`. Each `{:caller, n}` keeps
  calling `{:own, 1}`, and exits if that fails. `{:slow_link, n}` takes 3 s to follow its link.
  `{:brief, n}` exits with `:shutdown` after the setting `:brief_ms`, if that is set at its start.
  """
  use GenServer, restart: :transient

  def start_link({key, nil}), do: GenServer.start_link(__MODULE__, key)
  def start_link({key, :own}), do: start_link({key, Hotel.via(Hotel.Names, key)})

  def start_link({key, name}) do
    with {:error, {:already_started, _}} <- GenServer.start_link(__MODULE__, key, name: name),
         do: :ignore
  end

  @impl true
  def init(key) do
    Process.flag(:trap_exit, true)
    pause()

    if key in Application.get_env(:lab, :broken, []) do
      {:stop, {:shutdown, :broken}}
    else
      Process.put(Lab, key)
      begin(key)
      {:ok, {key, saved(key)}}
    end
  end

  defp begin({kind, _}) when kind in [:caller, :monitor, :link, :slow_link],
    do: send(self(), :attach)

  defp begin({:brief, _}) do
    ms = Application.get_env(:lab, :brief_ms)
    if ms, do: Process.send_after(self(), :finish, ms)
  end

  defp begin(_key), do: nil

  @impl true
  def handle_call(:moves, _from, {_key, moves} = state), do: {:reply, moves, state}

  @impl true
  def handle_info({:EXIT, _, {:name_conflict, _, _, _}}, state), do: {:stop, :normal, state}

  def handle_info({:EXIT, _, reason}, {{:slow_link, _}, _moves} = state),
    do: Process.sleep(3_000) && {:stop, reason, state}

  def handle_info(:finish, state), do: {:stop, :shutdown, state}
  def handle_info({:EXIT, _, reason}, state), do: {:stop, reason, state}
  def handle_info({:DOWN, _, _, _, reason}, state), do: {:stop, reason, state}

  def handle_info(:attach, {{kind, n}, _moves} = state) do
    case {kind,
          GenServer.whereis(Hotel.via(Hotel.Names, {:own, if(kind == :caller, do: 1, else: n)}))} do
      {_, nil} -> Process.send_after(self(), :attach, 20)
      {:caller, pid} -> send(self(), {:call, pid})
      {:monitor, pid} -> Process.monitor(pid)
      {_link, pid} -> Process.link(pid)
    end

    {:noreply, state}
  end

  def handle_info({:call, pid} = message, state) do
    GenServer.call(pid, :moves, :infinity)
    Process.send_after(self(), message, 50)
    {:noreply, state}
  end

  @impl true
  def terminate(_reason, {key, moves}) do
    pause()
    Process.sleep(Application.get_env(:lab, :save_ms, 0))
    if match?({:saving, _}, key), do: Hotel.module(Registry).put_meta(Hotel.Names, key, moves + 1)
    if book = Process.whereis(:movers), do: send(book, {key, Holt.moving?()})
    if counter = Process.whereis(:stops), do: send(counter, :stopped)
  end

  defp saved({:saving, _} = key) do
    with {:ok, moves} <- Hotel.module(Registry).meta(Hotel.Names, key), do: moves, else: (_ -> 0)
  end

  defp saved(_key), do: 0
  defp pause, do: Process.sleep(Application.get_env(:lab, :pause_ms, 0))
end

defmodule Hotel.FirstNode do
  @moduledoc "A strategy of the user's, after the rename."
  @behaviour Holt.FromHorde.DistributionStrategy

  alias Holt.FromHorde.DynamicSupervisor.Member

  @impl true
  def choose_node(child, members) do
    alive = for %Member{status: :alive} = member <- members, do: member

    Holt.FromHorde.UniformDistribution.choose_node(
      child,
      Enum.take(Enum.sort_by(alive, & &1.name), 1)
    )
  end

  @impl true
  defdelegate has_quorum?(members), to: Holt.FromHorde.UniformQuorumDistribution
end
