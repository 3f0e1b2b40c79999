%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts the process of an entity for a request.  Runs in the caller.
-module(holt_entity_activation).

-export([here/4, elsewhere/3, older_members/3]).

-export_type([failure/0]).

-type failure() :: {error, Reason :: term()} | {exit, timeout} | {invalid, holt_error:cause()}.

-define(ASK_MS, 2000).

%% @doc Finds or starts an entity through this node's instance of the type.
-spec here(module(), Id :: term(), Avoided :: [holt_nif:member()], holt_deadline:deadline()) ->
    {ok, pid()} | failure().
here(Type, Id, Avoided, Deadline) ->
    case {holt_entity_key:encode(Id), holt_parts:settings(Type)} of
        {{invalid, Cause}, _} ->
            {invalid, Cause};
        {_, {invalid, Cause}} ->
            {invalid, Cause};
        {_, Parts} ->
            Start = {holt_entity_server, start_link, [Type, Id]},
            Options = #{timeout => holt_deadline:left(Deadline)},
            case holt_names_write:start(Parts, Id, Start, Options, Avoided) of
                {error, {already_registered, Pid}} -> {ok, Pid};
                Result -> Result
            end
    end.

%% @doc Has another node find or start an entity, while the type does not run on this one.  Returns
%% `again' if that node has stopped too.
-spec elsewhere(module(), Id :: term(), holt_deadline:deadline()) ->
    {ok, pid()} | again | failure().
elsewhere(Type, Id, Deadline) ->
    case {holt_entity_key:encode(Id), holt_elsewhere:node_of(Type)} of
        {{invalid, Cause}, _} -> {invalid, Cause};
        {_, {ok, Node}} -> ask(Node, Type, Id, holt_deadline:left(Deadline));
        {_, error} -> {invalid, no_instance}
    end.

%% Release 0.3.0 has this function too.
-spec ask(node(), module(), Id :: term(), non_neg_integer()) -> {ok, pid()} | again | failure().
ask(Node, Type, Id, Ms) ->
    Arguments = [Type, Id, holt_entity_server, start_link, [Type, Id], Ms],
    try
        holt_remote:rpc(Node, holt_names, whereis_or_register_name, Arguments, Ms)
    catch
        exit:_ ->
            ok = holt_elsewhere:forget(Type, Node),
            again
    end.

%% @doc Returns the members that cannot load a state of this version.  One that does not answer
%% counts as older.
-spec older_members(module(), Version :: integer(), holt_deadline:deadline()) ->
    [holt_nif:member()] | all.
older_members(Type, Version, Deadline) ->
    Members = holt_placement:takers(holt_parts:supervisor(Type)),
    Nodes = [Node || {_, Node} <- Members, holt_remote:is_linked(Node)],
    Ms = min(?ASK_MS, holt_deadline:left(Deadline)),
    Answers = lists:zip(Nodes, erpc:multicall(Nodes, holt_entity_config, find, [Type], Ms)),
    case [Node || {Node, {ok, #{version := Own}}} <- Answers, Own >= Version] of
        [] -> all;
        Able -> [Member || {_, Node} = Member <- Members, not lists:member(Node, Able)]
    end.
