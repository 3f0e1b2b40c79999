# SPDX-License-Identifier: Apache-2.0
#
# Runs one ExUnit file, or the test at one line of it. A compiler warning fails the run.
#
#     elixir -pa EBIN tools/run-exunit.exs FILE [LINE]
defmodule Holt.CasesFormatter do
  @moduledoc "Appends each result to `HOLT_CASES_FILE`, in the format that tools/stages describes."
  use GenServer

  @impl true
  def init(_options), do: {:ok, System.get_env("HOLT_CASES_FILE", "/dev/null")}

  @impl true
  def handle_cast({:test_finished, test}, path) do
    selection = "#{Path.basename(test.tags.file, ".exs")}:#{test.tags.line}"
    File.write!(path, line(test.state, selection, test), [:append])
    {:noreply, path}
  end

  def handle_cast(_event, path), do: {:noreply, path}

  defp line(nil, selection, _test), do: "passed #{selection}\n"
  defp line({:invalid, _module}, selection, _test), do: "failed #{selection} setup_all failed\n"

  defp line({:failed, failures}, selection, test) do
    text = ExUnit.Formatter.format_test_failure(test, failures, 1, :infinity, fn _, s -> s end)
    "failed #{selection} #{Enum.join(String.split(text), " ")}\n"
  end

  defp line(_skipped_or_excluded, _selection, _test), do: ""
end

[file | line] = System.argv()

load = fn path ->
  {:ok, _modules, warnings} = Kernel.ParallelCompiler.require([path], return_diagnostics: true)
  # Elixir 1.14 returns a list, later versions a map of lists.
  if is_map(warnings), do: Enum.concat(Map.values(warnings)), else: warnings
end

Code.require_file("test/elixir/test_helper.exs")
ExUnit.configure(autorun: false, seed: String.to_integer(System.get_env("SEED", "1")))
ExUnit.configure(formatters: [ExUnit.CLIFormatter, Holt.CasesFormatter])
if System.get_env("HOLT_SKIP_EXTENDED", "") != "", do: ExUnit.configure(exclude: [:extended])
for number <- line, do: ExUnit.configure(exclude: [:test], include: [line: number])

warnings = load.(file)
%{total: total, failures: failed, skipped: skipped, excluded: excluded} = ExUnit.run()

if warnings != [], do: IO.puts("#{file} has compiler warnings, see above")
suffix = if skipped > 0, do: ", #{skipped} skipped"
IO.puts("#{total - failed - skipped - excluded} passed, #{failed} failed#{suffix}")
System.halt(if failed == 0 and warnings == [], do: 0, else: 1)
