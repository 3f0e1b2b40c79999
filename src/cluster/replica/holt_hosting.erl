%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells the members that host processes from those on nodes with `hosting: false'.
%%
%% Such a member is <em>call-only</em>, which its actor shows to every peer ({@link holt_actor}).
%% The NIF keeps its weight at 0, and leaves it out of `holt_nif:acks/2'.
-module(holt_hosting).

-export([is_call_only/1, call_only_nodes/1, lacks_hosts/1]).

%% @doc Returns whether this node's member of an instance is call-only.
-spec is_call_only(Instance :: atom()) -> boolean().
is_call_only(Name) ->
    case holt_nif:version(Name) of
        {invalid, _} -> false;
        {Actor, _Seq} -> holt_actor:is_call_only(Actor)
    end.

%% @doc Returns the nodes of the call-only members that are present, this one included.
-spec call_only_nodes(holt_view:source()) -> [node()].
call_only_nodes(Source) ->
    holt_view:nodes([
        Info
     || #{actor := Actor, sight := Sight} = Info <- holt_view:all(Source),
        Sight =/= absent,
        holt_actor:is_call_only(Actor)
    ]).

%% @doc Returns whether this member is call-only, and no member that could host is present.
-spec lacks_hosts(Instance :: atom()) -> boolean().
lacks_hosts(Name) ->
    CanHost = fun(#{actor := Actor}) -> holt_actor:can_host(Actor) end,
    is_call_only(Name) andalso not lists:any(CanHost, holt_view:present(Name)).
