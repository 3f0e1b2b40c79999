%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers, in a child's move, the members on which its start has failed.
%%
%% A child whose start keeps failing tries each other member once.  If it starts there at once, the
%% members that it has tried learn so, and {@link holt_health} holds that against them.  A child
%% that fails everywhere counts against none, stays on the last one, and tries again in a minute.
-module(holt_trials).

-export([failed/5, started/4, leave/2, tried/2]).

%% The most members that a child tries in a row, and the pause before it tries them again.
-define(TRIED_MAX, 8).
-define(PAUSE_MS, 60000).

-type move() :: holt_child:move().

%% @doc Notes that a start on this member has failed after this time.
-spec failed(Name :: atom(), Id :: term(), holt_child:child(), Ms :: timeout(), move()) -> move().
failed(Name, Id, Child, Ms, Move) ->
    Config = holt_children:config(Name),
    Function = holt_readiness:function_name(Child, Config),
    ok = holt_health:failed(Config, Function, Ms),
    Now = erlang:monotonic_time(millisecond),
    case Move of
        #{failing_since := Since} when Since + ?PAUSE_MS < Now ->
            Move#{tried => [{Name, node()}], failing_since := Now};
        #{failing_since := _} ->
            Move;
        #{tried := _} ->
            add(Name, Move#{failing_since => Now});
        #{} ->
            ok = holt_health:doubt(Config, Function, Id),
            add(Name, Move#{failing_since => Now})
    end.

%% @doc Tells the members on which a child has failed that it has started here.  After a failure on
%% this member too, time may have healed the child, and they learn nothing.
-spec started(Name :: atom(), Id :: term(), holt_child:child(), move()) -> ok.
started(_Name, _Id, _Child, #{failing_since := _}) ->
    ok;
started(Name, Id, Child, #{tried := _} = Move) ->
    Function = holt_readiness:function_name(Child, holt_children:config(Name)),
    Tell = fun(Member) ->
        erlang:send(holt_children:at(Member), {started_elsewhere, Id, Function}, [noconnect])
    end,
    Present = holt_nif:members(Name),
    Others = [Member || Member <- members(Name, Move), Member =/= {Name, node()}],
    lists:foreach(Tell, [Member || is_list(Present), Member <- Others, lists:member(Member, Present)]);
started(_Name, _Id, _Child, _Move) ->
    ok.

%% @doc Returns the move of a child that leaves because it fails here.  Its keeper may be new, if the
%% last one was killed in a start that hung.
-spec leave(Name :: atom(), move()) -> move().
leave(Name, Move) ->
    add(Name, Move).

%% @doc Returns the members that the child is not to try now, or `all'.
-spec tried(Name :: atom(), move()) -> [holt_nif:member()] | all.
tried(Name, Move) ->
    case members(Name, Move) of
        Members when length(Members) >= ?TRIED_MAX -> all;
        Members -> Members
    end.

-spec add(Name :: atom(), move()) -> move().
add(Name, Move) ->
    Own = {Name, node()},
    Move#{tried => lists:sublist([Own | lists:delete(Own, members(Name, Move))], ?TRIED_MAX)}.

-spec members(Name :: atom(), move()) -> [holt_nif:member()].
members(Name, Move) ->
    [member(Name, Entry) || Entry <- maps:get(tried, Move, [])].

%% Release 0.3.0 lists nodes.
-spec member(Name :: atom(), node() | holt_nif:member()) -> holt_nif:member().
member(Name, Node) when is_atom(Node) -> {Name, Node};
member(_Name, Member) -> Member.
