%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Admits a member to a registry once it has no names of losing copies.
%%
%% The rank of a name decides only while both copies of a child have a process.  While the winner
%% restarts or moves, the name would show the loser, which would acknowledge writes on top of its
%% stale state.  So the names of a member that may come from a netsplit stay hidden until
%% {@link holt_healing} has removed those of the losers.
-module(holt_admission).

-include_lib("kernel/include/logger.hrl").

-export([enable/1, arrived/2]).
%% For spawn
-export([check/1]).

%% After this time the names become visible in any case.
-define(LIMIT_MS, 30000).
%% The core's own limit is for a check that has crashed.  A check that runs has to log first.
-define(CORE_LIMIT_MS, 35000).

-record(arrival, {
    registry :: atom(),
    member :: holt_nif:member(),
    actor :: holt_nif:actor(),
    ticket :: pos_integer(),
    deadline :: holt_deadline:deadline()
}).

%% @doc Makes a registry with unique keys wait for {@link arrived/2}.
-spec enable(Registry :: atom()) -> ok.
enable(Registry) ->
    case holt_fenced:is_fenced(Registry) orelse holt_nif:whereis(Registry, []) of
        true ->
            ok;
        {invalid, _DuplicateKeys} ->
            ok;
        _ ->
            _ = holt_nif:require_admission(Registry, ?CORE_LIMIT_MS),
            ok
    end.

%% @doc Admits a member that has joined or returned, at once or from another process.
-spec arrived(Registry :: atom(), holt_nif:member()) -> ok.
arrived(Registry, Member) ->
    Arrivals = [
        #arrival{
            registry = Registry,
            member = Member,
            actor = Actor,
            ticket = Ticket,
            deadline = holt_deadline:new(?LIMIT_MS)
        }
     || {Of, Actor, Ticket} <- holt_losers:unadmitted(Registry), Of =:= Member
    ],
    lists:foreach(fun begin_check/1, Arrivals).

%% A daemon is a hidden node, and runs no children.
-spec begin_check(#arrival{}) -> ok.
begin_check(#arrival{member = {_, Node}} = Arrival) ->
    case nodes() =:= [] orelse lists:member(Node, nodes([this, hidden])) of
        true ->
            admit(Arrival, 0);
        false ->
            Check = spawn(?MODULE, check, [Arrival]),
            Pause = fun(Sup) -> holt_children:notify(Sup, {healing, Check}) end,
            lists:foreach(Pause, holt_healing:supervisors())
    end.

%% @private
-spec check(#arrival{}) -> ok.
check(#arrival{registry = Registry, member = Member, deadline = Deadline} = Arrival) ->
    case holt_deadline:poll(fun() -> attempt(Arrival) end, Deadline, late) of
        late ->
            ?LOG_WARNING(
                "holt: instance ~ts: ~ts did not resolve its duplicate children within ~b ms; "
                "its names are visible again, and may belong to stale copies",
                [holt_log:instance(Registry), holt_log:member(Registry, Member), ?LIMIT_MS],
                holt_log:meta(Registry, #{member => Member})
            );
        Seq ->
            admit(Arrival, Seq)
    end.

%% A member that has been lost again needs another check.
-spec attempt(#arrival{}) -> Seq :: non_neg_integer() | again.
attempt(#arrival{registry = Registry, actor = Actor, ticket = Ticket} = Arrival) ->
    #arrival{member = Member, deadline = Deadline} = Arrival,
    IsCurrent = holt_nif:admission(Registry, Actor) =:= Ticket,
    try IsCurrent andalso holt_healing:clear(Member, admitted_nodes(Registry), Deadline) of
        {Actor, Seq} -> Seq;
        _ -> 0
    catch
        exit:_LostConnectionOrTimeout -> again
    end.

-spec admitted_nodes(Registry :: atom()) -> [node()].
admitted_nodes(Registry) ->
    [
        Node
     || #{actors := Actors} <- [holt_nif:info(Registry)],
        #{member := {_, Node}, shown := true} <- Actors,
        lists:member(Node, nodes())
    ].

%% The replica process has conflicts to resolve and waiters to answer.
-spec admit(#arrival{}, Seq :: non_neg_integer()) -> ok.
admit(#arrival{registry = Registry, actor = Actor, ticket = Ticket}, Seq) ->
    _ = holt_nif:admit(Registry, Actor, Ticket, Seq),
    {holt_remote:process_name(Registry), node()} ! holt_wake,
    ok.
