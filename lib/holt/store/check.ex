# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Store.Check do
  @moduledoc """
  The callbacks with which a custom `Holt.Store` opts in to the option `:store_check`, which refuses
  a node whose rows differ from its peers'.

  A new node stores a *probe*, and its peers look for it. Keep the probes in the same database as
  the rows, but apart from them. A store that wraps `Holt.Store.Postgres` passes both callbacks on.
  """

  @doc """
  Stores the value unless the key has one, and returns the value that the key then has.

  After `{:error, :unsupported}` the node passes unchecked.
  """
  @callback put_probe(Holt.Store.handle(), key :: binary(), value :: binary()) ::
              {:ok, binary()} | {:error, term()}

  @doc "Removes a probe, if it exists."
  @callback delete_probe(Holt.Store.handle(), key :: binary()) :: :ok | {:error, term()}
end
