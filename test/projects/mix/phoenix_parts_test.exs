# SPDX-License-Identifier: Apache-2.0
defmodule MyApp.PhoenixPartsTest do
  use ExUnit.Case

  test "the plug answers the probe" do
    ready? = fn -> MyApp.Probe.call(Plug.Test.conn(:get, "/ready"), []).status == 200 end
    assert :ok = :holt_test.wait_until(ready?, System.monotonic_time(:millisecond) + 30_000)
  end
end
