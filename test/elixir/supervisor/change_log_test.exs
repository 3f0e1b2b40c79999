# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ChangeLogTest do
  @moduledoc "A supervisor's memory after churn."
  use ExUnit.Case, async: true

  test "the change log keeps nothing that has been read, or that nothing will read" do
    start_supervised!({Holt.Registry, name: ChangeLog.Names})
    via = {:via, Holt.Registry, {ChangeLog.Names, 1}}

    # The index of names follows the log for good, and a waiter for a moment.
    for {sup, options} <- [{ChangeLog.Named, [name: via]}, {ChangeLog.Plain, []}] do
      start_supervised!({Holt.Supervisor, name: sup, settle_ms: 1})
      :ok = :holt_reservations.await_change(sup, 1, :none, 1)
      start = {Agent, :start_link, [:erlang, :is_binary, [:binary.copy("a", 50_000)], options]}

      for _ <- 1..150 do
        {:ok, _} = Holt.Supervisor.start_child(sup, %{id: 1, start: start})
        :ok = Holt.Supervisor.terminate_child(sup, 1)
      end

      Lab.await(fn ->
        bytes = Holt.Cluster.info(sup).memory_bytes
        bytes < 2_000_000 || bytes
      end)
    end
  end
end
