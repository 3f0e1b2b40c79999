%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A registry or a scope of groups in its replica process.
-module(holt_registry_kind).

-behaviour(holt_kind).

-export([init/2, handle/2, members_changed/3]).

-type state() :: {Name :: atom(), holt_contest:contests()}.

-spec init(ok | adopted, holt_options:config()) -> {ok, state()}.
init(_Opened, #{name := Name} = Config) ->
    Contests = holt_contest:new(Name, Config),
    case pass_on(started, Name, Contests) of
        {ok, Next} -> {ok, {Name, Next}};
        unknown -> {ok, {Name, Contests}}
    end.

-spec handle(holt_kind:event(), state()) -> {ok, state()} | unknown.
handle(Event, {Name, Contests} = State) ->
    case handle(Event, Name, Contests) of
        ok -> {ok, State};
        {ok, Next} -> {ok, {Name, Next}};
        unknown -> unknown
    end.

-spec handle(holt_kind:event(), atom(), holt_contest:contests()) ->
    ok | {ok, holt_contest:contests()} | unknown.
handle({call, {last_conflict, Key}, From}, _Name, Contests) ->
    holt_remote:reply(From, holt_contest:last(Key, Contests));
handle({call, Request, From} = Event, Name, Contests) ->
    case holt_requests:serve(Request, From, Name, Contests) of
        ok -> ok;
        unknown -> pass_on(Event, Name, Contests)
    end;
handle({effect, {conflict, Loser, Key, Value, Winner, Replaced}}, _Name, Contests) ->
    {ok, holt_contest:conflict({Loser, Key, Value, Winner}, Replaced, Contests)};
handle({effect, {outranked, Own, Winner}}, _Name, Contests) ->
    {ok, holt_contest:outranked(Own, Winner, Contests)};
handle({effect, {contest, Own, Other}}, _Name, Contests) ->
    {ok, holt_contest:contest(Own, Other, Contests)};
handle({effect, {settle, Number}} = Event, Name, Contests) ->
    case pass_on(Event, Name, Contests) of
        {ok, Next} ->
            {ok, Next};
        unknown ->
            %% Peers hide this member's names until it answers.
            _ = holt_nif:settled(Name, Number),
            ok
    end;
handle({info, {'DOWN', Monitor, process, _Pid, Reason}}, _Name, Contests) ->
    {ok, holt_contest:down(Monitor, Reason, Contests)};
handle({info, holt_tidy}, _Name, Contests) ->
    {ok, holt_contest:tidy(erlang:monotonic_time(millisecond), Contests)};
handle({info, {holt_grace, Loser}}, _Name, Contests) when is_pid(Loser) ->
    {ok, holt_contest:grace(Loser, Contests)};
handle({info, {holt_overdue, Decider}}, _Name, _Contests) when is_pid(Decider) ->
    true = exit(Decider, kill),
    ok;
handle({info, {holt_meta, Peer, Pid}}, Name, _Contests) when is_atom(Peer), is_pid(Pid) ->
    _ = [
        holt_meta:is_wanted(Name)
     || {ok, All} <- [holt_members:load(Name)], holt_members:is_member({Peer, node(Pid)}, All)
    ],
    ok;
handle({met, Replica, Links}, Name, _Contests) ->
    holt_meta:tell(Name, Replica, Links);
handle(Event, Name, Contests) ->
    pass_on(Event, Name, Contests).

-spec pass_on(holt_registry_plugin:event(), atom(), holt_contest:contests()) ->
    {ok, holt_contest:contests()} | unknown.
pass_on(Event, Name, Contests) ->
    case holt_registry_plugin:handle(Name, Event) of
        {ok, Conflicts} ->
            Lose = fun(Conflict, Acc) -> holt_contest:conflict(Conflict, false, Acc) end,
            {ok, lists:foldl(Lose, Contests, Conflicts)};
        unknown ->
            unknown
    end.

-spec members_changed(Name :: atom(), holt_members:members(), holt_members:members()) -> ok.
members_changed(Name, _Before, _Members) ->
    holt_meta:members_changed(Name).
