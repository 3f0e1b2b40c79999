# SPDX-License-Identifier: Apache-2.0
defmodule Holt.OversizedTest do
  @moduledoc """
  Terms that are small in memory and huge when encoded. A refusal that names far fewer bytes than
  the term has shows that holt has neither encoded nor walked all of it.
  """
  use ExUnit.Case

  require Record

  Record.defrecordp(:now, Record.extract(:now, from: "src/entity/core/holt_entity.hrl"))

  @moduletag :capture_log
  @counted_max 70_000_000

  defmodule Huge do
    def term(:shared), do: List.duplicate({:line, String.duplicate("x", 200_000)}, 5000)
    def term(:tuples), do: nest(&{&1, &1})
    def term(:lists), do: nest(&[&1, &1])
    def term(:maps), do: nest(&%{left: &1, right: &1})

    def term(:closures) do
      nest(fn left ->
        right = Function.identity(left)
        fn -> {left, right} end
      end)
    end

    defp nest(double), do: Enum.reduce(1..60, :leaf, fn _, inner -> double.(inner) end)
  end

  defmodule Order do
    use Holt.Entity

    def init({:huge, kind}), do: {:ok, Huge.term(kind)}
    def init(_id), do: {:ok, %{}}

    def handle_call({:put, key, value}, _, state), do: {:reply, :ok, Map.put(state, key, value)}
    def handle_call({:grow, kind}, _, state), do: {:reply, :ok, Map.put(state, 1, Huge.term(kind))}
    def handle_call({:act, action}, _, state), do: {:reply, :ok, state, action.()}

    def handle_call({:tell, kind}, _, state) do
      :ok = cast(:receiver, Huge.term(kind))
      {:reply, :ok, Map.put(state, :told, true)}
    end

    def handle_call(:ping, _, state), do: {:reply, :pong, state}

    def handle_alarm(_name, state), do: {:noreply, state}

    def handle_info({:holt_task, name, outcome}, state),
      do: {:noreply, Map.put(state, name, outcome)}
  end

  defmodule Worker do
    use GenServer

    def start_link(kind), do: GenServer.start_link(__MODULE__, kind)
    def init(kind), do: {:ok, kind}
  end

  defp spec(id, argument), do: %{id: id, start: {Worker, :start_link, [argument]}}

  # The exception must be safe to print, and to send to a linked process.
  defp refusal(function) do
    function.()
  rescue
    error in ArgumentError ->
      assert :erlang.external_size(__STACKTRACE__) < 10_000
      {:raised, Exception.message(error)}
  end

  defp failure(function), do: elem(catch_exit(function.()), 0)

  test "a value within a raised limit is stored, or sent to a node that may have one" do
    start_supervised!({Holt.Registry, name: Large, keys: :unique, value_bytes_max: 5_000_006})
    start_supervised!({Holt.Registry, name: Names, keys: :unique})
    value = String.duplicate("x", 5_000_000)
    assert {:ok, _} = Holt.Registry.register(Large, :key, value)

    remote = :erlang.binary_to_term(<<131, 88, 119, 3, "a@b", 1::32, 0::32, 1::32>>)
    assert is_binary(:holt_value.encode(Names, value, [self(), remote]))
    assert {:error, {:too_large, _, _}} = :holt_value.encode(Names, value, [self()])
  end

  for kind <- [:shared, :tuples, :lists, :maps, :closures] do
    describe "#{kind}:" do
      @describetag kind: kind

      test "a registry refuses the value and the metadata", %{kind: kind} do
        start_supervised!({Holt.Registry, name: Names, keys: :unique})
        huge = Huge.term(kind)

        for result <- [
              Holt.Registry.register(Names, :key, huge),
              :holt_registry.register(Names, :key, huge, %{sync: :all}),
              :holt_registry.standby(Names, :key, huge)
            ] do
          assert {:error, {:too_large, bytes, 1_048_576}} = result
          assert bytes in 1_048_577..@counted_max
        end

        {:ok, _} = Holt.Registry.register(Names, :key, 1)

        for write <- [
              fn -> :holt_registry.register_name({Names, :other, huge}, self()) end,
              fn -> Holt.Registry.update_value(Names, :key, fn _ -> huge end) end,
              fn -> Holt.Registry.put_meta(Names, :key, huge) end
            ] do
          assert {:raised, message} = refusal(write)
          assert message =~ "value_bytes_max"
        end

        assert Holt.Registry.lookup(Names, :key) == [{self(), 1}]
      end

      test "a group and a map refuse the value", %{kind: kind} do
        start_supervised!(:holt_group.child_spec(%{name: Rooms}))
        start_supervised!(:holt_crdt.child_spec(%{name: Prices, value_bytes_max: 100}))
        huge = Huge.term(kind)

        assert {:error, {:too_large, bytes, _}} = :holt_group.join(Rooms, :room, self(), huge)
        assert bytes < @counted_max
        assert {:error, [{_, {:too_large, _, _}}]} = :holt_group.join(Rooms, :room, [self()], huge)
        :ok = :holt_group.join(Rooms, :room, self(), 1)

        assert {:error, {:too_large, _, _}} =
                 :holt_group.update_member(Rooms, :room, self(), fn _ -> huge end)

        assert {:raised, message} = refusal(fn -> :holt_crdt.put(Prices, :key, huge) end)
        assert message =~ "value_bytes_max of 100"
      end

      test "every instance refuses the key", %{kind: kind} do
        start_supervised!({Holt.Registry, name: Names, keys: :unique})
        start_supervised!(:holt_group.child_spec(%{name: Rooms}))
        start_supervised!(:holt_crdt.child_spec(%{name: Prices}))
        start_supervised!(:holt_supervisor.child_spec(%{name: Jobs, settle_ms: 1}))
        start_supervised!(:holt_names.child_spec(%{name: Named, settle_ms: 1}))
        start_supervised!({Order, settle_ms: 1})
        huge = Huge.term(kind)

        # From now on this process keeps the hashes of the keys that it reads.
        for key <- 1..10, do: :holt_crdt.put(Prices, key, key)
        for key <- 1..10, do: :holt_crdt.get(Prices, key)

        for {use, line} <-
              Enum.with_index([
                fn -> Holt.Registry.register(Names, huge, 1) end,
                fn -> Holt.Registry.lookup(Names, huge) end,
                fn -> Holt.Registry.put_meta(Names, huge, 1) end,
                fn -> Holt.Registry.meta(Names, huge) end,
                fn -> GenServer.start(Worker, 1, name: {:via, Holt.Registry, {Names, huge}}) end,
                fn -> :holt.call({:via, :holt_registry, {Names, huge}}, :ping) end,
                fn -> :holt_group.join(Rooms, huge, self()) end,
                fn -> :holt_group.publish(Rooms, huge, :hello) end,
                fn -> :holt_crdt.put(Prices, huge, 1) end,
                fn -> :holt_crdt.get(Prices, huge) end,
                fn -> :holt_crdt.delete(Prices, huge) end,
                fn -> :holt_supervisor.start_child(Jobs, spec(huge, 1)) end,
                fn -> :holt_supervisor.find_or_start(Jobs, spec(huge, 1)) end,
                fn -> :holt_names.register_name(Named, huge, Worker, :start_link, [1], 5000) end,
                fn -> Order.call(huge, :ping) end,
                fn -> Order.cast(huge, :ping) end,
                fn -> Order.peek(huge) end,
                fn -> Order.delete(huge) end
              ]) do
          assert {^line, {:raised, _}} = {line, refusal(use)}
        end
      end

      test "a supervisor refuses the child and the state of a handoff", %{kind: kind} do
        start_supervised!(:holt_supervisor.child_spec(%{name: Jobs, settle_ms: 1}))
        start_supervised!(:holt_names.child_spec(%{name: Named, settle_ms: 1}))
        huge = Huge.term(kind)

        for result <- [
              :holt_supervisor.start_child(Jobs, spec(1, huge)),
              :holt_supervisor.start_child({Jobs, :"other@127.0.0.1"}, spec(1, huge)),
              :holt_supervisor.find_or_start(Jobs, spec(1, huge)),
              :holt_names.register(Named, 1, Worker, :start_link, [huge])
            ] do
          assert {:error, {:too_large, bytes, max}} = result
          assert bytes in (max + 1)..@counted_max
        end

        start_supervised!({Holt.Registry, name: Names, keys: :unique})
        via = {:via, Holt.Registry, {Names, 1}}
        cast = fn -> :holt.cast(via, :hello, start: {Jobs, spec(1, huge)}) end
        assert {:raised, message} = refusal(cast)
        assert message =~ "spec_bytes_max"

        {:ok, _} = :holt_names.register(Named, 1, Worker, :start_link, [:small])
        assert {:error, {:too_large, bytes, _}} = :holt_names.handoff(Named, 1, huge)
        assert bytes < @counted_max

        answer = :holt_handoff.answer({make_ref(), {:resume, huge}}, :holt_children.config(Jobs))
        assert {:error, {:too_large, _, _}} = answer
      end

      test "an entity refuses the state, also as a change of a large one", %{kind: kind} do
        start_supervised!({Order, settle_ms: 1})
        :ok = Order.call(:large, {:put, :text, String.duplicate("x", 100_000)})

        for id <- [:new, :large] do
          :ok = Order.call(id, {:put, :saved, true})
          assert {:state_too_large, bytes, _} = failure(fn -> Order.call(id, {:grow, kind}) end)
          assert bytes in 1_048_577..@counted_max
          assert {:ok, %{saved: true}} = Order.peek(id)
        end

        assert Order.call({:huge, kind}, :ping) == :pong
      end

      test "a row for receipts leaves out the result of init/1", %{kind: kind} do
        start_supervised!({Order, settle_ms: 1})
        config = :holt_entity_config.find(Order)
        huge = Huge.term(kind)
        {:ok, blank} = :holt_entity_state.open(1, :none)
        state = :holt_entity_state.restore(huge, huge, 1, blank)
        time = now(ms: 0, unix_ms: 1, real_ms: 1)

        {:ok, row, _due, saved} = :holt_entity_state.encode_again(%{}, 1, time, config, state)
        assert byte_size(row) < 1000
        kept? = :holt_entity_state.row(saved).state === huge
        assert kept?
      end

      test "an entity refuses a change with the cast", %{kind: kind} do
        start_supervised!({Order, settle_ms: 1})
        assert {:backlog_too_large, bytes, _} = failure(fn -> Order.call(1, {:tell, kind}) end)
        assert bytes < @counted_max
      end

      test "an entity refuses the alarm, the task and its result", %{kind: kind} do
        start_supervised!({Order, settle_ms: 1})
        act = &failure(fn -> Order.call(1, {:act, &1}) end)

        assert {:bad_return, :handle_call, _} = act.(fn -> {:alarm, Huge.term(kind), 1} end)
        assert {:bad_task, _, :bad_name} = act.(fn -> {:task, Huge.term(kind), :cancel} end)

        assert {:state_too_large, bytes, _} =
                 act.(fn -> {:task, :export, {Function, :identity, [Huge.term(kind)]}} end)

        assert bytes < @counted_max

        :ok = Order.call(1, {:act, fn -> {:task, :export, {Huge, :term, [kind]}} end})
        Lab.await(fn -> match?({:ok, %{export: _}}, Order.peek(1)) end)
        assert {:ok, %{export: {:error, {:result_too_large, bytes, _}}}} = Order.peek(1)
        assert bytes < @counted_max
      end
    end
  end
end
