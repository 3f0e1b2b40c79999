# SPDX-License-Identifier: Apache-2.0
defmodule Holt.HeapLimitTest do
  @moduledoc "A handler that would exhaust its node's memory, with default options."
  use ExUnit.Case

  alias Holt.Test

  # A node with these arguments halts when it needs more than 1,500 MB.
  @small ~w(+MMscs 1500 +MMsco true +MMscrpm false +Musac false -env ERL_CRASH_DUMP_SECONDS 0)c
  @work [cast: :cast, unnamed: {:alarm, 0}, named: {:alarm, :report, 0}]

  @moduletag timeout: 300_000

  setup do
    dir = Path.join(System.tmp_dir!(), "holt-heap-#{System.pid()}")
    File.mkdir!(dir)
    on_exit(fn -> File.rm_rf!(dir) end)
    cluster = Lab.cluster(1, args: @small)
    [cluster: cluster, path: Path.join(dir, "holt.db")]
  end

  @tag :extended
  test "without the limit a cast kills each node that starts, until one has it", context do
    [first] = context.cluster.nodes
    deploy(first, %{max_heap_bytes: :infinity}, context)
    :ok = call(first, :cast, {:begin, :cast})
    await_halt(first)

    second = Test.add_node(context.cluster)
    deploy(second, %{max_heap_bytes: :infinity}, context)
    await_halt(second)

    third = Test.add_node(context.cluster)
    deploy(third, %{}, context)
    recover(third, :cast)
  end

  test "a call fails, and a cast or alarm can be discarded", context do
    [node] = context.cluster.nodes
    deploy(node, %{}, context)
    Lab.set(node, :grow, true)
    assert call(node, :call, :grow) == {:exit, {:outcome_unknown, :killed}}

    for {id, work} <- @work do
      :ok = call(node, id, {:begin, work})
      recover(node, id)
    end
  end

  defp recover(node, id) do
    Lab.set(node, :grow, true)
    stuck = fn -> Test.call(node, Holt.Entity, :stuck, [Report]) end
    Lab.await(fn -> stuck.() != [] end)

    assert [%{receiver: {Report, ^id}, last_error: {:outcome_unknown, :killed}, ref: ref}] =
             stuck.()

    assert {id, Test.call(node, Holt.Entity, :discard_cast, [Report, ref])} == {id, :ok}
    assert call(node, id, :read) == [:begun]
    Lab.await(fn -> stuck.() == [] end)
  end

  defp await_halt(node) do
    Lab.set(node, :grow, true)
    Lab.await(fn -> not Lab.running?(node) end)
  end

  defp call(node, id, request),
    do: Test.call(node, Lab, :attempt, [Holt.Entity, :call, [Report, id, request, 60_000]])

  defp deploy(node, options, context) do
    {:ok, _} = Test.call(node, Application, :ensure_all_started, [:elixir])
    Test.call(node, Code, :compile_string, [source()])
    store = :holt_ct_sqlite.store(context.path)
    type = :holt_entity.child_spec(Report, Map.put(options, :store, store))
    {:ok, _} = Test.call(node, DynamicSupervisor, :start_child, [Lab.Local, type])
    Lab.ready([node], [Report])
  end

  defp source do
    """
    defmodule Report do
      use Holt.Entity

      def init(_id), do: {:ok, []}
      def handle_call({:begin, :cast}, _, _), do: {:reply, cast(Holt.Entity.id(), :grow), [:begun]}
      def handle_call({:begin, alarm}, _, _), do: {:reply, :ok, [:begun], alarm}
      def handle_call(:read, _, state), do: {:reply, state, state}
      def handle_call(:grow, _, _), do: grow()
      def handle_cast(:grow, _), do: grow()
      def handle_alarm(_), do: grow()
      def handle_alarm(_, _), do: grow()

      defp grow do
        Lab.await(fn -> Application.get_env(:lab, :grow) end)
        {:noreply, length(for n <- 1..200_000, do: Tuple.duplicate(n, 1000))}
      end
    end
    """
  end
end
