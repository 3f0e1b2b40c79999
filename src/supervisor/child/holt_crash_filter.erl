%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Learns which processes have logged their own crash, so that holt logs no second error.
%%
%% An exit reason does not show that: a server that dies through a link has the reason of another,
%% and logs nothing.  But a primary filter of the logger runs in the process that logs, and so
%% before its exit.  This one changes no event.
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
-spec filter(logger:log_event(), none) -> ignore.
filter(#{msg := {report, #{label := Label}}}, none) when
    Label =:= {gen_server, terminate};
    Label =:= {gen_statem, terminate};
    Label =:= {'Elixir.Task.Supervisor', terminating}
->
    ok = holt_conditions:note({crash_logged, self()}, none, ?NOTE_MS),
    ignore;
filter(_Event, none) ->
    ignore.

%% @doc Returns, once, whether a local process that has just exited has logged its crash.
-spec take(pid() | none) -> boolean().
take(Pid) ->
    IsLogged = holt_conditions:find({crash_logged, Pid}) =/= error,
    ok = holt_conditions:release({crash_logged, Pid}),
    IsLogged.
