# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Context.OpenTelemetry do
  @moduledoc """
  A `Holt.Context` that continues the sender's OpenTelemetry trace.

      use Holt.Entity, context: [Holt.Context.OpenTelemetry]

  Each handler runs in a span of its own, such as `Cart.handle_cast`, which is a child of the
  sender's span. The write of its change is a child of that, such as `Cart.save`. A sender without a
  span causes none. The context travels as the headers of the configured propagator; one of over 512
  bytes, such as a large baggage, is left out.

  An alarm's handler begins a trace. So that a loop does not extend one trace for ever, a cast or
  continuation that follows a chain of 16 handlers begins a new one, with a link to its sender's
  span. A call does so after 32.

  holt does not depend on OpenTelemetry. Where `opentelemetry_api` is missing, this module does
  nothing.
  """

  @behaviour Holt.Context

  @typep headers :: :holt_context_opentelemetry.headers()
  @typep restored :: :holt_context_opentelemetry.restored()

  @impl true
  @spec capture(term()) :: {:ok, headers()} | :none
  defdelegate capture(options), to: :holt_context_opentelemetry

  @impl true
  @spec capture_alarm(term()) :: {:ok, headers()} | :none
  defdelegate capture_alarm(options), to: :holt_context_opentelemetry

  @impl true
  @spec restore(headers(), :holt_context.handler(), term()) :: restored()
  defdelegate restore(headers, handler, options), to: :holt_context_opentelemetry

  @impl true
  @spec reset(restored(), :ok | {:error, term()}) :: :ok
  defdelegate reset(restored, result), to: :holt_context_opentelemetry

  @impl true
  @spec saved(headers(), :holt_context.save()) :: :ok
  defdelegate saved(headers, save), to: :holt_context_opentelemetry
end
