%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which members a child tries whose start keeps failing.  Its move lists those that it
%% has tried.
%%
%% The child tries each other member once.  If it starts there at once, the members that it has
%% tried learn so, and {@link holt_health} holds that against them.  A child that fails everywhere
%% counts against none.  It returns to the first member, and tries the others again in a minute.
%%
%% A member on which several children have just begun to fail tells the others, and is not tried for
%% a while.  So a short outage of all members moves no child.
-module(holt_trials).

-export([failed/4, started/3, recovered/4, leave/2, excluded/3, home/2]).
%% For the scheduler
-export([note_outage/4]).

%% The most members that a child tries in a row, and the pause before it tries them again.
-define(TRIED_MAX, 8).
-define(PAUSE_MS, 60000).
%% How long a member is not tried after it has reported an outage.
-define(OUTAGE_MS, 10000).

-type move() :: holt_child:move().
-type function_name() :: holt_readiness:function_name().

%% @doc Notes that a start on this member has failed.
-spec failed(Name :: atom(), Id :: term(), holt_child:child(), move()) -> move().
failed(Name, Id, Child, Move) ->
    Config = holt_children:config(Name),
    Function = holt_readiness:function_name(Child, Config),
    ok = holt_health:failed(Config, Function),
    Now = erlang:monotonic_time(millisecond),
    case Move of
        #{failing_since := Since} when Since + ?PAUSE_MS < Now ->
            Move#{tried => [{Name, node()}], failing_since := Now};
        #{failing_since := _} ->
            Move;
        #{tried := _} ->
            add(Name, Move#{failing_since => Now});
        #{} ->
            ok = announce(Name, Function, holt_health:doubt(Config, Function, Id)),
            add(Name, Move#{failing_since => Now})
    end.

%% @doc Notes that the calling keeper has started a process.
-spec started(holt_children:config(), holt_child:child(), pid()) -> ok.
started(#{name := Name} = Config, Child, Pid) ->
    Function = holt_readiness:function_name(Child, Config),
    announce(Name, Function, holt_health:started(Config, Function, Pid)).

-spec announce(Name :: atom(), function_name(), holt_health:outage()) -> ok.
announce(_Name, _Function, unchanged) ->
    ok;
announce(Name, Function, Change) ->
    tell(others(Name), {outage, {Name, node()}, Function, Change}).

%% @doc Tells the members on which a child has failed that it has started here.  If it has failed on
%% this member too, time may have healed it, and they learn nothing.
-spec recovered(Name :: atom(), Id :: term(), holt_child:child(), move()) -> ok.
recovered(Name, Id, Child, Move) ->
    Tried = tried(Name, Move),
    case Tried =:= [] orelse lists:member({Name, node()}, Tried) of
        true ->
            ok;
        false ->
            Function = holt_readiness:function_name(Child, holt_children:config(Name)),
            Present = [Member || Member <- others(Name), lists:member(Member, Tried)],
            tell(Present, {started_elsewhere, Id, Function})
    end.

%% @doc Returns the move of a child that leaves because it fails here.  Its keeper may be new, if
%% the last one was killed in a start that hung.
-spec leave(Name :: atom(), move()) -> move().
leave(Name, Move) ->
    add(Name, Move).

%% @doc Notes what another member has announced.
-spec note_outage(Name :: atom(), holt_nif:member(), function_name(), holt_health:outage()) -> ok.
note_outage(Name, Member, Function, Change) ->
    Config = holt_children:config(Name),
    Key = {outage, Member, Function},
    case Change =:= begun andalso lists:member(Member, others(Name)) of
        true -> holt_keepers:set_fact(Config, Key, holt_deadline:new(?OUTAGE_MS));
        false -> holt_keepers:forget_facts(Config, Key)
    end.

%% @doc Returns the other members that the child is not to try now.
-spec excluded(Name :: atom(), function_name(), move()) -> [holt_nif:member()].
excluded(Name, Function, Move) ->
    case tried(Name, Move) of
        Tried when length(Tried) >= ?TRIED_MAX ->
            others(Name);
        Tried ->
            Outages = holt_keepers:facts(holt_children:config(Name), {outage, '_', Function}),
            Tried ++ [Member || {{_, Member, _}, Until} <- Outages, holt_deadline:left(Until) > 0]
    end.

%% @doc Returns the member on which the child has failed first.
-spec home(Name :: atom(), move()) -> holt_nif:member().
home(Name, Move) ->
    lists:last([{Name, node()} | tried(Name, Move)]).

%% The latest member comes first.
-spec add(Name :: atom(), move()) -> move().
add(Name, Move) ->
    Tried = tried(Name, Move),
    case lists:member({Name, node()}, Tried) of
        true -> Move;
        false -> Move#{tried => lists:sublist([{Name, node()} | Tried], ?TRIED_MAX)}
    end.

-spec tried(Name :: atom(), move()) -> [holt_nif:member()].
tried(Name, Move) ->
    [member(Name, Entry) || Entry <- maps:get(tried, Move, [])].

%% A record in a snapshot may list nodes instead of members.
-spec member(Name :: atom(), node() | holt_nif:member()) -> holt_nif:member().
member(Name, Node) when is_atom(Node) -> {Name, Node};
member(_Name, Member) -> Member.

-spec others(Name :: atom()) -> [holt_nif:member()].
others(Name) ->
    case holt_nif:children_members(Name) of
        {invalid, _} -> [];
        Members -> [Member || {Member, _, _, _} <- Members, Member =/= {Name, node()}]
    end.

%% The news is only a hint, so it is dropped if a connection is stuck.
-spec tell([holt_nif:member()], Message :: term()) -> ok.
tell(Members, Message) ->
    Send = fun(To) -> holt_send:offer(holt_children:at(To), Message) end,
    lists:foreach(Send, Members).
