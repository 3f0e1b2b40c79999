%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The groups of a named child that do not fit into its record.
%%
%% They are entries of the registry's metadata, one per group, so a change costs one small write.
%% The entries form a binary tree: the bits of a group's hash are its path, and it is stored at the
%% first free node on that path.  An emptied node stays, for the nodes below it.
-module(holt_memberships).

-export([change/3, list/2, clear/2, await_copy/1]).

-define(KEY(Id, Node), {'$holt_groups', Id, Node}).
-define(COPY_MS, 5000).

-spec change(Registry :: atom(), Id :: term(), holt_named:change()) -> term().
change(Registry, Id, {Action, Group}) ->
    Path = path(Registry, Id, 1, erlang:phash2(Group, 1 bsl 32)),
    case {Action, [Node || {Node, [Stored]} <- Path, Stored =:= Group]} of
        {join, []} -> holt_meta:put(Registry, ?KEY(Id, hd([N || {N, []} <- Path])), [Group]);
        {leave, [Node | _]} -> holt_meta:put(Registry, ?KEY(Id, Node), []);
        _ -> ok
    end.

-spec path(atom(), term(), pos_integer(), Bits :: non_neg_integer()) -> [{pos_integer(), list()}].
path(Registry, Id, Node, Bits) ->
    case holt_meta:get(Registry, ?KEY(Id, Node)) of
        {ok, Stored} -> [{Node, Stored} | path(Registry, Id, 2 * Node + (Bits band 1), Bits bsr 1)];
        _ -> [{Node, []}]
    end.

-spec list(Registry :: atom(), Id :: term()) -> [Group :: term()].
list(Registry, Id) ->
    [Group || {_, [Group]} <- subtree(Registry, Id, 1)].

-spec clear(Registry :: atom(), Id :: term()) -> ok.
clear(Registry, Id) ->
    _ = [holt_meta:delete(Registry, ?KEY(Id, Node)) || {Node, _} <- subtree(Registry, Id, 1)],
    ok.

%% @doc Waits until another member has this one's changes, as a caller does for those of a record.
-spec await_copy(Registry :: atom()) -> ok.
await_copy(Registry) ->
    Meta = holt_meta:name(Registry),
    case holt_nif:version(Meta) of
        {_Actor, Seq} when is_integer(Seq), Seq > 0 ->
            _ = holt_replica:await_acks(Meta, Seq, one, ?COPY_MS),
            ok;
        _ ->
            ok
    end.

-spec subtree(atom(), term(), pos_integer()) -> [{pos_integer(), list()}].
subtree(Registry, Id, Node) ->
    Below = fun(Bit) -> subtree(Registry, Id, 2 * Node + Bit) end,
    [
        Each
     || {ok, Stored} <- [holt_meta:get(Registry, ?KEY(Id, Node))],
        Each <- [{Node, Stored} | Below(0) ++ Below(1)]
    ].
