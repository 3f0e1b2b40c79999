# SPDX-License-Identifier: Apache-2.0
defmodule Holt.EntitySecretsTest do
  # What a crash shows of the state of a module without format_status/1.
  use ExUnit.Case

  @moduletag :capture_log
  @user %{token: "made-up-token", pin: 987_654, role: :auditor, last: :badkey}

  defmodule Session do
    use Holt.Entity, store: Holt.Store.Map, settle_ms: 1

    def init(_id), do: {:ok, nil}
    def handle_call({:login, user}, _from, _user), do: {:reply, :ok, user}
    def handle_call({:run, fun}, _from, user), do: fun.(user)
    def handle_info({:holt_task, _name, outcome}, _user), do: {:noreply, outcome}
    def load(%{is_old: true} = user), do: user.locale
    def load(user), do: user
    def work(token), do: exit({:refused, %{token: token}})
  end

  defmodule Open do
    use Holt.Entity, store: Holt.Store.Map, settle_ms: 1

    def init(_id), do: {:ok, nil}
    defdelegate handle_call(request, from, user), to: Session
    def format_status(status), do: status
  end

  setup do
    level = Logger.level()
    Logger.configure(level: :info)
    :ok = :logger.add_handler(__MODULE__, __MODULE__, %{config: self(), level: :error})

    on_exit(fn ->
      :logger.remove_handler(__MODULE__)
      Logger.configure(level: level)
    end)

    start_supervised!(Session)
    :ok
  end

  test "the state is in no log and no exit" do
    crashes = [
      & &1.locale,
      &(:none = &1.role),
      &String.to_integer(&1.token),
      &raise("bad user #{inspect(&1)}"),
      &exit({:denied, &1.pin}),
      &{:bad, Map.put(&1, :fresh, "made-up-too")},
      &{:bad, &1.role},
      &{:stop, {:denied, &1}, &1}
    ]

    for request <- [:unknown | Enum.map(crashes, &{:run, &1})] do
      {failure, log} = crash(request)
      refute inspect(failure) <> log =~ ~r/made-up|987654|auditor/
    end

    {failure, log} = crash(Session, :any, Map.put(@user, :is_old, true))
    refute inspect(failure) <> log =~ "made-up"
  end

  test "a crash searches the state once" do
    search = {:holt_entity_redaction, :of_state, 1}
    Code.ensure_loaded!(:holt_entity_redaction)
    1 = :erlang.trace_pattern(search, true, [:call_count])
    on_exit(fn -> :erlang.trace_pattern(search, false, [:call_count]) end)

    crash({:run, & &1.locale})
    :ok = Holt.Entity.stop(Session, 1)
    assert :erlang.trace_info(search, :call_count) == {:call_count, 1}
  end

  test "the kind, the stack, the request and what is not of the state stay" do
    {_failure, log} = crash({:unknown, @user.token})
    assert log =~ "FunctionClauseError"
    assert log =~ ~r/secrets_test.exs:\d+: .*Session.handle_call\({:unknown, :hidden}, :hidden/

    assert {{:crashed, {{:badkey, :locale, :hidden}, _}}, _} = crash({:run, & &1.locale})
    assert {{:crashed, {:denied, :auditor}}, _} = crash({:run, &exit({:denied, &1.role})})
    assert {{:crashed, %{code: 51}}, _} = crash({:run, fn _ -> exit(%{code: 51}) end})
    assert {_, log} = crash({:run, fn _ -> raise "no auditor may pay" end})
    assert log =~ "(RuntimeError) no auditor may pay"

    missing = {:run, &{:noreply, &1, {:task, :pay, {Session, :pay, [1]}}}}
    assert {_, log} = crash(Session, missing, 1)
    assert log =~ "does not export pay/1"
  end

  test "the level debug, or format_status/1, shows the state" do
    start_supervised!(Open)
    assert elem(crash(Open, :unknown, @user), 1) =~ "made-up-token"
    Logger.configure(level: :debug)
    assert elem(crash(:unknown), 1) =~ "made-up-token"
  end

  test "a task's log hides the state, and its outcome is whole" do
    :ok = Session.call(1, {:login, @user})
    start = &{:reply, :ok, &1, {:task, :pay, {Session, :work, [&1.token]}, attempts: 1}}
    :ets.delete(:holt_log, {Session, :callbacks})
    :ok = Session.call(1, {:run, start})
    assert_receive {:logged, log}, 30_000
    assert log =~ "{:refused, :hidden}"
    refute log =~ "made-up"
    outcome = {:error, {:crashed, {:refused, %{token: @user.token}}}}
    eventually(fn -> Session.peek(1) == {:ok, outcome} end)
  end

  def log(event, %{config: test}) do
    text = IO.chardata_to_string(:logger_formatter.format(event, %{template: [:msg]}))
    send(test, {:logged, text <> inspect(event.meta, limit: :infinity)})
  end

  defp crash(request), do: crash(Session, request, @user)

  # The rate limit of the log starts anew.
  defp crash(type, request, user) do
    :ok = type.delete(1)
    :ok = type.call(1, {:login, user})
    :ok = type.stop(1)
    :ets.delete(:holt_log, {type, :states})
    {failure, _call} = catch_exit(type.call(1, request))
    assert_receive {:logged, log}, 30_000
    eventually(fn -> type.whereis(1) == nil end)
    {failure, log}
  end

  defp eventually(condition),
    do: :holt_test.wait_until(condition, System.monotonic_time(:millisecond) + 30_000)
end
