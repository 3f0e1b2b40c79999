# SPDX-License-Identifier: Apache-2.0
defmodule Shop do
  @moduledoc "Version 2 changes the shape of a cart's state, and the argument of a static child."
  use Application

  @version 1

  def version, do: @version

  # The node joins the cluster before the server that its carts need has started.
  @impl true
  def start(_type, _arguments) do
    for peer <- String.split(System.get_env("PEERS", "")), do: Node.connect(String.to_atom(peer))
    Process.sleep(500)
    report = %{id: :report, start: {Agent, :start_link, [Kernel, :abs, [@version]]}}

    children = [
      %{id: :prices, start: {Agent, :start_link, [Kernel, :abs, [1], [name: Shop.Prices]]}},
      {Holt.Supervisor, name: Shop.Jobs, children: [report], unlisted_children: :stop}
    ]

    Supervisor.start_link(children, strategy: :one_for_one)
  end

  @doc "Adds to all carts until it is told to stop, and sends the number of replies by kind."
  def client(keys, tally) do
    results = for key <- keys, do: add(key)
    tally = Map.merge(tally, Enum.frequencies(results), fn _, a, b -> a + b end)
    receive do: ({:stop, to} -> send(to, {:tally, tally})), after: (5 -> client(keys, tally))
  end

  defp add(key) do
    Holt.call(key, :add, 30_000)
  catch
    :exit, {reason, _} -> reason
  end
end

defmodule Shop.Cart do
  @moduledoc "Counts items, and asks the application for their price."
  use GenServer

  def start_link, do: GenServer.start_link(__MODULE__, nil)

  @impl true
  def init(nil), do: {:ok, state(price() - 1)}

  @impl true
  def handle_call(:add, _from, state), do: {:reply, :ok, state(count(state) + price())}
  def handle_call(:count, _from, state), do: {:reply, count(state), state}
  def handle_call({:holt, :begin_handoff}, _from, state), do: {:reply, {:resume, state}, state}

  @impl true
  def handle_cast({:holt, :end_handoff, state}, _new), do: {:noreply, state(count(state))}

  @impl true
  def handle_info({:holt, :die}, state), do: {:stop, :shutdown, state}

  defp price, do: Agent.get(Shop.Prices, Function, :identity, [])
  defp state(count), do: Enum.at([count, %{count: count}], Shop.version() - 1)
  defp count(state), do: with(%{count: count} <- state, do: count)
end
