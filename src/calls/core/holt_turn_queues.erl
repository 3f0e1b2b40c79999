%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc One node's queues of the starters of a name or an id, for {@link holt_turns}.
%%
%% The head of a queue has the turn.  When it leaves, its outcome may answer those that wait:
%%
%% <ul>
%% <li>`present' answers all of them, since there is nothing left to start.</li>
%% <li>`failed' answers those of the same kind that were waiting when the head got its turn.  For a
%%     later one the failure may be stale, so it gets an attempt that begins after it came.</li>
%% </ul>
-module(holt_turn_queues).

-export([new/0, enter/4, leave/4, evict/2, nodes/1]).

-compile({no_auto_import, [nodes/1]}).

-export_type([queues/0, ticket/0, entry/0, outcome/0, answer/0]).

-type key() :: term().
-type ticket() :: {node(), Starter :: term(), Attempt :: non_neg_integer()}.
%% Starts of one kind fail alike.
-type entry() :: {ticket(), Supervisor :: atom(), Kind :: term()}.
-type outcome() :: {present, Sources :: [term()]} | {failed, Result :: term()} | none.
-type answer() :: {key(), entry(), turn | busy | outcome()}.

-record(queue, {
    head :: entry(),
    %% The waiters by their places, and the place of each.
    waiters = gb_trees:empty() :: gb_trees:tree(place(), entry()),
    places = #{} :: #{ticket() => place()},
    next = 0 :: place(),
    %% The first place that was taken after the head had got its turn.
    first_late = 0 :: place()
}).

-type place() :: non_neg_integer().
-opaque queues() :: #{key() => #queue{}}.

-spec new() -> queues().
new() ->
    #{}.

-spec enter(key(), entry(), MayWait :: boolean(), queues()) -> {[answer()], queues()}.
enter(Key, {Ticket, _, _} = Entry, MayWait, Queues) ->
    case Queues of
        #{Key := #queue{head = Head, places = Places}} when
            Head =:= Entry; is_map_key(Ticket, Places)
        ->
            {[], Queues};
        #{Key := Queue} when MayWait ->
            {[], Queues#{Key := add(Entry, Queue)}};
        #{Key := _} ->
            {[{Key, Entry, busy}], Queues};
        #{} ->
            {[{Key, Entry, turn}], Queues#{Key => #queue{head = Entry}}}
    end.

-spec add(entry(), #queue{}) -> #queue{}.
add({Ticket, _, _} = Entry, #queue{waiters = Waiters, places = Places, next = Place} = Queue) ->
    Queue#queue{
        waiters = gb_trees:insert(Place, Entry, Waiters),
        places = Places#{Ticket => Place},
        next = Place + 1
    }.

-spec remove(ticket(), #queue{}) -> #queue{}.
remove(Ticket, #queue{waiters = Waiters, places = Places} = Queue) ->
    case maps:take(Ticket, Places) of
        {Place, Others} -> Queue#queue{waiters = gb_trees:delete(Place, Waiters), places = Others};
        error -> Queue
    end.

-spec leave(key(), ticket(), outcome(), queues()) -> {[answer()], queues()}.
leave(Key, Ticket, Outcome, Queues) ->
    case Queues of
        #{Key := #queue{head = {Ticket, _, _}, places = Places}} when map_size(Places) =:= 0 ->
            {[], maps:remove(Key, Queues)};
        #{Key := #queue{head = {Ticket, _, _}} = Queue} ->
            Answered = answered_by(Outcome, Queue),
            Shorter = lists:foldl(fun remove/2, Queue, [Of || {Of, _, _} <- Answered]),
            {Granted, Next} = pass_on(Key, Shorter, Queues),
            {[{Key, Entry, Outcome} || Entry <- Answered] ++ Granted, Next};
        #{Key := Queue} ->
            {[], Queues#{Key := remove(Ticket, Queue)}};
        #{} ->
            {[], Queues}
    end.

-spec answered_by(outcome(), #queue{}) -> [entry()].
answered_by({present, _}, #queue{waiters = Waiters}) ->
    gb_trees:values(Waiters);
answered_by({failed, _}, #queue{head = {_, _, Kind}, waiters = Waiters, first_late = Late}) ->
    [Entry || {Place, {_, _, Of} = Entry} <- gb_trees:to_list(Waiters), Of =:= Kind, Place < Late];
answered_by(none, _Queue) ->
    [].

-spec pass_on(key(), #queue{}, queues()) -> {[answer()], queues()}.
pass_on(Key, #queue{places = Places}, Queues) when map_size(Places) =:= 0 ->
    {[], maps:remove(Key, Queues)};
pass_on(Key, #queue{waiters = Waiters, next = Next} = Queue, Queues) ->
    {_Place, {Ticket, _, _} = Entry} = gb_trees:smallest(Waiters),
    Granted = remove(Ticket, Queue#queue{head = Entry, first_late = Next}),
    {[{Key, Entry, turn}], Queues#{Key := Granted}}.

%% @doc Removes the starters of one node, without an answer to them.
-spec evict(node(), queues()) -> {[answer()], queues()}.
evict(Node, Queues) ->
    Leave = fun({Key, Ticket}, {Answers, Before}) ->
        {Granted, Next} = leave(Key, Ticket, none, Before),
        {Granted ++ Answers, Next}
    end,
    lists:foldl(Leave, {[], Queues}, [T || {_, {At, _, _}} = T <- tickets(Queues), At =:= Node]).

%% @doc Returns the nodes that have a starter in any queue.
-spec nodes(queues()) -> [node()].
nodes(Queues) ->
    lists:usort([Node || {_Key, {Node, _, _}} <- tickets(Queues)]).

%% A head comes after its waiters, so that an eviction grants no turn to a starter that is next.
-spec tickets(queues()) -> [{key(), ticket()}].
tickets(Queues) ->
    [
        {Key, Ticket}
     || {Key, #queue{head = {Head, _, _}, places = Places}} <- maps:to_list(Queues),
        Ticket <- maps:keys(Places) ++ [Head]
    ].
