# SPDX-License-Identifier: Apache-2.0
for type <- [Lab.Reports.Early, Lab.Reports.Late] do
  defmodule type do
    @moduledoc """
    An entity that counts reports. One with the id `{how, type, to}` is a session, which reports to
    that entity when it terminates.
    """
    use Holt.Entity, save_init: false

    def init(_id), do: {:ok, 0}

    def handle_call(:get, _from, count), do: {:reply, count, count}
    def handle_call(:add, _from, count), do: {:reply, :ok, count + 1}

    def handle_call({:report_to, type, to}, _from, count) do
      type.cast(to, :report)
      {:reply, :ok, count + 1}
    end

    def handle_cast(:report, count), do: {:noreply, count + 1}
    def handle_cast(:poison, _count), do: raise("broken")

    def terminate(_reason, _count) do
      with {how, type, to} <- Holt.Entity.id() do
        type.cast(to, if(how == :poisons, do: :poison, else: :report))
        if how == :crashes, do: raise("broken")
      end
    end
  end
end
