%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what the dashboard shows beside {@link holt_cluster:status/0}, for all entity types at
%% once.  Unlike `top' and `stuck' of one type, it also returns the nodes that have not answered.
-module(holt_dashboard).

%% For the node of the dashboard
-export([stuck/2, busiest/2]).

%% These nodes have just answered, so only a node with very many entities needs this long.
-define(ASK_MS, 15000).

%% The entity types and the nodes to ask about each.
-type members() :: [{module(), node()}].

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
-spec busiest(members(), Count :: pos_integer()) ->
    {[{module(), holt_entity:busy()}], Missing :: [node()]}.
busiest(Members, Count) ->
    Calls = [{Node, holt_entity_top, local, [Type, Count]} || {Type, Node} <- Members],
    {Found, Missing} = ask(Members, Calls),
    Types = maps:from_list([{Pid, Type} || {Type, #{pid := Pid}} <- Found]),
    Busy = [E || {_, #{message_queue_len := Length, reductions := R} = E} <- Found, Length + R > 0],
    Busiest = holt_entity_top:busiest(Busy, Count),
    {[{map_get(Pid, Types), Entity} || #{pid := Pid} = Entity <- Busiest], Missing}.

-spec ask(members(), [{node(), module(), atom(), [term()]}]) ->
    {[{module(), map()}], Missing :: [node()]}.
ask(Members, Calls) ->
    Answers = lists:zip(Members, holt_remote:multicall(Calls, ?ASK_MS)),
    Found = [{Type, Item} || {{Type, _Node}, {ok, Items}} <- Answers, Item <- Items],
    {Found, lists:usort([Node || {{_Type, Node}, {error, _}} <- Answers])}.
