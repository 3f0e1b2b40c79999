# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Entity.Constant do
  @moduledoc false
  # Tells from its expanded code whether `init/1` returns the same state for an id each time.
  #
  # A wrong "no" only makes the user give `:save_init`. A wrong "yes" loses states. So anything
  # that is not listed here counts as varying, also a call of the module's own functions.
  #
  # The expansion depends on the release: `elem/2` becomes `:erlang.element/2` before Elixir 1.20,
  # and a regular expression becomes a call on OTP 28. So the list has each form.

  @forms ~w({} %{} % <<>> __block__ = ^ | -> <- when case cond for with fn)a

  @functions %{
    :array => ~w(new from_list)a,
    :dict => ~w(new from_list)a,
    :erlang => ~w(andalso orelse error min max)a,
    :gb_sets => ~w(new empty from_list)a,
    :gb_trees => ~w(empty)a,
    :lists => ~w(member)a,
    :maps => ~w(new from_list merge put)a,
    :orddict => ~w(new from_list)a,
    :ordsets => ~w(new from_list)a,
    :queue => ~w(new from_list)a,
    :re => ~w(import)a,
    :sets => ~w(new from_list)a,
    :timer => ~w(seconds minutes hours)a,
    Decimal => ~w(new)a,
    Kernel => ~w(elem is_map_key struct struct!)a,
    Keyword => ~w(new)a,
    List => ~w(duplicate)a,
    Map => ~w(new merge put)a,
    MapSet => ~w(new)a,
    Range => ~w(new)a,
    Regex => ~w(compile!)a,
    String.Chars => ~w(to_string)a
  }

  @spec init?(module()) :: boolean()
  def init?(module) do
    case Module.get_definition(module, {:init, 1}) do
      {:v1, _kind, _meta, clauses} -> Enum.all?(clauses, fn {_, _, _, body} -> constant?(body) end)
      nil -> false
    end
  end

  @spec constant?(Macro.t()) :: boolean()
  defp constant?({_variable, _meta, context}) when is_atom(context), do: true
  defp constant?({:"::", _meta, [value, _type]}), do: constant?(value)
  defp constant?({form, _meta, arguments}) when form in @forms, do: constant?(arguments)

  defp constant?({{:., _, [module, name]}, _meta, arguments}) when is_atom(module),
    do: pure?(module, name, length(arguments)) and constant?(arguments)

  # A field of a map, such as `id.tenant`
  defp constant?({{:., _, [map, _field]}, meta, []}),
    do: meta[:no_parens] == true and constant?(map)

  defp constant?({_call, _meta, _arguments}), do: false
  defp constant?({left, right}), do: constant?(left) and constant?(right)
  defp constant?(list) when is_list(list), do: Enum.all?(list, &constant?/1)
  defp constant?(literal), do: not is_function(literal)

  @spec pure?(module(), atom(), arity()) :: boolean()
  defp pure?(:erlang, name, _arity) when name in [:self, :node], do: false

  defp pure?(module, name, arity),
    do: name in Map.get(@functions, module, []) or (module == :erlang and built_in?(name, arity))

  @spec built_in?(atom(), arity()) :: boolean()
  defp built_in?(name, arity) do
    kinds = [:guard_bif, :arith_op, :bool_op, :comp_op, :list_op]
    Enum.any?(kinds, &apply(:erl_internal, &1, [name, arity]))
  end
end
