%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts the children of a supervisor with generated ids.
%%
%% Equal specifications start on the same member.  If several nodes start one named child at once,
%% that member's registry then refuses all starts but the first.
%%
%% With passive redistribution, {@link holt_distribution} places a child by its start function.
%% That does not work if the arguments hold a fun, and active redistribution would move the child to
%% the owner of its id.  In these cases the id is drawn so that its owner is the member in question.
%% Once such a specification has started without taking a name, further copies spread evenly.
-module(holt_generated).

-export([start/3]).

%% A draw succeeds with the probability of the member's share.
-define(DRAWS_MAX, 10000).

%% Unnamed specifications are remembered in so many slots, by hash.
-define(SLOTS, 1024).

-type result() ::
    {Id :: binary() | none, holt_keeper:started() | ignore | {error, term()} | holt_nif:invalid()}.

%% @doc Starts a child under a new id, and returns that id too.
-spec start(Name :: atom(), holt_child:child(), holt_children:config()) -> result().
start(Name, #{start := Start} = Child, Config) ->
    case is_placed_by_id(Name, Start, Config) of
        true -> start_by_hash(Name, Child, erlang:phash2(Start), Config);
        false -> start_as(new_id(Name), Name, Child)
    end.

-spec is_placed_by_id(atom(), term(), holt_children:config()) -> boolean().
is_placed_by_id(_Name, _Start, #{redistribution := active}) -> true;
is_placed_by_id(Name, Start, _Config) -> not is_list(holt_nif:child_line(Name, Start, 0)).

-spec start_by_hash(atom(), holt_child:child(), non_neg_integer(), holt_children:config()) ->
    result().
start_by_hash(Name, Child, Hash, Config) ->
    Key = {unnamed, Hash rem ?SLOTS},
    case holt_keepers:fact(Config, Key) of
        Hash ->
            start_as(new_id(Name), Name, Child);
        _ ->
            ok = holt_orders:await_ready(Name),
            Id = draw(Name, holt_nif:child_line(Name, Hash, 1), ?DRAWS_MAX),
            Result = start_as(Id, Name, Child),
            _ = is_unnamed(element(2, Result)) andalso holt_keepers:set_fact(Config, Key, Hash),
            Result
    end.

-spec draw(atom(), Owner :: [holt_nif:member()] | holt_nif:invalid(), non_neg_integer()) ->
    {ok, binary()} | error.
draw(Name, Owner, Left) ->
    case new_id(Name) of
        {ok, Id} when Left > 0 ->
            case holt_nif:child_line(Name, Id, 1) of
                Owner -> {ok, Id};
                _ -> draw(Name, Owner, Left - 1)
            end;
        Last ->
            Last
    end.

%% Returns an id that is unique in the cluster.
-spec new_id(Name :: atom()) -> {ok, binary()} | error.
new_id(Name) ->
    case holt_nif:version(Name) of
        {invalid, _} -> error;
        {Actor, _} -> {ok, <<Actor:64, (erlang:unique_integer([positive])):64>>}
    end.

-spec start_as({ok, binary()} | error, atom(), holt_child:child()) -> result().
start_as({ok, Id}, Name, Child) ->
    %% A record under a new id is that of an earlier try, whose answer was lost.
    case holt_orders:start_or_await(Name, Id, Child) of
        {error, {already_started, Pid}} = Error ->
            Earlier = [{ok, Pid} || {_, Own, _} <- [holt_child:read(Name, Id)], Own =:= Pid],
            {Id, hd(Earlier ++ [Error])};
        Result ->
            {Id, Result}
    end;
start_as(error, _Name, _Child) ->
    {none, {invalid, no_instance}}.

-spec is_unnamed(Result :: term()) -> boolean().
is_unnamed(Started) when element(1, Started) =:= ok ->
    holt_lineage:names(element(2, Started)) =:= [];
is_unnamed(_Failed) ->
    false.
