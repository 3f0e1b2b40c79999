# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/rollout_helper.exs", __DIR__)

defmodule Holt.SmallDeploysTest do
  @moduledoc "Repeated deploys of a whole application on one node and on two."
  use ExUnit.Case

  # Each step of a deploy has its own deadline. Their sum depends on the other stages' load.
  @moduletag timeout: :infinity

  test "on one node, no child stops as a duplicate or loses its state" do
    deploy(1, :holt_ct.extended(20, 2))
  end

  test "on two nodes, no child stops as a duplicate or loses its state" do
    deploy(2, :holt_ct.extended(20, 1))
  end

  defp deploy(size, times), do: Rollout.run(size, List.duplicate([], 1 + times))
end
