# SPDX-License-Identifier: Apache-2.0
defmodule Holt.EntitySecretsTest do
  # What a crash shows of the state of a module without format_status/1.
  use ExUnit.Case

  @moduletag :capture_log
  @user %{token: "made-up-token", pin: 987_654, role: :auditor, last: :badkey}
  @shape %{@user | token: :hidden, pin: :hidden}

  defmodule Session do
    use Holt.Entity, store: Holt.Store.Map, settle_ms: 1

    def init(_id), do: {:ok, nil}
    def handle_call({:login, user}, _from, _user), do: {:reply, :ok, user}
    def handle_call({:run, fun}, _from, user), do: fun.(user)
    def handle_info({:holt_task, _name, outcome}, _user), do: {:noreply, outcome}
    def load(%{is_old: true} = user), do: user.locale
    def load(user), do: user
    def handle_alarm(user), do: {:noreply, user.locale}
    def work(token), do: %{status: :paid} = Function.identity(%{status: :refused, token: token})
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
    :ok = :logger.add_handler(__MODULE__, __MODULE__, %{config: self()})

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
      & &1.token.locale,
      &(:none = &1.token),
      &String.to_integer(&1.token),
      &Keyword.fetch!(Map.to_list(&1), :locale),
      &Enum.count(&1.pin),
      &Date.from_iso8601!(&1.token),
      &List.to_string([:user, &1]),
      &Access.get([1], &1.token),
      &(&1.pin and true),
      &apply(fn -> &1 end, [&1]),
      &with(:ok <- &1, do: :ok, else: (:error -> :error)),
      &Task.await(Task.async(fn -> :none = &1 end)),
      &rescued(fn -> &1.token.locale end),
      &rescued(fn -> :none = &1 end),
      &{:bad, Map.put(&1, :fresh, "made-up-too")}
    ]

    for request <- [:unknown | Enum.map(crashes, &{:run, &1})] do
      {failure, log} = crash(request)
      noted = :holt_entity_failures.last({Session, 1})
      refute inspect({failure, noted}, limit: :infinity) <> log =~ ~r/made-up|987654/
    end

    {failure, log} = crash(Session, :any, Map.put(@user, :is_old, true))
    refute inspect(failure) <> log =~ "made-up"
  end

  test "what the code raises or exits with stays, whatever the state has" do
    for text <- ["a made-up-token of 987654", String.duplicate("long ", 1000) <> "end"],
        exception <- [RuntimeError, ArgumentError, KeyError] do
      {failure, log} = crash({:run, fn _ -> raise exception, message: text end})
      assert {:crashed, {%^exception{message: ^text}, _}} = failure
      assert log =~ text
    end

    assert {{:crashed, {:denied, @user}}, log} = crash({:run, &exit({:denied, &1})})
    assert log =~ "987654"
    assert {_, {:crashed, {:denied, @user}}} = :holt_entity_failures.last({Session, 1})
  end

  test "the kind, the stack and the request stay" do
    {_failure, log} = crash({:unknown, @user.pin})
    assert log =~ "FunctionClauseError"
    assert log =~ ~r/secrets_test.exs:\d+: .*Session.handle_call\({:unknown, 987654}, :hidden/

    missing = {:run, &{:noreply, &1, {:task, :pay, {Session, :pay, [1]}}}}
    assert {_, log} = crash(Session, missing, 1)
    assert log =~ "does not export pay/1"
  end

  test "a quoted value shows its shape and its atoms" do
    assert {{:crashed, {{:badkey, :locale, @shape}, _}}, _} = crash({:run, & &1.locale})
    assert {{:bad_return, :handle_call, {:bad, @shape}}, _} = crash({:run, &{:bad, &1}})

    answer = {:error, %File.Error{reason: :enoent, path: "a"}, ~D[2020-01-01]}
    {_, log} = crash({:run, fn _ -> :ok = Function.identity(answer) end})
    assert log =~ ~r/%File.Error{[^}]*reason: :enoent/
    assert log =~ "struct: Date"
    refute log =~ "Inspect.Error"

    {_, log} = crash({:run, &Date.from_iso8601!(&1.token)})
    assert log =~ "cannot parse :hidden as date, reason: :invalid_format"
  end

  test "the level debug logs the state, and changes no exit" do
    {failure, _log} = crash(:unknown)
    Logger.configure(level: :debug)
    assert {^failure, log} = crash(:unknown)
    refute log =~ "made-up"
    assert_receive {:debugged, "holt: entity type" <> whole}, 30_000
    assert whole =~ "made-up-token"
  end

  test "format_status/1 may show the state" do
    start_supervised!(Open)
    assert elem(crash(Open, :unknown, @user), 1) =~ "made-up-token"
  end

  test "a stuck alarm shows the shape of the state" do
    :ok = Session.call(1, {:login, @user})
    :ok = Session.call(1, {:run, &{:reply, :ok, &1, {:alarm, 0}}})
    eventually(fn -> Session.stuck() != [] end)
    assert [%{last_error: {:crashed, {{:badkey, :locale, @shape}, _}}}] = Session.stuck()
    :ok = Session.delete(1)
  end

  test "a task's log hides what the runtime quotes, and its outcome is whole" do
    :ok = Session.call(1, {:login, @user})
    start = &{:reply, :ok, &1, {:task, :pay, {Session, :work, [&1.token]}, attempts: 1}}
    :ets.delete(:holt_log, {Session, :callbacks})
    :ok = Session.call(1, {:run, start})
    assert_receive {:logged, log}, 30_000
    assert log =~ "status: :refused"
    refute log =~ "made-up"
    eventually(fn -> match?({:ok, {:error, _}}, Session.peek(1)) end)

    assert {:ok, {:error, {:crashed, {{:badmatch, %{token: "made-up-token"}}, _}}}} =
             Session.peek(1)
  end

  defp rescued(fun) do
    fun.()
  rescue
    exception -> reraise exception, __STACKTRACE__
  end

  def log(%{level: level} = event, %{config: test}) when level in [:error, :debug] do
    text = IO.chardata_to_string(:logger_formatter.format(event, %{template: [:msg]}))
    tag = if level == :error, do: :logged, else: :debugged
    send(test, {tag, text <> inspect(event.meta, limit: :infinity)})
  end

  def log(_event, _handler), do: :ok

  defp crash(request), do: crash(Session, request, @user)

  # The rate limit of the log starts anew.
  defp crash(type, request, user) do
    :ok = type.delete(1)
    :ok = type.call(1, {:login, user})
    :ok = type.stop(1)
    :ets.delete(:holt_log, {type, :states})
    {failure, _call} = catch_exit(type.call(1, request))
    assert_receive {:logged, "holt: " <> log}, 30_000
    eventually(fn -> type.whereis(1) == nil end)
    {failure, log}
  end

  defp eventually(condition),
    do: :holt_test.wait_until(condition, System.monotonic_time(:millisecond) + 30_000)
end
