# SPDX-License-Identifier: Apache-2.0
defmodule Holt.RingTest do
  # Holt.Ring is holt_ring with other words; holt_ring_SUITE has the rest.
  use ExUnit.Case, async: true

  alias Holt.Ring

  test "for who knows libring" do
    ring = Ring.new() |> Ring.add(:a@host) |> Ring.add(:b@host, 2)
    assert ring == Ring.new([{:b@host, 2}, :a@host])
    assert Enum.sort(Ring.members(ring)) == [a@host: 1, b@host: 2]
    assert Ring.owner(ring, "key") in [:a@host, :b@host]
    assert Enum.sort(Ring.owners(ring, "key", 2)) == [:a@host, :b@host]
    assert ring |> Ring.remove(:a@host) |> Ring.owner("key") == :b@host
    assert Ring.owner(Ring.new(), "key") == :undefined
  end

  test "wrong use raises ArgumentError, which says what was wrong" do
    assert_raise ArgumentError, ~r/3rd argument: not a weight/, fn ->
      Ring.add(Ring.new(), :a@host, -1)
    end

    assert_raise ArgumentError, ~r/2nd argument: a key cannot hold a fun/, fn ->
      Ring.owner(Ring.new([:a@host]), fn -> :key end)
    end
  end
end
