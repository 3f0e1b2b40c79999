# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Metrics do
  @moduledoc """
  Collects the metrics of all instances on this node, as terms or for Prometheus.

      get "/metrics" do
        conn |> put_resp_content_type("text/plain") |> send_resp(200, Holt.Metrics.text())
      end

  Counters start at 0 with their instance. For a `holtd`, the command `holt metrics` prints the same
  metrics. The [metrics reference](docs/reference/observability.md#metrics) lists them.
  """

  @typedoc """
  One value of a metric.

  The label `:name` identifies the instance. Per-member samples add `:member_name` and
  `:member_node`, and some metrics add a label such as `:state` or `:kind`.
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
  Returns the current samples of all instances, grouped by metric.

  ## Examples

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
  Returns the samples of `collect/0` in the Prometheus text format.

  Metric names have the prefix `holt_`, and counters the suffix `_total`. Serve the result as
  `text/plain; version=0.0.4`.
  """
  @spec text() :: String.t()
  defdelegate text(), to: :holt_metrics
end
