# SPDX-License-Identifier: Apache-2.0
defmodule Holt.GuaranteesTest do
  @moduledoc "Checks that `.ci/run` keeps a test of each guarantee in test/guarantees.md."
  use ExUnit.Case

  @root Path.expand("../..", __DIR__)

  setup do
    before = System.get_env("HOLT_SKIP_EXTENDED", "")
    System.put_env("HOLT_SKIP_EXTENDED", "1")
    on_exit(fn -> System.put_env("HOLT_SKIP_EXTENDED", before) end)
  end

  test "each guarantee has a test that is not extended" do
    [_introduction | guarantees] = String.split(read("guarantees.md"), "\n- ")
    assert guarantees != []

    for guarantee <- guarantees do
      tests = for [_, name] <- Regex.scan(~r/`([\w:]+)`/, guarantee), do: String.split(name, ":")
      assert Enum.any?(tests, &runs?/1), "CI runs no test of: #{guarantee}"
    end
  end

  test "an extended suite or case does not count" do
    refute runs?(["older_releases_test"])
    refute runs?(["holt_named_deploy_SUITE", "scale_to_one"])
    assert runs?(["holt_named_deploy_SUITE", "rolling_deploy"])
  end

  defp runs?([stage]), do: stage not in String.split(read("stages/extended"), "\n")

  defp runs?([stage, name]) do
    suite = String.to_atom(stage)
    runs?([stage]) and String.to_atom(name) in cases(suite, suite.all())
  end

  defp cases(suite, entries) do
    Enum.flat_map(entries, fn
      {:group, group} -> cases(suite, elem(List.keyfind(suite.groups(), group, 0), 2))
      name -> [name]
    end)
  end

  defp read(name), do: File.read!(Path.join(@root, name))
end
