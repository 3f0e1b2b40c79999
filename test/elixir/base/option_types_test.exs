# SPDX-License-Identifier: Apache-2.0
defmodule Holt.OptionTypesTest do
  @moduledoc "The `options()` types have the keys that the start functions take."
  use ExUnit.Case

  @modules for kind <- ~w(registry group crdt supervisor names singleton entity),
               do: :"holt_#{kind}"
  @reference File.read!(Path.expand("../../../docs/reference/options.md", __DIR__))

  # These are options of other functions than the start.
  @others %{
    holt_supervisor: ~w(max_moves rate)a,
    holt_names: ~w(max_moves rate stop timeout)a,
    holt_entity: ~w(after casts confirm limit order_by retry states timeout to where)a
  }

  # A scope knows these, but refuses every value.
  @of_unique_keys ~w(conflict conflict_exit conflict_grace_ms)a

  for module <- @modules do
    test "the types of #{module}" do
      module = unquote(module)
      keys = keys(module, :options)
      assert keys(module, :option) == keys
      assert Enum.filter(candidates(), &takes?(module, &1)) == keys -- Map.get(@others, module, [])
    end
  end

  defp candidates do
    documented = for [_, key] <- Regex.scan(~r/`([a-z_]+)`/, @reference), do: String.to_atom(key)
    Enum.sort(Enum.uniq(documented ++ Enum.flat_map(@modules, &keys(&1, :options))))
  end

  # A wrong value shows that the option is known.
  defp takes?(module, key) do
    case parse(module, %{key => make_ref()}) do
      {:error, {:bad_option, ^key, _, _}} when module == :holt_group -> key not in @of_unique_keys
      {:error, {:unknown_option, ^key}} -> false
      _ -> true
    end
  end

  defp parse(:holt_registry, options), do: compat(:registry, &:holt_options.parse/1, options)
  defp parse(:holt_group, options), do: :holt_options.parse_scope(named(options))
  defp parse(:holt_crdt, options), do: :holt_options.parse_map(named(options))
  defp parse(:holt_names, options), do: :holt_names_options.parse(named(options))
  defp parse(:holt_entity, options), do: :holt_entity_config.parse(Lab.Total, options)

  defp parse(:holt_supervisor, options),
    do: compat(:supervisor, &:holt_child_options.parse/1, options)

  defp parse(:holt_singleton, options) do
    child = %{id: :job, start: {Agent, :start_link, []}}
    :holt_singleton_sup.parse(Map.put_new(options, :child, child))
  end

  defp compat(kind, parser, options), do: :holt_compat.parse(kind, parser, named(options), %{})
  defp named(options), do: Map.put_new(options, :name, :typed)

  defp keys(module, name) do
    {:ok, types} = Code.Typespec.fetch_types(module)
    [type] = for {_, {^name, type, []}} <- types, do: type
    Enum.sort(Enum.uniq(keys(type)))
  end

  defp keys({:type, _, kind, parts}) when kind in [:union, :map], do: Enum.flat_map(parts, &keys/1)
  defp keys({:type, _, kind, [key, _]}) when kind in [:tuple, :map_field_assoc], do: keys(key)
  defp keys({:atom, _, key}), do: [key]

  defp keys({:remote_type, _, [{_, _, :holt_cluster}, {_, _, :instance_option}, []]}),
    do: keys(:holt_cluster, :instance_option)

  defp keys(_other), do: []
end
