%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the static children that a member lists in its option `children'.  The lists differ
%% during a deploy.
-module(holt_listing).

-export([of_member/1, is_listed/3, is_listed_by/3]).

-export_type([listed/0]).

-define(ASK_MS, 5000).

-type listed() :: {Id :: term(), holt_child:child()}.

%% @doc Returns the static children of a member.  Exits if it does not answer.
-spec of_member(holt_nif:member()) -> [listed()].
of_member({Name, Node}) when Node =:= node() ->
    #{children := Specs} = holt_children:config(Name),
    [{Id, Child} || Spec <- Specs, {ok, Id, Child} <- [holt_child:new(Spec, #{ids => unique})]];
of_member({Name, Node}) ->
    #{children := Specs} = holt_remote:rpc(Node, holt_children, config, [Name], ?ASK_MS),
    Parse = fun(Spec) ->
        holt_remote:rpc(Node, holt_child, new, [Spec, #{ids => unique}], ?ASK_MS)
    end,
    [{Id, Child} || Spec <- Specs, {ok, Id, Child} <- [Parse(Spec)]].

-spec is_listed(Id :: term(), holt_child:child(), [listed()]) -> boolean().
is_listed(Id, Child, Listed) ->
    lists:member({Id, maps:with([start, restart, shutdown, type, modules], Child)}, Listed).

%% @doc Returns whether a member lists one of this node's static children too.  One that does not
%% answer is taken not to.
-spec is_listed_by(holt_nif:member(), Id :: term(), holt_child:child()) -> boolean().
is_listed_by({_Name, Node}, _Id, _Child) when Node =:= node() ->
    true;
is_listed_by(Member, Id, Child) ->
    try
        is_listed(Id, Child, of_member(Member))
    catch
        exit:_NoAnswer -> false
    end.
