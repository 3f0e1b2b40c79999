# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Telemetry do
  @moduledoc """
  Emits events about names, groups, maps, members and replication.

  holt uses the `:telemetry` library if it is loaded, but does not depend on it:

      :telemetry.attach("lost", [:holt, :member, :absent], &MyApp.Alarms.handle_event/4, nil)

  Without the library, set the application setting `:telemetry` to a function of event, measurements
  and metadata.

  Handlers of `[:holt, :entity, :call, _]` run in the caller, and those of
  `[:holt, :entity, :handler, _]` in the entity, so a slow one delays the request. All others run in
  one process per instance. If that falls behind, events are dropped and `[:holt, :events, :missed]`
  is emitted. The [telemetry reference](docs/reference/observability.md#telemetry) lists all events.
  """

  @typedoc "The name of an event."
  @type event :: [atom(), ...]

  @doc """
  Returns the names of all events, for attaching a handler to every one.

  A handler for name, group or entry events runs for every such change in the cluster. These events
  cost nothing until a handler is attached.

  ## Examples

      iex> [:holt, :member, :absent] in Holt.Telemetry.events()
      true
  """
  @spec events() :: [event(), ...]
  defdelegate events(), to: :holt_telemetry

  @doc """
  Makes all instances look for attached handlers now, and returns `:ok`.

  Instances otherwise notice a new handler or setting within a second.

  ## Examples

      iex> Holt.Telemetry.refresh()
      :ok
  """
  @spec refresh() :: :ok
  defdelegate refresh(), to: :holt_telemetry
end
