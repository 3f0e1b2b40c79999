# SPDX-License-Identifier: Apache-2.0
Code.require_file("../support/manual_helper.exs", __DIR__)

defmodule Holt.EntityVersionsTest do
  @moduledoc "The guide's three versions, and `migrate_all/1` in a cluster."
  use ExUnit.Case
  alias Holt.{Entity, Manual, Test}
  alias __MODULE__.Profile

  @lot :holt_ct_lot

  defmodule Legacy do
    def profile(id), do: %{emails: [id], locale: "de"}
  end

  test "the guide takes a state through three versions" do
    [first, second, third] = snippets("shapes")
    release(first)
    start_supervised!({Profile, settle_ms: 1, save_init: true})
    for id <- [1, 2], do: :ok = Entity.call(Profile, id, {:put, %{email: "a"}})
    release(second)
    assert Entity.call(Profile, 2, :get) == %{emails: ["a"]}
    :ok = Entity.call(Profile, 2, {:put, %{emails: ["a", "b"]}})
    release(third)
    Code.eval_string(hd(snippets("migrate_all")))

    release(String.replace(hd(snippets("import")), "save_init:", "version: 3, save_init:"))
    assert Entity.call(Profile, 1, :get) == %{emails: ["a"], locale: "en"}
    assert Entity.call(Profile, 2, :get) == %{emails: ["a", "b"], locale: "en"}
    assert Entity.call(Profile, 3, :get) == Legacy.profile(3)
    assert Entity.versions(Profile) == %{3 => 3}
  end

  test "it is refused until the last older member has left, also on a call-only node" do
    cluster = Lab.cluster(1, children: [])
    old = start(hd(cluster.nodes), 1)
    for id <- 1..20, do: :ok = entity(old, :call, [id, {:put, %{price: 1}}])
    console = start(Test.add_node(cluster, args: ~w(-holt hosting false)c), 2)
    Lab.await(fn -> entity(console, :whereis, [1]) != :undefined end)
    refusal = {:error, {:older_members, [old]}}
    assert entity(console, :migrate_all) == refusal

    new = start(Test.add_node(cluster), 2)
    Lab.await(fn -> entity(old, :migrate_all) == refusal end)
    assert entity(new, :migrate_all) == refusal
    assert entity(console, :versions) == %{1 => 20}

    :ok = Test.shutdown(old)
    assert entity(console, :migrate_all) == :ok
    assert entity(console, :versions) == %{2 => 20}
  end

  for store <- [:map, :postgres] do
    @tag :extended
    test "calls on two nodes lose nothing during a migration in #{store}" do
      db = :holt_ct_postgres.start()
      on_exit(fn -> :holt_ct_postgres.stop(db) end)
      store = Map.fetch!(%{map: :holt_store_map, postgres: Lab.Changes.store()}, unquote(store))
      cluster = Lab.cluster(3, children: [:holt_ct_postgres.pool(db)])
      [old, one, other] = cluster.nodes
      start(old, 1, store: store)
      for id <- 1..600, do: :ok = entity(old, :call, [id, {:put, %{price: 0}}])
      for node <- [one, other], do: start(node, 2, store: store)
      :ok = Test.shutdown(old)

      migration = Task.async(fn -> entity(one, :migrate_all) end)

      use_lot = fn id ->
        :ok = entity(other, :call, [id, {:alarm, :cancel}])
        if rem(id, 2) == 1, do: :ok = entity(other, :call, [id, :bid])
      end

      Stream.run(Task.async_stream(1..600, use_lot, max_concurrency: 16, timeout: :infinity))
      assert Task.await(migration, :infinity) == :ok
      assert entity(one, :versions) == %{2 => 600}
      {lots, :none} = entity(one, :list, [[states: true, limit: 600]])
      assert Enum.sort(lots) == for(id <- 1..600, do: {id, %{price: rem(id, 2), migrated: id}})
    end
  end

  @previous :holt_ct_release.previous()

  @tag :extended
  @tag skip: :holt_ct_release.missing(@previous)
  test "a member of the previous release migrates for a call-only node" do
    cluster = Lab.cluster(1, children: [], args: :holt_ct_release.args(@previous))
    [old] = cluster.nodes
    true = Test.call(old, :code, :del_path, [:filename.dirname(:code.which(:holt_entity))])
    # The code server of OTP 25 falls back on the path of the boot.
    :ok = Test.call(old, :erl_prim_loader, :set_path, [[]])
    start(old, 2)
    :ok = entity(old, :call, [1, {:put, %{price: 1}}])
    console = start(Test.add_node(cluster, args: ~w(-holt hosting false)c), 2)
    Lab.await(fn -> entity(console, :whereis, [1]) != :undefined end)
    assert entity(console, :migrate_all) == :ok
    assert entity(console, :versions) == %{2 => 1}
  end

  defp snippets(name) do
    for %{code: code} <- Manual.blocks("docs/guides/recipes.md", name),
        do: String.replace(code, "MyApp", inspect(__MODULE__))
  end

  defp release(code) do
    :code.purge(Profile)
    :code.delete(Profile)

    Code.compile_string("""
    defmodule #{inspect(Profile)} do
      #{code}
      def handle_call(:get, _from, profile), do: {:reply, profile, profile}
      def handle_call({:put, profile}, _from, _), do: {:reply, :ok, profile}
    end
    """)
  end

  defp start(node, version, options \\ []) do
    type = :holt_entity.child_spec(@lot, [version: version, settle_ms: 100] ++ options)
    {:ok, _} = Test.call(node, :supervisor, :start_child, [:kernel_safe_sup, type])
    hd(Lab.ready([node], [@lot]))
  end

  defp entity(node, name, args \\ []), do: Test.call(node, :holt_entity, name, [@lot | args])
end
