# SPDX-License-Identifier: Apache-2.0
defmodule Holt.LongMailboxTest do
  @moduledoc "A function costs no more when its caller has many messages waiting."
  use ExUnit.Case, async: true
  alias Holt.Test

  @moduletag timeout: 240_000

  test "no call scans its caller's mailbox, or leaves a message in it" do
    %{nodes: [a, b] = nodes} = Lab.cluster(2, children: Lab.LongMailbox.tree())
    Lab.ready(nodes, [Lab.Names, Lab.Unique, Lab.Rooms, Lab.Saved, Lab.Seat])

    # The code server's answer has no reference, so loading a module scans the mailbox.
    for module <- [Holt, Lab, :holt, :lists, :erpc, Enum] do
      files = Path.wildcard(Path.join(Path.dirname(:code.which(module)), "*.beam"))
      modules = for file <- files, do: String.to_atom(Path.basename(file, ".beam"))
      Test.call(a, :code, :ensure_modules_loaded, [modules])
    end

    assert Test.call(a, Lab.LongMailbox, :scans, [b]) == {[], []}
  end
end
