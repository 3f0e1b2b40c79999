%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The log messages of entities, rate-limited per type.
-module(holt_entity_log).

-include_lib("kernel/include/logger.hrl").

-export([failed/3, overloaded/2, dropped/4, no_alarms/2]).

-spec failed(module(), Id :: term(), holt_entity:failure()) -> ok.
failed(Name, Id, fenced) ->
    _ =
        holt_log:may_say(Name, conflicts) andalso
            ?LOG_NOTICE(
                "holt: entity ~ts: another copy has taken over its state",
                [subject(Name, Id)],
                holt_log:meta(Name, #{id => Id})
            ),
    ok;
failed(Name, Id, Why) ->
    _ =
        holt_log:may_say(Name, states) andalso
            ?LOG_ERROR(
                "holt: entity ~ts stops and keeps its stored state: ~ts",
                [subject(Name, Id), explain(Why)],
                holt_log:meta(Name, #{id => Id, reason => Why})
            ),
    ok.

-spec overloaded(module(), Id :: term()) -> ok.
overloaded(Name, Id) ->
    ok = holt_bell:tell(Name, [holt, entity, overload], #{count => 1}, #{id => Id}),
    case holt_log:may_say(Name, calls) of
        true ->
            ?LOG_WARNING(
                "holt: entity ~ts refuses a call, because too many are waiting for it or its store",
                [subject(Name, Id)],
                holt_log:meta(Name, #{id => Id})
            );
        false ->
            ok
    end.

-spec dropped(module(), Id :: term(), Count :: pos_integer(), Why :: term()) -> ok.
dropped(Name, Id, Count, Why) ->
    _ =
        holt_log:may_say(Name, messages) andalso
            ?LOG_ERROR(
                "holt: entity ~ts: gave up delivering ~b casts: ~ts",
                [subject(Name, Id), Count, explain(Why)],
                holt_log:meta(Name, #{id => Id})
            ),
    ok.

-spec no_alarms(module(), Reason :: term()) -> ok.
no_alarms(Name, Reason) ->
    ?LOG_WARNING(
        "holt: entity type ~ts cannot read its alarms from the store, and keeps trying: ~ts",
        [holt_error:name(Name), holt_entity_store:explain(Reason)],
        holt_log:meta(Name, #{})
    ).

-spec subject(module(), term()) -> unicode:chardata().
subject(Name, Id) ->
    [holt_error:name(Name), " ", holt_error:show(Id, 10)].

-spec explain(term()) -> unicode:chardata().
explain({outcome_unknown, Why}) ->
    [explain(Why), "; the last change may have been stored"];
explain({store_error, Reason}) ->
    ["the store failed: ", holt_entity_store:explain(Reason)];
explain({newer_version, Stored, Own}) ->
    io_lib:format("the state has version ~b and this node ~b; deploy newer code", [Stored, Own]);
explain({no_migration, Stored, Own}) ->
    io_lib:format("the state has version ~b and this node ~b; define migrate/2", [Stored, Own]);
explain({undecodable_state, Why}) ->
    io_lib:format("the state cannot be decoded (~0p); upgrade holt, or restore the row", [Why]);
explain({state_too_large, Bytes, Max}) ->
    io_lib:format("the new state takes ~b bytes; shrink it or raise state_bytes_max (~b)", [
        Bytes, Max
    ]);
explain({bad_return, Callback, Value}) ->
    io_lib:format("~p returned the invalid value ~ts", [Callback, holt_error:show(Value, 20)]);
explain({no_callback, handle_alarm}) ->
    "it set an alarm; define handle_alarm/1";
explain({crashed, {calling_self, _}}) ->
    "it called itself; use a cast or a plain function";
explain({crashed, {{call_cycle, Path}, _}}) ->
    Names = lists:join(" calls ", [subject(Name, Id) || {Name, Id} <- Path]),
    ["its call closes a cycle: ", Names, "; make one of these calls a cast"];
explain(queue_full) ->
    "its queue is full and makes no progress";
explain({crashed, {Reason, [{_, _, _, _} | _] = Stack}}) ->
    Elixir = 'Elixir.Exception',
    %% Where Elixir runs, its kernel is loaded, but that module may not be yet.
    case erlang:module_loaded('Elixir.Kernel') of
        true -> ["it crashed\n", Elixir:format(error, Reason, Stack)];
        false -> ["it crashed\n", erl_error:format_exception(error, Reason, Stack)]
    end;
explain({crashed, Reason}) ->
    ["it crashed: ", holt_error:show(Reason, 30)];
explain(Other) ->
    holt_error:show(Other, 20).
