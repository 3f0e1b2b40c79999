%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts the process of a keeper's child.  Runs in the keeper, or in one of its tasks.
-module(holt_keeper_start).

-include("../child/holt_if.hrl").
-include("holt_keeper.hrl").

-export([first/4, prepare/1, again/1]).

%% How long beyond its `shutdown' an earlier process of the child is waited for.
-define(FORMER_MS, 5000).

%% `other': the start function has returned the process of another child.
-type refused() :: ignore | exists | {other, holt_keeper:started()} | {error, term()}.
-type failed() :: {failed, refused(), holt_dispute:dispute() | none}.

%% @doc Starts a new child and answers the caller.  If that fails, nothing is left.
-spec first(Name :: atom(), Id :: term(), gen_server:from(), holt_child:child()) -> #data{}.
first(Name, Id, From, Child) ->
    case holt_keepers:enter(Name, Id) of
        ok ->
            first_try(Name, Id, From, Child);
        Refused ->
            gen_server:reply(From, Refused),
            exit(shutdown)
    end.

-spec first_try(atom(), term(), gen_server:from(), holt_child:child()) -> #data{}.
first_try(Name, Id, From, #{restart := Restart, shutdown := Shutdown} = Child) ->
    _ = holt_causal:has_new_map() andalso holt_causal:await_restored(),
    case run(Name, Id, Child, #{}, From) of
        {started, Started, Seq} ->
            gen_server:reply(From, {started, Started, Seq}),
            _ = is_map_key(static, Child) andalso holt_children:notify_static(Name, {static, Id}),
            _ = [
                holt_children:notify(Name, {enqueue, {move, Id}, balance, 0})
             || is_map_key(displaced, Child),
                #{redistribution := active} <- [holt_children:config(Name)]
            ],
            Life = holt_lifecycle:new(element(2, Started), Restart, Shutdown),
            holt_keeper_record:with_backup(Restart, #data{name = Name, id = Id, life = Life});
        {failed, Refused, Dispute} ->
            %% After `start_ms' the caller has had its answer.
            _ = holt_keepers:has(Name, Id) orelse exit(shutdown),
            case holt_dispute:await_stale(Dispute) of
                true ->
                    first_try(Name, Id, From, Child);
                false ->
                    IsHurried = holt_keepers:start_failed(Name, Id),
                    IsEvicted = IsHurried andalso holt_keepers:is_drained(Name),
                    ok = holt_keepers:leave(Name, Id),
                    gen_server:reply(From, answer(Refused, IsEvicted)),
                    %% The scheduler may have admitted a move of this child.
                    exit({shutdown, {left, Id}})
            end
    end.

-spec answer(refused(), IsEvicted :: boolean()) -> holt_keeper:answer().
answer(_Refused, true) -> {error, killed};
answer({other, Started}, false) -> {started, Started, 0};
answer(Refused, false) -> Refused.

%% @doc Returns the task that has to run before the child is started again, if there is one.
-spec prepare(#data{}) -> prepared | fun(() -> {holt_lifecycle:event(), holt_child:move()}).
prepare(#data{name = Name, id = Id, move = Move, notes = Notes}) ->
    Formers = [Pid || #{former := Pid} <- [Notes]],
    IsReady =
        maps:with([dispute, twin], Notes) =:= #{} andalso not is_map_key(held, Move) andalso
            holt_causal:is_ready(Formers, maps:get(versions, Move, #{})),
    Prepare = fun() ->
        case holt_dispute:judge(Name, Id, Notes) of
            retry ->
                lists:foreach(
                    fun(Pid) -> await_former(Pid, holt_child:read(Name, Id)) end, Formers
                ),
                ok = holt_causal:await(maps:get(versions, Move, #{})),
                ok = holt_causal:await_restored(),
                {prepared, holt_transfer:load(Name, Id, Move)};
            Verdict ->
                {{failed, Verdict}, Move}
        end
    end,
    ?IF(IsReady, prepared, Prepare).

%% A root that was killed may have left a process that is still ending.
-spec await_former(pid(), Record :: tuple() | none) -> ok.
await_former(Pid, Record) when node(Pid) =:= node() ->
    Monitor = monitor(process, Pid),
    Ms = lists:sum([Ms || {_, _, #{shutdown := Ms}} <- [Record], is_integer(Ms)]),
    receive
        {'DOWN', Monitor, process, Pid, _} -> ok
    after ?FORMER_MS + Ms -> ok
    end;
await_former(Pid, _Record) ->
    holt_causal:await_release(Pid).

%% @doc Starts a child that has a record, and returns the events that result.
-spec again(#data{}) -> {[holt_lifecycle:event()], #data{}}.
again(#data{name = Name, id = Id, move = Move, notes = Notes} = Data) ->
    Began = erlang:monotonic_time(millisecond),
    Spec = holt_keeper_record:spec(Data),
    ok = holt_keepers:says(Name, Id, starting),
    Result = hd([run(Name, Id, Child, Move, Notes) || Child <- Spec] ++ [{failed, exists, none}]),
    Now = erlang:monotonic_time(millisecond),
    IsHurried = element(1, Result) =:= failed andalso holt_keepers:start_failed(Name, Id),
    Tried = Data#data{notes = maps:without([former, dispute], Notes)},
    case Result of
        {started, Started, _Seq} ->
            ok = holt_transfer:forget(Name, Id, Move),
            ok = holt_trials:recovered(Name, Id, hd(Spec), Move),
            Running = Tried#data{
                start_ms = Now - Began,
                move = maps:with([versions], Move),
                notes = maps:without([former, dispute, lost, twin, ask, asked], Notes)
            },
            Given = [{given_state, Now} || is_map_key(state, Move)],
            Next = holt_keeper_record:with_backup(map_get(restart, hd(Spec)), Running),
            {Given ++ [{started, Started, Now - Began}], Next};
        {failed, Refused, {Refusal, _} = Dispute} when Refused =/= exists ->
            {[{failed, {taken, Refusal}}], Tried#data{notes = Notes#{dispute => Dispute}}};
        {failed, ignore, _} when IsHurried ->
            {[{failed, killed}], Tried};
        {failed, {error, Reason}, _} when IsHurried ->
            {[{failed, {error, Reason, Now}}], Tried};
        {failed, {error, Reason}, _} ->
            Noted = Tried#data{move = holt_trials:failed(Name, Id, hd(Spec), Now - Began, Move)},
            case holt_health:is_slow(Now - Began) of
                true -> {[{failed, {slow_error, Reason, Now}}], Noted};
                false -> {[{failed, {error, Reason, Now}}], Noted}
            end;
        {failed, {other, _}, none} ->
            {[{failed, ignore}], Tried};
        {failed, Final, _} ->
            {[{failed, Final}], Tried}
    end.

%% Runs the start function once, and writes the new process to the record.  `From' is the caller
%% that waits for a new child.
-spec run(atom(), term(), holt_child:child(), holt_child:move(), From | holt_keeper:notes()) ->
    {started, holt_keeper:started(), holt_nif:seq()} | failed()
when
    From :: gen_server:from().
run(Name, Id, Child, Move, From) ->
    Config = holt_children:config(Name),
    Span = holt_reports:starting(Config, Id),
    ok = holt_lineage:begin_start(Name, Id, From),
    ok = holt_handoff:offer(Move, Config),
    Returned = holt_named:start(Id, Child, Config),
    #{names := Names, refusals := Taken} = Reports = holt_lineage:take_reports(),
    Result =
        case check(Returned, Id, Reports, Config) of
            {own, Started} ->
                install(Id, Started, holt_child:with_names(Names, Child), is_tuple(From), Config);
            NotStarted ->
                NotStarted
        end,
    ok = holt_lineage:end_start(),
    case Result of
        {started, _, _} ->
            ok = holt_reports:started(Config, Id, Child, Result, Span),
            Result;
        Refused ->
            %% The keeper of a named child asks for the name after the start function.
            #{refusals := Later} = holt_lineage:take_reports(),
            ok = holt_reports:started(Config, Id, Child, reason(Refused), Span),
            {failed, Refused, blame(Refused, Later ++ Taken ++ still_lost(From))}
    end.

%% A start function may answer a taken name with its holder.  That process keeps its own keeper.
-spec check(Returned, Id :: term(), holt_lineage:reports(), holt_children:config()) ->
    {own, holt_keeper:started()} | refused()
when
    Returned :: {pid(), holt_keeper:started()} | ignore | {error, term()}.
check({error, _}, _Id, #{reserved := [_ | _]}, _Config) ->
    {error, already_present};
check({Pid, Started}, Id, Reports, #{name := Name, names := none}) when is_pid(Pid) ->
    #{refusals := Refusals, reserved := Reserved} = Reports,
    case lists:member(Pid, Reserved) of
        true ->
            {error, already_present};
        false ->
            case holt_dispute:is_other_child(Name, Id, Pid, Refusals) of
                true ->
                    true = unlink(Pid),
                    {other, Started};
                false ->
                    {own, Started}
            end
    end;
check({Pid, Started}, _Id, _Reports, _Config) when is_pid(Pid) ->
    {own, Started};
check(NotStarted, _Id, _Reports, _Config) ->
    NotStarted.

-spec reason(refused()) -> ignore | exists | {error, term()}.
reason({other, Started}) -> {error, {already_started, element(2, Started)}};
reason(Refused) -> Refused.

-spec blame(refused(), [holt_lineage:refusal()]) -> holt_dispute:dispute() | none.
blame(exists, _Refusals) -> none;
blame(Refused, Refusals) -> holt_dispute:blame(reason(Refused), Refusals).

%% The process gets the state of its predecessor before it gets its name.
-spec install(term(), holt_keeper:started(), holt_child:child(), boolean(), Config) ->
    {started, holt_keeper:started(), holt_nif:seq()} | exists | {error, term()}
when
    Config :: holt_children:config().
install(Id, Started, #{shutdown := Shutdown} = Child, IsNew, #{name := Name} = Config) ->
    Pid = element(2, Started),
    IsKeeper = holt_keepers:runs(Config, Id, Pid),
    ok = holt_handoff:deliver(Pid),
    Written =
        case IsKeeper andalso holt_named:attach(Id, Pid, Child, Config) of
            {ok, Attached} -> holt_child:write(Name, Id, Pid, Attached, IsNew);
            false -> exists;
            NoName -> NoName
        end,
    case Written of
        {ok, Seq} ->
            ok = holt_trials:started(Config, Child, Pid),
            {started, Started, Seq};
        Refused ->
            ok = discard(Pid, ?IF(Shutdown =:= brutal_kill, 0, Shutdown)),
            ok = holt_causal:release_names(Pid),
            Refused
    end.

%% Stops a process that has started in vain.
-spec discard(pid(), timeout()) -> ok.
discard(Pid, Ms) ->
    _ = holt_handoff:signal(Pid, ?IF(Ms =:= 0, kill, shutdown)),
    receive
        {'EXIT', Pid, _} -> ok
    after ?IF(Ms =:= 0, infinity, Ms) -> discard(Pid, 0)
    end.

%% The name that the child has lost, if another process still holds it.
-spec still_lost(gen_server:from() | holt_keeper:notes()) -> [holt_lineage:refusal()].
still_lost(#{lost := {Registry, Key, _}}) ->
    [{Registry, Key, Holder} || Holder <- [holt_nif:whereis(Registry, Key)], is_pid(Holder)];
still_lost(_) ->
    [].
