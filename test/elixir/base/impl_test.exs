# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ImplTest do
  @moduledoc "The callbacks and generated functions that a release adds cause no warning or error."
  use ExUnit.Case

  import ExUnit.CaptureIO

  defmodule Searchable do
    @callback index(term()) :: term()
  end

  defmodule Lender do
    def count(_), do: :imported
    def delete(_, _), do: :imported
    def fire_alarm(_, _), do: :imported
    def reindex, do: :imported
    def stream(_), do: :imported

    defmacro lend, do: quote(do: import(Lender))
  end

  # `use Hook, code` adds the code in a `@before_compile` hook.
  defmodule Hook do
    defmacro __using__(code) do
      quote do
        @hooked unquote(code)
        @before_compile Hook
      end
    end

    defmacro __before_compile__(env),
      do: Code.string_to_quoted!(Module.get_attribute(env.module, :hooked))
  end

  # Overrides every function that it has seen, as a library of decorators does.
  defmodule Decorator do
    def __on_definition__(env, _kind, name, arguments, _guards, _body),
      do: Module.put_attribute(env.module, :seen, {name, length(arguments)})

    defmacro __before_compile__(env),
      do: quote(do: defoverridable(unquote(Module.get_attribute(env.module, :seen))))
  end

  @fallbacks [count: 0, count: 1, delete: 2, fire_alarm: 2, reindex: 0, stream: 1]
  @init "@impl true\ndef init(_id), do: {:ok, 0}\n"

  test "an entity keeps its own index/1 and handle_alarm/2" do
    own = "def index(state, _options \\\\ []), do: state\ndef handle_alarm(_a, _b), do: :own\n"
    assert warnings(Own, "use Holt.Entity\n" <> own <> @init) == ""
    assert warnings(OwnWithoutUse, "@behaviour Holt.Entity\n" <> @init <> own) == ""
  end

  test "an entity may mark them as callbacks" do
    for {impl, name} <- [{"true", Plain}, {"Holt.Entity", Named}] do
      code = """
      use Holt.Entity
      @impl #{impl}
      def index(nil), do: %{}
      @impl #{impl}
      def index(state), do: state
      @impl #{impl}
      def handle_alarm(_name, state), do: {:noreply, state}
      """

      assert warnings(name, code <> @init) == ""
    end
  end

  test "index/1 may be the callback of another behaviour" do
    code = "use Holt.Entity\n@behaviour #{Searchable}\n@impl true\ndef index(term), do: term\n"
    assert warnings(Other, code <> @init) == ""
  end

  test "a store keeps its own select/2, reindex/2 and save/6" do
    required =
      Holt.Store.behaviour_info(:callbacks) -- Holt.Store.behaviour_info(:optional_callbacks)

    define = &"def #{head(&1, "_")}, do: 0\n"
    callbacks = Enum.map_join(required, &("@impl true\n" <> define.(&1)))
    own = Enum.map_join([select: 2, reindex: 2, save: 6], define)
    assert warnings(Store, "@behaviour Holt.Store\n" <> callbacks <> own) == ""
  end

  test "a generated function gives way to an import that a function calls" do
    lender = inspect(Lender)
    borrowed = @fallbacks -- [count: 0]
    calls = "[#{Enum.map_join(borrowed, ", ", &head(&1, "1"))}]"

    for {name, code} <- [
          {Inside, "def run do\n import #{lender}\n #{calls}\n end"},
          {ByMacro, "def run do\n require #{lender}\n #{lender}.lend()\n #{calls}\n end"},
          {InBlock, "if true do\n import #{lender}\n def run, do: #{calls}\n end"},
          {InHook, hook("import #{lender}\n def run, do: #{calls}")}
        ] do
      module = entity(name, code <> "\n" <> @init)
      assert Enum.uniq(module.run()) == [:imported]
      assert exported(module) == [count: 0]
    end
  end

  test "a generated function gives way to a definition in the body or in a hook" do
    for kind <- ["def", "defp"], place <- [Body, EarlyHook, LastHook] do
      doc = if kind == "def", do: ~s(@doc "Own."\n), else: ""
      own = Enum.map_join(@fallbacks, &"#{doc}#{kind} #{head(&1, "_")}, do: :own\n")
      code = own <> "def run, do: [#{Enum.map_join(@fallbacks, ", ", &head(&1, "1"))}]\n"

      body =
        case place do
          Body -> code <> @init
          EarlyHook -> hook(code) <> @init
          LastHook -> @init <> hook(code)
        end

      module = entity(Module.concat(place, String.upcase(kind)), body)
      assert Enum.uniq(module.run()) == [:own]
      assert exported(module) == if(kind == "def", do: @fallbacks, else: [])
    end
  end

  test "a hook may define it with a default argument, as overridable or as a macro" do
    default = hook("def count(a, b \\\\ 1), do: a + b")
    assert entity(Default, @init <> default).count(1) == 2
    overridable = hook("def count, do: :own\n defoverridable count: 0")
    assert entity(Overridable, overridable <> @init).count() == :own

    assert entity(AsMacro, hook("defmacro count(a), do: a") <> @init).__info__(:macros) == [
             count: 1
           ]
  end

  test "a generated function stays unless its own arity is in use" do
    for {name, code} <- [
          {Remote, "def run(list), do: Enum.count(list)"},
          {OtherArity, "def run(list) do\n import Enum\n count(list, & &1)\n end"},
          {Local, "def run, do: {count(), count(where: []), stream(limit: 1), &delete/2}"},
          {HookArity, hook("def count(_, _), do: :own")},
          {HookImport, hook("import Enum\n def run(list), do: sum(list)")}
        ] do
      assert exported(entity(name, code <> "\n" <> @init)) == @fallbacks
    end

    code = "import #{inspect(__MODULE__.Local)}\n def run, do: {count(), count(where: [])}\n"
    assert warnings(Importer, code) == ""
  end

  test "a hook may override every function that it has seen" do
    code = """
    Module.register_attribute(__MODULE__, :seen, accumulate: true)
    @on_definition #{inspect(Decorator)}
    @before_compile #{inspect(Decorator)}
    """

    assert exported(entity(Decorated, code <> @init)) == @fallbacks
  end

  defp head({name, arity}, argument),
    do: "#{name}(#{Enum.join(List.duplicate(argument, arity), ", ")})"

  defp hook(code), do: "use #{inspect(Hook)}, #{inspect(code)}\n"

  defp exported(module), do: Enum.filter(@fallbacks, &(&1 in module.__info__(:functions)))

  defp entity(name, body) do
    assert warnings(name, "use Holt.Entity\n" <> body) == ""
    Module.concat(__MODULE__, name)
  end

  defp warnings(name, body) do
    code = "defmodule #{inspect(Module.concat(__MODULE__, name))} do\n#{body}end"
    capture_io(:stderr, fn -> Code.compile_string(code) end)
  end
end
