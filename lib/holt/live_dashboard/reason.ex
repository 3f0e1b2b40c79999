# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LiveDashboard.Reason do
  @moduledoc false
  # Formats the reason of a failure, which has been redacted where it occurred.

  # A child's exit reason can have any size.
  @bytes_max 100_000

  @doc "Returns an entity's failure, with its stack trace if it has one."
  @spec of_entity(term()) :: String.t()
  def of_entity({:crashed, reason}), do: of_exit(reason)
  def of_entity({:outcome_unknown, why}), do: "The outcome is unknown. " <> of_entity(why)

  def of_entity({:store_error, %{__exception__: true} = error}),
    do: "The store failed: " <> of_exit(error)

  def of_entity({:store_error, why}), do: "The store failed: #{:holt_entity_store.explain(why)}"
  def of_entity(failure), do: whole(failure)

  @spec of_exit(term()) :: String.t()
  def of_exit(reason) do
    cut(format(reason))
  rescue
    # A redacted reason may lack the parts that its formatter expects.
    _ -> whole(reason)
  end

  @spec format(term()) :: String.t()
  # Elixir would take the placeholder for the value, and hint that it is not a map.
  defp format({{:badkey, key, :hidden}, stack}), do: format({%KeyError{key: key}, stack})

  defp format({error, [{_, _, _, _} | _] = stack}) do
    banner = banner(error, stack)
    gap = if banner =~ "\n", do: "\n\n", else: "\n"
    banner <> gap <> String.trim_trailing(Exception.format_stacktrace(stack))
  end

  defp format(%{__exception__: true} = error), do: banner(error, [])
  defp format(reason), do: whole(reason)

  # An exception's message abbreviates the terms that it quotes.
  @spec banner(term(), Exception.stacktrace()) :: String.t()
  defp banner(error, stack) do
    %module{} = exception = Exception.normalize(:error, error, stack)
    message = String.trim_trailing(module.message(exception))
    term = if message =~ "...", do: "\n\nIn full: #{whole(error)}", else: ""
    "** (#{inspect(module)}) " <> message <> term
  rescue
    _ -> "** " <> whole(error)
  end

  @spec whole(term()) :: String.t()
  def whole(term),
    do: cut(inspect(term, pretty: true, width: 100, limit: 10_000, printable_limit: :infinity))

  @spec cut(String.t()) :: String.t()
  defp cut(text) when byte_size(text) <= @bytes_max, do: text

  # The stack trace is at the end.
  defp cut(text) do
    half = div(@bytes_max, 2)
    gap = "\n... #{byte_size(text) - 2 * half} bytes left out ...\n"
    binary_part(text, 0, half) <> gap <> binary_part(text, byte_size(text), -half)
  end
end
