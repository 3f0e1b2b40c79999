%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Does the work that {@link holt_store_lineage} asks for, for several subjects of one table at
%% once.  Each piece has a time limit.
-module(holt_store_check).

-export([perform/2, peers/1, most_patient/1, announce/1]).
%% For other nodes
-export([announced/2]).

-define(ASK_MS, 1000).
-define(FIRST_ASK_MS, 5000).

-type subscriber() :: holt_store_server:subscriber().

%% @doc Returns the result for each subscriber.
-spec perform(holt_store_lineage:work(), [subscriber(), ...]) -> [holt_store_lineage:event()].
perform(Work, Group) when Work =:= found; Work =:= promote ->
    [Work || _ <- Group];
perform(survey, Group) ->
    Survey = holt_entity_store:survey(most_patient(Group)),
    [{surveyed, fitness(Survey, Subscriber)} || Subscriber <- Group];
perform({ask, Nodes}, Group) ->
    Ms = lists:max(lists:map(fun ask_ms/1, Group)),
    Answers = holt_store_probe:ask(Nodes, subjects(Group), Ms),
    [{asked, map_get(Subject, Answers)} || Subject <- subjects(Group)];
perform({compare, Nodes}, Group) ->
    case holt_store_probe:compare(most_patient(Group), Nodes, subjects(Group)) of
        {error, Reason} -> [{compared, {error, Reason}} || _ <- Group];
        Answers -> [{compared, map_get(Subject, Answers)} || Subject <- subjects(Group)]
    end.

%% A new node can wait for a busy peer.  One that has passed holds up its activations meanwhile.
-spec ask_ms(subscriber()) -> pos_integer().
ask_ms(Subscriber) ->
    case lineage(Subscriber) of
        none -> ?FIRST_ASK_MS;
        _Passed -> ?ASK_MS
    end.

-spec fitness({ok, Survey :: map()} | {error, term()}, subscriber()) -> holt_store_lineage:table().
fitness({ok, #{version := 1, table := Table}}, #{index := true}) ->
    {unfit, {table_needs_version_2, Table}};
fitness({ok, #{has_row_security := true}}, #{store_check := true, store := Store}) ->
    case holt_entity_store:check_policy(Store) of
        ok -> ok;
        {error, {rows_hidden, _Table} = Reason} -> {unfit, Reason};
        {error, Reason} -> {failed, Reason}
    end;
fitness({ok, _Survey}, _Subscriber) ->
    ok;
fitness({error, Reason}, _Subscriber) ->
    {failed, Reason}.

-spec subjects([subscriber()]) -> [holt_store_status:subject()].
subjects(Group) ->
    [Subject || #{subject := Subject} <- Group].

-spec most_patient([subscriber(), ...]) -> holt_entity_store:store().
most_patient(Group) ->
    holt_entity_store:most_patient([Store || #{store := Store} <- Group]).

-spec lineage(subscriber()) -> holt_store_lineage:lineage() | none.
lineage(#{state := State}) ->
    holt_store_lineage:lineage(State).

%% @doc Returns the nodes to compare with.  A new node must not pass before its instance has met the
%% members, so this goes by connections.
-spec peers(subscriber()) -> [node()].
peers(#{store_check := IsChecked, name := Instance}) ->
    [
        Node
     || IsChecked,
        {ok, Members} <- [holt_members:load(Instance)],
        not holt_members:is_out(Members),
        Node <- nodes(),
        holt_members:on_node(Node, Members) =/= []
    ].

%% @doc Sends the lineages that have changed, without blocking.  A peer that disconnects asks anew.
-spec announce([{Before :: subscriber(), After :: subscriber()}]) -> ok.
announce(Subscribers) ->
    Changed = [After || {Before, After} <- Subscribers, lineage(After) =/= lineage(Before)],
    case lists:usort(lists:flatmap(fun peers/1, Changed)) of
        [] ->
            ok;
        Nodes ->
            Said = [{Subject, lineage(One)} || #{subject := Subject} = One <- Changed],
            Ms = holt_deadline:timeout_ms(infinity),
            Run = fun() -> holt_remote:multicall(Nodes, ?MODULE, announced, [node(), Said], Ms) end,
            _ = spawn(Run),
            ok
    end.

%% @doc Takes the new lineages of a peer.  One that it has taken over from this node changes
%% nothing here.
-spec announced(node(), [{holt_store_status:subject(), Lineage :: term()}]) -> ok.
announced(Node, Lineages) ->
    _ = [
        gen_server:cast(Server, {forget, whereis(Subject), Node})
     || {Subject, Lineage} <- Lineages,
        #{server := Server} = Subscriber <- [holt_store_server:find(Subject)],
        Lineage =/= lineage(Subscriber)
    ],
    ok.
