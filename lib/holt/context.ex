# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Context do
  @moduledoc """
  A behaviour for carrying a sender's context, such as a request id, to an entity's handlers.

  An entity type lists its context modules in the option `:context`, each as `module` or as
  `{module, options}`. holt has `Holt.Context.Logger` and `Holt.Context.OpenTelemetry`.

      defmodule MyApp.LocaleContext do
        @behaviour Holt.Context

        def capture(_options), do: {:ok, Process.get(:locale)}
        def restore(locale, _handler, _options), do: Process.put(:locale, locale)
        def reset(before, _result), do: Process.put(:locale, before)
      end

  If a callback raises, or a term is too large, holt logs that and the request goes on without it.
  """

  @doc """
  Runs in the process that calls or casts, and after a handler that has returned a continuation.

  The term may take 2,048 bytes when encoded, and is stored with a stored cast.
  """
  @callback capture(options :: term()) :: {:ok, term()} | :none

  @doc """
  Runs in the entity, in place of `c:capture/1`, before the handler of an alarm, which has no
  sender.
  """
  @callback capture_alarm(options :: term()) :: {:ok, term()} | :none

  @doc """
  Runs in the entity before the handler, unless nothing was captured. Returns what `c:reset/2`
  needs.
  """
  @callback restore(captured :: term(), :holt_context.handler(), options :: term()) :: term()

  @doc "Runs after the handler, and after the log of its failure."
  @callback reset(restored :: term(), result :: :ok | {:error, term()}) :: term()

  @doc """
  Runs once the save of the handler's change has succeeded or failed. The term was captured while
  the handler's context was in place.
  """
  @callback saved(captured :: term(), :holt_context.save()) :: term()

  @optional_callbacks capture_alarm: 1, saved: 2
end
