%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Learns which processes have logged their own crash, so that holt logs no second error.
%%
%% An exit reason does not show that: a server that dies through a link has the reason of another,
%% and logs nothing.  But a primary filter of the logger runs in the process that logs, and so
%% before its exit.
%%
%% A healthy server crashes if it lacks a clause for `begin_handoff'.  holt has caused that report,
%% so the filter takes the state out of it.  It changes no other event.
-module(holt_crash_filter).

-include("holt_if.hrl").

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
    Event#{msg := {report, without_state(Report)}};
filter(#{msg := {report, #{label := {proc_lib, crash}} = Report}} = Event, none) ->
    Event#{msg := {report, without_state(Report)}};
filter(_Event, none) ->
    ignore.

-spec without_state(logger:report()) -> logger:report().
without_state(#{last_message := {_Tag, begin_handoff}, reason := Reason} = OfServer) ->
    OfServer#{state => hidden, reason := without_arguments(Reason)};
without_state(#{queue := [{{call, _}, {_Tag, begin_handoff}} | _], reason := Reason} = OfMachine) ->
    OfMachine#{state => hidden, reason := without_arguments(Reason)};
without_state(#{report := [[_ | _] = Info, Neighbours]} = OfProcess) ->
    case lists:keyfind(error_info, 1, Info) of
        {_, {_, _, [{_, _, Arguments, _} | _]} = Error} when length(Arguments) > 0 ->
            IsAsked = [Tag || {Tag, begin_handoff} <- Arguments] =/= [],
            Shown = {error_info, ?IF(IsAsked, without_arguments(Error), Error)},
            OfProcess#{report := [lists:keyreplace(error_info, 1, Info, Shown), Neighbours]};
        _NoArguments ->
            OfProcess
    end;
without_state(Report) ->
    Report.

%% Only the top frame of a stack trace has arguments.
-spec without_arguments(Reason :: term()) -> term().
without_arguments({Reason, [{Module, Function, Arguments, Location} | Stack]}) when
    length(Arguments) >= 0
->
    {Reason, [{Module, Function, length(Arguments), Location} | Stack]};
without_arguments({Class, Reason, [_ | _] = Stack}) ->
    erlang:insert_element(1, without_arguments({Reason, Stack}), Class);
without_arguments(Reason) ->
    Reason.

%% @doc Returns, once, whether a local process that has just exited has logged its crash.
-spec take(pid() | none) -> boolean().
take(Pid) ->
    IsLogged = holt_conditions:find({crash_logged, Pid}) =/= error,
    ok = holt_conditions:release({crash_logged, Pid}),
    IsLogged.
