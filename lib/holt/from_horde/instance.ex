# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Instance do
  @moduledoc false
  # Lists the bridged registries and supervisors of this node, with the names of their parts.

  @enforce_keys [:name, :kind, :flags, :root, :board, :record, :relay, :stopper, :witness, :mover]
  defstruct @enforce_keys

  @typedoc "`flags` is the result of Horde's `init/1`."
  @type t :: %__MODULE__{
          name: atom(),
          kind: :registry | :supervisor,
          flags: map(),
          root: atom(),
          board: atom(),
          record: atom(),
          relay: atom(),
          stopper: atom(),
          witness: atom(),
          mover: atom()
        }

  @spec root(atom()) :: atom()
  def root(name), do: :"#{name}.FromHorde"

  @spec new(atom(), :registry | :supervisor, map()) :: t()
  def new(name, kind, flags) do
    %__MODULE__{
      name: name,
      kind: kind,
      flags: flags,
      root: root(name),
      board: :"#{name}.FromHorde.Board",
      record: :"#{name}.FromHorde.Record",
      relay: :"#{name}.FromHorde.Relay",
      stopper: :"#{name}.FromHorde.Stopper",
      witness: :"#{name}.FromHorde.Witness",
      mover: :"#{name}.FromHorde.Mover"
    }
  end

  @spec publish(t()) :: :ok
  def publish(instance), do: :persistent_term.put({__MODULE__, instance.name}, instance)

  @doc "Returns the instance if its bridge runs on this node."
  @spec get(term()) :: t() | nil
  def get(name) do
    with %{root: root} = instance <- :persistent_term.get({__MODULE__, name}, nil) do
      if Process.whereis(root), do: instance
    end
  end

  @spec all() :: [t()]
  def all do
    names = for {{__MODULE__, name}, _} <- :persistent_term.get(), do: name
    for name <- Enum.sort(names), instance = get(name), do: instance
  end

  @spec all(:registry | :supervisor) :: [t()]
  def all(kind), do: Enum.filter(all(), &(&1.kind == kind))

  @spec registries() :: [atom()]
  def registries, do: Enum.map(all(:registry), & &1.name)
end
