%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A registry or a scope of groups in its replica process.
-module(holt_registry_kind).

-behaviour(holt_kind).

-export([init/2, handle/2, members_changed/3]).

%% How often the names of children are tried again while the registry has no quorum.
-define(RECLAIM_MS, 200).

-type state() :: {Name :: atom(), holt_contest:contests()}.

-spec init(ok | adopted, holt_options:config()) -> {ok, state()}.
init(_Opened, #{name := Name} = Config) ->
    ok = holt_lineage:defer_conflicts(Name),
    ok = holt_admission:enable(Name),
    {ok, {Name, reclaim(Name, holt_contest:new(Name, Config))}}.

%% A child whose name was taken while the registry was down has lost a conflict.
-spec reclaim(atom(), holt_contest:contests()) -> holt_contest:contests().
reclaim(Name, Contests) ->
    {Progress, Conflicts} = holt_reclaim:restore(Name),
    _ =
        case Progress of
            no_quorum -> erlang:send_after(?RECLAIM_MS, self(), holt_reclaim);
            done -> ok
        end,
    lists:foldl(fun(Lost, Acc) -> holt_contest:conflict(Lost, false, Acc) end, Contests, Conflicts).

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
handle({call, Request, From}, Name, Contests) ->
    holt_requests:serve(Request, From, Name, Contests);
handle({effect, {conflict, Loser, Key, Value, Winner, Replaced}}, _Name, Contests) ->
    {ok, holt_contest:conflict({Loser, Key, Value, Winner}, Replaced, Contests)};
handle({effect, {outranked, Own, Winner}}, _Name, Contests) ->
    {ok, holt_contest:outranked(Own, Winner, Contests)};
handle({effect, {contest, Own, Other}}, _Name, Contests) ->
    {ok, holt_contest:contest(Own, Other, Contests)};
handle({effect, {news, What, Member, _, _, _}}, Name, _Contests) when What =:= up; What =:= back ->
    holt_admission:arrived(Name, Member, fun holt_healing:clear/3);
handle({effect, {settle, Number}}, Name, _Contests) ->
    _ = spawn(holt_losers, report, [Name, Number]),
    ok;
handle({info, {'DOWN', Monitor, process, _Pid, Reason}}, _Name, Contests) ->
    {ok, holt_contest:down(Monitor, Reason, Contests)};
handle({info, holt_reclaim}, Name, Contests) ->
    {ok, reclaim(Name, Contests)};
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
handle(woke, Name, _Contests) ->
    %% This process answers no hello meanwhile, so a peer that has hidden the names shows them
    %% again only with their new rank.
    Demote = fun({_Sup, {Key, Pid, _Value}}) -> holt_name_rank:demote(Name, Key, Pid) end,
    case holt_nif:whereis(Name, []) of
        {invalid, duplicate_keys} -> ok;
        _ -> lists:foreach(Demote, holt_reclaim:rows(Name))
    end;
handle({met, Replica, Links}, Name, _Contests) ->
    holt_meta:tell(Name, Replica, Links);
handle(_Event, _Name, _Contests) ->
    unknown.

-spec members_changed(Name :: atom(), holt_members:members(), holt_members:members()) -> ok.
members_changed(Name, _Before, _Members) ->
    holt_meta:members_changed(Name).
