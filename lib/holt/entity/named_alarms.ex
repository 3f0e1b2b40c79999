# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Entity.NamedAlarms do
  @moduledoc """
  The callback of an entity type that sets named alarms.

  `use Holt.Entity` adopts this behaviour for a module that marks `handle_alarm/2` with `@impl`.
  """

  @doc """
  Handles a named alarm, as `c:Holt.Entity.handle_alarm/1` does the unnamed one.

  Every alarm that is due runs before the next request, the earliest first. One that fails runs
  again after a growing pause, and delays no other.
  """
  @callback handle_alarm(name :: Holt.Entity.id(), state :: term()) :: Holt.Entity.noreply()
end
