%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks the nodes that keep a type in the other kind of store for their stances, and answers
%% them; see {@link holt_store_mix}.
%%
%% A node of 0.7.0 has no stance, so this one looks at its store.  A map there cannot be stopped,
%% and therefore counts as having states.
-module(holt_store_stance).

-export([ask/2, answer/3, has_rows/1, is_older_map/2, of_older_database/2]).

-export_type([answer/0]).

-define(ASK_MS, 1000).

-type subscriber() :: holt_store_server:subscriber().
-type subject() :: holt_store_status:subject().
-type stance() :: holt_store_mix:stance().
%% With `hosts' come the types that do have states in a map on that node.
-type answer() :: stance() | {hosts, [{module(), subject()}]} | none.

%% @doc Leaves out a peer that no longer runs the type in the other kind of store.
-spec ask([node()], subscriber()) -> [{node(), stance()}].
ask(Nodes, #{subject := Subject, side := Side} = Subscriber) ->
    Arguments = [node(), Side, Subject],
    Replies = holt_remote:multicall(Nodes, holt_store_probe, stance, Arguments, ?ASK_MS),
    Stances = [{Node, stance(Reply, Node, Subscriber)} || {Node, Reply} <- Replies],
    [Peer || {_Node, Stance} = Peer <- Stances, Stance =/= none].

%% A map node that gives up one type is not ready.  If this node were then refused for another type,
%% no node would be.  So it claims an empty type only when nothing else keeps it out.
-spec stance(holt_remote:answer(), node(), subscriber()) -> stance() | none.
stance({ok, {hosts, WithStates}}, _Node, _Subscriber) ->
    case lists:any(fun may_be_refused/1, WithStates) of
        true -> has_rows;
        false -> hosts
    end;
stance({ok, Stance}, _Node, _Subscriber) when is_atom(Stance) ->
    Stance;
stance({error, {failed, {exception, undef, _}}}, _Node, #{side := database}) ->
    has_rows;
stance({error, {failed, {exception, undef, _}}}, Node, Subscriber) ->
    of_older_database(Node, Subscriber);
stance(_NoAnswer, Node, _Subscriber) ->
    case lists:member(Node, nodes()) of
        true -> silent;
        false -> none
    end.

%% A type whose module this node has may be yet to start.
-spec may_be_refused({module(), subject()}) -> boolean().
may_be_refused({Type, Subject}) ->
    case holt_store_server:find(Subject) of
        #{side := database, store_check := true, state := State} ->
            holt_store_identity:phase(State) =/= prevailing;
        #{} ->
            false;
        none ->
            code:which(Type) =/= non_existing
    end.

%% @doc Returns whether a store has rows of its type.  One that cannot list them has shown none.
-spec has_rows(holt_entity_store:store()) -> holt_store_mix:rows().
has_rows(Store) ->
    case {holt_entity_store:has(peek_keys, Store), holt_entity_store:offers([{list, 3}], Store)} of
        {true, _} -> is_listed(holt_entity_store:use(Store, peek_keys, [<<>>, 1]));
        {false, ok} -> is_listed(holt_entity_store:call(Store, list, [<<>>, 1]));
        {false, {invalid, _}} -> false
    end.

-spec is_listed(Result :: term()) -> holt_store_mix:rows().
is_listed({ok, Keys}) -> Keys =/= [];
is_listed(_Error) -> unknown.

%%--------------------------------------------------------------------
%% On the peer

-spec answer(Asker :: node(), holt_store_mix:side(), subject()) -> answer().
answer(Asker, Side, Subject) ->
    case {Side, holt_store_server:find(Subject)} of
        {database, #{side := map, store_check := true, state := State}} ->
            of_map(holt_store_identity:standing(State), holt_store_identity:phase(State), Subject);
        {map, #{side := database, store_check := true}} ->
            _Verdict = holt_store_status:await(Subject, [Asker]),
            holt_store_identity:database_stance(Asker, state(Subject));
        _StoppedOrChanged ->
            none
    end.

-spec of_map(holt_store_identity:standing(), holt_store_mix:phase(), subject()) -> answer().
of_map({closed, moved}, _Phase, _Subject) ->
    has_stopped;
of_map(_Standing, Phase, Subject) ->
    HasEntities = not gen_server:call(Subject, is_empty, ?ASK_MS),
    case holt_store_mix:map_stance(Phase, HasEntities, has_states(Subject)) of
        hosts -> {hosts, maps_with_states()};
        Stance -> Stance
    end.

-spec maps_with_states() -> [{module(), subject()}].
maps_with_states() ->
    [
        {Type, Subject}
     || Subject <- registered(),
        #{side := map, store_check := true, name := Type} <- [holt_store_server:find(Subject)],
        holt_store_identity:standing(state(Subject)) =/= {closed, moved},
        has_states(Subject) =/= false
    ].

-spec state(subject()) -> holt_store_identity:state().
state(Subject) ->
    #{state := State} = holt_store_server:find(Subject),
    State.

-spec has_states(subject()) -> holt_store_mix:rows().
has_states(Subject) ->
    case holt_store_server:store(Subject) of
        none -> unknown;
        Store -> has_rows(Store)
    end.

%%--------------------------------------------------------------------
%% Beside 0.7.0

%% @doc Returns whether a node hosts a type in the map, and has not opted out of the check.
-spec is_older_map(node(), subscriber()) -> boolean() | unknown.
is_older_map(Node, #{subject := Subject, name := Type}) ->
    try
        Host = holt_remote:rpc(Node, erlang, whereis, [Subject], ?ASK_MS),
        case is_pid(Host) andalso older_config(Node, Type) of
            #{store := Store, store_check := true, sandbox := false} ->
                holt_remote:rpc(Node, holt_entity_store, map, [Store], ?ASK_MS) =/= none;
            _NotChecked ->
                false
        end
    catch
        exit:_NoAnswer -> unknown
    end.

%% @doc Returns the stance that a node with a database would have towards this node's map.
-spec of_older_database(node(), subscriber()) -> has_rows | is_refused | silent.
of_older_database(Node, #{subject := Subject, name := Type}) ->
    try
        #{store := Store} = older_config(Node, Type),
        Listed = holt_remote:rpc(Node, holt_entity_store, call, [Store, list, [<<>>, 1]], ?ASK_MS),
        {is_listed(Listed), has_states(Subject)}
    of
        {false, true} -> is_refused;
        {HasRows, HasStates} when HasRows =:= true; HasStates =:= false -> has_rows;
        _Unknown -> silent
    catch
        _:_StoppedOrNoAnswer -> silent
    end.

-spec older_config(node(), module()) -> term().
older_config(Node, Type) ->
    holt_remote:rpc(Node, holt_entity_config, find, [Type], ?ASK_MS).
