# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ChildNamesTest do
  @moduledoc "The names and groups of supervised children, on real nodes."
  use ExUnit.Case
  alias Holt.Test

  @moduletag timeout: 240_000

  test "the first children of a node write no persistent term" do
    %{nodes: [a]} = Lab.cluster(1, children: [Holt.Crdt.child_spec(name: Lab.Saved) | tree()])
    Lab.await(fn -> not Test.call(a, :holt_causal, :is_incomplete, [Lab.Saved]) end)
    terms = fn -> Test.call(a, :persistent_term, :get, []) end
    before = terms.()
    {:ok, _} = on(a, :start_child, [{Lab.Worker, name: via(1)}])
    refute Test.call(a, :holt_causal, :has_new_map, [])
    assert for({key, _} <- terms.() -- before, inspect(key) =~ "holt", do: key) == []
  end

  defp tree(options \\ []) do
    [
      Holt.Registry.child_spec(name: Lab.Names),
      Holt.DynamicSupervisor.child_spec([name: Lab.Dynamic] ++ options)
    ]
  end

  defp via(key), do: {:via, Holt.Registry, {Lab.Names, key}}

  defp on(node, function, arguments),
    do: Test.call(node, Holt.DynamicSupervisor, function, [Lab.Dynamic | arguments])
end
