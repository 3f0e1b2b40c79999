# SPDX-License-Identifier: Apache-2.0
defmodule Holt.ImplTest do
  @moduledoc "Callbacks that a release adds cause no warning in a module that uses `@impl`."
  use ExUnit.Case

  import ExUnit.CaptureIO

  defmodule Searchable do
    @callback index(term()) :: term()
  end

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

    define = fn {name, n} -> "def #{name}(#{Enum.join(List.duplicate("_", n), ", ")}), do: 0\n" end
    callbacks = Enum.map_join(required, &("@impl true\n" <> define.(&1)))
    own = Enum.map_join([select: 2, reindex: 2, save: 6], define)
    assert warnings(Store, "@behaviour Holt.Store\n" <> callbacks <> own) == ""
  end

  defp warnings(name, body) do
    code = "defmodule #{inspect(Module.concat(__MODULE__, name))} do\n#{body}end"
    capture_io(:stderr, fn -> Code.compile_string(code) end)
  end
end
