%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs what becomes of children, and emits their telemetry events.  Crashes and starts have
%% the form of OTP's supervisor reports, which tools know, but without the start arguments
%% and the state.
-module(holt_reports).

-include("holt_if.hrl").
-include_lib("kernel/include/logger.hrl").

-export([child/4, starting/2, started/5, failover/3, unaware/4, cannot_run/2, quorum/2, queue/2]).
-export([not_asked/4, blamed/2, stop_timed_out/2, log/4, write/4]).
-export([new_counters/0, metrics/0, samples/1]).

-define(COUNTERS, #{
    [holt, child, start, stop] => {1, child_starts, <<"Child processes started on this node">>},
    [holt, child, start, exception] => {2, child_start_failures, <<"Starts that gave no process">>},
    [holt, child, stop] => {3, child_stops, <<"Children that ended for good">>},
    [holt, child, crash] => {4, child_crashes, <<"Exits that were reported as crashes">>},
    [holt, child, quarantine] => {5, child_quarantines, <<"Children put in quarantine">>},
    [holt, child, failover] => {6, child_failovers, <<"Children taken over from a lost process">>},
    [holt, child, move, stop] => {7, child_moves, <<"Child processes stopped for a move">>},
    [holt, child, state_lost] => {8, child_states_lost, <<"States that were not handed over">>}
}).

-define(META(Domain, Title, Tag, Type, Name), #{
    domain => Domain,
    instance => Name,
    report_cb => fun supervisor:format_log/2,
    logger_formatter => #{title => Title},
    error_logger => #{tag => Tag, type => Type, report_cb => fun supervisor:format_log/1}
}).

