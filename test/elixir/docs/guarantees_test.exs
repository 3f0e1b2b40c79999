# SPDX-License-Identifier: Apache-2.0
defmodule Holt.GuaranteesTest do
  @moduledoc "Checks that `.ci/run` runs a real test of each guarantee in test/guarantees.md."
  use ExUnit.Case

  @root Path.expand("../..", __DIR__)
  @files for file <- Path.wildcard(Path.join(@root, "{erlang,elixir}/**/*.{erl,exs}")),
             into: %{},
             do: {Path.rootname(Path.basename(file)), file}

  setup do
    before = System.get_env("HOLT_SKIP_EXTENDED", "")
    System.put_env("HOLT_SKIP_EXTENDED", "1")
    on_exit(fn -> System.put_env("HOLT_SKIP_EXTENDED", before) end)
  end

  test "each guarantee has a real test in CI, and names only tests" do
    guarantees = Regex.scan(~r/^- (.+(?:\n  .+)*)/m, read("guarantees.md"), capture: :all_but_first)
    assert guarantees != []
    faults = for [guarantee] <- guarantees, fault <- faults(guarantee), do: {guarantee, fault}
    assert faults == []
  end

  test "a name that is no test is refused" do
    real = "`holt_nodes_SUITE:two_holders_meet`"
    assert faults("A (nodes): #{real}") == []

    for name <- [
          "no_such_test",
          "holt_nodes_SUITE:no_such_case",
          "holt_nodes_SUITE:end_per_testcase",
          "holt_named_soak_SUITE:no_such_case",
          "via_test:no such title"
        ] do
      assert faults("A: #{real}, `#{name}`") == [no_such_test: name]
    end
  end

  test "a whole file, and an extended or pure test, do not count" do
    for name <- [
          "via_test",
          "holt_nodes_SUITE",
          "holt_named_soak_SUITE:nothing_is_lost_or_doubled",
          "holt_entity_faults_SUITE:retried_calls_leave_a_frozen_node",
          "script_test:a lone script handles its casts",
          "holt_entity_sim_SUITE:no_seed_breaks_a_rule",
          "holt_copy_plan_tests"
        ] do
      assert faults("A: `#{name}`") == [no_test_in_ci: "holt"]
    end

    assert faults("`save` and `migrate_all`: none") == [no_test_in_ci: "holt"]
  end

  test "a test counts only for what it runs on" do
    one_vm = "`holt_registry_SUITE:fifty_processes_one_name`"
    assert faults("A (nodes): #{one_vm}") == [no_test_in_ci: "nodes"]

    fake_store = "`holt_singleton_lease_SUITE:the_tree_is_dead_at_the_release`"

    assert faults("A (nodes, PostgreSQL, SQLite): #{fake_store}") ==
             [no_test_in_ci: "PostgreSQL", no_test_in_ci: "SQLite"]
  end

  defp faults(guarantee) do
    [label, list] = guarantee |> String.replace(~r/\s+/, " ") |> String.split(": ", parts: 2)
    names = for [_, name] <- Regex.scan(~r/`(.+?)`/, list), do: name
    {known, unknown} = Enum.split_with(names, &exists?(parse(&1)))
    real = for name <- known, {stage, _} = test <- [parse(name)], real_in_ci?(test), do: stage
    unmet = for need <- needs(label), not Enum.any?(real, &uses?(&1, need)), do: need
    Enum.map(unknown, &{:no_such_test, &1}) ++ Enum.map(unmet, &{:no_test_in_ci, &1})
  end

  defp parse(name) do
    case String.split(name, ":", parts: 2) do
      [stage] -> {stage, :all}
      [stage, test] -> {stage, test}
    end
  end

  defp needs(label) do
    case Regex.run(~r/\((.+)\)$/, label) do
      [_, needs] -> String.split(needs, ", ")
      nil -> ["holt"]
    end
  end

  defp uses?(_stage, "holt"), do: true
  defp uses?(stage, "nodes"), do: not listed?(stage, "single-vm")
  defp uses?(stage, "PostgreSQL"), do: source(stage) =~ ~r/holt_ct_postgres|TestDatabase/
  defp uses?(stage, "SQLite"), do: source(stage) =~ ~r/holt_(ct|store)_sqlite|Store\.SQLite/

  defp exists?({stage, :all}), do: kind(stage) != :none and source(stage) != ""

  # CI does not build the extended suites, so this reads the source.
  defp exists?({stage, name}) do
    case kind(stage) do
      :exunit -> exunit_tags(stage, name) != []
      :suite -> suite_case?(source(stage), name)
      _other -> false
    end
  end

  defp suite_case?(source, name) do
    escaped = Regex.escape(name)
    source =~ ~r/^#{escaped}\(_?Config\) ->/m and source =~ ~r/[\s\[]#{escaped}\s*[,|\]]/
  end

  defp real_in_ci?({_stage, :all}), do: false

  defp real_in_ci?({stage, name}) do
    cond do
      listed?(stage, "extended") or String.ends_with?(stage, "_sim_SUITE") -> false
      kind(stage) == :exunit -> Enum.any?(exunit_tags(stage, name), &(not (&1 =~ "extended")))
      kind(stage) == :suite -> String.to_atom(name) in cases(String.to_atom(stage))
    end
  end

  defp kind(stage) do
    cond do
      String.ends_with?(stage, "_SUITE") -> :suite
      String.ends_with?(stage, "_test") -> :exunit
      String.ends_with?(stage, "_tests") -> :eunit
      true -> :none
    end
  end

  # Returns the tags of each test whose title has this beginning.
  defp exunit_tags(stage, title) do
    pattern = ~r/^((?: +@tag .*\n)*) +test "#{Regex.escape(title)}/m
    for [_, tags] <- Regex.scan(pattern, source(stage)), do: tags
  end

  defp cases(suite), do: cases(suite, suite.all())

  defp cases(suite, entries) do
    Enum.flat_map(entries, fn
      {:group, name} -> cases(suite, members(List.keyfind(suite.groups(), name, 0)))
      group when is_tuple(group) -> cases(suite, members(group))
      name -> [name]
    end)
  end

  defp members({_name, entries}), do: entries
  defp members({_name, _properties, entries}), do: entries

  defp source(stage) do
    case @files do
      %{^stage => file} -> File.read!(file)
      _unknown -> ""
    end
  end

  defp listed?(stage, list), do: stage in String.split(read("stages/#{list}"), "\n")
  defp read(name), do: File.read!(Path.join(@root, name))
end
