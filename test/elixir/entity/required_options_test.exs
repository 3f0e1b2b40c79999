# SPDX-License-Identifier: Apache-2.0
defmodule Holt.RequiredOptionsTest do
  use ExUnit.Case

  defmodule Line do
    defstruct count: 0, tags: []
  end

  setup_all do: Application.delete_env(:holt, :entity_defaults)

  test "a type without a store is refused with the three choices, except in a sandbox" do
    type = define("def init(_id), do: {:ok, []}")
    message = refusal(type, [])
    assert message =~ "#{inspect(type)} names no store"
    for store <- ~w(SQLite Postgres Map), do: assert(message =~ "Holt.Store.#{store}")
    start_supervised!({type, sandbox: true})
  end

  test "a constant init/1 needs no save_init" do
    for body <- [
          "%{id: id, items: MapSet.new(), queue: :queue.new(), by: Map.new(), at: ~D[2024-01-01]}",
          "[%#{inspect(Line)}{count: 2 * @size}, struct(#{inspect(Line)}) | [1..3]]",
          ~S|if(is_map(id) and id.kind in [:a, :b], do: "to #{id.name}", else: <<0::size(8)>>)|,
          "for(n <- 1..@size, into: %{}, do: {n, max(elem(id, 0) || 0, :timer.hours(1))})",
          "{is_map_key(id, :a), id not in [1, 2], id in @kinds, ~r/a/}"
        ] do
      attributes = "@size 3\n@kinds [:a, :b]\n"
      type = define("#{attributes}def init(id), do: {:ok, {id, @size, @kinds, #{body}}}")
      start_supervised!({type, store: Holt.Store.Map})
    end
  end

  test "an init/1 that may return another state next time needs save_init" do
    for body <- [
          "%{at: DateTime.utc_now()}",
          "[1, {:code, :rand.uniform()}]",
          "Map.new([1], fn n -> {n, make_ref()} end)",
          "Map.new([1], &fresh/1)",
          "fresh(id)",
          "id.now()",
          "node()",
          "receive(do: (code -> code))"
        ] do
      type =
        define("""
        def init(0), do: {:ok, 0}
        def init(id), do: {:ok, {id, #{body}}}
        def fresh(id), do: {id, System.os_time()}
        """)

      assert refusal(type, store: Holt.Store.Map) =~ "#{inspect(type)} needs the option save_init"
    end
  end

  test "the Erlang function and entity_defaults follow the same rules" do
    assert_raise ArgumentError, fn ->
      :holt_entity.start_link(:holt_ct_entity, store: :holt_store_map)
    end

    Application.put_env(:holt, :entity_defaults, store: Holt.Store.Map, save_init: true)
    on_exit(fn -> Application.delete_env(:holt, :entity_defaults) end)
    start_supervised!(:holt_entity.child_spec(:holt_ct_entity, settle_ms: 1))
    assert Holt.Entity.call(:holt_ct_entity, 1, :get, 30_000) == %{}
    assert Holt.Entity.peek(:holt_ct_entity, 1) == {:ok, %{}}
  end

  defp define(code) do
    name = inspect(Module.concat(__MODULE__, "Type#{System.unique_integer([:positive])}"))
    [{type, _beam}] = Code.compile_string("defmodule #{name} do\nuse Holt.Entity\n#{code}\nend")
    type
  end

  defp refusal(type, options) do
    type.start_link(options)
  rescue
    error in ArgumentError -> Exception.message(error)
  end
end
