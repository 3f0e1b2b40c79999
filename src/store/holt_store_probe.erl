%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether peers have the same rows as this node, for {@link holt_store_check}.
%%
%% This node stores a <em>probe</em> under a random key, and each peer looks for it through its own
%% connections.  A failover may have lost the probe in between, so a miss counts only if this node
%% still finds it afterwards.  No key is used twice, so a repeated or late statement does no harm.
-module(holt_store_probe).

-export([is_offered/1, ask/3, compare/3]).
%% For other nodes
-export([lineages/2, find/3]).

%% A peer whose store hangs delays a deploy for no longer than this.
-define(FIND_MS, 5000).
-define(LOOK_MS, 4000).

-type subject() :: holt_store_status:subject().
-type store() :: holt_entity_store:store().
-type lineage() :: holt_store_lineage:lineage().
-type answers(Answer) :: #{subject() => [{node(), Answer}]}.

-spec is_offered(store()) -> boolean().
is_offered(Store) ->
    holt_entity_store:offers([{put_probe, 2}, {find_probe, 2}, {delete_probe, 2}], Store) =:= ok.

%% @doc Returns the lineages of peers.
-spec ask([node()], [subject()], Ms :: pos_integer()) -> answers(lineage() | none | silent).
ask(Nodes, Subjects, Ms) ->
    Replies = holt_remote:multicall(Nodes, ?MODULE, lineages, [node(), Subjects], Ms),
    by_subject(fun as_lineage/1, Subjects, Replies).

%% @doc Has peers look for a new probe.  The subjects share one table on this node.
-spec compare(store(), [node()], [subject()]) ->
    answers(holt_store_lineage:answer()) | {error, Reason :: term()}.
compare(Store, Nodes, Subjects) ->
    Key = erlang:md5(term_to_binary({make_ref(), os:system_time()})),
    case holt_entity_store:call(Store, put_probe, [Key]) of
        ok ->
            Arguments = [node(), Subjects, Key],
            Replies = holt_remote:multicall(Nodes, ?MODULE, find, Arguments, ?FIND_MS),
            Result = confirm(by_subject(fun as_answer/1, Subjects, Replies), Store, Key),
            _OkOrLeftBehind = holt_entity_store:call(Store, delete_probe, [Key]),
            Result;
        {error, unsupported} ->
            maps:from_keys(Subjects, [{Node, none} || Node <- Nodes]);
        {error, Reason} ->
            {error, Reason}
    end.

-spec confirm(Answers, store(), Key :: binary()) -> Answers | {error, term()} when
    Answers :: answers(holt_store_lineage:answer()).
confirm(Answers, Store, Key) ->
    Misses = [Node || OfOne <- maps:values(Answers), {Node, {other, _}} <- OfOne],
    case Misses =/= [] andalso look(Store, Key) of
        false -> Answers;
        same -> Answers;
        {error, Reason} -> {error, Reason};
        other -> {error, not_checked}
    end.

%% A peer whose pool is busy for a moment must not let a node pass unchecked.
-spec look(store(), Key :: binary()) -> same | other | {error, term()}.
look(Store, Key) ->
    case holt_entity_store:call_repeatedly(Store, find_probe, [Key]) of
        {ok, true} -> same;
        {ok, false} -> other;
        {error, Reason} -> {error, Reason}
    end.

-spec by_subject(fun((term()) -> Answer), [subject()], [{node(), holt_remote:answer()}]) ->
    answers(Answer).
by_subject(Check, Subjects, Replies) ->
    Of = fun(Subject) -> [{Node, Check(said(Subject, Reply))} || {Node, Reply} <- Replies] end,
    maps:from_list([{Subject, Of(Subject)} || Subject <- Subjects]).

%% The call fails on a node without holt, or with a refused release.
-spec said(subject(), holt_remote:answer()) -> term().
said(Subject, {ok, #{} = Reply}) -> maps:get(Subject, Reply, none);
said(_Subject, {error, {failed, _}}) -> none;
said(_Subject, _NoAnswer) -> silent.

-spec as_lineage(term()) -> lineage() | none | silent.
as_lineage({Ms, _Founder} = Lineage) when is_integer(Ms) -> Lineage;
as_lineage(none) -> none;
as_lineage(_Other) -> silent.

-spec as_answer(term()) -> holt_store_lineage:answer().
as_answer({same, {Ms, _}} = Answer) when is_integer(Ms) -> Answer;
as_answer({other, {Ms, _}} = Answer) when is_integer(Ms) -> Answer;
as_answer({{error, unsupported}, _Lineage}) -> none;
as_answer(none) -> none;
as_answer(_Error) -> silent.

%%--------------------------------------------------------------------
%% On the peer

%% @private
-spec lineages(Asker :: node(), [subject()]) -> #{subject() => lineage() | none | silent}.
lineages(Asker, Subjects) ->
    maps:from_list([{Of, lineage(holt_store_server:find(Of), Asker)} || Of <- Subjects]).

%% A peer that is no member has to ask again, since the member list may change.
-spec lineage(holt_store_server:subscriber() | none, Asker :: node()) -> lineage() | none | silent.
lineage(#{store_check := true, state := State} = Subscriber, Asker) ->
    case lists:member(Asker, holt_store_check:peers(Subscriber)) of
        true -> holt_store_lineage:lineage(State);
        false -> silent
    end;
lineage(_NotCompared, _Asker) ->
    none.

%% @private
%% The subjects may have several tables here, and one that hangs must not hide the others' results.
-spec find(Asker :: node(), [subject()], Key :: binary()) -> #{subject() => term()}.
find(Asker, Subjects, Key) ->
    Lineages = lineages(Asker, Subjects),
    Passed = [
        {Subject, Lineage, Store}
     || {Subject, {_, _} = Lineage} <- maps:to_list(Lineages),
        Store <- [holt_store_server:store(Subject)],
        Store =/= none
    ],
    Table = fun({_, _, Store}) -> holt_entity_store:monitor(Store) end,
    Groups = maps:values(maps:groups_from_list(Table, Passed)),
    Look = fun(Group) -> look(holt_entity_store:most_patient([S || {_, _, S} <- Group]), Key) end,
    Found = [
        {Subject, {Result, Lineage}}
     || {Group, Result} <- holt_parallel:map(Look, Groups, ?LOOK_MS),
        {Subject, Lineage, _Store} <- Group
    ],
    maps:merge(Lineages, maps:from_list(Found)).
