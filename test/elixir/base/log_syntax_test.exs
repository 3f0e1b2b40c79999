# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LogSyntaxTest do
  @moduledoc "Messages have Elixir's syntax where Elixir runs."
  use ExUnit.Case

  @sources Path.wildcard(Path.expand("../../../src/**/*.erl", __DIR__))

  # These format stored text, the output of `:sys.trace/2`, or the names of options in exceptions.
  @no_logs ~w(holt_syntax holt_error holt_index_text holt_entity_trace holt_entity_redaction)
  @stored [{"holt_singleton_outcome", "~0tp"}]

  defmodule Timer do
    use Holt.Entity
    def init(_id), do: {:ok, 0}
    def handle_call(time, _from, state), do: {:reply, :ok, state, {:alarm, time}}
    def handle_alarm(state), do: {:noreply, state}
  end

  setup do
    :ok = :logger.add_handler(__MODULE__, __MODULE__, %{config: self()})
    on_exit(fn -> :logger.remove_handler(__MODULE__) end)
  end

  test "an entity's id and a hint can be pasted" do
    start_supervised!({Timer, settle_ms: 1})
    catch_exit(Holt.Entity.call(Timer, {"a", [7, 8]}, :soon))
    assert_receive {:error, text}, 30_000
    assert text =~ ~s(Timer {"a", [7, 8]} stops)
    assert text =~ "{:at, unix_ms}"
  end

  test "a callback's exception is formatted by Elixir" do
    :ok = :holt_callback.call({Map, :fetch!}, [%{}, "key"], __MODULE__)
    assert_receive {:error, text}
    assert text =~ ~s[{Map, :fetch!} raised ** (KeyError) key "key" not found]
  end

  test "lists of numbers stay numbers, and Erlang's text stays readable" do
    for ids <- [[7, 8], [101, 102, 103], %{a: [[65]]}, MapSet.new([[9]]), [97 | 98], [1000]] do
      assert :holt_error.show(ids, 20) == inspect(ids, charlists: :as_lists)
    end

    reason = {~c"connection refused", file: ~c"src/pool.erl"}
    assert :holt_error.show(reason, 20) == inspect(reason)
  end

  test "each term goes through holt_error:show/2, and each hint through holt_syntax:hint/2" do
    term = ~r/~[\d.*-]*[tlk]*[pPwW]/
    hint = ~r/\b[a-z_]+:[a-z_]+[\/(]|\b[A-Z]\w+\.[a-z_?]+[\/(]|\{:?\w+,|=>|\w: (true|false)\b/
    assert length(@sources) > 100

    offenders =
      for file <- @sources,
          module = Path.basename(file, ".erl"),
          module not in @no_logs and Path.basename(Path.dirname(file)) != "testing",
          source = File.read!(file),
          logs? <- [source =~ ~r/\?LOG|holt_log|holt_reports:log/ and module != "holt_options"],
          text <- strings(elem(:erl_scan.string(to_charlist(source)), 1)),
          text =~ term or (logs? and text =~ hint),
          do: {module, text}

    assert offenders == @stored
  end

  defp strings([{:atom, _, :hint}, {:"(", _} | tokens]),
    do: strings(Enum.drop_while(tokens, &(elem(&1, 0) != :")")))

  defp strings([{:string, _, text} | tokens]), do: [to_string(text) | strings(tokens)]
  defp strings([_other | tokens]), do: strings(tokens)
  defp strings([]), do: []

  # OTP's formatter, unlike Elixir's, leaves `~p` in Erlang's syntax.
  def log(%{level: level} = event, %{config: test}),
    do: send(test, {level, to_string(:logger_formatter.format(event, %{template: [:msg]}))})
end
