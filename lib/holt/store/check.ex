# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Store.Check do
  @moduledoc """
  The callbacks with which a custom `Holt.Store` opts in to the option `:store_check`, which refuses
  a node whose rows differ from its peers'.

  A new node stores a *probe*, and its peers look for it. Keep the probes in the same database as
  the rows, but apart from them. A store that wraps `Holt.Store.Postgres` passes the callbacks on.
  """

  @doc "Stores a probe. After `{:error, :unsupported}` the node passes unchecked."
  @callback put_probe(Holt.Store.handle(), key :: binary()) :: :ok | {:error, term()}

  @doc "Returns whether a probe exists, or an error if it reads a replica that may lag."
  @callback find_probe(Holt.Store.handle(), key :: binary()) :: {:ok, boolean()} | {:error, term()}

  @doc "Removes a probe, if it exists."
  @callback delete_probe(Holt.Store.handle(), key :: binary()) :: :ok | {:error, term()}
end
