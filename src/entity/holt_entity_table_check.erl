%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether the table of a type with an index has been migrated, so that a deploy
%% without the migration stops at its first node.  It asks no more once the answer is yes.
-module(holt_entity_table_check).

-export([reasons/2]).
%% For spawn
-export([ask/1]).

-type config() :: holt_entity_config:config().

%% @doc Returns what speaks against the node's readiness.  If the store takes longer than the
%% deadline, a later call gets its answer.
-spec reasons(config(), holt_deadline:deadline()) -> [holt_cluster:not_ready()].
reasons(#{index := true, is_postgres := true, sandbox := false, name := Type} = Config, Deadline) ->
    _ = finding(Config) =:= ok orelse await(spawn_monitor(?MODULE, ask, [Config]), Deadline),
    case finding(Config) of
        Passed when Passed =:= ok; Passed =:= unknown -> [];
        Reason -> [{no_store, Type, Reason}]
    end;
reasons(_Config, _Deadline) ->
    [].

-spec await({pid(), reference()}, holt_deadline:deadline()) -> true.
await({Pid, Monitor}, Deadline) ->
    receive
        {'DOWN', Monitor, process, Pid, _} -> true
    after holt_deadline:left(Deadline) -> demonitor(Monitor, [flush])
    end.

-spec finding(config()) -> ok | unknown | not_checked | {table_needs_version_2, binary()}.
finding(#{name := Type, incarnation := Incarnation}) ->
    case holt_node_facts:get({?MODULE, Type}) of
        {Incarnation, Finding} -> Finding;
        _NoneOrEarlier -> not_checked
    end.

%% @private
%% The query names a field, and begins after the last key.  Any other failure is for the health
%% checks to judge.
-spec ask(config()) -> ok.
ask(#{name := Type, incarnation := Incarnation, store := Store}) ->
    All = holt_entity_query:all(keys, 1),
    Query = All#{where := [{<<"any">>, '>=', <<>>}], 'after' := {<<>>, <<255>>}},
    Finding =
        case holt_entity_store:select(Store, Query) of
            {ok, _Rows} -> ok;
            {error, {table_needs_version_2, _} = Reason} -> Reason;
            {error, _Other} -> unknown
        end,
    holt_node_facts:put({?MODULE, Type}, {Incarnation, Finding}).
