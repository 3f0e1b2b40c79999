# SPDX-License-Identifier: Apache-2.0
defmodule Holt.PlantedTest do
  # Tests that fail on purpose, for test/projects/retries.
  use ExUnit.Case

  test "fails once" do
    assert :holt_planted_SUITE.count_run(:exunit_once) > 1
  end

  test "fails always" do
    assert :holt_planted_SUITE.count_run(:exunit_always) == 0
  end
end
