# SPDX-License-Identifier: Apache-2.0
defmodule Holt.KilledHolderTest do
  @moduledoc "A process that has killed a name's holder on its own node finds the name free."
  use ExUnit.Case

  setup do
    start_supervised!({Holt.Registry, name: Killed.Registry, members: []})
    start_supervised!({Holt.Names, name: Killed.Names, members: []})
    :ok
  end

  # Returns the keys for which `check` fails right after the kill.
  defp failures(register, check) do
    Enum.reject(for(_ <- 1..50, do: make_ref()), fn key ->
      holder = spawn(Process, :sleep, [:infinity])
      :yes = register.(key, holder)
      Process.exit(holder, :kill)
      check.(key)
    end)
  end

  test "in a registry" do
    alias Holt.Registry
    via = &{:via, Registry, {Killed.Registry, &1}}

    for {function, check} <- [
          register: &match?({:ok, _}, Registry.register(Killed.Registry, &1, nil)),
          with_options: &match?({:ok, _}, Registry.register(Killed.Registry, &1, nil, sync: :all)),
          list: &match?({:ok, _}, :holt_registry.register(Killed.Registry, [{&1, nil}])),
          register_name: &(Registry.register_name({Killed.Registry, &1}, self()) == :yes),
          whereis_name: &(Registry.whereis_name({Killed.Registry, &1}) == :undefined),
          start_link: &match?({:ok, _}, Agent.start_link(Map, :new, [], name: via.(&1))),
          standby:
            &(Registry.standby(Killed.Registry, &1, nil) == :ok and
                Registry.lookup(Killed.Registry, &1) == [{self(), nil}])
        ] do
      register = &Registry.register_name({Killed.Registry, &1}, &2)
      assert {function, failures(register, check)} == {function, []}
    end
  end

  test "in a names instance" do
    alias Holt.Names
    start = &apply(Names, &1, [Killed.Names, &2, Agent, :start_link, [Map, :new, []]])

    for {function, check} <- [
          register_name: &(Names.register_name({Killed.Names, &1}, self()) == :yes),
          whereis_name: &(Names.whereis_name(Killed.Names, &1) == :undefined),
          register: &match?({:ok, _}, start.(:register, &1)),
          whereis_or_register: &Process.alive?(elem(start.(:whereis_or_register_name, &1), 1))
        ] do
      register = &Names.register_name({Killed.Names, &1}, &2)
      assert {function, failures(register, check)} == {function, []}
    end
  end
end
