# SPDX-License-Identifier: Apache-2.0
#
# Runs one ExUnit file, or the test at one line of it. A compiler warning fails the run.
#
#     elixir -pa EBIN tools/run-exunit.exs FILE [LINE]
[file | line] = System.argv()

load = fn path ->
  {:ok, _modules, warnings} = Kernel.ParallelCompiler.require([path], return_diagnostics: true)
  # Elixir 1.14 returns a list, later versions a map of lists.
  if is_map(warnings), do: Enum.concat(Map.values(warnings)), else: warnings
end

Code.require_file("test/elixir/test_helper.exs")
ExUnit.configure(autorun: false, seed: String.to_integer(System.get_env("SEED", "1")))
for number <- line, do: ExUnit.configure(exclude: [:test], include: [line: number])

warnings = load.(file)
%{total: total, failures: failed, skipped: skipped, excluded: excluded} = ExUnit.run()

if warnings != [], do: IO.puts("#{file} has compiler warnings, see above")
suffix = if skipped > 0, do: ", #{skipped} skipped"
IO.puts("#{total - failed - skipped - excluded} passed, #{failed} failed#{suffix}")
System.halt(if failed == 0 and warnings == [], do: 0, else: 1)
