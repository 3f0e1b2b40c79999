%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks other nodes on behalf of {@link holt_singleton_mode}, and waits for a silent one only
%% once.
%%
%% The singletons of a tree start one after another, and each asks all connected nodes.  When a node
%% has not answered in time, one process repeats the question and waits on.  While that process
%% lives, the node counts as unanswered without a wait.
-module(holt_singleton_survey).

-export([ask/4]).
%% For spawn
-export([await_answer/4]).

%% The wait also ends when the node disconnects, or the failure detector gives it up.
-define(OVERDUE_MS, 600000).

%% @doc Like {@link holt_elsewhere:survey/4}, for a function that only reads.
-spec ask([node()], module(), atom(), [term()]) ->
    {[{node(), Result :: term()}], Unanswered :: [node()]}.
ask(Nodes, Module, Function, Arguments) ->
    {Overdue, Others} = lists:partition(fun is_overdue/1, Nodes),
    {Results, Unanswered} = holt_elsewhere:survey(Others, Module, Function, Arguments),
    lists:foreach(fun(Node) -> note_overdue(Node, Module, Function, Arguments) end, Unanswered),
    {Results, Overdue ++ Unanswered}.

-spec is_overdue(node()) -> boolean().
is_overdue(Node) ->
    case holt_node_facts:get({?MODULE, Node}) of
        none -> false;
        Waiter -> is_process_alive(Waiter)
    end.

%% The waiter must not remove its fact before that is stored.  If two singletons note a node at
%% once, either waiter will do.
-spec note_overdue(node(), module(), atom(), [term()]) -> ok.
note_overdue(Node, Module, Function, Arguments) ->
    Waiter = spawn(?MODULE, await_answer, [Node, Module, Function, Arguments]),
    ok = holt_node_facts:put({?MODULE, Node}, Waiter),
    Waiter ! noted,
    ok.

%% @private
-spec await_answer(node(), module(), atom(), [term()]) -> ok.
await_answer(Node, Module, Function, Arguments) ->
    _ = holt_remote:multicall([Node], Module, Function, Arguments, ?OVERDUE_MS),
    receive
        noted -> holt_node_facts:forget({?MODULE, Node}, self())
    after ?OVERDUE_MS -> ok
    end.
