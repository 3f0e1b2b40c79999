# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Telemetry do
  @moduledoc """
  Events for who watches a cluster from outside: metrics, logs, alarms.

      :telemetry.attach("lost", [:holt, :member, :absent], &MyApp.Alarms.handle_event/4, nil)

  They come through the library `:telemetry` where that is there. Without it a function of yours
  gets them, by the setting of the application:

      config :holt, telemetry: &MyApp.Alarms.handle_event/3

  docs/reference/observability.md names each event, with its measurements and metadata.

  Handlers run in a process of their own, one for each instance, and no name waits for them: while
  one takes its time events are left out, and that is told.
  """

  @typedoc "The name of an event, as `:telemetry` has it."
  @type event :: [atom(), ...]

  @doc """
  The names of all events there are, to attach a handler to.

  Whoever attaches to `[:holt, :name, :registered]`, `:updated` or `:unregistered` has every change
  of every registry told on this node, and likewise with groups and with the entries of maps; the
  others cost next to nothing.

      iex> [:holt, :member, :absent] in Holt.Telemetry.events()
      true
  """
  @spec events() :: [event(), ...]
  defdelegate events(), to: :holt_telemetry

  @doc """
  Look for handlers now.

  Each instance does so when it starts, and each second. Who has attached a handler, or has changed
  the setting, and wants to be told of the very next change, calls this.

      iex> Holt.Telemetry.refresh()
      :ok
  """
  @spec refresh() :: :ok
  defdelegate refresh(), to: :holt_telemetry
end
