# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Context.Logger do
  @moduledoc """
  A `Holt.Context` that carries Logger metadata. Its options are the keys to carry.

      use Holt.Entity, context: [{Holt.Context.Logger, [:request_id]}]
  """

  @behaviour Holt.Context

  @impl true
  @spec capture([atom()]) :: {:ok, map()} | :none
  defdelegate capture(keys), to: :holt_context_logger

  @impl true
  @spec restore(map(), :holt_context.handler(), term()) :: :holt_context_logger.restored()
  defdelegate restore(metadata, handler, keys), to: :holt_context_logger

  @impl true
  @spec reset(:holt_context_logger.restored(), term()) :: :ok
  defdelegate reset(restored, result), to: :holt_context_logger
end
