# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Store.Index do
  @moduledoc """
  The callbacks that a `Holt.Store` adds for entity types with an index.

  Such a store also needs `c:Holt.Store.list/3` and `c:Holt.Store.peek/2`. A store that wraps
  `Holt.Store.Postgres` passes them all on, and converts the `:data` of the rows.
  """

  @doc """
  Saves as `c:Holt.Store.save/5` does, and stores an index in the same write. `c:Holt.Store.save/5`
  must leave a stored index as it is. A `c:Holt.Store.batch/3` may have calls of both.
  """
  @callback save(
              Holt.Store.handle(),
              Holt.Store.key(),
              Holt.Store.token(),
              binary(),
              :holt_store.due(),
              :holt_store.index()
            ) :: {:ok, Holt.Store.token()} | {:error, term()}

  @doc "Returns the rows of a `t::holt_store.query/0`."
  @callback select(Holt.Store.handle(), :holt_store.query()) ::
              {:ok, [:holt_store.row()]} | {:error, term()}

  @doc """
  Stores up to 128 indexes, each only if its row still has the version that `c:select/2` has
  returned. It changes no token, and returns the rows that it has skipped.
  """
  @callback reindex(Holt.Store.handle(), [:holt_store.update(), ...]) ::
              {:ok, [:holt_store.skipped()]} | {:error, term()}
end
