# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Billing.Order do
  @moduledoc "An entity that makes any request from its handler, and returns how that has ended."
  use Holt.Entity, store: Holt.Store.Map, save_init: false, distribution: :local

  def init(_id), do: {:ok, 7}

  def handle_call(:total, _from, total), do: {:reply, total, total}
  def handle_call({m, f, a}, _from, total), do: {:reply, Lab.attempt(m, f, a), total}
end

defmodule Lab.Billing.Invoice do
  @moduledoc "An entity whose id `{where, order}` says where in its start it calls an order."
  use Holt.Entity, store: Holt.Store.Map, save_init: false, distribution: :local
  alias Lab.Billing.Order

  def init({:init, order}), do: {:ok, total(order)}
  def init({:continue, order}), do: {:ok, nil, {:continue, order}}
  def init({:load, order}), do: {:ok, {:unloaded, order}, :save}

  def init({:through, order}),
    do: {:ok, Order.call(:clerk, {Order, :call, [order, :total, 60_000]}, 60_000)}

  def init({:held, order}) do
    if :persistent_term.get({__MODULE__, order}, true), do: Lab.Stopping.hold(order)
    :persistent_term.put({__MODULE__, order}, false)
    {:ok, total(order)}
  end

  def load({:unloaded, order}), do: total(order)
  def load(total), do: total

  def handle_continue(order, nil), do: {:noreply, total(order)}

  def handle_call(:get, _from, total), do: {:reply, total, total}

  defp total(order), do: Order.call(order, :total, 60_000)
end
