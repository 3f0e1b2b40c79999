# SPDX-License-Identifier: Apache-2.0
#
# Runs the README's example on two real nodes, which load the NIF: an entity keeps its state when
# its node is killed. It needs only Elixir, a POSIX shell and `kill`.
#
#     mix run test/projects/smoke.exs    in holt's checkout, or in a project that depends on holt
Code.require_file("../elixir/support/manual_helper.exs", __DIR__)

%{nodes: [a, b]} = cluster = Holt.Test.start_cluster(2, applications: [:elixir], connect: false)

# Evaluates a block in an agent that lives on, as IEx does, so that linked processes survive.
paste = fn node, marker ->
  [%{code: code}] = Holt.Manual.blocks("README.md", marker)
  code = String.replace(code, ":b@localhost", inspect(b))

  with {:ok, shell} <- Holt.Test.call(node, Agent, :start, [Code, :eval_string, [code]]) do
    Holt.Test.call(node, Agent, :get, [shell, Kernel, :elem, [0]])
  end
end

for node <- [a, b], do: {:ok, _} = paste.(node, "elixir")
true = paste.(a, "start")

# A reader takes a moment to switch terminals; the test retries instead.
deadline = System.monotonic_time(:millisecond) + 30_000
:holt_test.wait_until(fn -> paste.(b, "before") == a end, deadline)

:ok = Holt.Test.kill(a)
:holt_test.wait_until(fn -> Holt.Test.call(b, Node, :list, []) == [] end, deadline)
[:tea] = paste.(b, "after")

:ok = Holt.Test.stop(cluster)
IO.puts("The cart survived its node on #{:erlang.system_info(:system_architecture)}.")
