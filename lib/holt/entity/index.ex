# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Entity.Index do
  @moduledoc """
  The callback of an entity type with the option `:index`.

  `use Holt.Entity` adopts this behaviour for a module that marks `index/1` with `@impl`.
  """

  @doc """
  Returns the fields that `Holt.Entity.list/2` can select by. They are stored in the same write as
  the state.

  The result is a map of up to 32 strings (of at most 512 bytes, without NUL), numbers (below 1e40),
  booleans, atoms, dates and times. Anything else fails the change with `{:unindexable, why}`. `nil`
  equals a missing field, and a `NaiveDateTime` counts as UTC.
  """
  @callback index(state :: term()) :: map()
end
