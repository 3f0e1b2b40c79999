# SPDX-License-Identifier: Apache-2.0
defmodule Holt.FromHordeTest do
  # What can be tested without Horde: the bridge's rules, and what it relies on in holt.
  use ExUnit.Case, async: true

  alias Holt.FromHorde
  alias Holt.FromHorde.{Board, Bridge, Instance, Rules, Side, Spec}

  defmodule AnyMember do
    def choose_node(_spec, members), do: {:ok, hd(members)}
    def has_quorum?(_members), do: true
  end

  @clear %{unreachable: [], unsupported: []}

  describe "a switch" do
    test "is refused for a node without the bridge, a silent member, or what cannot be carried" do
      roles = %{a: :bridge, b: :none}
      assert Rules.permit(:holt, roles, @clear, []) == :ok
      assert Rules.permit(:holt, Map.put(roles, :c, :holt), @clear, []) == :ok

      for {to, role} <- [holt: :horde, horde: :horde, horde: :holt] do
        assert Rules.permit(to, Map.put(roles, :c, role), @clear, [:c]) ==
                 {:error, {:without_bridge, [:c]}}
      end

      silent = Map.put(roles, :c, :silent)
      lost = %{@clear | unreachable: [:d, :c, :d]}
      assert Rules.permit(:holt, silent, lost, []) == {:error, {:unreachable, [:c, :d]}}
      assert Rules.permit(:holt, silent, lost, [:c, :d]) == :ok

      causes = [{Names, :a, {:unknown_layout, "0.11.0"}}]
      findings = %{@clear | unsupported: causes}
      assert Rules.permit(:holt, roles, findings, []) == {:error, {:unsupported, causes}}
    end

    test "overrides an earlier one, also from a clock that is ahead" do
      ahead = {System.os_time(:millisecond) * 2, :holt}
      assert Board.side(Board.latest([ahead, Board.next(ahead, :horde), nil])) == :horde
      assert Board.next(ahead, :holt) == ahead
      assert Board.side(Board.latest([])) == :horde
    end

    test "copies metadata without undoing the writes of nodes with only holt" do
      changes = &Enum.sort(Rules.meta_changes(%{a: 1, b: 1, c: 1}, %{b: 1.0, c: 1, d: 1}, &1))
      assert changes.(:mirror) === [{:delete, :d}, {:put, :a, 1}, {:put, :b, 1}]
      assert changes.(:overwrite) === [{:put, :a, 1}, {:put, :b, 1}]
    end

    test "explains bad options, and a node without the bridge" do
      for {options, message} <- [
            {:holt, "expected the options to be a list like [to: :holt], got: :holt"},
            {[], "expected the option :to to be :holt or :horde, got: nil"},
            {[to: :holt, timeout: -1], "the option :timeout to be milliseconds or :infinity"},
            {[to: :holt, ignore: :a@b], "the option :ignore to be a list of nodes, got: :a@b"},
            {[to: :holt, force: true], "unknown keys [:force]"},
            {[to: :holt], "runs no Holt.FromHorde.Registry"}
          ] do
        assert assert_raise(ArgumentError, fn -> FromHorde.switch(options) end).message =~ message
      end
    end
  end

  describe "a node without the bridge" do
    test "counts as one even if it has the bridge for another instance" do
      signs = [one, two] = [Side.signs(One), Side.signs(Two)]
      assert Rules.role([one.root, one.horde, two.root, two.horde], signs) == :bridge
      assert Rules.role([one.root, one.horde, two.horde], signs) == :horde
      assert Rules.role([one.root | two.holt], signs) == :holt
      assert Rules.role([One, :init], signs) == :none
    end

    test "is reported if it has the library that is not in charge" do
      roles = %{a: :bridge, b: :horde, c: :holt}
      assert Rules.watch(:holt, roles) == {:horde_joined, [:b]}
      assert Rules.watch(:horde, roles) == {:holt_joined, [:c]}
      assert Rules.watch(:holt, Map.delete(roles, :b)) == :nothing
      assert Rules.watch(:horde, Map.delete(roles, :c)) == :nothing
    end

    test "is followed without a check only if it was there first" do
      roles = %{a: :bridge, b: :bridge, c: :holt}
      assert Rules.returning?(roles, %{a: 1, b: 2, c: 3})
      refute Rules.returning?(roles, %{a: 1, b: 4, c: 3})
      refute Rules.returning?(Map.put(roles, :d, :horde), %{a: 1, b: 2, c: 3})
    end

    test "serves the bridge's via tuples and functions from holt" do
      start_supervised!({Holt.Registry, name: Plain})
      start_supervised!({Holt.DynamicSupervisor, name: Plain.Workers, settle_ms: 1})
      via = {:via, FromHorde.Registry, {Plain, :key}}
      spec = %{id: 1, start: {Agent, :start_link, [Map, :new, [], [name: via]]}}
      {:ok, pid} = FromHorde.DynamicSupervisor.start_child(Plain.Workers, spec)
      assert GenServer.whereis(via) == pid
      assert Agent.start(Map, :new, [], name: via) == {:error, {:already_started, pid}}
      assert FromHorde.Registry.select(Plain, [{{:"$1", :_, :_}, [], [:"$1"]}]) == [:key]
    end
  end

  test "listeners hear nothing of a name's move, and of a child's in order" do
    play = fn reports ->
      {news, holders} =
        Enum.flat_map_reduce(reports, %{}, fn {side, change}, holders ->
          Rules.announce(holders, side, change, :holt)
        end)

      {news, Map.keys(holders)}
    end

    {old, gone, new} = {{:register, :old, 1}, {:unregister, :old}, {:register, :new, 1}}
    assert play.(horde: old, holt: old, horde: gone) == {[old], [:holt]}
    assert play.(horde: old, holt: new, horde: gone) == {[old, gone, new], [:holt]}
    assert play.(horde: old, holt: old, holt: gone, horde: gone, horde: gone) == {[old, gone], []}
  end

  describe "a specification" do
    test "gets each side's via tuples, except for registries that are not bridged" do
      term = fn module ->
        [%{name: {:via, module, {Names, 1}}} | {:via, Horde.Registry, {Other, 1}}]
      end

      for from <- [Horde.Registry, Holt.Registry, FromHorde.Registry] do
        assert Spec.translate(term.(from), :holt, [Names]) == term.(Holt.Registry)
        assert Spec.translate(term.(from), :horde, [Names]) == term.(Horde.Registry)
      end

      assert Spec.names(term.(Holt.Registry)) == [{Names, 1}]
    end

    test "is the same after holt has filled in its defaults, and keeps the user's keys" do
      options = [name: Listed, distribution: AnyMember, settle_ms: 1]
      start_supervised!({Holt.DynamicSupervisor, options})
      spec = %{id: 7, start: {Agent, :start_link, [Map, :new, []]}, restart: :transient, tenant: 1}
      {:ok, pid} = Side.start_child(:holt, Listed, spec)

      instance = Instance.new(Listed, :supervisor, %{})
      assert [%{pid: ^pid, process: :supervised} = child] = Side.children(:holt, instance)

      assert child.identity == Spec.identity(Spec.portable(spec, []))
      assert Side.full_spec(Listed, child.key, child.spec) == Map.delete(spec, :id)
      start_supervised!({Holt.Crdt, name: instance.record})
      assert Side.stop_child(instance, child.key, fn _pid -> true end) == :ok
    end
  end

  describe "holt" do
    test "shows by its registered names that it runs an instance" do
      start_supervised!({Holt.Registry, name: Signed})
      assert Rules.role(Process.registered(), [Side.signs(Signed)]) == :holt
    end

    test "serves names and metadata while another process has the registry's name" do
      instance = Instance.new(Shared, :registry, %{meta: [given: 1], listeners: []})
      start_supervised!(%{id: Shared, start: {Bridge, :start_holt, [instance]}})
      Process.register(self(), Shared)

      assert Holt.Registry.register_name({Shared, :key, 1}, self()) == :yes
      assert Side.names(:holt, Shared, node()) == [{:key, self(), 1}]
      assert Holt.Registry.put_meta(Shared, :put, 2) == :ok
      assert Side.meta(:holt, Shared) == %{given: 1, put: 2}
      stop_supervised!(Shared)
      refute Shared in Holt.Cluster.info().instances
      refute_received _
    end
  end
end
