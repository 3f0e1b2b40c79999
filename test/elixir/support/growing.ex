# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Growing do
  @moduledoc """
  An entity that uses named alarms, an index, a context and `concurrency` from a given release of
  holt on. Each of its changes sets an alarm, and casts to a copy.
  """
  @behaviour :holt_entity

  def child_spec(store, since),
    do: %{id: __MODULE__, start: {__MODULE__, :start_link, [store, since]}, type: :supervisor}

  def start_link(store, since) do
    new? = Version.compare("#{Application.spec(:holt, :vsn)}", since) != :lt
    :persistent_term.put({__MODULE__, :new?}, new?)
    index = if Application.spec(:holt, :vsn) == ~c"0.11.0", do: true, else: [:count]
    features = [index: index, concurrency: 2, context: [{:holt_context_logger, [:request_id]}]]
    options = [store: store, poll_ms: 200]
    :holt_entity.start_link(__MODULE__, if(new?, do: features ++ options, else: options))
  end

  defp new?, do: :persistent_term.get({__MODULE__, :new?})

  def add(id, op, ms) do
    Logger.metadata(request_id: op)
    :holt_entity.call(__MODULE__, id, {:add, op, ms}, 60_000)
  end

  @doc "Returns the id and pid of an entity on this node that takes no message."
  def suspended_here do
    entities = Stream.map(1..100, &:holt_entity.call(__MODULE__, &1, :pid, 60_000))
    {id, pid} = Enum.find(entities, fn {_id, pid} -> node(pid) == node() end)
    :ok = :sys.suspend(pid)
    {id, pid}
  end

  @doc "Queues two casts that note their request id. Only the first is sent at once."
  def report_twice(id) do
    Logger.metadata(request_id: 7)
    Enum.each(1..2, fn _ -> :holt_entity.cast(__MODULE__, id, :report) end)
  end

  @impl true
  def init(_id), do: {:ok, %{ops: [], pending: [], fired: []}}

  @impl true
  def index(state), do: %{count: length(state.ops)}

  @impl true
  def handle_call({:add, op, ms}, _from, state) do
    :holt_entity.cast(__MODULE__, {:copy, :holt_entity.id()}, {:add, op})
    state = %{state | ops: [op | state.ops]}

    if new?(),
      do: {:reply, :ok, state, {:alarm, op, ms}},
      else: {:reply, :ok, %{state | pending: [op | state.pending]}, {:alarm, ms}}
  end

  def handle_call(:pid, _from, state), do: {:reply, {:holt_entity.id(), self()}, state}

  # The copy of `:held` takes no cast until the test lets it.
  @impl true
  def handle_cast({:add, op}, state) do
    true = :holt_entity.id() != {:copy, :held} or :persistent_term.get(__MODULE__, false)
    {:noreply, %{state | ops: [op | state.ops]}}
  end

  def handle_cast(:report, state),
    do: {:noreply, %{state | ops: [Logger.metadata()[:request_id] | state.ops]}}

  @impl true
  def handle_alarm(state),
    do: {:noreply, %{state | pending: [], fired: state.pending ++ state.fired}}

  @impl true
  def handle_alarm(op, state), do: {:noreply, %{state | fired: [op | state.fired]}}
end
