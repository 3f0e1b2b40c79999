%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Settles a supervisor's claims by a remote call, if the member's report cannot arrive: a
%% `holtd' before 0.6.0 does not relay it.
-module(holt_provisional).

-export([await_peer/3]).
%% For other nodes
-export([await/3]).

-type version() :: {holt_nif:actor(), non_neg_integer()} | holt_nif:invalid().

%% @doc Returns the version of a member at which it has decided on its stale copies.  Without maps
%% it has none.  Exits if a connection is lost or the time is over.
-spec await_peer(Name :: atom(), holt_nif:member(), holt_deadline:deadline()) -> version() | none.
await_peer(Name, {Peer, Node}, Deadline) ->
    case holt_causal:maps() =/= [] andalso holt_route:find(Node, Deadline) of
        false ->
            none;
        Remote ->
            Members = holt_nif:children_members(Name),
            Present = [Actor || is_list(Members), {_, Actor, _, _} <- Members],
            Remote(?MODULE, await, [Peer, Present, holt_deadline:left(Deadline)])
    end.

%% @doc Returns a version of this member at which it has settled.
-spec await(Name :: atom(), OtherSide :: [holt_nif:actor()], Ms :: non_neg_integer()) -> version().
await(Name, _OtherSide, Ms) ->
    _ = holt_settling:settle([Name], holt_deadline:new(Ms)),
    holt_nif:version(Name).
