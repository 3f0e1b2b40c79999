# SPDX-License-Identifier: Apache-2.0
defmodule Holt.EntityDebugTest do
  use ExUnit.Case
  import ExUnit.CaptureLog

  @moduletag :capture_log

  defmodule Lot do
    use Holt.Entity, metadata: [:request_id], poll_ms: 3_600_000

    def init(_id), do: {:ok, %{}}
    def handle_call({:set, state, actions}, _from, _state), do: {:reply, :ok, state, actions}
    def handle_call(fun, _from, state), do: {:reply, fun.(), state}
    def handle_cast(fun, state), do: fun.() && {:noreply, state}
    def handle_continue(fun, state), do: handle_cast(fun, state)
    def handle_alarm(%{alarm: fun} = state), do: handle_cast(fun, state)
    def after_save(state), do: Map.get(state, :after_save, & &1).(state)
    def code_change(old, state, extra), do: {:ok, Map.put(state, old, extra)}
  end

  defmodule Session do
    use Holt.Entity, version: 2

    def init(_id), do: {:ok, nil}
    def format_status(status), do: Map.new(status, &hide/1)
    def handle_call({:login, user}, _from, _user), do: {:reply, :ok, user}
    def handle_call({:run, fun}, _from, user), do: fun.(user)
    def handle_call({:relay, message}, _from, _user), do: {:reply, cast(2, message), :relayed}
    def handle_cast({:known, _}, user), do: {:noreply, user}
    def load(%{is_old: true} = user), do: user.locale
    def load(user), do: user

    defp hide({:state, _user}), do: {:state, :hidden}
    defp hide({:message, {:password, _}}), do: {:message, {:password, :hidden}}
    defp hide(other), do: other
  end

  defmodule Declined do
    defexception [:details, message: "declined"]
  end

  defmodule Wallet do
    use Holt.Entity

    def init(_id), do: {:ok, %{key: "made-up-key", balance: 0}}
    def handle_call({_tag, fun}, _from, wallet), do: fun.(wallet)

    # A test chooses the function that runs in the caller.
    def format_status(status), do: Process.get(:format, &over_status/1).(status)

    defp over_status(status) do
      Map.new(status, fn
        {:state, wallet} -> {:state, Map.delete(wallet, :key)}
        other -> other
      end)
    end
  end

  setup do
    :ets.delete(:holt_log, {Lot, :states})
    for type <- [Lot, Session, Wallet], do: start_supervised!({type, settle_ms: 1})
    :ok
  end

  test "a reply does not wait for after_save, and the entity outlives its crash" do
    test = self()
    show = fn _state -> send(test, {:shows, self()}) && receive(do: (:go -> raise("no page"))) end

    log =
      capture_log(fn ->
        for _changed_or_loaded <- 1..2 do
          assert Lot.call(1, {:set, %{after_save: show}, []}) == :ok
          assert_receive {:shows, pid}, 30_000
          send(pid, :go)
          assert Lot.call(1, &self/0) == pid
          Lot.stop(1)
        end
      end)

    assert log =~ "Lot 1 goes on, although its after_save/1 has failed: it crashed"
    assert log =~ "no page"
  end

  test "an alarm takes a DateTime, and one in the past is due now" do
    test = self()
    state = %{alarm: fn -> send(test, {:fired, DateTime.utc_now()}) end}
    soon = DateTime.add(DateTime.utc_now(), 50_500, :microsecond)
    in_summer = %{DateTime.add(soon, 7200) | utc_offset: 3600, std_offset: 3600}
    :ok = Lot.call(1, {:set, state, {:alarm, {:at, in_summer}}})
    assert_receive {:fired, at}, 30_000
    assert DateTime.compare(at, soon) != :lt

    for past <- [-1, -(10 ** 30), {:at, -5}, {:at, soon}, {:at, ~U[1900-01-01 00:00:00Z]}] do
      :ok = Lot.call(1, {:set, state, {:alarm, past}})
      assert_receive {:fired, _}, 30_000
    end

    naive = {:set, state, {:alarm, {:at, DateTime.to_naive(soon)}}}
    log = capture_log(fn -> assert {{:bad_return, _, _}, _} = fail(Lot, 1, naive) end)
    assert log =~ "an alarm takes whole milliseconds"
  end

  test "a failing alarm is listed, retried and discarded" do
    fails = :atomics.new(1, [])
    state = %{alarm: fn -> 1 = :atomics.get(fails, 1) end}
    for id <- 1..2, do: :ok = Lot.call(id, {:set, state, {:alarm, 0}})
    eventually(fn -> length(Lot.stuck()) == 2 end)
    [%{receiver: {Lot, id}, ref: ref} = stuck] = Lot.stuck(limit: 1)
    assert %{kind: :alarm, message: :alarm, attempts: 1, last_error: {:crashed, _}} = stuck
    assert DateTime.compare(stuck.next_attempt, DateTime.utc_now()) == :gt
    assert Session.stuck() == []

    assert ExUnit.CaptureIO.capture_io(&Holt.Cluster.overview/0) =~
             "stored casts 0, alarms and tasks 2"

    :ok = Lot.retry_cast(ref)
    eventually(fn -> match?([%{ref: ^ref, attempts: 2}, %{attempts: 1}], Lot.stuck()) end)
    assert capture_log(fn -> :ok = Lot.discard_cast(ref) end) =~ "has asked, its alarm"

    assert {Lot.fire_alarm(id), Lot.discard_cast(ref)} ==
             {{:error, :no_alarm}, {:error, :not_found}}

    :atomics.put(fails, 1, 1)
    [%{ref: other}] = Lot.stuck()
    :ok = Lot.retry_cast(other)
    eventually(fn -> Lot.stuck() == [] end)
    assert Lot.fire_alarm(3 - id) == {:error, :no_alarm}
  end

  test "bad arguments are explained" do
    assert_raise ArgumentError, ~r/pass the ref of an entry/, fn -> Lot.discard_cast(%{}) end
    assert_raise ArgumentError, ~r/limit.*from 1 on/s, fn -> Lot.stuck(limit: 0) end
    assert_raise ArgumentError, ~r/without a sandbox/, fn -> Holt.Entity.advance(Lot, 1) end
    assert_raise ArgumentError, ~r/2nd argument/, fn -> Lot.await_casts(:soon) end
    assert_raise ArgumentError, ~r/metadata.*list of/s, fn -> Lot.start_link(metadata: :id) end
  end

  test "sys gets, replaces and converts the entity's own state" do
    :ok = Lot.call(1, {:set, %{price: 1}, []})
    pid = Lot.whereis(1)
    assert :sys.get_state(pid) == %{price: 1}
    assert {:callback_failed, _, _} = catch_error(:sys.replace_state(pid, &Map.fetch!(&1, :none)))
    assert :sys.replace_state(pid, &%{&1 | price: 2}) == %{price: 2}
    :ok = :sys.suspend(pid)
    assert :sys.change_code(pid, Lot, :old, :extra) == :ok
    :ok = :sys.resume(pid)
    assert Lot.call(1, &self/0) == pid
    assert Lot.peek(1) == {:ok, %{price: 2, old: :extra}}

    grow = fn _state -> %{large: :binary.copy("x", 2_000_000)} end
    assert {{:shutdown, {:state_too_large, _, _}}, _} = catch_exit(:sys.replace_state(pid, grow))
  end

  test "sys gets the state of an entity that has not restored it yet" do
    :ok = Lot.call(1, {:set, %{price: 1}, []})
    :ok = Lot.stop(1)
    {:ok, pid} = :holt_entity_server.start(Lot, 1)
    assert :sys.get_state(pid) == %{price: 1}
  end

  test "sys traces, logs and counts what it would for a GenServer" do
    :ok = Lot.call(1, {:set, %{}, []})
    {test, pid} = {self(), Lot.whereis(1)}
    :ok = :sys.log(pid, true)
    :ok = :sys.statistics(pid, true)
    {set, cast} = {{:set, %{price: 1}, []}, fn -> true end}

    trace =
      ExUnit.CaptureIO.capture_io(fn ->
        Process.group_leader(pid, Process.group_leader())
        :ok = :sys.trace(pid, true)
        :ok = Lot.call(1, set)
        GenServer.cast(pid, cast)
        :ok = :sys.trace(pid, false)
      end)

    assert trace =~ "got call {set,\#{price => 1},[]} from #{:erlang.pid_to_list(test)}"
    assert trace =~ "sent ok to #{:erlang.pid_to_list(test)}, new state \#{price => 1}"

    assert {:ok,
            [
              {:in, {:"$gen_call", {^test, _} = from, ^set}},
              {:out, :ok, from, %{price: 1}},
              {:in, {:"$gen_cast", ^cast}},
              {:noreply, %{price: 1}}
            ]} = :sys.log(pid, :get)

    {:ok, statistics} = :sys.statistics(pid, :get)
    assert {statistics[:messages_in], statistics[:messages_out]} == {2, 1}
  end

  test "a stop for an abnormal reason is logged, without secrets" do
    stop = fn reason ->
      :ok = Session.call(1, {:login, "made-up"})
      {:ok, log} = with_logs(fn -> GenServer.stop(Session.whereis(1), reason) end)
      log
    end

    assert Enum.map([:normal, :shutdown, {:shutdown, :why}], stop) == ["", "", ""]
    log = stop.({:why, "made-up"})
    assert log =~ "Session 1 stops and keeps its stored state"
    assert log =~ "crash_reason: {{:why, :hidden}, []}"
    refute log =~ "made-up"
  end

  test "a failed call has its request unless format_status hides it" do
    request = {:pin, fn _wallet -> exit(:refused) end}

    shown = fn format ->
      Process.put(:format, format)
      {_, {:holt_entity, :call, [Wallet, 1, shown]}} = fail(Wallet, 1, request)
      shown
    end

    in_record = &put_elem(&1, 1, :hidden)

    over = fn change ->
      &Map.new(&1, fn
        {:state, state} -> {:state, change.(state)}
        other -> other
      end)
    end

    for change <- [&Map.delete(&1, :key), &%{&1 | key: nil, balance: &1.balance}] do
      assert shown.(over.(change)) == request
      assert shown.(&%{&1 | state: change.(&1.state)}) == request
      assert shown.(&%{&1 | state: change.(&1.state), message: :secret}) == :secret
    end

    assert shown.(over.(in_record)) == request

    together = fn
      %{state: state, message: _} = status -> %{status | state: in_record.(state), message: nil}
      status -> status
    end

    assert shown.(together) == :hidden
  end

  test "a crash keeps the maps of its reason that have nothing hidden" do
    reason = fn crash -> elem(elem(fail(Wallet, 1, {:run, crash}), 0), 1) end
    details = fn build -> elem(reason.(&raise(Declined, details: build.(&1))), 0).details end
    assert details.(fn _ -> %{code: 51} end) == %{code: 51}
    assert reason.(fn _ -> exit({:declined, [%{code: 51}]}) end) == {:declined, [%{code: 51}]}

    assert details.(&%{copy: &1.key}) == :hidden
    assert details.(&%{next: %{&1 | key: "fresh"}}) == :hidden
    assert {{:badkey, :id, :hidden}, _} = reason.(&Map.new(pin: &1.balance + 1234).id)
  end

  test "the handler of a call gets the listed keys of the caller's metadata" do
    keys = fn -> Keyword.take(Logger.metadata(), [:request_id, :user, :entity_id]) |> Map.new() end
    Logger.metadata(request_id: "r1", user: 5)
    assert Lot.call(1, keys) == %{request_id: "r1", entity_id: 1}
    assert Lot.call(2, fn -> Lot.call(1, keys) end) == %{request_id: "r1", entity_id: 1}
    assert Task.await(Task.async(fn -> Lot.call(1, keys) end)) == %{entity_id: 1}
    assert Session.call(1, {:run, &{:reply, keys.(), &1}}) == %{entity_id: 1}

    test = self()
    :ok = Lot.call(1, {:set, %{}, {:continue, fn -> send(test, keys.()) end}})
    assert_receive %{entity_id: 1} = later, 30_000
    refute later[:request_id]
    crash = fn -> fail(Lot, 1, fn -> raise "boom" end) end
    assert capture_log([metadata: [:request_id]], crash) =~ "request_id=r1"
  end

  test "what format_status hides is in no failure and no log" do
    user = %{token: "made-up-token", pin: 987_654, role: :auditor, key: <<200, 201, 202, 203>>}

    crashes = [
      & &1.locale,
      &(:none = &1.token),
      &String.to_integer(&1.token),
      &raise("bad user #{&1.token}"),
      &raise("bad pin #{&1.pin}"),
      &raise("bad key #{inspect(&1.key)}"),
      &exit({:denied, [binary_part(&1.token, 0, 7)], &1.role}),
      &apply(fn -> :ok end, [&1]),
      &exit({{:call_cycle, [{Session, &1.token}]}, :call}),
      &Enum.to_list(&1.token),
      &Map.new([&1.token]),
      &exit(to_charlist(&1.token)),
      &{:bad, Map.put(&1, :fresh, "new-secret")},
      &{:stop, {:denied, &1.token}, &1}
    ]

    for crash <- crashes do
      {failure, log} = with_logs(fn -> login_and_fail(user, {:run, crash}) end)
      assert log =~ "stops and keeps its stored state"
      refute inspect(failure) <> log =~ ~r/made-up|987654|auditor|200, 201|new-secret/
    end

    assert {{:crashed, {%{message: "closed"}, [{__MODULE__, _, 1, _} | _]}}, _} =
             with_logs(fn -> login_and_fail(user, {:run, fn _ -> raise "closed" end}) end)

    assert {{:crashed, {{:badkey, :locale, :hidden}, _}}, _} =
             with_logs(fn -> login_and_fail(user, {:run, & &1.locale}) end)

    {failure, log} = with_logs(fn -> login_and_fail(Map.put(user, :is_old, true), :any) end)
    assert log =~ ":locale not found"
    refute inspect(failure) <> log =~ "made-up"
  end

  test "secrets are in no exit reason, of a caller or of the entity" do
    {failure, log} =
      with_logs(fn -> fail(Lot, 1, fn -> Session.call(1, {:password, "made-up"}) end) end)

    assert log =~ "{:password, :hidden}"
    refute inspect(failure) <> log =~ "made-up"

    :ok = Session.call(1, {:login, "made-up"})
    monitor = Process.monitor(Session.whereis(1))
    :ok = Session.call(1, {:run, &{:stop, {:denied, &1}, :ok, &1}})
    assert_receive {:DOWN, ^monitor, _, _, {:shutdown, {:crashed, {:denied, :hidden}}}}, 30_000
  end

  test "calls that wait share one run of after_save" do
    test = self()
    show = &send(test, {:shown, &1.count})
    :ok = Lot.call(1, {:set, %{after_save: show, count: 0}, []})
    assert_receive {:shown, 0}, 30_000
    pid = Lot.whereis(1)
    :erlang.suspend_process(pid)

    # The reads give the writer the time to finish each change before the next.
    requests =
      for count <- 1..5,
          request <- [{:set, %{after_save: show, count: count}, []}, fn -> Process.sleep(5) end],
          do: :gen_server.send_request(pid, request)

    :erlang.resume_process(pid)
    for request <- requests, do: {:reply, :ok} = :gen_server.receive_response(request, 30_000)
    assert_receive {:shown, count}, 30_000
    assert count > 1
  end

  test "a hidden message is not in the logs of its cast, or of its removal" do
    {:ok, log} =
      with_logs(fn ->
        :ok = Session.call(1, {:relay, {:password, "made-up"}})
        eventually(fn -> Session.stuck() != [] end)
        Session.discard_cast(hd(Session.stuck()).ref)
      end)

    assert log =~ "its stored cast to Holt.EntityDebugTest.Session 2: {:password, :hidden}"
    refute log =~ "made-up"
  end

  defp login_and_fail(user, request) do
    :ok = Session.call(1, {:login, user})
    :ok = Session.stop(1)
    elem(fail(Session, 1, request), 0)
  end

  # The entity logs its crash after it has replied.
  defp fail(type, id, request) do
    failure = catch_exit(type.call(id, request))
    eventually(fn -> type.whereis(id) == nil end)
    failure
  end

  # Returns the text and the metadata.  The rate limit starts anew.
  defp with_logs(fun) do
    for topic <- [:states, :messages], do: :ets.delete(:holt_log, {Session, topic})
    :ok = :logger.add_handler(:copy, __MODULE__, %{config: self()})
    result = fun.()
    :ok = :logger.remove_handler(:copy)
    {result, logged()}
  end

  def log(event, %{config: test}), do: send(test, {:logged, event})

  defp logged do
    receive do
      {:logged, event} ->
        text = :logger_formatter.format(event, %{template: [:msg]})
        IO.chardata_to_string(text) <> inspect(event.meta, limit: :infinity) <> logged()
    after
      0 -> ""
    end
  end

  defp eventually(condition),
    do: :holt_test.wait_until(condition, System.monotonic_time(:millisecond) + 30_000)
end
