# SPDX-License-Identifier: Apache-2.0
defmodule Holt.NifLayoutTest do
  @moduledoc "The number that guards a hot upgrade of the NIF follows from its sources."
  use ExUnit.Case, async: true

  @root Path.expand("../../..", __DIR__)

  test "a change to any source of the NIF changes the layout" do
    copy = Path.join(System.tmp_dir!(), "holt_nif_layout_#{System.pid()}")
    on_exit(fn -> File.rm_rf!(copy) end)
    File.mkdir_p!(Path.join(copy, "src"))

    for part <- ~w(Makefile c_src include src/holt.app.src),
        do: File.cp_r!(Path.join(@root, part), Path.join(copy, part))

    changed = ~w(include/holt/replica.h c_src/core/sync/peer.h c_src/core/map/map.c
                 c_src/nif/nif_instance.h c_src/nif/nif_index.c)

    first = layout(copy, [])

    layouts =
      for file <- changed do
        File.write!(Path.join(copy, file), "struct added { int field; };\n", [:append])
        # The file may have the same timestamp as the last result.
        layout(copy, ["--assume-new=#{file}"])
      end

    assert Enum.uniq([first | layouts]) == [first | layouts]
  end

  # Runs the build's own command as a preprocessor, and returns what the takeover compares with.
  defp layout(directory, options) do
    object = "_build/native/release/c_src/nif/nif_instance.o"
    arguments = ["CFLAGS=-E", "ERL_ROOT=#{:code.root_dir()}", object | options]
    assert {_, 0} = System.cmd("make", arguments, cd: directory, stderr_to_stdout: true)
    [_, layout] = Regex.run(~r/->layout !=([^{]*){/, File.read!(Path.join(directory, object)))
    layout
  end
end
