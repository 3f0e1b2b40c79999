# SPDX-License-Identifier: Apache-2.0
defmodule Holt.KeepersTest do
  @moduledoc "The index from a keeper to its child."
  use ExUnit.Case

  @moduletag :capture_log
  @sup Keepers.Sup

  setup do
    start_supervised!({Holt.Supervisor, name: @sup, settle_ms: 1})
    :ok
  end

  test "the work of removing a killed keeper does not grow with the number of children" do
    start(0)
    few = reductions_to_bury()
    for id <- 1..5000, do: start(id)
    assert reductions_to_bury() <= 2 * few
  end

  test "the index has exactly the keepers that have a child" do
    first = start(:killed)
    start(:terminated)
    failing = %{id: :failing, start: {Function, :identity, [{:error, :no}]}}
    assert {:error, _} = Holt.Supervisor.start_child(@sup, failing)
    assert {:busy, keeper} = :holt_keeper.start(@sup, :killed, %{restart: :permanent})
    :ok = Holt.Supervisor.terminate_child(@sup, :terminated)
    Process.exit(keeper, :kill)

    Lab.await(fn -> Holt.Supervisor.explain(@sup, :killed).pid not in [first, :undefined] end)
    {:ok, next} = :holt_keepers.find(@sup, :killed)
    Lab.await(fn -> :ets.tab2list(:holt_children.config(@sup).keepers) == [{next, :killed}] end)
  end

  defp start(id) do
    {:ok, pid} =
      Holt.Supervisor.start_child(@sup, %{id: id, start: {Agent, :start_link, [&Map.new/0]}})

    pid
  end

  defp reductions_to_bury do
    test = self()
    keeper = spawn(fn -> :ok end)
    true = :holt_keepers.appoint(@sup, make_ref(), keeper)
    :ok = :holt_keepers.bury(@sup, keeper, fn -> send(test, Process.info(self(), :reductions)) end)
    assert_receive {:reductions, count}, 30_000
    count
  end
end
