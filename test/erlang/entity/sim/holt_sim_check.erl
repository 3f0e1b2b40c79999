%% SPDX-License-Identifier: Apache-2.0
%% @doc Shows each step of a machine to the rules, and says what has yet to happen after the faults.
%%
%% The rules see only events, effects and rows.  holt_sim_states has those about what is stored,
%% holt_sim_turns about when a callback runs, holt_sim_stops about when an entity stops,
%% holt_sim_replies about replies, holt_sim_casts about casts, holt_sim_overload about refusals,
%% holt_sim_alarms about late alarms, holt_sim_schedule about their order, holt_sim_places about
%% `concurrency', holt_sim_erasure about discarded casts, holt_sim_pauses about the pauses after
%% failures, holt_sim_wakes about the poller, holt_sim_roster about stale reads,
%% holt_sim_steps about long jobs, holt_sim_tasks about tasks, holt_sim_marks about those of
%% unconnected nodes, holt_sim_allowance about the waits of a stopping node,
%% holt_sim_timeouts about the timeouts of callbacks, and holt_sim_jobs about the writer's repeats.
-module(holt_sim_check).

-export([begins/2, runs/3, ran/2, stepped/3, rests/1, unfinished/0, is_full/0]).

-include("holt_sim.hrl").

-define(RULES, [
    holt_sim_states,
    holt_sim_turns,
    holt_sim_stops,
    holt_sim_timeouts,
    holt_sim_overload,
    holt_sim_replies,
    holt_sim_casts,
    holt_sim_erasure,
    holt_sim_waiting,
    holt_sim_schedule,
    holt_sim_pauses,
    holt_sim_places,
    holt_sim_tasks
]).

%% A copy that waits for nothing takes a message.
begins(Copy, Event) ->
    holt_sim_turns:begins(Copy, Event),
    holt_sim_schedule:begins(Copy),
    holt_sim_steps:begins(Copy),
    holt_sim_places:begins(Copy, Event).

%% The handler of a message begins.
runs(Copy, Id, Run) ->
    put({running, Copy}, #result{id = Id, callback = Run#run.callback}),
    holt_sim_turns:runs(Copy, Id, Run),
    holt_sim_schedule:runs(Copy, Id, Run),
    holt_sim_steps:runs(Copy, Id, Run),
    holt_sim_places:runs(Copy, Id, Run),
    holt_sim_stops:runs(Copy, Run),
    holt_sim_overload:runs(Copy, Id, Run),
    holt_sim_casts:runs(Copy, Id, Run).

ran(Copy, Result) ->
    put({running, Copy}, Result).

stepped(Copy, {ran, _Request, Result}, Effects) ->
    stepped(Copy, {returned, Result}, Effects);
stepped(Copy, Event, Effects) ->
    holt_sim_alarms:stepped(Copy, Event, Effects),
    case {Event, Effects} of
        {{returned, _}, [{run, #run{callback = fill}}]} -> ok;
        {{returned, _}, _} -> concluded(erase({running, Copy}), Copy, Effects);
        _ -> event(Event, Copy)
    end,
    [holt_sim_overload:arrives(Request, Effects, Copy) || {request, Request} <- [Event]],
    lists:foreach(fun(Effect) -> effect(Effect, Copy) end, Effects).

event(Event, Copy) ->
    holt_sim_allowance:event(Event, Copy),
    Plain = holt_sim_allowance:least(Event, Copy),
    [Rules:event(Plain, Copy) || Rules <- ?RULES].

effect(Effect, Copy) ->
    note_full_row(Effect),
    holt_sim_allowance:effect(Effect, Copy),
    [Rules:effect(Effect, Copy) || Rules <- ?RULES].

note_full_row({emit, {failed, {backlog_too_large, _, _}}}) ->
    put(full_ms, holt_sim:now());
%% A cast that exceeds the row by itself fails its alarm at every attempt, which is logged.
note_full_row({emit, {alarm_paused, Key, At, {backlog_too_large, Bytes, Max}, _}}) ->
    LargeBytes = holt_sim:setting(large_bytes),
    put({never_fits, Key, At}, Bytes >= LargeBytes andalso LargeBytes > Max);
note_full_row(_Other) ->
    ok.

%% A result is accepted, unless the machine reports an overload or a failure.
concluded(undefined, _Copy, _Effects) ->
    ok;
concluded(#result{id = Id} = Result, Copy, Effects) ->
    case [Notice || {emit, Notice} <- Effects, Notice =:= overloaded orelse is_failure(Notice)] of
        [overloaded | _] ->
            holt_sim_overload:refused(Result, Copy),
            holt_sim_replies:refused(Result);
        [_Failure | _] ->
            put({has_failed, Id}, true);
        [] ->
            MayBeUnstored = holt_sim_states:changes_nothing(Result, Copy),
            HasChanged = holt_sim_states:accepted(Result, Copy, Effects),
            holt_sim_turns:accepted(Result, Copy),
            holt_sim_steps:accepted(Result, Copy),
            holt_sim_waiting:accepted(Result, Copy),
            holt_sim_allowance:accepted(Result, Copy),
            holt_sim_stops:accepted(Result, Copy),
            holt_sim_timeouts:accepted(Result, Copy),
            holt_sim_overload:accepted(Result, Copy, Effects),
            holt_sim_replies:accepted(Result, Copy, Effects),
            holt_sim_casts:accepted(Result, HasChanged, MayBeUnstored, Copy)
    end.

%% A store's error or a kill is that of the next request, which fails without its handler.
is_failure({failed, {store_error, _}}) -> false;
is_failure({alarm_failed, _, {store_error, _}}) -> false;
is_failure({alarm_paused, _, _, {store_error, _}, _}) -> false;
is_failure({failed, {outcome_unknown, killed}}) -> false;
is_failure({alarm_paused, _, _, {outcome_unknown, killed}, _}) -> false;
is_failure({failed, _}) -> true;
is_failure({alarm_paused, _, _, _, _}) -> true;
is_failure(_Notice) -> false.

%% The copy waits for a message, and has none.
rests(Copy) ->
    holt_sim_turns:rests(Copy),
    holt_sim_schedule:rests(Copy),
    holt_sim_pauses:rests(Copy),
    holt_sim_places:rests(Copy),
    holt_sim_allowance:rests(Copy),
    holt_sim_stops:rests(Copy),
    holt_sim_timeouts:rests(Copy),
    holt_sim_tasks:rests(Copy),
    holt_sim_replies:rests(Copy).

unfinished() ->
    #{expire_ms := ExpireMs} = holt_sim:setting(config),
    Rows = [holt_sim_states:row(Data) || {_, Data, _} <- holt_sim_store:rows()],
    [{casts, Ids} || [_ | _] = Ids <- [holt_sim_casts:unapplied()]] ++
        [{queued, Place} || Place <- holt_sim_waiting:places()] ++
        [requests || Node <- holt_sim:nodes(), holt_sim_client:open_requests(Node) > 0] ++
        [{copy, Copy} || Copy <- holt_sim_entity:unfinished()] ++
        [outbox || #{outbox := Outbox} <- Rows, not holt_stored_casts:is_empty(Outbox)] ++
        [blank_row || #{marks := #{blank := true}} <- Rows] ++
        [expiry || ExpireMs =/= infinity, Row <- Rows, lasting_alarms(Row) =:= []] ++
        [task || Row <- Rows, map_size(holt_sim_tasks:in_row(Row)) > 0] ++
        [alarm || Row <- Rows, alarms(Row) -- lasting_alarms(Row) =/= []].

alarms(Row) ->
    maps:to_list(holt_sim_states:times(Row)).

%% These also keep their row from expiring.
lasting_alarms(Row) ->
    [{Key, At} || {Key, At} <- alarms(Row), get({never_fits, Key, At}) =:= true].

%% Casts may fail for good at the hard limit of a row, which is logged.
is_full() ->
    is_integer(get(full_ms)) andalso holt_sim:now() - get(full_ms) < 30000.
