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
    %% The number of the head's turn.
    turn = 0 :: non_neg_integer(),
    %% Each waiter, with the turn during which it came.
    waiters = #{} :: #{ticket() => {entry(), Turn :: non_neg_integer()}},
    %% It may still list waiters that have left.
    order = queue:new() :: queue:queue(ticket())
}).

-opaque queues() :: #{key() => #queue{}}.

-spec new() -> queues().
new() ->
    #{}.

-spec enter(key(), entry(), MayWait :: boolean(), queues()) -> {[answer()], queues()}.
enter(Key, {Ticket, _, _} = Entry, MayWait, Queues) ->
    case Queues of
        #{Key := #queue{head = Head, waiters = Waiters}} when
            Head =:= Entry; is_map_key(Ticket, Waiters)
        ->
            {[], Queues};
        #{Key := #queue{turn = Turn, waiters = Waiters, order = Order} = Queue} when MayWait ->
            Longer = Queue#queue{
                waiters = Waiters#{Ticket => {Entry, Turn}}, order = queue:in(Ticket, Order)
            },
            {[], Queues#{Key := Longer}};
        #{Key := _} ->
            {[{Key, Entry, busy}], Queues};
        #{} ->
            {[{Key, Entry, turn}], Queues#{Key => #queue{head = Entry}}}
    end.

-spec leave(key(), ticket(), outcome(), queues()) -> {[answer()], queues()}.
leave(Key, Ticket, Outcome, Queues) ->
    case Queues of
        #{Key := #queue{head = {Ticket, _, _}} = Queue} ->
            Answered = answered_by(Outcome, Queue),
            Waiters = maps:without([Of || {Of, _, _} <- Answered], Queue#queue.waiters),
            {Granted, Next} = pass_on(Key, Queue#queue{waiters = Waiters}, Queues),
            {[{Key, Entry, Outcome} || Entry <- Answered] ++ Granted, Next};
        #{Key := #queue{waiters = Waiters} = Queue} ->
            {[], Queues#{Key := Queue#queue{waiters = maps:remove(Ticket, Waiters)}}};
        #{} ->
            {[], Queues}
    end.

-spec answered_by(outcome(), #queue{}) -> [entry()].
answered_by({present, _}, #queue{waiters = Waiters}) ->
    [Entry || {Entry, _Came} <- maps:values(Waiters)];
answered_by({failed, _}, #queue{head = {_, _, Kind}, turn = Turn, waiters = Waiters}) ->
    [Entry || {{_, _, Of} = Entry, Came} <- maps:values(Waiters), Of =:= Kind, Came < Turn];
answered_by(none, _Queue) ->
    [].

-spec pass_on(key(), #queue{}, queues()) -> {[answer()], queues()}.
pass_on(Key, #queue{waiters = Waiters}, Queues) when map_size(Waiters) =:= 0 ->
    {[], maps:remove(Key, Queues)};
pass_on(Key, #queue{turn = Turn, waiters = Waiters, order = Order} = Queue, Queues) ->
    {{value, Ticket}, Behind} = queue:out(Order),
    case maps:take(Ticket, Waiters) of
        {{Entry, _Came}, Others} ->
            Next = #queue{head = Entry, turn = Turn + 1, waiters = Others, order = Behind},
            {[{Key, Entry, turn}], Queues#{Key := Next}};
        error ->
            pass_on(Key, Queue#queue{order = Behind}, Queues)
    end.

%% @doc Removes the starters of one node, without an answer to them.
-spec evict(node(), queues()) -> {[answer()], queues()}.
evict(Node, Queues) ->
    Evict = fun(Key, #queue{head = {{HeadAt, _, _}, _, _}} = Queue, {Answers, Before}) ->
        Waiters = maps:filter(fun({At, _, _}, _) -> At =/= Node end, Queue#queue.waiters),
        Shorter = Queue#queue{waiters = Waiters},
        case HeadAt of
            Node ->
                {Granted, Next} = pass_on(Key, Shorter, Before),
                {Granted ++ Answers, Next};
            _Other ->
                {Answers, Before#{Key := Shorter}}
        end
    end,
    maps:fold(Evict, {[], Queues}, Queues).

%% @doc Returns the nodes that have a starter in any queue.
-spec nodes(queues()) -> [node()].
nodes(Queues) ->
    lists:usort([
        Node
     || #queue{head = {Head, _, _}, waiters = Waiters} <- maps:values(Queues),
        {Node, _, _} <- [Head | maps:keys(Waiters)]
    ]).
