%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what the dashboard shows beside {@link holt_cluster:status/0}, for all entity types at
%% once.  Unlike `top' and `stuck' of one type, it also returns the nodes that have not answered.
-module(holt_dashboard).

%% For the node of the dashboard
-export([stuck/2, busiest/2, entity/3, stored/3]).

%% These nodes have just answered, so only a node with very many entities needs this long.
-define(ASK_MS, 15000).

%% The entity types and the nodes to ask about each.
-type members() :: [{module(), node()}].
-type entity() :: {module(), Id :: term()}.
%% It has the keys of holt_entity:busy() too, unless only its casts make it busy.
-type busy() :: #{entity := entity(), casts := non_neg_integer(), atom() => term()}.

%% @doc Returns the failing casts and alarms, each with a type through which it can be repaired, and
%% with its message as the receiver's `format_status/1' shows it.
-spec stuck(members(), Limit :: pos_integer()) ->
    {[{module(), holt_entity:stuck()}], Missing :: [node()]}.
stuck(Members, Limit) ->
    Calls = [{Node, holt_entity_stuck, local, [Type, none, Limit]} || {Type, Node} <- Members],
    {Found, Missing} = ask(Members, Calls),
    Types = maps:from_list([{Ref, Type} || {Type, #{ref := Ref}} <- Found]),
    Merged = holt_entity_stuck_cluster:merge([Stuck || {_Type, Stuck} <- Found], Limit),
    {[{map_get(Ref, Types), redact(Stuck)} || #{ref := Ref} = Stuck <- Merged], Missing}.

-spec redact(holt_entity:stuck()) -> holt_entity:stuck().
redact(#{receiver := {Type, _Id}, message := Message} = Stuck) ->
    Stuck#{message := holt_entity_redaction:message(Message, Type)}.

%% @doc Returns the busiest entities, and leaves out those that are idle.
%%
%% An entity takes one batch of casts at a time.  The others wait on the nodes of their senders, so
%% its mailbox does not show them.
-spec busiest(members(), Count :: pos_integer()) -> {[busy()], Missing :: [node()]}.
busiest(Members, Count) ->
    Calls = [{Node, holt_entity_top, local, [Type, Count]} || {Type, Node} <- Members],
    {Found, Missing} = ask(Members, Calls),
    Measured = maps:from_list([{{Type, Id}, Busy} || {Type, #{id := Id} = Busy} <- Found]),
    Casts = queued_casts(lists:usort([Node || {_Type, Node} <- Members]) -- Missing, Count),
    All = [
        (maps:get(Entity, Measured, #{}))#{entity => Entity, casts => maps:get(Entity, Casts, 0)}
     || Entity <- maps:keys(maps:merge(Measured, Casts))
    ],
    Ranked = lists:sort([{rank(Busy), Busy} || Busy <- All]),
    {[Busy || {Rank, Busy} <- lists:sublist(Ranked, Count), Rank =/= {0, 0}], Missing}.

-spec rank(busy()) -> {integer(), integer()}.
rank(#{casts := Casts} = Busy) ->
    {-Casts - maps:get(message_queue_len, Busy, 0), -maps:get(reductions, Busy, 0)}.

-spec queued_casts([node()], Count :: pos_integer()) -> #{entity() => non_neg_integer()}.
queued_casts(Nodes, Count) ->
    Calls = [{Node, holt_outbox, longest, [holt_target_entity, Count]} || Node <- Nodes],
    Answers = holt_remote:multicall(Calls, ?ASK_MS),
    Add = fun({Entity, Casts}, Sums) -> Sums#{Entity => maps:get(Entity, Sums, 0) + Casts} end,
    lists:foldl(Add, #{}, lists:append([Queues || {ok, Queues} <- Answers])).

%% @doc Returns what these nodes know of an entity, and leaves out those that do not answer.
-spec entity([node()], entity(), Limit :: pos_integer()) ->
    #{registered_on := node() | none, nodes := #{node() => holt_entity_facts:local()}}.
entity(Nodes, {Type, Id} = Entity, Limit) ->
    Answers = holt_remote:multicall(Nodes, holt_entity_facts, local, [Entity, Limit], ?ASK_MS),
    Facts = maps:from_list([{Node, Local} || {Node, {ok, Local}} <- Answers]),
    case holt_nif:whereis(Type, Id) of
        Pid when is_pid(Pid) -> #{registered_on => node(Pid), nodes => Facts};
        _ -> #{registered_on => none, nodes => Facts}
    end.

%% @doc Has one of these nodes read an entity's row.  This one may only call, or lack its store.
-spec stored([node()], entity(), Limit :: pos_integer()) -> holt_entity_facts:stored().
stored(Nodes, {Type, _Id} = Entity, Limit) ->
    #{supervisor := Sup} = holt_entity_config:current(Type),
    read([Host || Host <- holt_entity_remote:hosts(Sup), lists:member(Host, Nodes)], Entity, Limit).

-spec read([node()], entity(), Limit :: pos_integer()) -> holt_entity_facts:stored().
read([], _Entity, _Limit) ->
    {error, no_hosting_node};
read([Node | Others], Entity, Limit) ->
    case holt_remote:multicall([Node], holt_entity_facts, stored, [Entity, Limit], ?ASK_MS) of
        [{_, {ok, Stored}}] -> Stored;
        [{_, {error, timeout}}] -> {error, {store_error, timeout}};
        [{_, {error, _Stopped}}] when Others =/= [] -> read(Others, Entity, Limit);
        [{_, {error, _Stopped}}] -> {error, no_hosting_node}
    end.

-spec ask(members(), [{node(), module(), atom(), [term()]}]) ->
    {[{module(), map()}], Missing :: [node()]}.
ask(Members, Calls) ->
    Answers = lists:zip(Members, holt_remote:multicall(Calls, ?ASK_MS)),
    Found = [{Type, Item} || {{Type, _Node}, {ok, Items}} <- Answers, Item <- Items],
    {Found, lists:usort([Node || {{_Type, Node}, {error, _}} <- Answers])}.
