%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Learns which processes have logged their own crash, so that holt logs no second error.
%%
%% An exit reason does not show that: a server that dies through a link has the reason of another,
%% and logs nothing.  But a primary filter of the logger runs in the process that logs, and so
%% before its exit.
%%
%% A healthy server crashes if it lacks a clause for a handoff message.  holt has caused that crash,
%% so the filter takes the state out of its three reports: those of the behaviour, of `proc_lib' and
%% of a supervisor.  Only the first shows the message, so it leaves a note for the others.  From any
%% other crash report, the filter takes only a state that such a crash has passed on, or that holt
%% has put into the mailbox.
-module(holt_crash_filter).

-export([install/0, uninstall/0, take/1]).
%% For logger
-export([filter/2]).

%% A parent that reads the exit later than this logs the crash again.
-define(NOTE_MS, 5000).

-spec install() -> ok.
install() ->
    _ = logger:add_primary_filter(?MODULE, {fun ?MODULE:filter/2, none}),
    ok.

-spec uninstall() -> ok.
uninstall() ->
    _ = logger:remove_primary_filter(?MODULE),
    ok.

%% @private
-spec filter(logger:log_event(), none) -> logger:log_event() | ignore.
filter(#{msg := {report, #{label := Label} = Report}} = Event, none) when
    Label =:= {gen_server, terminate};
    Label =:= {gen_statem, terminate};
    Label =:= {'Elixir.Task.Supervisor', terminating}
->
    ok = holt_conditions:note({crash_logged, self()}, none, ?NOTE_MS),
    Event#{msg := {report, of_behaviour(Report)}};
filter(#{msg := {report, #{label := Label, report := Body} = Report}} = Event, none) ->
    case {Label, Body} of
        {{proc_lib, crash}, [Info, Neighbours]} when length(Info) > 0 ->
            Event#{msg := {report, Report#{report := [of_process(Info), Neighbours]}}};
        {{supervisor, _Context}, Info} when length(Info) > 0 ->
            Event#{msg := {report, Report#{report := of_supervisor(Info)}}};
        _Other ->
            ignore
    end;
filter(_Event, none) ->
    ignore.

-spec of_behaviour(Report :: map()) -> map().
of_behaviour(#{report := #{} = OfTask} = Report) ->
    Report#{report := of_behaviour(OfTask)};
of_behaviour(Report) ->
    Shown = update([last_message, queue, postponed], fun holt_state_quotes:in_messages/1, Report),
    case holt_state_quotes:is_handoff(last_message(Report)) of
        true ->
            ok = holt_conditions:note({handoff_crash, self()}, none, ?NOTE_MS),
            Hidden = maps:merge(Shown, #{state => hidden, log => []}),
            update([reason], fun without_state/1, Hidden);
        false ->
            update([reason], fun holt_state_quotes:in_bystander/1, Shown)
    end.

-spec last_message(Report :: map()) -> term().
last_message(#{last_message := {'$gen_cast', Message}}) -> Message;
last_message(#{last_message := Message}) -> Message;
last_message(#{queue := [{_EventType, Message} | _]}) -> Message;
last_message(#{}) -> none.

-spec of_process(Info :: list()) -> list().
of_process(Info) ->
    Shown = update([messages], fun holt_state_quotes:in_messages/1, Info),
    case has_crashed_on_handoff(self()) of
        true ->
            Hidden = update([dictionary], fun(_Entries) -> [] end, Shown),
            update([error_info], fun without_state/1, Hidden);
        false ->
            update([error_info], fun holt_state_quotes:in_bystander/1, Shown)
    end.

-spec of_supervisor(Info :: list()) -> list().
of_supervisor(Info) ->
    Pids = [Pid || {offender, Child} <- Info, length(Child) > 0, {pid, Pid} <- Child],
    case lists:any(fun has_crashed_on_handoff/1, Pids) of
        true -> update([reason], fun holt_state_quotes:in_handoff_crash/1, Info);
        false -> update([reason], fun holt_state_quotes:in_bystander/1, Info)
    end.

-spec has_crashed_on_handoff(pid() | undefined) -> boolean().
has_crashed_on_handoff(Pid) ->
    holt_conditions:find({handoff_crash, Pid}) =/= error.

%% `gen_statem' and `proc_lib' report the class too.
-spec without_state(Reason :: term()) -> term().
without_state({Class, Reason, Stack}) when Class =:= error; Class =:= exit; Class =:= throw ->
    {Error, Frames} = holt_state_quotes:in_handoff_crash({Reason, Stack}),
    {Class, Error, Frames};
without_state(Reason) ->
    holt_state_quotes:in_handoff_crash(Reason).

%% Changes those of these fields that a report has.
-spec update(Keys :: [atom()], fun((term()) -> term()), Fields) -> Fields when
    Fields :: map() | list().
update(Keys, Fun, #{} = Fields) ->
    maps:merge(Fields, maps:map(fun(_Key, Value) -> Fun(Value) end, maps:with(Keys, Fields)));
update(Keys, Fun, Fields) ->
    Replace = fun(Key, Before) ->
        case lists:keyfind(Key, 1, Before) of
            {Key, Value} -> lists:keyreplace(Key, 1, Before, {Key, Fun(Value)});
            _Missing -> Before
        end
    end,
    lists:foldl(Replace, Fields, Keys).

%% @doc Returns, once, whether a local process that has just exited has logged its crash.
-spec take(pid() | none) -> boolean().
take(Pid) ->
    IsLogged = holt_conditions:find({crash_logged, Pid}) =/= error,
    ok = holt_conditions:release({crash_logged, Pid}),
    IsLogged.
