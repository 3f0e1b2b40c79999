# SPDX-License-Identifier: Apache-2.0
defmodule Lab.Relup do
  @moduledoc "Changes the code of a running node with OTP's release handler."
  alias Holt.Test

  @doc "Compiles Erlang functions, and returns `{module, beam}`."
  def compile(module, source) do
    forms =
      for text <- String.split("-module(#{module}).\n" <> source, ".\n", trim: true) do
        {:ok, tokens, _} = :erl_scan.string(to_charlist(text <> "."))
        {:ok, form} = :erl_parse.parse_form(tokens)
        form
      end

    {:ok, ^module, beam} = :compile.forms(forms, [:export_all, :report_errors])
    {module, beam}
  end

  def load(node, code), do: Test.call(node, __MODULE__, :load, [code])

  def load({module, beam}) do
    :code.purge(module)
    {:module, _} = :code.load_binary(module, ~c"lab", beam)
  end

  @doc """
  Runs the instructions that `{update, Module, {advanced, []}}` stands for. The calls in `meanwhile`
  are made once the processes are suspended. Those of the `earlier` modules are suspended first.
  """
  def install(node, direction, {module, _beam} = code, meanwhile \\ [], earlier \\ []) do
    load = {:apply, {__MODULE__, :load, [code]}}
    convert = {:code_change, direction, [{module, []}]}
    steps = if direction == :up, do: [load, convert], else: [convert, load]
    calls = for call <- meanwhile, do: {:apply, call}
    modules = earlier ++ [module]
    script = [:point_of_no_return, {:suspend, modules}] ++ calls ++ steps ++ [resume: modules]
    {:ok, []} = Test.call(node, :release_handler_1, :eval_script, [script, [], [], [], []])
  end

  @doc "Returns the processes that the release handler finds in the trees of a node."
  def supervised(node) do
    for {_, _, pid, _} <- Test.call(node, :release_handler_1, :get_supervised_procs, []), do: pid
  end

  @doc "Adds a child to the application's tree."
  def start(nodes, spec) do
    for node <- nodes,
        do: {:ok, _} = Test.call(node, :supervisor, :start_child, [:holt_test_app, spec])
  end
end
