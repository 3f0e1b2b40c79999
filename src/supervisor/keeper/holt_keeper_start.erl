%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Starts the process of a keeper's child.  Runs in the keeper, or in one of its tasks.
-module(holt_keeper_start).

-include("holt_keeper.hrl").

-export([first/4, prepare/1, again/1]).

%% How long beyond its `shutdown' an earlier process of the child is waited for.
-define(FORMER_MS, 5000).
%% Another member is tried if one start takes so long to fail, or starts keep failing for so long.
-define(SLOW_MS, 1000).
-define(LASTING_MS, 3000).

%% `other': the start function has returned the process of another child.
-type refused() ::
    ignore
    | exists
    | {other, holt_keeper:started()}
    | {held_by, [term()]}
    | {reserved_for, Id :: term(), ignore | {error, already_present}}
    | {error, term()}.
-type failed() :: {failed, refused(), holt_dispute:dispute() | none}.

%% @doc Starts a new child and answers the caller.  If that fails, only a singleton keeps a record.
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
    case holt_causal:has_new_map() orelse holt_causal:is_restoring() of
        true -> ok = holt_causal:await_restored();
        false -> ok
    end,
    ok = holt_settling:await_maps(Name),
    {Move, Further} = inherited_moves(Child),
    Rank = holt_name_rank:of_child(Name, Id),
    case holt_start_slots:run(Name, Id, first, fun() -> run(Name, Id, Child, Move, From) end) of
        {started, Started, Seq} ->
            Revoked = holt_revocation:revoke(Name, Id, maps:get(revokes, Child, [])),
            ok = holt_name_rank:realign(Name, Id, element(2, Started), Rank),
            ok = merge_states(Further, element(2, Started), Name, Id),
            gen_server:reply(From, {started, Started, max(Seq, Revoked)}),
            ok = holt_keeper_record:announce_static(Name, Id, Child),
            ok = balance_if_displaced(Id, Child, holt_children:config(Name)),
            Life = holt_lifecycle:new(element(2, Started), Restart, Shutdown, self()),
            Data = #data{name = Name, id = Id, life = note_state(Move, Life, Name)},
            holt_keeper_record:with_backup(Restart, Data);
        {failed, Refused, Dispute} ->
            case holt_keepers:has(Name, Id) andalso holt_dispute:await_stale(Dispute) of
                true -> first_try(Name, Id, From, Child);
                false -> refuse(Name, Id, From, Child, Refused)
            end
    end.

