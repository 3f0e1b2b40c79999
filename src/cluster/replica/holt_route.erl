%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls functions on another node, over existing connections only.
%%
%% After a netsplit the connections come back one by one, so a member may be reachable only through
%% a third node.
-module(holt_route).

-export([find/2]).

-export_type([remote/0]).

%% Exits if a connection is lost, the deadline passes or the function fails.
-type remote() :: fun((module(), atom(), [term()]) -> term()).

%% @doc Returns a function that calls the node, or false if no connected node reaches it.
-spec find(node(), holt_deadline:deadline()) -> remote() | false.
find(Node, Deadline) ->
    Ms = holt_deadline:left(Deadline),
    Call = fun(On, M, F, A) -> holt_remote:rpc(On, M, F, A, holt_deadline:left(Deadline)) end,
    Reaches = fun(Third) ->
        holt_remote:is_linked(Third) andalso lists:member(Node, Call(Third, erlang, nodes, []))
    end,
    case holt_remote:is_linked(Node) orelse lists:search(Reaches, nodes()) of
        true -> fun(M, F, A) -> Call(Node, M, F, A) end;
        {value, Third} -> fun(M, F, A) -> Call(Third, erpc, call, [Node, M, F, A, Ms]) end;
        false -> false
    end.
