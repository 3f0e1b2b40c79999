# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

defmodule MyApp.Model do
  def ask("fail"), do: raise("the model is down")
  def ask("hang"), do: Process.sleep(:infinity)
  def ask(text), do: text
end

[%{code: entity}] = Holt.Manual.blocks("docs/guides/tasks.md", "tasks")
Code.eval_string(entity)

defmodule Holt.TasksGuideTest do
  @moduledoc "Runs the tests that the guide to tasks shows, and checks its excerpts."
  use ExUnit.Case, async: true

  alias Holt.Manual

  @page "docs/guides/tasks.md"

  setup_all do
    start_supervised!({MyApp.Assistant, sandbox: true, settle_ms: 1})
    :ok
  end

  [%{code: tests, line: line}] = Manual.blocks(@page, "tasks_test")
  Code.eval_string(tests, [], %{__ENV__ | line: line})

  test "the excerpts are those of examples/chat" do
    source = Enum.map_join(Manual.files("examples/chat/lib/**/*.ex"), &Manual.read/1)
    assert [_ | _] = excerpts = Manual.blocks(@page, "chat_example")
    for %{code: code} <- excerpts, do: assert(unindent(source) =~ unindent(code))
  end

  defp unindent(code), do: String.replace(code, ~r/^ +/m, "")
end
