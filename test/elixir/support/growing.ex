# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Growing do
  @moduledoc """
  An entity that uses named alarms, an index, a context and `concurrency` where holt has them. Each
  of its changes sets an alarm, and casts to a copy.
  """
  @behaviour :holt_entity

  def child_spec, do: %{id: __MODULE__, start: {__MODULE__, :start_link, []}, type: :supervisor}

  def start_link do
    features = [index: true, concurrency: 2, context: [{:holt_context_logger, [:request_id]}]]
    options = [store: Lab.Changes.store(), poll_ms: 200]
    :holt_entity.start_link(__MODULE__, if(new?(), do: features ++ options, else: options))
  end

  defp new?, do: Code.ensure_loaded?(:holt_entity) and function_exported?(:holt_entity, :alarms, 0)

  def add(id, op, ms) do
    Logger.metadata(request_id: op)
    :holt_entity.call(__MODULE__, id, {:add, op, ms}, 60_000)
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

  # The copy of `:held` takes no cast until the test lets it.
  @impl true
  def handle_cast({:add, op}, state) do
    true = :holt_entity.id() != {:copy, :held} or :persistent_term.get(__MODULE__, false)
    {:noreply, %{state | ops: [op | state.ops]}}
  end

  @impl true
  def handle_alarm(state),
    do: {:noreply, %{state | pending: [], fired: state.pending ++ state.fired}}

  @impl true
  def handle_alarm(op, state), do: {:noreply, %{state | fired: [op | state.fired]}}
end
