# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Entity.Fallbacks do
  @moduledoc false
  # The functions that `use Holt.Entity` defines only if the module has no other use for them: in a
  # definition, in an import of any scope, or in a `@before_compile` hook of its own.
  #
  # The hook of this module runs as late as it can. A hook that is registered after the module's
  # last definition still runs later, so each function is also overridable.

  @hook {__MODULE__, :__before_compile__}

  @typep function_id :: {atom(), arity()}

  # Leaves out the names that the module's body has taken, with any arity. What later hooks define
  # displaces only a function of the same arity.
  @spec select(module(), taken :: [function_id()]) :: :ok
  def select(module, taken) do
    selected = Enum.reject(definitions(), fn {function, _code} -> taken?(function, taken) end)
    Module.put_attribute(module, :holt_fallbacks, selected)
  end

  # `delete/1` is always there, so only the arity can tell whether this one is taken.
  @spec taken?(function_id(), [function_id()]) :: boolean()
  defp taken?({:delete, 2} = function, taken), do: function in taken
  defp taken?({name, _arity}, taken), do: Keyword.has_key?(taken, name)

  # Moves this module's hook behind those that have been registered since. The attribute lists the
  # hook that runs last first.
  @spec __on_definition__(Macro.Env.t(), atom(), atom(), [Macro.t()], term(), term()) :: :ok
  def __on_definition__(%{module: module}, _kind, _name, _arguments, _guards, _body) do
    others = List.delete(Module.delete_attribute(module, :before_compile), @hook)
    Enum.each(Enum.reverse([@hook | others]), &Module.put_attribute(module, :before_compile, &1))
  end

  defmacro __before_compile__(%{module: module}) do
    for {function, code} <- Module.get_attribute(module, :holt_fallbacks),
        not Module.defines?(module, function),
        not Module.overridable?(module, function),
        not calls_import?(module, function) do
      quote do
        unquote(code)
        defoverridable [unquote(function)]
      end
    end
  end

  # No environment shows an import inside a function, and a macro may have put it there. So this
  # reads the record from which the compiler would report the conflict. That record is private; with
  # a compiler that lacks it, the function is defined and the compiler reports the conflict.
  @spec calls_import?(module(), function_id()) :: boolean()
  defp calls_import?(module, function) do
    {set, _bag} = apply(:elixir_module, :data_tables, [module])
    :ets.member(set, {:import, function})
  rescue
    _ in [UndefinedFunctionError, MatchError, ArgumentError] -> false
  end

  # No function has a default argument, so that each arity can give way alone.
  @spec definitions() :: [{function_id(), Macro.t()}]
  defp definitions do
    [
      {{:count, 0},
       quote do
         @doc "Counts all stored entities. See `Holt.Entity.count/2`."
         def count, do: Holt.Entity.count(__MODULE__)
       end},
      {{:count, 1},
       quote do
         @doc "Counts the stored entities that match. See `Holt.Entity.count/2`."
         def count(options), do: Holt.Entity.count(__MODULE__, options)
       end},
      {{:delete, 2},
       quote do
         @doc "Removes the state of the entity `id`. See `Holt.Entity.delete/3`."
         def delete(id, options), do: Holt.Entity.delete(__MODULE__, id, options)
       end},
      {{:fire_alarm, 2},
       quote do
         @doc "Runs a named alarm of the entity `id` now. See `Holt.Entity.fire_alarm/3`."
         def fire_alarm(id, name), do: Holt.Entity.fire_alarm(__MODULE__, id, name)
       end},
      {{:reindex, 0},
       quote do
         @doc "Computes the fields of every stored state again. See `Holt.Entity.reindex/1`."
         def reindex, do: Holt.Entity.reindex(__MODULE__)
       end},
      {{:stream, 1},
       quote do
         @doc "Like `stream/0`, with options. See `Holt.Entity.stream/2`."
         def stream(options), do: Holt.Entity.stream(__MODULE__, options)
       end}
    ]
  end
end
