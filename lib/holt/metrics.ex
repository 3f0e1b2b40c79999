# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Metrics do
  @moduledoc """
  All instances of this node in numbers: for Prometheus, or for whatever you collect with.

      get "/metrics" do
        conn |> put_resp_content_type("text/plain") |> send_resp(200, Holt.Metrics.text())
      end

  A counter grows from 0 when the instance starts. A daemon tells the same by the same names
  (`holt metrics`). docs/reference/observability.md has all of them.
  """

  @typedoc """
  One number.

    * `:help` - what is counted
    * `:labels` - `:name`, that of the instance; then nothing, or `:member_name` and
      `:member_node`, whom the number is about, or what else tells it from others
  """
  @type sample :: %{
          name: atom(),
          kind: :counter | :gauge,
          unit: atom(),
          help: String.t(),
          labels: %{atom() => atom()},
          value: integer()
        }

  @doc """
  All numbers, those of one metric together.

      iex> {:ok, _} = Holt.Registry.start_link(name: Doc.Metrics)
      iex> {:ok, _} = Holt.Registry.register(Doc.Metrics, "hello", :world)
      iex> [sample] =
      ...>   for %{name: :names, labels: %{name: Doc.Metrics}} = sample <- Holt.Metrics.collect(),
      ...>       do: sample
      iex> {sample.value, sample.kind, sample.help}
      {1, :gauge, "Visible registrations, entries or children"}
  """
  @spec collect() :: [sample()]
  defdelegate collect(), to: :holt_metrics

  @doc """
  The same as text, as Prometheus reads it.

  Names begin with `holt_`, those of counters end in `_total`.
  """
  @spec text() :: String.t()
  defdelegate text(), to: :holt_metrics
end
