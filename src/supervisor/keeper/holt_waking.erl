%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a child that was replaced during a pause of its node from writing to a map.
%%
%% When the node runs again, such a child serves the calls from before the pause, maybe before any
%% of holt's processes has run.  Its puts would overwrite those of its successor.  So each write
%% compares the time with a deadline that {@link holt_heartbeat} keeps extending.  After a pause the
%% deadline stays in the past until {@link await_end/0} has returned.
-module(holt_waking).

-export([guard_write/0, await_map/2, await_end/0]).

-define(WAIT_MS, 5000).
%% How often to look whether the replica process is back, and whether the replaced copies are gone.
-define(AGAIN_MS, 250).

%% @doc Returns when the calling process may write.  Exits if it belongs to a replaced child.
-spec guard_write() -> ok.
guard_write() ->
    case holt_nif:is_awake() orelse holt_lineage:child_of(self()) of
        #{supervisor := Name} = Child ->
            case holt_heartbeat:is_waking() of
                true ->
                    ok = await_settled(Name),
                    exit_if(holt_duplicate:is_duplicate(), Child);
                false ->
                    ok
            end;
        _AwakeOrNoChild ->
            ok
    end.

%% The keeper is told first, so that it stops the rest of the child's tree, and does not take the
%% exit for a crash.  A keeper that runs a start function reads the record when that has failed.
-spec exit_if(IsReplaced :: boolean(), holt_lineage:child()) -> ok.
exit_if(true, #{keeper := Keeper, role := Role}) ->
    _ = Keeper =:= self() orelse holt_duplicate:note_copy(self()),
    _ = Role =:= starting orelse holt_keeper:notify(Keeper, dismissed),
    exit({shutdown, process_redistribution});
exit_if(false, _Child) ->
    ok.

%% No time limit applies: each peer answers, or the failure detector declares it absent.
-spec await_settled(Supervisor :: atom()) -> ok.
await_settled(Name) ->
    case holt_nif:children_hold_writes(Name) of
        true ->
            case holt_replica:wait(Name, {kind, awake}, ?WAIT_MS) of
                {error, no_instance} -> timer:sleep(?AGAIN_MS);
                _SettledOrTimeout -> ok
            end,
            await_settled(Name);
        _SettledOrStopped ->
            ok
    end.

%% @doc Waits, after a pause, until a map has what the peers have written meanwhile.
-spec await_map(Map :: atom(), Ms :: non_neg_integer()) -> ok | {error, timeout | no_instance}.
await_map(Map, Ms) ->
    case not holt_nif:is_awake() andalso holt_heartbeat:is_waking() of
        true -> catch_up(Map, Ms);
        false -> ok
    end.

-spec catch_up(Instance :: atom(), Ms :: non_neg_integer()) -> ok | {error, timeout | no_instance}.
catch_up(Name, Ms) ->
    case holt_nif:catch_up(Name) of
        {invalid, _NoMap} -> ok;
        Seq -> holt_replica:wait(Name, {caught_up, Seq}, Ms)
    end.

%% @doc Returns when all maps have caught up after a pause, all supervisors have settled, and their
%% replaced copies are gone.
-spec await_end() -> ok.
await_end() ->
    _ = [catch_up(Name, holt_deadline:timeout_ms(infinity)) || {Name, _} <- holt_nif:instances()],
    Names = holt_child_instances:list(keeping),
    lists:foreach(fun await_settled/1, Names),
    await_exits([
        {Name, Id}
     || Name <- Names, holt_keepers:has_any(Name), {Id, _, _} <- holt_keepers:all(Name)
    ]).

%% Monitors would not do, because a copy that has lost can get its child back and run on.
-spec await_exits([{Supervisor :: atom(), Id :: term()}]) -> ok.
await_exits(Children) ->
    case lists:filter(fun runs_replaced/1, Children) of
        [] ->
            ok;
        Left ->
            timer:sleep(?AGAIN_MS),
            await_exits(Left)
    end.

-spec runs_replaced({Supervisor :: atom(), Id :: term()}) -> boolean().
runs_replaced({Name, Id}) ->
    holt_keepers:find(Name, Id) =/= error andalso
        (holt_duplicate:is_lost(Name, Id) orelse
            lists:any(fun holt_marks:is_loser/1, holt_keepers:process(Name, Id))).
