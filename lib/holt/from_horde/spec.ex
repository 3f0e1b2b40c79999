# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHorde.Spec do
  @moduledoc false
  # Rewrites child specifications for either side. It is pure.

  alias Holt.FromHorde

  @standard [:start, :restart, :shutdown, :type, :modules]
  @via_modules [Horde.Registry, Holt.Registry]

  @typedoc "A specification without its id and its default values, translated for holt."
  @type t :: %{required(:start) => {module(), atom(), [term()]}, optional(term()) => term()}

  @doc """
  Returns the form in which the bridge keeps a specification.

  Horde places a child by the hash of its specification. Without the defaults that holt has filled
  in, a moved child goes to the same node as a new start of it.
  """
  @spec portable(map(), registries :: [atom()]) :: t()
  def portable(%{start: {module, _, _}} = spec, registries) do
    shutdown = if spec[:type] == :supervisor, do: :infinity, else: 5_000
    defaults = [restart: :permanent, shutdown: shutdown, type: :worker, modules: [module]]

    spec
    |> Map.delete(:id)
    |> Map.reject(&(&1 in defaults))
    |> translate(:holt, registries)
  end

  @doc "Returns what two copies of a child have in common on both sides."
  @spec identity(t()) :: binary()
  def identity(spec) do
    spec |> Map.take(@standard) |> :erlang.term_to_binary([:deterministic]) |> :erlang.md5()
  end

  @doc """
  Rewrites a term so that a node with only that side's library can use it.

  A via tuple of a registry that is not among the bridged `registries` stays as it is.
  """
  @spec translate(term(), FromHorde.side(), registries :: [atom()]) :: term()
  def translate({:via, FromHorde.Registry, name}, side, _), do: {:via, registry(side), name}

  def translate({:via, module, name} = via, side, registries)
      when module in @via_modules and tuple_size(name) in 2..3 do
    if elem(name, 0) in registries, do: {:via, registry(side), name}, else: via
  end

  # On a node without the bridge, these two modules call holt.
  def translate(Horde.Registry, :holt, _), do: FromHorde.Registry
  def translate(Horde.DynamicSupervisor, :holt, _), do: FromHorde.DynamicSupervisor
  def translate(FromHorde.Registry, :horde, _), do: Horde.Registry
  def translate(FromHorde.DynamicSupervisor, :horde, _), do: Horde.DynamicSupervisor

  def translate([head | tail], side, registries) do
    [translate(head, side, registries) | translate(tail, side, registries)]
  end

  def translate(tuple, side, registries) when is_tuple(tuple) do
    tuple |> Tuple.to_list() |> translate(side, registries) |> List.to_tuple()
  end

  def translate(%{} = map, side, registries) do
    :maps.map(fn _key, value -> translate(value, side, registries) end, map)
  end

  def translate(other, _side, _registries), do: other

  @doc "Returns the `{registry, key}` of each of holt's via tuples in a term."
  @spec names(term()) :: [{atom(), term()}]
  def names({:via, Holt.Registry, {registry, key}}), do: [{registry, key}]
  def names({:via, Holt.Registry, {registry, key, _value}}), do: [{registry, key}]
  def names([head | tail]), do: names(head) ++ names(tail)
  def names(tuple) when is_tuple(tuple), do: names(Tuple.to_list(tuple))
  def names(%{} = map), do: names(Map.values(map))
  def names(_other), do: []

  defp registry(:holt), do: Holt.Registry
  defp registry(:horde), do: Horde.Registry
end
