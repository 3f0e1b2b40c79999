# SPDX-License-Identifier: Apache-2.0
{:ok, _} = Application.ensure_all_started(:logger)
{:ok, _} = Application.ensure_all_started(:holt)
:ok = :holt_ct_sqlite.add_driver()
ExUnit.start(capture_log: true, assert_receive_timeout: 10_000)

defmodule Holt.AtRest do
  @moduledoc "Fails each test that does not leave its nodes at rest; see `:holt_ct_rest`."

  @doc "Runs in the process that has started a cluster. The cluster checks its nodes as it ends."
  def watch(cluster) do
    ExUnit.Callbacks.on_exit(fn -> verify(cluster) end)
  rescue
    # The caller is not a test. Its findings count against the next test that has a cluster.
    ArgumentError -> :ok
  end

  defp verify(cluster) do
    :ok = :holt_test_cluster.stop(cluster)

    with [_ | _] = findings <- :holt_ct_rest.take_findings(),
         do: ExUnit.Assertions.flunk("holt is not at rest: #{inspect(findings)}")
  end
end

:ok = :holt_ct_rest.install(&Holt.AtRest.watch/1)

defmodule Holt.TestDatabase do
  @doc "Starts PostgreSQL until the calling test ends, or from `setup_all` its module."
  def start do
    db = :holt_ct_postgres.start()
    ExUnit.Callbacks.on_exit(fn -> :holt_ct_postgres.stop(db) end)
    db
  end
end

defmodule Holt.Eventually do
  @doc "Wait until the function says true; after so many milliseconds the test fails."
  def eventually(fun, wait_ms) do
    deadline = System.monotonic_time(:millisecond) + wait_ms
    :holt_test.wait_until(fn -> fun.() && true end, deadline)
  end
end
