# SPDX-License-Identifier: Apache-2.0
for type <- [Lab.Stopping.First, Lab.Stopping.Second, Lab.Stopping.Third] do
  defmodule type do
    @moduledoc "An entity that can be kept busy, and tells its node's book when it terminates."
    use Holt.Entity, distribution: :local

    def init(:flaky), do: {:ok, Application.fetch_env!(:lab, :flaky)}
    def init(id), do: {:ok, id}

    def handle_call(:node, _from, id), do: {:reply, node(), id}
    def handle_call(:hold, _from, id), do: {:reply, Lab.Stopping.hold({__MODULE__, id}), id}

    def handle_call(:defer, from, id) do
      spawn(fn -> GenServer.reply(from, Lab.Stopping.hold({__MODULE__, id})) end)
      {:noreply, id}
    end

    def handle_call({:relay, type, to}, _from, id) do
      Lab.Stopping.hold({__MODULE__, id})
      {:reply, Task.await(Task.async(type, :call, [to, :node, 20_000]), :infinity), id}
    end

    def handle_cast(:hold, id), do: Lab.Stopping.hold({__MODULE__, id}) && {:noreply, id}

    def handle_cast(:note, id), do: Lab.Stopping.note({:cast, node()}) && {:noreply, id}

    def handle_cast(:cast_again, id) do
      {_pid, monitor} = spawn_monitor(Holt.Entity, :cast, [__MODULE__, id, :cast_again])
      receive do: ({:DOWN, ^monitor, _, _, _} -> Process.sleep(50))
      {:noreply, id}
    end

    def terminate(_reason, :slow), do: Lab.Stopping.hold({__MODULE__, :slow})
    def terminate(reason, id), do: Lab.Stopping.note({:terminated, __MODULE__, id, reason})
  end
end

defmodule Lab.Stopping.Brake do
  @moduledoc "A child that holds up the stop of its tree until it gets `:go`."
  use GenServer, shutdown: :infinity

  def start_link(_), do: GenServer.start_link(__MODULE__, [], name: __MODULE__)

  @impl true
  def init(_), do: {:ok, Process.flag(:trap_exit, true)}

  @impl true
  def terminate(_reason, _state), do: Lab.Stopping.hold(:brake)
end

defmodule Lab.Stopping.Placement do
  @moduledoc "Places the ids `{:prefers, node}` and `{:needs, node}`."
  @behaviour Holt.DistributionStrategy

  @impl true
  def choose_node(%{start: {_, _, [_type, {how, node}]}}, members) do
    {there, elsewhere} =
      members
      |> Enum.filter(&(&1.status == :alive))
      |> Enum.split_with(&(elem(&1.name, 1) == node))

    case {there, how} do
      {[member], _} -> {:ok, member}
      {[], :prefers} -> {:ok, hd(elsewhere)}
      {[], :needs} -> {:error, :pinned}
    end
  end

  @impl true
  def has_quorum?(_members), do: true
end

defmodule Lab.Stopping.Leases do
  @moduledoc "A store for one node's singletons, whose releases wait for `:go`."
  @behaviour :holt_store

  @impl true
  def init(_options, _context), do: {:ok, :leases}
  @impl true
  def acquire(_, _key, _ms), do: {:ok, 1, :none}
  @impl true
  def renew(_, _key, _token, 0), do: Lab.Stopping.hold(:release)
  def renew(_, _key, _token, _ms), do: :ok
  @impl true
  def save(_, _key, token, _data, _due), do: {:ok, token}
  @impl true
  def delete(_, _key, _token), do: :ok
  @impl true
  def due(_, _now, _after, _max), do: {:ok, []}
end

defmodule Lab.Stopping do
  @moduledoc "What the tests of a node's stop run on their nodes."

  def note(term), do: send(Application.fetch_env!(:lab, :book), term)

  def hold(what) do
    note({:held, what, self()})
    receive do: (:go -> :ok)
  end

  def call(type, id, request),
    do: note({:answer, type, id, Lab.attempt(type, :call, [id, request, 100_000])})

  @doc "Casts 1 to 5, and after `:go` 6 to 10."
  def write_journal do
    for numbers <- [1..5, 6..10] do
      for n <- numbers, do: Lab.Journal.cast(1, {:add, n})
      hold({:cast, numbers.last})
    end
  end

  @doc "For `Lab.client/3`: begins a call whose reply is deferred, and does not wait for it."
  def poll(id, _op, type) do
    spawn(Lab, :attempt, [type, :call, [id, :defer, 100_000]])
    Process.sleep(500)
  end

  @doc "Has the book get what these functions return, in any process."
  def note_returns(functions) do
    :erlang.trace(:all, true, [:call, :arity, {:tracer, spawn(&relay_returns/0)}])

    for {module, _, _} = function <- functions do
      Code.ensure_loaded!(module)
      1 = :erlang.trace_pattern(function, [{:_, [], [{:return_trace}]}], [:local])
    end
  end

  defp relay_returns do
    receive do
      {:trace, _, :return_from, {_, name, _}, result} -> note({:returned, name, result})
      _call -> :ok
    end

    relay_returns()
  end
end
