%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passivates this node's entities that belong elsewhere, after a change of the members.  Their
%% next requests activate them in their place.
-module(holt_entity_balance).

-export([start/1, misplaced/2]).
%% For spawn
-export([run/2]).

%% A deploy changes the members again before long.
-define(QUIET_MS, 5000).
%% Below this share per member, chance alone makes a large skew.
-define(SHARE_MIN, 32).
-define(TICK_MS, 50).
%% Each tick passivates at least so many, and there are at most so many ticks.
-define(BATCH_MIN, 25).
-define(TICKS_MAX, 1000).

-type config() :: holt_entity_config:config().

%% @doc Starts a process for the calling host, which kills it at the next change.
-spec start(config()) -> pid() | none.
start(#{balance := never}) -> none;
start(Config) -> spawn(?MODULE, run, [self(), Config]).

%% @private
-spec run(Host :: pid(), config()) -> ok.
run(Host, #{balance := When} = Config) ->
    Monitor = monitor(process, Host),
    _ = When =:= always orelse pause(Monitor, ?QUIET_MS),
    case When =:= always orelse is_skewed(Config) of
        true ->
            Pids = [Pid || {_Id, Pid, _Home} <- misplaced(Config, local)],
            passivate(Pids, max(?BATCH_MIN, length(Pids) div ?TICKS_MAX), 0, Monitor);
        false ->
            ok
    end.

-spec pause(HostMonitor :: reference(), Ms :: pos_integer()) -> ok.
pause(Monitor, Ms) ->
    receive
        {'DOWN', Monitor, process, _, _} -> exit(normal)
    after Ms -> ok
    end.

-spec passivate([pid()], Batch :: pos_integer(), Sent :: non_neg_integer(), reference()) -> ok.
passivate([], _Batch, _Sent, _Monitor) ->
    ok;
passivate(Pids, Batch, Batch, Monitor) ->
    ok = pause(Monitor, ?TICK_MS),
    passivate(Pids, Batch, 0, Monitor);
passivate([Pid | Pids], Batch, Sent, Monitor) ->
    ok = holt_entity_server:make_way(Pid),
    passivate(Pids, Batch, Sent + 1, Monitor).

%% Returns whether a member has under half of its share, or over one and a half times that.
-spec is_skewed(config()) -> boolean().
is_skewed(#{supervisor := Sup} = Config) ->
    Loads = [
        {Weight, holt_entity_names:count(Config, Node)}
     || [_ | _] = Members <- [holt_nif:children_members(Sup)],
        {{_, Node}, _Actor, Weight, _Said} <- Members,
        Weight > 0
    ],
    {Weights, Counts} = lists:unzip(Loads),
    IsOff = fun({Weight, Count}) ->
        Share = lists:sum(Counts) * Weight / lists:sum(Weights),
        max(Share, Count) >= ?SHARE_MIN andalso abs(Count - Share) > max(Share, ?SHARE_MIN) / 2
    end,
    lists:any(IsOff, Loads).

%% @doc Returns the entities of this node or of all nodes that belong on another.
-spec misplaced(config(), local | all) -> [{Id :: term(), pid(), Home :: node()}].
misplaced(#{name := Type, supervisor := Sup} = Config, Where) ->
    Add = fun(Id, Pid, Found) ->
        IsAsked = Where =:= all orelse node(Pid) =:= node(),
        case IsAsked andalso holt_moves:home(Sup, Id, holt_entity_activation:child(Type, Id), []) of
            {ok, {_, Home}} when Home =/= node(Pid) -> [{Id, Pid, Home} | Found];
            _ -> Found
        end
    end,
    holt_entity_names:fold(Config, Add, []).
