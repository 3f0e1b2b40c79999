%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes the undelivered casts of a stopping node to another one.
-module(holt_recast).

-export([pass_on/2]).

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
%% A queue goes to its heir if it has one, behind the earlier casts of the same `Sender'.
-spec pass_on([{Heir :: node() | none, queue()}], Sender :: pid()) -> ok.
pass_on(Queues, Sender) ->
    Route = fun({Heir, {{Kind, Address}, _, _}}) -> {Heir, Kind:instance(Address)} end,
    Groups = maps:groups_from_list(Route, fun({_Heir, Queue}) -> Queue end, Queues),
    %% A peer that does not answer would otherwise cost its time for each instance.
    Tasks = [
        spawn_monitor(fun() -> pass_on(Own, candidates(Heir, Instance), Sender) end)
     || {{Heir, Instance}, Own} <- maps:to_list(Groups)
    ],
    lists:foreach(fun await/1, Tasks).

-spec await({pid(), reference()}) -> ok.
await({_Pid, Monitor}) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    end.

-spec candidates(Heir :: node() | none, Instance :: atom()) -> [node()].
candidates(Heir, Instance) ->
    case holt_remote:is_linked(Heir) of
        true -> [Heir];
        false -> holt_elsewhere:await_nodes(Instance, holt_deadline:new(?PAUSED_MS))
    end.

%% A chunk that fails may have arrived, so it goes to no other node.
-spec pass_on(queues(), [node()], Sender :: pid()) -> ok.
pass_on([], _Nodes, _Sender) ->
    ok;
pass_on(Queues, [], _Sender) ->
    drop(Queues, node_stops);
pass_on(Queues, [Node | Others] = Nodes, Sender) ->
    {Chunk, Rest} = chunk(Queues, ?CHUNK_BYTES, []),
    try holt_remote:server_call({holt_outbox, Node}, {inherit, Chunk, Sender}, ?CHUNK_MS) of
        ok -> pass_on(Rest, Nodes, Sender)
    catch
        exit:{Reason, _CallWithCasts} ->
            ok = drop(Chunk, {outcome_unknown, Reason}),
            pass_on(Rest, Others, Sender)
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
