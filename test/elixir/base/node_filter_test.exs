# SPDX-License-Identifier: Apache-2.0
defmodule Holt.NodeFilterTest do
  use ExUnit.Case, async: true

  test "a Regex keeps its modifiers" do
    for {regex, matches} <- [
          {~r/^web/, true},
          {~r/^WEB/, false},
          {~r/^WEB/iu, true},
          {~r/^ web @/x, true},
          {Regex.compile!("^WEB", [:caseless]), true}
        ] do
      {:ok, %{node_filter: filter}} = :holt_options.parse(name: Names, node_allow: [regex])
      assert :holt_node_filter.allows(:web@host, filter) == matches
    end
  end

  test "an invalid pattern names its option" do
    assert_raise ArgumentError, ~r/node_deny.*regular expressions/s, fn ->
      Holt.Registry.start_link(name: Names, node_deny: ["("])
    end
  end
end
