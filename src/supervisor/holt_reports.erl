%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What becomes of children, for the log: in the form of OTP's supervisors, which tools know.
-module(holt_reports).

-include_lib("kernel/include/logger.hrl").

-export([failed/4, given_up/3, name_taken/3, duplicate/3, started/4]).
-export([handoff_failed/4, debug/4]).

-type offender() :: [{atom(), term()}].

%% What the supervisors of OTP say of themselves.
-define(META(Domain, Title, Tag, Type, Name), #{
    domain => Domain,
    instance => Name,
    report_cb => fun supervisor:format_log/2,
    logger_formatter => #{title => Title},
    error_logger => #{tag => Tag, type => Type, report_cb => fun supervisor:format_log/1}
}).

%% @doc It could not be started, has ended, or did not end as it was told to.
-spec failed(
    Name :: atom(),
    start_error | child_terminated | shutdown_error,
    Reason :: term(),
    offender()
) -> ok.
failed(Name, Error, Reason, Offender) ->
    ?LOG_ERROR(
        #{
            label => {supervisor, Error},
            report => [
                {supervisor, {local, Name}},
                {errorContext, Error},
                {reason, Reason},
                {offender, Offender}
            ]
        },
        ?META([holt], "SUPERVISOR REPORT", error_report, supervisor_report, Name)
    ).

%% @doc It has crashed too often.  Of a supervisor of OTP this would be the end.
-spec given_up(Name :: atom(), Id :: term(), QuarantineMs :: timeout()) -> ok.
given_up(Name, Id, infinity) ->
    log(error, Name, Id, "has crashed too often, and waits for restart_child/2", []);
given_up(Name, Id, Ms) ->
    log(error, Name, Id, "has crashed too often, and is quarantined for ~ts ms", [Ms]).

%% @doc Logs that a child cannot start until a name is free.
-spec name_taken(Name :: atom(), Id :: term(), holt_lineage:refusal()) -> ok.
name_taken(Name, Id, {Registry, Key, Holder}) ->
    Text = "waits for the name ~ts in ~ts, which is held by ~ts",
    limited(notice, Name, Id, Text, [Key, Registry, Holder]).

%% @doc Logs that a child's record is dropped in favour of another child.
-spec duplicate(Name :: atom(), Id :: term(), holt_lineage:refusal()) -> ok.
duplicate(Name, Id, {Registry, Key, Holder}) ->
    Text = "is dropped as a duplicate: the name ~ts in ~ts is held by another child, ~ts",
    limited(notice, Name, Id, Text, [Key, Registry, Holder]).

%% @doc Logs that a process has not handed over its state, and what becomes of it.
-spec handoff_failed(Name :: atom(), Id :: term(), stays | stops, Reason :: term()) -> ok.
handoff_failed(Name, Id, stays, Reason) ->
    limited(warning, Name, Id, "stays on this node, because its handoff failed: ~ts", [Reason]);
handoff_failed(Name, Id, stops, Reason) ->
    limited(warning, Name, Id, "stops without handing over its state: ~ts", [Reason]).

%% @doc Logs a step in a child's life if the option `debug' is on.
-spec debug(Name :: atom(), Id :: term(), string(), [term()]) -> ok.
debug(Name, Id, Text, Terms) ->
    _ = map_get(debug, holt_children:config(Name)) andalso log(notice, Name, Id, Text, Terms),
    ok.

-spec limited(logger:level(), atom(), term(), string(), [term()]) -> ok.
limited(Level, Name, Id, Text, Terms) ->
    _ = holt_log:may_say(Name, conflicts) andalso log(Level, Name, Id, Text, Terms),
    ok.

-spec log(logger:level(), atom(), term(), string(), [term()]) -> ok.
log(Level, Name, Id, Text, Terms) ->
    Shown = [holt_error:show(Term, 20) || Term <- Terms],
    ?LOG(
        Level,
        "holt: supervisor ~ts: its child ~ts " ++ Text,
        [holt_error:show(Name, 10), holt_error:show(Id, infinity) | Shown],
        holt_log:meta(Name, #{})
    ).

%% @doc It runs.  Elixir shows all that is of level `info', but for reports of this domain.
-spec started(holt_children:config(), Id :: term(), pid(), holt_child:child()) -> ok.
started(#{name := Name, debug := Debug}, Id, Pid, Child) ->
    _ = Debug andalso log(notice, Name, Id, "runs as ~ts", [Pid]),
    _ =
        logger:allow(info, ?MODULE) andalso
            ?LOG_INFO(
                #{
                    label => {supervisor, progress},
                    report => [
                        {supervisor, {local, Name}}, {started, holt_child:reported(Id, Pid, Child)}
                    ]
                },
                ?META([otp, sasl, holt], "PROGRESS REPORT", info_report, progress, Name)
            ),
    ok.
