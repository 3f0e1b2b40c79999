%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lists the stored casts and alarms that keep failing on any node ({@link holt_entity_stuck}),
%% and has them retried or discarded.
-module(holt_entity_stuck_cluster).

-export([list/2, merge/2, repair/3]).

-define(ASK_MS, 5000).

-type ref() :: holt_entity_stuck:ref().

%% @doc Asks every member.  One that does not answer is left out.
-spec list(holt_entity_config:config(), Limit :: pos_integer()) -> [holt_entity:stuck()].
list(#{name := Type} = Config, Limit) ->
    Owner = holt_entity_sandbox:owner_of_caller(Config),
    Nodes = holt_entity_names:member_nodes(Type),
    Answers = holt_remote:multicall(Nodes, holt_entity_stuck, local, [Type, Owner, Limit], ?ASK_MS),
    merge(lists:append([Found || {_, {ok, Found}} <- Answers]), Limit).

%% @doc Returns those with the most attempts, each once.
-spec merge([holt_entity:stuck()], Limit :: pos_integer()) -> [holt_entity:stuck()].
merge(Found, Limit) ->
    %% Two nodes may have seen one failure.  The later attempt comes last, and stays.
    ByTime = lists:sort([{At, Stuck} || #{next_attempt := At} = Stuck <- Found]),
    Keyed = [{holt_entity_stuck:key(Ref), Stuck} || {_, #{ref := Ref} = Stuck} <- ByTime],
    Latest = maps:from_list(Keyed),
    Ranked = lists:sort([{-Count, Stuck} || #{attempts := Count} = Stuck <- maps:values(Latest)]),
    [Stuck || {_, Stuck} <- lists:sublist(Ranked, Limit)].

-spec repair(module(), retry | discard, ref() | term()) -> holt_target:result().
repair(Type, Action, {{Sender, _}, {cast, Stream, Number}} = Ref) when
    is_atom(Sender), is_binary(Stream), is_integer(Number)
->
    ask_sender(Type, Action, Ref);
repair(Type, Action, {{Sender, _}, {alarm, Due}} = Ref) when is_atom(Sender), is_integer(Due) ->
    ask_sender(Type, Action, Ref);
repair(Type, Action, {{Sender, _}, {alarm, {Due, _Name}}} = Ref) when
    is_atom(Sender), is_integer(Due)
->
    ask_sender(Type, Action, Ref);
repair(_Type, _Action, _Other) ->
    {invalid, not_stuck_ref}.

-spec ask_sender(module(), retry | discard, ref()) -> holt_target:result().
ask_sender(Type, Action, {Sender, Item} = Ref) ->
    Nodes = holt_entity_names:member_nodes(Type),
    case holt_target_entity:deliver(Sender, holt_entity_protocol:repair(Action, Item), ?ASK_MS) of
        {ok, {Pid, done}} when Action =:= retry -> forget_on(Nodes -- [node(Pid)], Ref, ok);
        {ok, {_Pid, done}} -> forget_on(Nodes, Ref, ok);
        {ok, {_Pid, not_found}} -> forget_on(Nodes, Ref, {error, not_found});
        Failure -> Failure
    end.

-spec forget_on([node()], ref(), Reply) -> {ok, Reply}.
forget_on(Nodes, Ref, Reply) ->
    _ = holt_remote:multicall(Nodes, holt_entity_stuck, forget, [Ref], ?ASK_MS),
    {ok, Reply}.
