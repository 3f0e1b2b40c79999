%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes the undelivered casts of a stopping node to another one.
-module(holt_recast).

-export([pass_on/1]).

-export_type([queue/0, queues/0]).

%% A cast keeps its position, from which its request id is made.
-type cast() :: {Message :: term(), holt_cast_ticket:position() | none}.
-type queue() :: {holt_target:target(), Bytes :: non_neg_integer(), [cast(), ...]}.
-type queues() :: [queue()].

%% Small queues travel together.  A queue is never split, since its casts need one sender there to
%% keep their order.
-define(CHUNK_BYTES, (1 bsl 20)).
-define(CHUNK_MS, 10000).
%% All instances together wait so long for a paused node, if no other can take their casts.
-define(PAUSED_MS, 8000).

%% @doc Returns when other nodes have the casts.  Those that no node takes are logged as dropped.
-spec pass_on(queues()) -> ok.
pass_on(Queues) ->
    Instance = fun({{Kind, Address}, _, _}) -> Kind:instance(Address) end,
    Deadline = holt_deadline:new(?PAUSED_MS),
    PassOn = fun(Name, Own) -> pass_on(Own, holt_elsewhere:await_nodes(Name, Deadline)) end,
    maps:foreach(PassOn, maps:groups_from_list(Instance, Queues)).

%% A chunk that fails may have arrived, so it goes to no other node.
-spec pass_on(queues(), [node()]) -> ok.
pass_on([], _Nodes) ->
    ok;
pass_on(Queues, []) ->
    drop(Queues, node_stops);
pass_on(Queues, [Node | Others] = Nodes) ->
    {Chunk, Rest} = chunk(Queues, ?CHUNK_BYTES, []),
    try holt_remote:rpc(Node, holt_outbox, inherit, [Chunk], ?CHUNK_MS) of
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

-spec drop(queues(), Why :: term()) -> ok.
drop(Queues, Why) ->
    KindOf = fun({{Kind, _}, _, _}) -> Kind end,
    Count = fun({{_, To}, _, Casts}) ->
        {To, holt_cast_delivery:count_messages([Message || {Message, _} <- Casts])}
    end,
    Drop = fun(Kind, Counts) -> drop(Kind, Counts, Why) end,
    maps:foreach(Drop, maps:groups_from_list(KindOf, Count, Queues)).

-spec drop(Kind :: module(), [{Address :: term(), pos_integer()}, ...], Why :: term()) -> ok.
drop(Kind, Counts, Why) ->
    case Kind:confirms_casts() of
        true -> Kind:dropped_in_stop(Counts, Why);
        false -> lists:foreach(fun({To, Count}) -> Kind:dropped(To, Count, Why) end, Counts)
    end.
