%% SPDX-License-Identifier: Apache-2.0
%% @doc An entity, and the part of the demo in which it keeps its state when its node is killed.
-module(holt_demo_account).

-behaviour(holt_entity).

-include("holt_demo.hrl").

-export([init/1, handle_call/3]).
-export([open_on/2, check_after_kill/2]).

-import(holt_demo_cluster, [call/4]).
-import(holt_demo_report, [say/2, tell/2, measured/2, check/3, timed/1]).

-spec init(pos_integer()) -> {ok, integer()}.
init(_Id) ->
    {ok, 0}.

-spec handle_call({deposit, integer()}, gen_server:from(), integer()) ->
    {reply, {integer(), node()}, integer()}.
handle_call({deposit, Amount}, _From, Balance) ->
    {reply, {Balance + Amount, node()}, Balance + Amount}.

%% @doc Pays into accounts until one runs on this node, and returns its id.
-spec open_on(#node{}, [#node{}]) -> pos_integer().
open_on(#node{name = Name}, [Caller | _] = Nodes) ->
    say("An account is an entity: its first call starts it, and it saves before it replies.", []),
    Ready = [?MODULE, #{members => 3, timeout => ?DEADLINE_MS}],
    [check("joining the cluster", ok, call(N, holt_entity, await_ready, Ready)) || N <- Nodes],
    {value, Id} = lists:search(
        fun(Id) -> deposit(Caller, Id, 100) =:= {100, Name} end, lists:seq(1, 1000)
    ),
    tell("account ~b gets 100, and runs on ~s", [Id, Name]),
    Id.

-spec check_after_kill(pos_integer(), #node{}) -> ok.
check_after_kill(Id, Caller) ->
    say("Account ~b died with node c. The next call pays in 20.", [Id]),
    {Ms, {Balance, Node}} = timed(fun() -> deposit(Caller, Id, 20) end),
    check("the balance", 120, Balance),
    measured(io_lib:format("it runs on ~s, and its balance is ~b", [Node, Balance]), Ms).

-spec deposit(#node{}, pos_integer(), integer()) -> {integer(), node()}.
deposit(Caller, Id, Amount) ->
    Options = #{retry => true, timeout => ?DEADLINE_MS},
    call(Caller, holt_entity, call, [?MODULE, Id, {deposit, Amount}, Options]).