%% @doc Reports a step in a child's life.  `Notes' are those of its keeper, and its `pid'.
-spec child(Name :: atom(), Id :: term(), What :: term(), Notes :: map()) -> ok.
child(Name, Id, Step, Notes) ->
    What = redact(Step, Name, Id),
    case event(What, Notes) of
        {Event, Measurements, Metadata} ->
            ok = emit(Name, [holt, child | Event], Measurements, Metadata#{id => Id});
        none ->
            ok
    end,
    #{debug := IsDebug, quarantine_ms := Ms} = holt_children:config(Name),
    case line(What, Ms) of
        {otp, Error, Reason} ->
            _ =
                (Error =/= start_error orelse holt_log:may_say(Name, starts, Reason)) andalso
                    supervisor_report(Name, Id, Error, Reason, Notes);
        {debug, Text, Terms} ->
            _ = IsDebug andalso log_child(notice, Name, Id, Text, Terms);
        {Level, hangs, Text, Terms} ->
            IsLogged = holt_crashes:hangs(Name, Id) andalso holt_log:may_say(Name, hangs),
            _ = IsLogged andalso log_child(Level, Name, Id, Text, Terms);
        {Level, Topic, Text, Terms} ->
            _ = holt_log:may_say(Name, Topic, What) andalso log_child(Level, Name, Id, Text, Terms);
        none ->
            ok
    end,
    ok.

-spec redact(What, Name :: atom(), Id :: term()) -> What when What :: term().
redact({Step, {bad_handoff_reply, Reply}}, _Name, _Id) ->
    {Step, {bad_handoff_reply, holt_quotes:shape(Reply)}};
redact({stops, {too_large, _Bytes, _Max}} = What, _Name, _Id) ->
    What;
redact({stops, Reason}, _Name, _Id) ->
    %% The process has logged the rest of a crash on the request for its state.
    {stops, holt_exit_reason:kind(Reason)};
redact({exited, Reason}, Name, Id) ->
    {exited, holt_child_label:redact(holt_state_quotes:in_exit(Reason), Name, Id)};
redact({start_error, Reason}, Name, Id) ->
    {start_error, holt_child_label:redact(holt_state_quotes:in_start(Reason), Name, Id)};
redact({bad_strategy, Reason}, Name, Id) ->
    {bad_strategy, holt_child_label:redact(Reason, Name, Id)};
redact(What, _Name, _Id) ->
    What.

-spec line(What :: term(), QuarantineMs :: timeout()) -> tuple() | none.
line({exited, Reason}, _) ->
    {otp, child_terminated, Reason};
line({start_error, Reason}, _) when Reason =/= killed -> {otp, start_error, Reason};
line(killed, _) ->
    {otp, shutdown_error, killed};
line(ended, _) ->
    {debug, "has ended", []};
line({moved, here, _}, _) ->
    {debug, "is stopped on this node", []};
line({moved, To, _}, _) ->
    {debug, "moves to ~ts", [To]};
line(quarantined, infinity) ->
    {error, starts, "has crashed too often, and waits for restart_child/2", []};
line(quarantined, Ms) ->
    {error, starts, "has crashed too often, and is quarantined for ~ts ms", [Ms]};
line({timed_out, yes, Name}, _) ->
    {warning, calls, "is in quarantine, so a call to ~ts has timed out", [Name]};
line({timed_out, or_backoff, Name}, _) ->
    {warning, calls, "is in backoff or in quarantine, so a call to ~ts has timed out", [Name]};
line({name_taken, {Registry, Key, Holder}}, _) ->
    {notice, conflicts, "waits for the name ~ts in ~ts, which is held by ~ts", [
        Key, Registry, Holder
    ]};
line({duplicate, Other}, _) ->
    {notice, conflicts, "is dropped as a duplicate of ~ts, which has taken its name", [Other]};
line(blocks_starts, _) ->
    Format =
        "cannot start, and keeps its id and names. To let a start with other arguments replace it, "
        "set the option replace_failing to true",
    {warning, blocked_starts, Format, []};
line(ignored, _) ->
    {warning, removals, "is removed, because its start returns ignore on this node", []};
line({stays, Why}, _) when Why =/= ignored ->
    {warning, moves, "stays on this node, because its handoff failed: ~ts", [Why]};
line({stops, Why}, _) ->
    {warning, states, "stops without handing over its state: ~ts", [Why]};
line({lost, Nodes}, _) ->
    {warning, states, "starts without its state, which none of the nodes ~ts can supply", [Nodes]};
line({unmerged, Why}, _) ->
    {warning, states, "may lack a state that was handed over, which cannot be merged: ~ts", [Why]};
line(rejected, _) ->
    {warning, states, "has crashed on the state that it was given, and restarts without it", []};
line(by_link, _) ->
    {notice, links, "has exited with a linked process that holt has stopped, and starts again", []};
line(hangs, _) ->
    {warning, hangs, "has not returned from its start function", []};
line(overdue_calls, _) ->
    Format =
        "has to leave with calls that got no reply in time; if a reply needs more than three "
        "casts, trap exits and save in terminate/2, or use handoff",
    {warning, calls, Format, []};
line(overdue_messages, _) ->
    Format =
        "has to leave with messages still in its mailbox; "
        "raise its shutdown, or an entity type's handoff_ms",
    {warning, calls, Format, []};
line({unread, Count}, _) ->
    {warning, calls, "has to leave with ~ts unread messages in its mailbox", [Count]};
line({postponed, Count, Why}, _) ->
    {warning, messages, "loses ~ts casts that it has postponed, because " ++ loss(Why), [Count]};
line({dropped, Count}, _) ->
    {warning, messages, "has stayed down, so ~ts messages to it are dropped", [Count]};
line({bad_strategy, Why}, _) ->
    {error, callbacks, "is placed by hashing, because the distribution module failed: ~ts", [Why]};
line(_What, _) ->
    none.

-spec loss(redacted | too_large | previous_release) -> string().
loss(redacted) -> "its format_status/1 may have changed them; leave the key postponed as it is";
loss(too_large) -> "they exceed handoff_bytes_max, or spec_bytes_max if no node is ready for it";
loss(previous_release) -> "its next node runs holt 0.11.0".

-spec event(What :: term(), Notes :: map()) -> {[atom()], map(), map()} | none.
event({exited, Reason}, _) ->
    {[crash], #{count => 1}, #{reason => Reason}};
event(quarantined, _) ->
    {[quarantine], #{count => 1}, #{}};
event(ended, _) ->
    {[stop], #{count => 1}, #{}};
event({moves, To}, _) ->
    {[move, start], #{system_time => erlang:system_time()}, #{to => node_of(To)}};
event({called_off, Reason}, Notes) ->
    {[move, exception], since(Notes), #{kind => exit, reason => Reason}};
event({moved, To, Move}, Notes) ->
    Bytes = byte_size(maps:get(state, Move, <<>>)),
    {[move, stop], (since(Notes))#{state_bytes => Bytes}, #{to => node_of(To)}};
event({Lost, Why}, _) when Lost =:= lost; Lost =:= stops; Lost =:= unmerged ->
    {[state_lost], #{count => 1}, #{reason => Why}};
event(rejected, _) ->
    {[state_lost], #{count => 1}, #{reason => crashed}};
event(_What, _) ->
    none.

-spec since(#{began := integer(), _ => _}) -> #{duration := integer()}.
since(#{began := Began}) -> #{duration => erlang:monotonic_time() - Began}.

-spec node_of(holt_nif:member() | line | here) -> node() | undefined.
node_of({_, Node}) -> Node;
node_of(_) -> undefined.

%% @doc Begins the span of a start.
-spec starting(holt_children:config(), Id :: term()) -> Began :: integer().
starting(#{name := Name}, Id) ->
    Time = #{system_time => erlang:system_time()},
    ok = emit(Name, [holt, child, start, start], Time, #{id => Id}),
    erlang:monotonic_time().

%% @doc Ends the span of a start.  Elixir shows all of level `info' but the reports of this domain.
-spec started(holt_children:config(), Id :: term(), holt_child:child(), term(), integer()) -> ok.
started(#{name := Name, debug := IsDebug} = Config, Id, Child, {started, Started, _}, Began) ->
    Pid = element(2, Started),
    ok = emit(Name, [holt, child, start, stop], since(#{began => Began}), #{id => Id, pid => Pid}),
    _ = IsDebug andalso log_child(notice, Name, Id, "runs as ~ts", [Pid]),
    _ =
        logger:allow(info, ?MODULE) andalso
            ?LOG_INFO(
                #{
                    label => {supervisor, progress},
                    report => [
                        {supervisor, {local, Name}}, {started, reported(Config, Id, Pid, [Child])}
                    ]
                },
                ?META([otp, sasl, holt], "PROGRESS REPORT", info_report, progress, Name)
            ),
    ok;
started(#{name := Name} = Config, Id, Child, Failed, Began) ->
    Reason = holt_child_label:redact_for(holt_state_quotes:in_start(Failed), Child, Config),
    Metadata = #{id => Id, kind => error, reason => Reason},
    emit(Name, [holt, child, start, exception], since(#{began => Began}), Metadata).

-spec failover(Name :: atom(), Id :: term(), Former :: pid()) -> ok.
failover(Name, Id, Former) ->
    emit(Name, [holt, child, failover], #{count => 1}, #{id => Id, from => node(Former)}).

-spec quorum(Name :: atom(), HasQuorum :: boolean()) -> ok.
quorum(Name, true) ->
    ok = holt_conditions:release({no_quorum, Name}),
    emit(Name, [holt, quorum, regained], #{count => 1}, #{});
quorum(Name, false) ->
    ok = holt_conditions:hold({no_quorum, Name}, none),
    emit(Name, [holt, quorum, lost], #{count => 1}, #{}).

%% @doc Publishes the lengths of the scheduler's queues.
-spec queue(Name :: atom(), #{atom() => non_neg_integer()}) -> ok.
queue(Name, Counts) ->
    ok = holt_keepers:set_fact(holt_children:config(Name), queue, Counts),
    emit(Name, [holt, supervisor, queue], maps:remove(lanes, Counts), #{}).

%% @doc Logs, once per kind of process, that it does not know the handoff messages.
-spec unaware(Name :: atom(), {term(), module()}, Tag :: atom(), holt_probe:verdict()) -> ok.
unaware(Name, {Function, Module}, Tag, Verdict) ->
    Text =
        "a ~ts process started by ~ts does not handle begin_handoff with the handoff_tag ~ts "
        "(~ts). Such processes now stay where they are until this node stops, and then those that "
        "do not answer lose their state. "
        "Handle the handoff messages, set handoff_tag to the format that they use (~ts for ~ts), "
        "or set handoff to false",
    Terms = [Module, Function, Tag, without_data(Verdict), holt, {holt, begin_handoff}],
    log(warning, Name, Text, Terms).

%% The stack trace of a missing clause has the state.
-spec without_data(holt_probe:verdict()) -> holt_probe:verdict().
without_data({crashed, Reason}) -> {crashed, holt_exit_reason:kind(Reason)};
without_data(Verdict) -> Verdict.

%% @doc Logs how many processes have left without a request for their state.
-spec not_asked(Name :: atom(), holt_probe:kind(), Count :: pos_integer(), pos_integer()) -> ok.
not_asked(Name, {Function, Module}, Count, Failures) ->
    Text =
        "~ts processes of ~ts, started by ~ts, were not asked for their state, because ~ts others "
        "had failed on begin_handoff and none had answered. Handle that message in every state, or "
        "set handoff to false",
    log(warning, Name, Text, [Count, Module, Function, Failures]).

%% @doc Logs, once per start function, that its children wait for code.
-spec cannot_run(Name :: atom(), holt_readiness:function_name()) -> ok.
cannot_run(Name, Function) ->
    Text =
        "no member can run ~ts, so its children wait. Deploy a node that has this function, start "
        "them again with their new start function, or remove them with terminate_child/2 or "
        "unregister_name/1; which_children/1 lists them as restarting",
    IsFirst = holt_keepers:swap_fact(holt_children:config(Name), {logged, Function}, none, true),
    _ = IsFirst andalso log(error, Name, Text, [Function]),
    ok.

%% @doc Logs that this member counts as failing for a start function.
-spec blamed(Name :: atom(), holt_readiness:function_name()) -> ok.
blamed(Name, Function) ->
    Text =
        "starts of ~ts fail or hang on this node, so its children go to other members for now. "
        "Check what they need here, such as a setting or a connection",
    log(warning, Name, Text, [Function]).

%% @doc Logs that a stop or a drain has ended with children left on this node.
-spec stop_timed_out(Name :: atom(), shutdown | stalled) -> ok.
stop_timed_out(Name, shutdown) ->
    Text =
        "the stop has timed out, so the children that are left are killed. Raise the "
        "supervisor's shutdown option, or shorten their terminate/2",
    log(warning, Name, Text, []);
stop_timed_out(Name, stalled) ->
    log(warning, Name, "the stop has timed out, because no child has left for a minute", []).

-spec supervisor_report(atom(), term(), atom(), Reason :: term(), Notes :: map()) -> ok.
supervisor_report(Name, Id, Error, Reason, Notes) ->
    Specs = [Child || {_, _, Child} <- [holt_child:read(Name, Id)]],
    Offender = reported(holt_children:config(Name), Id, maps:get(pid, Notes, none), Specs),
    Report = [
        {supervisor, {local, Name}}, {errorContext, Error}, {reason, Reason}, {offender, Offender}
    ],
    %% Elixir shows no report of the first domain, as it shows none of its own supervisors.
    {Level, Domain} =
        case {Error, Notes} of
            {child_terminated, #{crash_logged := true}} -> {notice, [otp, sasl, holt]};
            _ -> {error, [holt]}
        end,
    ?LOG(
        Level,
        #{label => {supervisor, Error}, report => Report},
        ?META(Domain, "SUPERVISOR REPORT", error_report, supervisor_report, Name)
    ).

%% A child as OTP's reports have it.  Its first name stands for a generated id.
-spec reported(holt_children:config(), Id :: term(), pid() | none, [holt_child:child()]) ->
    [{atom(), term()}].
reported(#{ids := Ids}, Id, Pid, Specs) ->
    [First | _] = [Key || {_Registry, Key} <- holt_child_label:own()] ++ [undefined],
    [{pid, ?IF(is_pid(Pid), Pid, undefined)}, {id, ?IF(Ids =:= generated, First, Id)}] ++
        lists:flatmap(fun spec_fields/1, Specs).

-spec spec_fields(holt_child:child()) -> [{atom(), term()}].
spec_fields(#{start := Start, restart := Restart, shutdown := Shutdown, type := Type}) ->
    [
        %% OTP reports a temporary child in this way, so formatters know it.
        {mfargs, setelement(3, Start, undefined)},
        {restart_type, Restart},
        {significant, false},
        {shutdown, Shutdown},
        {child_type, Type}
    ].

-spec log_child(logger:level(), atom(), term(), string(), [term()]) -> ok.
log_child(Level, Name, Id, Text, Terms) ->
    write(Level, Name, "its child ~ts " ++ Text, [holt_child_label:text(Name, Id) | show(Terms)]).

%% @doc Logs a line about a supervisor, under the name that the user has given its instance.
-spec log(logger:level(), Name :: atom(), string(), [term()]) -> ok.
log(Level, Name, Text, Terms) ->
    write(Level, Name, Text, show(Terms)).

-spec show([term()]) -> [unicode:chardata()].
show(Terms) ->
    [holt_error:show(Term, 30) || Term <- Terms].

%% @doc Does the same with terms that are text already.
-spec write(logger:level(), Name :: atom(), string(), [unicode:chardata()]) -> ok.
write(Level, Name, Text, Shown) ->
    Owners = [Registry || #{names := #{registry := Registry}} <- [holt_children:config(Name)]],
    Instance = holt_log:instance(hd(Owners ++ [Name])),
    ?LOG(Level, "holt: supervisor ~ts: " ++ Text, [Instance | Shown], holt_log:meta(Name, #{})).

%%--------------------------------------------------------------------
%% Metrics

-spec emit(atom(), holt_handlers:event(), Measurements :: map(), Metadata :: map()) -> ok.
emit(Name, Event, Measurements, Metadata) ->
    case ?COUNTERS of
        #{Event := {Index, _, _}} ->
            ok = counters:add(map_get(counters, holt_children:config(Name)), Index, 1);
        #{} ->
            ok
    end,
    holt_bell:tell(Name, Event, Measurements, Metadata).

-spec new_counters() -> counters:counters_ref().
new_counters() ->
    counters:new(map_size(?COUNTERS), []).

-spec metrics() -> [{atom(), counter | gauge, Unit :: atom(), Help :: binary()}].
metrics() ->
    [{Metric, counter, children, Help} || {_, Metric, Help} <- maps:values(?COUNTERS)] ++
        [
            {children_queued, gauge, children, <<"Starts and moves queued or under way">>},
            {children_waiting, gauge, children,
                <<"Starts and moves that wait for a ready member">>},
            {has_quorum, gauge, boolean, <<"1 if enough members are present to run children">>}
        ].

-spec samples(Name :: atom()) -> [{Metric :: atom(), none, integer()}].
samples(Name) ->
    case {holt_nif:children_quorate(Name), holt_children:find_config(Name)} of
        {HasQuorum, {ok, #{counters := Counters} = Config}} when is_boolean(HasQuorum) ->
            Jobs = fun(Key) ->
                lists:sum([N || #{Key := N} <- [holt_keepers:fact(Config, queue)]])
            end,
            [
                {Metric, none, counters:get(Counters, Index)}
             || {Index, Metric, _} <- maps:values(?COUNTERS)
            ] ++
                [
                    {children_queued, none, Jobs(queued) + Jobs(active)},
                    {children_waiting, none, Jobs(parked)},
                    {has_quorum, none, ?IF(HasQuorum, 1, 0)}
                ];
        _ ->
            []
    end.
