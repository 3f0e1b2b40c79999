%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the marks of {@link holt_copy_plan}, and settles those that a dead copy has left.
-module(holt_copy_marks).

-export([check/2, read/1, settled/2, swap/3, as_copy/2, is_running/1]).
%% For other nodes
-export([runs_here/1]).

-define(ASK_MS, 1000).

-type store() :: holt_entity_store:store().
-type mark() :: holt_copy_plan:mark().
-type result(Value) :: {ok, Value} | {error, term()}.

%% @doc Returns whether a type's entities may run on its store.  A map has to be checked again once
%% it is complete.  The store is noted for the types that this one may lead.
-spec check(module(), store()) -> ok | {closed, holt_copy_plan:refusal()} | {error, term()}.
check(Type, Store) ->
    case holt_entity_store:has(mark, Store) of
        true ->
            ok = holt_node_facts:put({?MODULE, store, Type}, Store),
            verdict(settle(holt_entity_store:use(Store, mark, []), Type, Store));
        false ->
            ok
    end.

-spec verdict(result(mark())) -> ok | {closed, holt_copy_plan:refusal()} | {error, term()}.
verdict({ok, Mark}) ->
    case holt_copy_plan:refusal(Mark) of
        none -> ok;
        Why -> {closed, Why}
    end;
verdict({error, Reason}) ->
    {error, Reason}.

-spec read(store()) -> result(mark()).
read(Store) ->
    case holt_entity_store:is_complete(Store) of
        true -> holt_entity_store:use_repeatedly(Store, mark, []);
        false -> {error, not_synchronized}
    end.

%% @doc Returns whether the store has the new mark afterwards.
-spec swap(store(), Old :: mark(), New :: mark()) -> result(boolean()).
swap(Store, Old, New) ->
    holt_entity_store:use_repeatedly(Store, swap_mark, [Old, New]).

%% @doc Returns the mark of a type's own store.  One that cannot be settled now stays closed.
-spec settled(module(), store()) -> result(mark()).
settled(Type, Store) ->
    settle(read(Store), Type, Store).

-spec settle(result(mark()), module(), store()) -> result(mark()).
settle({ok, {_Phase, Copy} = Mark}, Type, Store) ->
    IsLeft = holt_copy_plan:refusal(Mark) =:= copying andalso not is_running(Copy),
    case IsLeft andalso next_swap(Type, Mark) of
        {Whose, Old, New} ->
            case swap(store(Whose), Old, New) of
                {ok, _ByThisNode} -> settled(Type, Store);
                {error, _} -> {ok, Mark}
            end;
        _SettledOrWaiting ->
            {ok, Mark}
    end;
settle(UnmarkedOrFailed, _Type, _Store) ->
    UnmarkedOrFailed.

%% The leader may be yet to start on this node.
-spec next_swap(module(), mark()) -> {module(), mark(), mark()} | wait.
next_swap(Type, {_Phase, {_, _, [Leader | _]}} = Mark) ->
    Store = store(Leader),
    case Store =/= none andalso read(Store) of
        {ok, OfLeader} -> holt_copy_plan:settle(Type, Mark, OfLeader);
        _Unknown -> wait
    end.

-spec store(module()) -> store() | none.
store(Type) ->
    holt_node_facts:get({?MODULE, store, Type}).

%% @doc Runs a function as a new copy, which is dead once it returns or its process exits.
-spec as_copy([module(), ...], fun((holt_copy_plan:copy()) -> Result)) -> Result.
as_copy(Types, Run) ->
    Id = erlang:md5(term_to_binary({make_ref(), os:system_time()})),
    ok = holt_node_facts:put({?MODULE, Id}, self()),
    try
        Run({Id, node(), Types})
    after
        holt_node_facts:forget({?MODULE, Id}, self())
    end.

%% @doc A copy on a node that is not connected, or has frozen, counts as dead.
-spec is_running(holt_copy_plan:copy()) -> boolean().
is_running({Id, Node, _Types}) ->
    Nodes = [Node || Node =:= node() orelse holt_remote:is_linked(Node)],
    case holt_remote:multicall(Nodes, holt_copy_marks, runs_here, [Id], ?ASK_MS) of
        [{Node, {ok, IsRunning}}] -> IsRunning;
        [{Node, {error, timeout}}] -> true;
        _Gone -> false
    end.

%% @private
-spec runs_here(Id :: binary()) -> boolean().
runs_here(Id) ->
    Pid = holt_node_facts:get({?MODULE, Id}),
    is_pid(Pid) andalso is_process_alive(Pid).
