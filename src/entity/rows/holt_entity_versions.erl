%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the versions of a type's stored states, and those of its members' code.
-module(holt_entity_versions).

-export([count/1, survey/3]).
%% For other nodes
-export([local/2]).

-type config() :: holt_entity_config:config().
-type survey() :: {ok, WithProcess :: [term()]} | {error, {older_members, [node(), ...]}}.

-define(PAGE, 200).
-define(ASK_MS, 2000).
-define(AGAIN_MS, 100).
%% A member that has stopped or frozen has left the view by then.
-define(SILENT_MS, 15000).

-spec count(holt_entity_pages:config()) -> holt_target:result().
count(Config) ->
    Step = fun(Entries, Counts) -> {?PAGE, lists:foldl(fun add/2, Counts, Entries)} end,
    {ok, holt_entity_pages:fold(Config, holt_entity_query:all(data, ?PAGE), Step, #{})}.

-spec add(holt_entity_pages:entry(), Counts) -> Counts when Counts :: holt_entity:versions().
add(#{stored := Stored}, Counts) ->
    Key =
        case Stored of
            {ok, #{version := Version}} -> Version;
            {error, _} -> undecodable
        end,
    maps:update_with(Key, fun(Count) -> Count + 1 end, 1, Counts).

%% @doc Returns those of the ids that have a process, if all hosting members have one version and
%% that is not below the given one.  A member that is leaving counts, because it may still save.
%% One that stays silent counts as older, and so does each of `Signers' that has been lost.
-spec survey(config(), Ids :: [term()], Signers :: [node()]) -> survey().
survey(#{supervisor := Sup} = Config, Ids, Signers) ->
    ok = holt_orders:await_ready(Sup),
    survey(Config, Ids, Signers, holt_deadline:new(?SILENT_MS)).

-spec survey(config(), Ids :: [term()], Signers :: [node()], holt_deadline:deadline()) -> survey().
survey(#{name := Type, supervisor := Sup, version := Own} = Config, Ids, Signers, Deadline) ->
    %% A signer may have left gracefully meanwhile.
    Staying = [
        Node
     || #{member := {_, Node}, paused := false} <- holt_view:all(Type), lists:member(Node, Signers)
    ],
    Nodes = lists:usort(Staying ++ holt_entity_remote:hosts(Sup)),
    Answers = holt_remote:multicall(Nodes, holt_entity_versions, local, [Type, Ids], ?ASK_MS),
    Newest = lists:max([Own | [Version || {_, {ok, {Version, _}}} <- Answers]]),
    Current = [Node || {Node, {ok, {Version, _}}} <- Answers, Version =:= Newest],
    Silent = [Node || {Node, {error, _}} <- Answers],
    Lost = [Node || Node <- Silent, lists:member(Node, Staying), is_lost(Node, Type)],
    case {Nodes -- Current, holt_deadline:left(Deadline)} of
        {[], _} ->
            {ok, lists:append([Found || {_, {ok, {_, Found}}} <- Answers])};
        {_, LeftMs} when Silent =/= [], Lost =:= [], LeftMs > 0 ->
            ok = timer:sleep(?AGAIN_MS),
            survey(Config, Ids, Signers, Deadline);
        {Older, _} ->
            {error, {older_members, Older}}
    end.

-spec is_lost(node(), module()) -> boolean().
is_lost(Node, Type) ->
    Absent = [Its || #{member := {_, Its}, paused := false} <- holt_view:absent(Type)],
    holt_heartbeat:state(Node) =/= alive orelse lists:member(Node, Absent).

%% @private
%% Names travel in batches, so only an entity's own node is sure to know of it.
-spec local(module(), Ids) -> {Version :: non_neg_integer(), Ids} when Ids :: [term()].
local(Type, Ids) ->
    #{version := Version} = holt_entity_config:current(Type),
    {Version, [Id || Id <- Ids, is_pid(holt_nif:whereis(Type, Id))]}.
