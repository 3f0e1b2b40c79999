# SPDX-License-Identifier: Apache-2.0
defmodule Holt.EntityTasksTest do
  use ExUnit.Case
  import ExUnit.CaptureLog

  @moduletag :capture_log

  defmodule Export do
    use Holt.Entity, metadata: [:user], context: [{Holt.Context.Logger, [:trace]}]

    def init(:eager), do: {:ok, [], {:task, :first, {Holt.Entity, :id, []}}}
    def init(_id), do: {:ok, []}

    def handle_call({:act, actions}, _from, log), do: {:reply, :ok, log, actions}
    def handle_call(:tasks, _from, log), do: {:reply, Holt.Entity.tasks(), log}
    def handle_call({:log, entry}, _from, log), do: {:reply, :ok, log ++ [entry]}

    def handle_info({:holt_task, :context, {:ok, seen}}, _log), do: {:noreply, [seen, context()]}
    def handle_info({:holt_task, name, outcome}, log), do: {:noreply, log ++ [{name, outcome}]}

    def handle_alarm(log), do: {:noreply, log ++ [:too_late], {:task, :slow, :cancel}}

    def context, do: Map.take(Map.new(Logger.metadata()), [:user, :trace, :entity_id])

    def fail do
      :ok = call(Holt.Entity.id(), {:log, :attempt})
      raise "no paper"
    end
  end

  defmodule Deaf do
    use Holt.Entity

    def init(_id), do: {:ok, nil}
    def handle_call(action, _from, nil), do: {:reply, :ok, nil, action}
  end

  setup do
    for type <- [Export, Deaf], do: start_supervised!({type, sandbox: true, settle_ms: 1})
    :ok
  end

  test "init/1 can set a task, and a test can wait for its outcome" do
    Export.call(:eager, :tasks)
    assert Export.await_casts(30_000) == :ok
    assert Export.peek(:eager) == {:ok, [first: {:ok, :eager}]}
  end

  test "a task and its handler have the context of the request" do
    Logger.metadata(user: "ann", trace: 7)
    :ok = Export.call(1, {:act, {:task, :context, {Export, :context, []}}})
    :ok = Export.await_casts(30_000)
    context = %{user: "ann", trace: 7, entity_id: 1}
    assert Export.peek(1) == {:ok, [context, context]}
  end

  test "the clock of a test skips the pause between attempts" do
    log =
      capture_log(fn ->
        :ok = Export.call(1, {:act, {:task, :print, {Export, :fail, []}, attempts: 2}})
        :ok = Export.await_casts(30_000)
        :ok = Holt.Entity.advance(Export, :timer.minutes(1))
        :ok = Export.await_casts(30_000)
      end)

    assert {:ok, [:attempt, :attempt, print: {:error, {:crashed, {error, _}}}]} = Export.peek(1)
    assert error == %RuntimeError{message: "no paper"}
    assert log =~ "has failed in attempt 1 of 2"
  end

  test "a task that never ends holds up neither a call nor the clock" do
    slow = {:task, :slow, {Process, :sleep, [:infinity]}}
    :ok = Export.call(1, {:act, [slow, {:alarm, :timer.hours(1)}]})
    assert Export.call(1, :tasks) == %{slow: %{status: :running, failures: 0}}
    assert Export.await_casts(10) == {:error, :timeout}
    :ok = Holt.Entity.advance(Export, :timer.hours(1))
    assert {Export.peek(1), Export.call(1, :tasks)} == {{:ok, [:too_late]}, %{}}
  end

  test "an outcome without a handler is stuck" do
    :ok = Deaf.call(1, {:task, :sum, {Enum, :sum, [1..3]}})
    :ok = Deaf.await_casts(30_000)

    assert [%{kind: :task, message: {:task, :sum}, last_error: {:no_callback, :handle_info}}] =
             Deaf.stuck()
  end

  test "a stuck task is a problem, also in a type without alarms" do
    stop_supervised!(Deaf)
    start_supervised!({Deaf, settle_ms: 1, warn_after_ms: 1000})
    :ok = Deaf.call(1, {:task, :sum, {Enum, :sum, [1..3]}})
    late = fn -> Enum.find(Holt.Cluster.status().problems, &(&1.subject == Deaf)) end
    Lab.await(fn -> late.() != nil end)
    assert %{kind: :alarms_late, message: "the tasks of " <> rest} = late.()
    assert rest =~ "listed as stuck: 1"
  end

  test "another process is told how to get the id of its task" do
    for function <- [&Holt.Entity.id/0, &Holt.Entity.request_id/0],
        do: assert_raise(ArgumentError, ~r/pass the result to any process/, function)
  end

  test "the log says how to mend a task" do
    log =
      capture_log(fn ->
        catch_exit(Deaf.call(1, {:task, :sum, {Enum, :total, [1..3]}}))
        Deaf.stop(1)
      end)

    assert log =~ "Enum does not export total/1; define that function"
  end
end