%% Returns the move that a new child starts with, and those of further children that it replaces.
-spec inherited_moves(holt_child:child()) -> {holt_child:move(), [holt_child:move()]}.
inherited_moves(Child) ->
    case [Move || {_Old, #{state := _} = Move} <- maps:get(replaces, Child, [])] of
        [] -> {#{}, []};
        [First | Further] -> {First, Further}
    end.

-spec merge_states([holt_child:move()], pid(), Name :: atom(), Id :: term()) -> ok.
merge_states(Moves, Pid, Name, Id) ->
    Merge = fun(#{state := State}) ->
        case holt_handoff:resolve(Pid, State, holt_children:config(Name)) of
            ok -> ok;
            unsupported -> holt_reports:child(Name, Id, {unmerged, handoff_tag}, #{})
        end
    end,
    lists:foreach(Merge, Moves).

-spec note_state(holt_child:move(), Life, atom()) -> Life when Life :: holt_lifecycle:life().
note_state(#{state := _}, Life, Name) ->
    Given = {given_state, holt_deadline:now_ms()},
    {Next, []} = holt_lifecycle:step(Given, Life, holt_children:config(Name)),
    Next;
note_state(_Move, Life, _Name) ->
    Life.

%% The member that the child belongs on was not ready, so the child goes there later.
-spec balance_if_displaced(Id :: term(), holt_child:child(), holt_children:config()) -> ok.
balance_if_displaced(Id, #{displaced := _}, #{name := Name, redistribution := active}) ->
    holt_children:notify(Name, {enqueue, {move, Id}, balance, 0});
balance_if_displaced(_Id, _Child, _Config) ->
    ok.

-spec refuse(atom(), Id :: term(), gen_server:from(), holt_child:child(), refused()) -> no_return().
refuse(Name, Id, From, Child, Refused) ->
    case holt_keepers:has(Name, Id) of
        true ->
            IsHurried = holt_keepers:start_failed(Name, Id),
            IsEvicted = IsHurried andalso holt_keepers:is_drained(Name),
            Answer = keep(answer(Refused, IsEvicted), Id, Child, holt_children:config(Name)),
            ok = holt_keepers:leave(Name, Id),
            gen_server:reply(From, Answer),
            exit({shutdown, {review, Id}});
        false ->
            %% The start has been given up, and the caller has had its answer.
            exit(shutdown)
    end.

%% No caller could act on the failure of a singleton's first start.  The child gets a record, so the
%% scheduler starts it again like one that has crashed, and tries other members.
-spec keep(holt_keeper:answer(), Id :: term(), holt_child:child(), holt_children:config()) ->
    holt_keeper:answer().
keep({error, _} = Error, Id, Child, #{name := Name, in_background := true}) ->
    case holt_marks:has_hung(self()) orelse holt_child:write(Name, Id, restarting, Child, true) of
        %% The caller takes it to another member.
        true -> Error;
        {ok, _Seq} -> {error, already_present};
        exists -> exists;
        {error, _} -> Error
    end;
keep(Answer, _Id, _Child, _Config) ->
    Answer.

-spec answer(refused(), IsEvicted :: boolean()) -> holt_keeper:answer().
answer(_Refused, true) -> {error, killed};
answer({other, Started}, false) -> {started, Started, 0};
answer(Refused, false) -> Refused.

%% @doc Returns the task that has to run before the child is started again, if there is one.
-spec prepare(#data{}) -> prepared | fun(() -> {holt_lifecycle:event(), holt_child:move()}).
prepare(#data{name = Name, id = Id, move = Move, notes = Notes}) ->
    Formers = maps:values(maps:with([former], Notes)),
    Versions = maps:get(versions, Move, #{}),
    HasQuestions = maps:with([dispute, twin], Notes) =/= #{} orelse is_map_key(held, Move),
    Keeper = self(),
    Load = fun() ->
        lists:foreach(fun(Pid) -> await_former(Pid, Name, Id) end, Formers),
        ok = holt_causal:await(Versions),
        ok = holt_causal:await_restored(),
        {prepared, holt_transfer:load(Name, Id, Move)}
    end,
    Prepare = fun() ->
        case holt_dispute:judge(Name, Id, Notes) of
            retry ->
                Load();
            {retry, Refusal} ->
                Keeper ! {withheld, self(), Refusal},
                Load();
            Verdict ->
                {{failed, Verdict}, Move}
        end
    end,
    case HasQuestions orelse not holt_causal:is_ready(Formers, Versions) of
        true -> Prepare;
        false -> prepared
    end.

%% A root that was killed may have left a process that is still ending.
-spec await_former(pid(), Name :: atom(), Id :: term()) -> ok.
await_former(Pid, Name, Id) when node(Pid) =:= node() ->
    Monitor = monitor(process, Pid),
    Ms =
        case holt_child:read(Name, Id) of
            {_, _, #{shutdown := Shutdown}} when is_integer(Shutdown) -> ?FORMER_MS + Shutdown;
            _ -> ?FORMER_MS
        end,
    receive
        {'DOWN', Monitor, process, Pid, _} -> ok
    after Ms -> ok
    end;
await_former(Pid, _Name, _Id) ->
    holt_causal:await_release(Pid).

%% @doc Starts a child that has a record, and returns the events that result.
-spec again(#data{}) -> {[holt_lifecycle:event()], #data{}}.
again(#data{name = Name, id = Id} = Data) ->
    case holt_child:read(Name, Id) of
        {here, _, Child} -> again_unless_stopped(Child, Data);
        _ -> {[{failed, exists}], Data}
    end.

%% A process that stops a child sends its request, and then interrupts the start if there is one.
%% The keeper does the reverse: it announces the start, and then looks for a request.  So one of the
%% two sees the other, and a start that hangs cannot hide a request.
-spec again_unless_stopped(holt_child:child(), #data{}) -> {[holt_lifecycle:event()], #data{}}.
again_unless_stopped(Child, #data{name = Name, id = Id} = Data) ->
    ok = holt_keepers:says(Name, Id, starting),
    {messages, Messages} = process_info(self(), messages),
    case lists:any(fun is_stop/1, Messages) of
        true ->
            _ = holt_keepers:start_failed(Name, Id),
            {[{failed, killed}], Data};
        false ->
            holt_start_slots:run(Name, Id, again, fun() -> again(Child, Data) end)
    end.

-spec is_stop(Message :: term()) -> boolean().
is_stop({'$gen_call', _From, stop}) -> true;
is_stop({'$gen_cast', ended}) -> true;
is_stop({'$gen_cast', {review, stop}}) -> true;
is_stop(_Message) -> false.

-spec again(holt_child:child(), #data{}) -> {[holt_lifecycle:event()], #data{}}.
again(Old, #data{name = Name, notes = #{candidate := New}} = Data) ->
    case holt_children:config(Name) of
        #{names := none} -> try_spec(New, Data);
        #{} -> try_spec(maps:merge(maps:with([groups, more_groups], Old), New), Data)
    end;
again(_Child, #data{move = #{makes_way := _} = Move} = Data) ->
    %% An attempt would only take the name for a moment, and fail the calls that wait for it.
    Failing = Move#{failing_since => holt_deadline:now_ms()},
    {[{failed, skipped}], Data#data{move = maps:remove(makes_way, Failing)}};
again(Child, #data{name = Name, id = Id, move = Move, notes = Notes} = Data) ->
    Began = holt_deadline:now_ms(),
    Result = run(Name, Id, Child, Move, Notes),
    Undisputed = maps:remove(dispute, Notes),
    Ms = holt_deadline:now_ms() - Began,
    Tried = Data#data{start_ms = Ms, notes = maps:remove(former, Undisputed)},
    case Result of
        {started, Started, _Seq} ->
            restarted(Started, Child, Tried);
        {failed, Refused, Dispute} ->
            case {Refused, Dispute, holt_keepers:start_failed(Name, Id)} of
                {_, {Refusal, _}, _} ->
                    {[{failed, {taken, Refusal}}], Data#data{notes = Notes#{dispute => Dispute}}};
                {ignore, none, true} ->
                    {[{failed, killed}], Tried};
                {ignore, none, false} ->
                    Failure = ignored(Child, Data),
                    {[{failed, Failure}], Data#data{notes = Undisputed#{doubts_ignore => true}}};
                {{error, Reason}, none, true} ->
                    {[{failed, {error, Reason, holt_deadline:now_ms()}}], Tried};
                {{error, Reason}, none, false} ->
                    start_error(Reason, Child, Tried);
                {{other, _}, none, _} ->
                    {[{failed, ignore}], Tried};
                {Final, none, _} ->
                    {[{failed, Final}], Tried}
            end
    end.

%% A failure leaves the old child as it was.  A success says nothing about the members on which the
%% old specification has failed.
-spec try_spec(holt_child:child(), #data{}) -> {[holt_lifecycle:event()], #data{}}.
try_spec(#{restart := Restart, shutdown := Shutdown} = New, #data{name = Name, id = Id} = Data) ->
    #data{move = Move, notes = Notes} = Data,
    Began = holt_deadline:now_ms(),
    case run(Name, Id, New, Move, Notes) of
        {started, Started, _Seq} ->
            {Events, Running} = restarted(Started, New, Data#data{
                start_ms = holt_deadline:now_ms() - Began,
                move = maps:remove(tried, Move),
                notes = maps:without([backup, dispute, former], Notes)
            }),
            {[{replaced, Restart, Shutdown} | Events], Running};
        {failed, Refused, _Dispute} ->
            _ = holt_keepers:start_failed(Name, Id),
            case Refused of
                exists -> {[{failed, exists}], Data};
                {other, Started} -> {[{rejected, Started}], Data};
                _ -> {[{rejected, Refused}], Data}
            end
    end.

-spec ignored(holt_child:child(), #data{}) -> holt_lifecycle:failure().
ignored(Child, #data{name = Name, notes = Notes}) ->
    MayHaveCopy = holt_lost_nodes:may_hold_names(holt_children:config(Name)),
    case holt_child:is_entity(Child) of
        false when MayHaveCopy; is_map_key(doubts_ignore, Notes) -> {ignored, MayHaveCopy};
        _ -> ignore
    end.

-spec restarted(holt_keeper:started(), holt_child:child(), #data{}) ->
    {[holt_lifecycle:event()], #data{}}.
restarted(Started, #{restart := Restart} = Child, #data{name = Name, id = Id} = Data) ->
    #data{start_ms = Ms, move = Move, notes = Notes} = holt_keeper_history:started(Data),
    ok = holt_trials:recovered(Name, Id, Child, Move),
    Running = holt_keeper_record:with_backup(Restart, Data#data{
        move = maps:with([versions], Move),
        notes = maps:without([doubts_ignore, lost, twin, ask, asked, crash_logged], Notes)
    }),
    case Move of
        #{state := _} -> {[{given_state, holt_deadline:now_ms()}, {started, Started, Ms}], Running};
        #{} -> {[{started, Started, Ms}], Running}
    end.

%% The start function has failed by itself, which may be this member's fault.
-spec start_error(Reason :: term(), holt_child:child(), #data{}) ->
    {[holt_lifecycle:event()], #data{}}.
start_error(Reason, Child, #data{name = Name, id = Id, start_ms = Ms, move = Move} = Data) ->
    ok = holt_failing:suggest_option(Child, Data),
    #{failing_since := Since} = Noted = holt_trials:failed(Name, Id, Child, Move),
    Now = holt_deadline:now_ms(),
    Kind =
        if
            Ms > ?SLOW_MS -> slow_error;
            Now > Since + ?LASTING_MS -> lasting_error;
            true -> error
        end,
    Notes = (Data#data.notes)#{failed_at => erlang:monotonic_time()},
    {[{failed, {Kind, Reason, Now}}], Data#data{move = Noted, notes = Notes}}.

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
    ok = holt_reservations:waive([Old || {Old, _} <- maps:get(replaces, Child, [])]),
    ok = holt_handoff:offer(Move, Config),
    ok = holt_map_reads:reset(Config, inherited_reads(Move)),
    LastCheck = holt_settling:last_check(Config),
    Watch =
        case From of
            {_, _} -> holt_hangs:watch(Config, Id, Child, first);
            #{} -> holt_hangs:watch(Config, Id, Child, Move)
        end,
    Returned = holt_named:start(Id, Child, Config),
    ok = holt_hangs:unwatch(Config, Watch, Returned),
    #{names := Names, refusals := Taken} = Reports = holt_lineage:take_reports(),
    Checked = check(Returned, Id, Reports, Config),
    Result =
        case unless_held(Checked, Child, Reports, From, Config) of
            {own, Started} ->
                Named = holt_child:with_names(Names, element(2, Started), Child),
                install(Id, Started, Named, {is_tuple(From), LastCheck}, Config);
            NotStarted ->
                NotStarted
        end,
    Label = label(Reports, Config),
    ok = holt_lineage:end_start(outcome(Result, Names)),
    ok = holt_child_label:remember(Label),
    case Result of
        {started, _, _} ->
            ok = holt_reports:started(Config, Id, Child, Result, Span),
            Result;
        stale ->
            ok = holt_reports:started(Config, Id, Child, {error, killed}, Span),
            run(Name, Id, Child, Move, From);
        Refused ->
            %% The keeper of a named child asks for the name after the start function.
            #{refusals := Later} = holt_lineage:take_reports(),
            ok = holt_reports:started(Config, Id, Child, reason(Refused), Span),
            {failed, Refused, blame(Refused, Later ++ Taken ++ still_lost(From))}
    end.

%% A start may fail before it asks for a name.  A key that many processes share names no child.
-spec label(holt_lineage:reports(), holt_children:config()) -> [holt_child_label:name()].
label(#{wanted := Wanted}, #{ids := generated}) ->
    IsUnique = fun({Registry, Key}) -> not is_tuple(holt_nif:whereis(Registry, Key)) end,
    case lists:filter(IsUnique, lists:uniq(lists:reverse(Wanted))) of
        [] -> holt_child_label:own();
        Names -> Names
    end;
label(_Reports, #{ids := unique}) ->
    [].

-spec outcome(Result :: term(), [{holt_child:name_hash(), pid()}]) -> {started, [pid()]} | failed.
outcome({started, Started, _Seq}, Names) ->
    {started, [element(2, Started) | [Pid || {_Hash, Pid} <- Names]]};
outcome(_NotStarted, _Names) ->
    failed.

-spec inherited_reads(holt_child:move()) -> Maps :: [atom()].
inherited_reads(#{state := _, read := Maps}) -> Maps;
inherited_reads(_Move) -> [].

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

%% A new child may have started without a name that it was refused.  It then starts again, too.
-spec unless_held(Checked, holt_child:child(), holt_lineage:reports(), From, Config) -> Checked when
    Checked :: {own, holt_keeper:started()} | refused(),
    From :: gen_server:from() | holt_keeper:notes(),
    Config :: holt_children:config().
unless_held(Checked, _Child, _Reports, #{} = _NotesOfRestart, _Config) ->
    Checked;
unless_held({own, _} = Own, _Child, #{reserved := []}, _From, _Config) ->
    Own;
unless_held(Checked, #{shutdown := Shutdown} = Child, Reports, _From, Config) ->
    case {holt_failing:name_holders(map_get(refusals, Reports), Child, Config), Checked} of
        {[], {error, already_present}} ->
            case holt_failing:is_overtaken(Reports, Config) of
                true -> {held_by, []};
                false -> holt_failing:name_reserver(Checked, Reports, Config)
            end;
        {[], ignore} ->
            holt_failing:name_reserver(Checked, Reports, Config);
        {[], _} ->
            Checked;
        {Ids, {own, Started}} ->
            ok = discard(element(2, Started), Shutdown),
            ok = holt_causal:release_names(element(2, Started)),
            {held_by, Ids};
        {Ids, _Refused} ->
            {held_by, Ids}
    end.

-spec reason(refused()) -> ignore | exists | {error, term()}.
reason({held_by, _}) -> {error, already_present};
reason({reserved_for, _Id, Refused}) -> Refused;
reason({other, Started}) -> {error, {already_started, element(2, Started)}};
reason(Refused) -> Refused.

-spec blame(refused(), [holt_lineage:refusal()]) -> holt_dispute:dispute() | none.
blame(exists, _Refusals) -> none;
blame(Refused, Refusals) -> holt_dispute:blame(reason(Refused), Refusals).

%% A check after a netsplit cannot wait for a start function.  If there has been one since the start
%% began, the keeper checks the process itself, before any caller can find it.
-spec install(term(), holt_keeper:started(), holt_child:child(), Start, holt_children:config()) ->
    {started, holt_keeper:started(), holt_nif:seq()} | stale | exists | {error, term()}
when
    Start :: {IsNew :: boolean(), LastCheck :: term()}.
install(Id, Started, #{shutdown := Shutdown} = Child, {IsNew, LastCheck}, Config) ->
    Pid = element(2, Started),
    IsKeeper = holt_keepers:runs(Config, Id, Pid, holt_readiness:function_name(Child, Config)),
    IsChecked = IsKeeper andalso holt_settling:last_check(Config) =/= LastCheck,
    case IsChecked andalso holt_settling:is_stale(Config, self(), [Pid]) of
        true ->
            ok = holt_duplicate:note_copy(Pid),
            ok = discard(Pid, Shutdown),
            ok = holt_causal:release_names(Pid),
            ok = holt_keepers:says(map_get(name, Config), Id, starting),
            stale;
        false ->
            record(Id, Started, Child, {IsNew, IsKeeper}, Config)
    end.

%% The process gets the state of its predecessor before it gets its name.
-spec record(term(), holt_keeper:started(), holt_child:child(), Start, holt_children:config()) ->
    {started, holt_keeper:started(), holt_nif:seq()} | exists | {error, term()}
when
    Start :: {IsNew :: boolean(), IsKeeper :: boolean()}.
record(Id, Started, #{shutdown := Shutdown} = Child, {IsNew, IsKeeper}, #{name := Name} = Config) ->
    Pid = element(2, Started),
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
            ok = holt_duplicate:note_refused(Name, Id, Pid, Refused),
            ok = discard(Pid, Shutdown),
            ok = holt_causal:release_names(Pid),
            Refused
    end.

%% Stops a process that has started in vain.
-spec discard(pid(), holt_child:shutdown()) -> ok.
discard(Pid, Shutdown) when Shutdown =:= brutal_kill; Shutdown =:= 0 ->
    _ = holt_handoff:signal(Pid, kill),
    receive
        {'EXIT', Pid, _} -> ok
    end;
discard(Pid, Ms) ->
    _ = holt_handoff:signal(Pid, shutdown),
    receive
        {'EXIT', Pid, _} -> ok
    after Ms -> discard(Pid, brutal_kill)
    end.

%% The name that the child has lost, if another process still holds it.
-spec still_lost(gen_server:from() | holt_keeper:notes()) -> [holt_lineage:refusal()].
still_lost(#{lost := Lost}) ->
    [holt_dispute:current_refusal(Lost)] -- [none];
still_lost(_) ->
    [].
