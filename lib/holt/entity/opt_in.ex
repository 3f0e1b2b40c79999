# SPDX-License-Identifier: Apache-2.0
defmodule Holt.Entity.OptIn do
  @moduledoc false
  # Makes a function a callback only in a module that marks it with `@impl`.
  #
  # A module that uses `@impl` gets a warning for each callback that lacks it. As callbacks of
  # `Holt.Entity`, these functions would cause that warning in a module that has long had its own.

  @behaviours %{{:index, 1} => Holt.Entity.Index, {:handle_alarm, 2} => Holt.Entity.NamedAlarms}

  # This runs before the compiler reads and clears `@impl`.
  @spec __on_definition__(Macro.Env.t(), atom(), atom(), [Macro.t()], term(), term()) :: :ok
  def __on_definition__(%{module: module}, :def, name, arguments, _guards, _body) do
    function = {name, length(arguments)}

    with {:ok, behaviour} <- Map.fetch(@behaviours, function),
         true <- Module.get_attribute(module, :impl) in [true, Holt.Entity] do
      if not callback?(module, function), do: Module.put_attribute(module, :behaviour, behaviour)
      Module.put_attribute(module, :impl, true)
    end

    :ok
  end

  def __on_definition__(_env, _kind, _name, _arguments, _guards, _body), do: :ok

  # An earlier clause may have adopted the behaviour, or the function may belong to another one.
  @spec callback?(module(), {atom(), arity()}) :: boolean()
  defp callback?(module, function) do
    Enum.any?(Module.get_attribute(module, :behaviour), fn behaviour ->
      match?({:module, _}, Code.ensure_compiled(behaviour)) and
        function_exported?(behaviour, :behaviour_info, 1) and
        function in behaviour.behaviour_info(:callbacks)
    end)
  end
end
