%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes the undelivered casts of a stopping node to another one.  A process there casts them
%% anew through the public functions, so that node may run the previous release.
-module(holt_recast).

-export([pass_on/1]).

-export_type([queue/0, queues/0]).

-type queue() :: {holt_target:target(), Bytes :: non_neg_integer(), Casts :: [term()]}.
-type queues() :: [queue()].

%% Small queues travel together.  A queue is never split, since its casts need one sender there to
%% keep their order.
-define(CHUNK_BYTES, (1 bsl 20)).
-define(CHUNK_MS, 10000).

%% @doc Returns when other nodes have the casts.  Those that no node takes are logged as dropped.
-spec pass_on(queues()) -> ok.
pass_on(Queues) ->
    Instance = fun({{Kind, Address}, _, _}) -> Kind:instance(Address) end,
    Filled = [Queue || {_, _, [_ | _]} = Queue <- Queues],
    PassOn = fun(Name, Own) -> pass_on(Own, holt_elsewhere:nodes(Name)) end,
    maps:foreach(PassOn, maps:groups_from_list(Instance, Filled)).

%% A chunk that fails may have been cast in part, so it goes to no other node.
-spec pass_on(queues(), [node()]) -> ok.
pass_on([], _Nodes) ->
    ok;
pass_on(Queues, []) ->
    drop(Queues, node_stops);
pass_on(Queues, [Node | Others] = Nodes) ->
    {Chunk, Rest} = chunk(Queues, ?CHUNK_BYTES, []),
    try recast(Node, Chunk) of
        _ -> pass_on(Rest, Nodes)
    catch
        exit:Reason ->
            ok = drop(Chunk, {outcome_unknown, Reason}),
            pass_on(Rest, Others)
    end.

-spec chunk(queues(), Room :: integer(), queues()) -> {Chunk :: queues(), Rest :: queues()}.
chunk([{_, Bytes, _} = Queue | Queues], Room, Chunk) when Room > 0 ->
    chunk(Queues, Room - Bytes, [Queue | Chunk]);
chunk(Queues, _Room, Chunk) ->
    {Chunk, Queues}.

-spec recast(node(), queues()) -> term().
recast(Node, Chunk) ->
    Calls = [Kind:recast(To, Cast) || {{Kind, To}, _, Casts} <- Chunk, Cast <- Casts],
    {Modules, Functions, Arguments} = lists:unzip3(Calls),
    Each = [fun erlang:apply/3, Modules, Functions, Arguments],
    holt_remote:rpc(Node, lists, zipwith3, Each, ?CHUNK_MS).

-spec drop(queues(), Why :: term()) -> ok.
drop(Queues, Why) ->
    Drop = fun({{Kind, Address}, _, Casts}) -> Kind:dropped(Address, length(Casts), Why) end,
    lists:foreach(Drop, Queues).
