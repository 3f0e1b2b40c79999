%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The parent of one child.
%%
%% ```
%%   start_child/2 ---- start ---> keeper ---- start_link ---> child
%%                <--- {ok, Pid} --- | <-------- 'EXIT' --------- '
%%                                   |--> its record in the native code
%%                                   '--> the tables of {@link holt_keepers}
%% '''
%%
%% Each child has its own, so a slow start, an end that takes long, or crash after crash delays
%% nobody else.  It does what a supervisor does for its child, and writes down by itself what has
%% become of it: nobody else need know.  It is linked to the process of {@link holt_children}, and
%% goes on without it, but not without the tables, which end with the instance.
%%
%% <dl>
%% <dt>The child runs</dt><dd>The keeper waits for its end, or to be told to stop it.</dd>
%% <dt>It has crashed</dt><dd>and is started again, at once or after a while: `restarting'.</dd>
%% <dt>It has crashed too often</dt><dd>and is `quarantined': for `quarantine_ms', or until {@link
%%     holt_supervisor:restart_child/2}.</dd>
%% <dt>Its name is taken</dt><dd>and it waits for the name, or is dropped as a duplicate: {@link
%%     holt_dispute}.</dd>
%% <dt>It belongs elsewhere</dt><dd>and is passed on, or waits for a member that can run it: {@link
%%     holt_placement}.</dd>
%% </dl>
%%
%% What else the function that starts a child leaves behind, processes that are linked to the
%% keeper, ends with it.
-module(holt_keeper).

-export([start/3, take_over/2, call/2, cast/2]).
%% For spawn
-export([init/3, loop/1]).
%% For sys
-export([system_continue/3, system_terminate/4, system_code_change/4, format_status/2]).

-export_type([answer/0, started/0, fate/0, stopped/0, info/0]).

%% Who spawns a keeper speaks to it at once, or has been killed.
-define(CALL_MS, 10000).

%% An exit that follows the loss of a name within the registry's grace time and this margin is not
%% the child's own.  The margin lets a supervisor escalate the loss of a grandchild.
-define(LOST_MS, 5000).

%% A child that moves again within this time takes along the versions of its previous move.
-define(INHERIT_MS, 5000).

%% How long beyond its `shutdown' an earlier process of the child is waited for.
-define(FORMER_MS, 5000).

%% After so long a child that waits for a member is looked at again.
-define(PLACE_MS, 500).

-record(data, {
    name :: atom(),
    id :: term(),
    child = quarantined :: state(),
    restart :: holt_child:restart(),
    shutdown :: holt_child:shutdown(),
    restarts = holt_restarts:new() :: holt_restarts:restarts(),
    %% Why it does not run.
    reason = none :: term(),
    %% The move that brought it here, and when it arrived.
    move = #{} :: holt_child:move(),
    arrived_ms = 0 :: integer(),
    %% A name that it has lost, and until when its exit is blamed on that.
    lost = none :: none | {holt_lineage:refusal(), UntilMs :: integer()},
    %% The record of a temporary child: see revive/2.
    backup = none :: none | {Generation :: pos_integer(), Value :: binary()}
}).

%% Its process; or it is started again when the timer has run out, or is told to be.
-type state() ::
    pid()
    | {restarting | waiting | quarantined, reference()}
    | {blocked, reference(), holt_dispute:dispute(), WaitedMs :: pos_integer()}
    | quarantined.
-type started() :: holt_child_process:started().
-type answer() ::
    {started, started(), holt_nif:seq()}
    | ignore
    %% Another keeper has it.
    | {busy, Keeper :: pid()}
    %% Another member runs it.
    | exists
    | {error, term()}.
%% What becomes of a child that is stopped: it has ended for good; another member goes on with it,
%% any or this one; what is known of it stays as it is.
-type fate() :: finish | give | {give, holt_nif:member() | line} | leave.
%% The change that says so; 0: there was nothing to be said.
-type stopped() :: {ok, holt_nif:seq() | 0}.
-type info() :: #{
    state := running | restarting | waiting | quarantined,
    restarts := non_neg_integer(),
    reason := term()
}.

%%--------------------------------------------------------------------
%% For others

%% @doc Start a child that is new, and wait until it runs.
-spec start(Name :: atom(), Id :: term(), holt_child:child()) -> answer().
start(Name, Id, Child) ->
    Keeper = spawn(?MODULE, init, [Name, Id, Child]),
    try
        gen_server:call(Keeper, start, infinity)
    catch
        %% The function that starts the child has killed it.
        exit:{Reason, {gen_server, call, _}} -> {error, Reason}
    end.

%% @doc Start a child that this member is to run, by its record.  The calling process gets
%% `{{started, Keeper}, ok}' when the first attempt is over, and is linked to the keeper.  That is
%% in the table when this returns: who finds none there may give the child away.
-spec take_over(Name :: atom(), Id :: term()) -> Keeper :: pid().
take_over(Name, Id) ->
    Keeper = spawn_link(?MODULE, init, [Name, Id, record]),
    _ =
        case holt_keepers:appoint(Name, Id, Keeper) of
            true -> Keeper ! {'$gen_call', {self(), {started, Keeper}}, start};
            false -> exit(Keeper, shutdown)
        end,
    Keeper.

%% @doc Ask a keeper, and wait as long as it takes.
%%
%% <ul>
%% <li>`{stop, Fate, Reason}': stop the child, which is told this reason.</li>
%% <li>`restart': start it again, if it does not run.</li>
%% <li>`whereis': its process, once it has been started.</li>
%% <li>`info': how it is.</li>
%% </ul>
-spec call
    (Keeper :: pid(), {stop, fate(), Reason :: term()}) -> stopped() | {error, not_found};
    (Keeper :: pid(), restart) -> started() | {error, running | not_found | term()};
    (Keeper :: pid(), whereis) -> {ok, pid()} | {error, not_running | not_found};
    (Keeper :: pid(), info) -> info() | {error, not_found}.
call(Keeper, Request) ->
    try
        gen_server:call(Keeper, Request, infinity)
    catch
        exit:{_, {gen_server, call, _}} -> {error, not_found}
    end.

%% @doc Have it do something, and wait for nothing: stop the child, see whether its record
%% says what is, or whether it belongs on another member by now.  `dismiss': stop the child unless
%% this member is still to run it.
-spec cast(Keeper :: pid(), {stop, fate(), Reason :: term()} | look | dismiss | balance) -> ok.
cast(Keeper, Request) ->
    gen_server:cast(Keeper, Request).

%%--------------------------------------------------------------------
%% Beginning

%% @private
-spec init(Name :: atom(), Id :: term(), holt_child:child() | record) -> no_return().
init(Name, Id, What) ->
    receive
        {'$gen_call', From, start} ->
            _ = process_flag(trap_exit, true),
            case What =:= record orelse holt_keepers:enter(Name, Id) of
                true -> by_record(From, Name, Id);
                ok -> first(From, What, new(Name, Id, What));
                Refused -> refuse(From, Refused)
            end
    after ?CALL_MS -> exit(shutdown)
    end.

-spec new(atom(), term(), holt_child:child()) -> #data{}.
new(Name, Id, #{restart := Restart, shutdown := Shutdown}) ->
    #data{name = Name, id = Id, restart = Restart, shutdown = Shutdown}.

%% Whoever asked is told what went wrong, and nothing is left.
-spec first(gen_server:from(), holt_child:child(), #data{}) -> no_return().
first(From, Child, #data{name = Name, id = Id} = Data) ->
    case run(Child, true, Data) of
        {started, Started, Seq, Running} ->
            gen_server:reply(From, {started, Started, Seq}),
            rest(Running);
        {failed, Refused, Dispute} ->
            _ = holt_dispute:await_stale(Dispute) andalso first(From, Child, Data),
            ok = holt_keepers:leave(Name, Id),
            refuse(From, Refused)
    end.

-spec refuse(gen_server:from(), answer()) -> no_return().
refuse(From, Answer) ->
    gen_server:reply(From, Answer),
    exit(shutdown).

%% It has run before, on this node or another one.
-spec by_record(gen_server:from(), atom(), term()) -> no_return().
by_record(From, Name, Id) ->
    #{quarantine_ms := QuarantineMs} = holt_children:config(Name),
    case record(Name, Id) of
        {quarantined, Child} when QuarantineMs =:= infinity ->
            gen_server:reply(From, ok),
            look(new(Name, Id, Child));
        {State, Child} ->
            Move = holt_child:move(State),
            Data = (new(Name, Id, Child))#data{move = Move, arrived_ms = now_ms()},
            _ = is_kept(State, Data) orelse finish(Data),
            ok = await_former(State, Data),
            ok = obey_stop(Data),
            {_, Next} = place(State, Child, Data),
            gen_server:reply(From, ok),
            rest(Next);
        none ->
            leave(Name, Id)
    end.

%% A child that has been asked to stop in the meantime is not started first.
-spec obey_stop(#data{}) -> ok.
obey_stop(#data{name = Name, id = Id} = Data) ->
    receive
        {'$gen_cast', {stop, Fate, Reason}} -> stop(Fate, Reason, Data);
        {'$gen_cast', dismiss} -> leave(Name, Id);
        {'$gen_call', From, {stop, Fate, Reason}} -> stop(From, Fate, Reason, Data)
    after 0 -> ok
    end.

%% Of a root that was killed with all who would have waited for it, the child may still be ending.
-spec await_former(holt_child:state(), #data{}) -> ok.
await_former(Pid, #data{shutdown = Shutdown}) when node(Pid) =:= node() ->
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, process, Pid, _} -> ok
    after ?FORMER_MS + hd([Shutdown || is_integer(Shutdown)] ++ [0]) -> ok
    end;
await_former(Pid, _Data) when is_pid(Pid) ->
    holt_causal:await_release(Pid);
await_former(_State, #data{move = #{versions := Versions}}) ->
    holt_causal:await(Versions);
await_former(_State, _Data) ->
    ok.

%% What the record says, if this member is to run the child.
-spec record(atom(), term()) -> {holt_child:state(), holt_child:child()} | none.
record(Name, Id) ->
    case holt_child:read(Name, Id) of
        {here, State, Child} -> {State, Child};
        _ -> none
    end.

%% A temporary child is not started again; but one that was moved goes on.
-spec is_kept(holt_child:state(), #data{}) -> boolean().
is_kept(State, _Data) when not is_pid(State) ->
    true;
is_kept(_State, #data{name = Name, restart = temporary}) ->
    maps:get(restart_temporary_on_node_down, holt_children:config(Name));
is_kept(_State, _Data) ->
    true.

%%--------------------------------------------------------------------
%% Here or elsewhere

%% It is ours, and runs nowhere.
-spec place(holt_child:state(), holt_child:child(), #data{}) ->
    {started() | {error, term()}, #data{}}.
place(State, Child, #data{name = Name, id = Id} = Data) ->
    case holt_placement:arrived(Name, Id, State, Child) of
        here ->
            attempt(Child, Data);
        {ok, Member} ->
            case holt_nif:child_may_move(Name, Id) of
                true -> stop({give, Member}, shutdown, Data);
                _ -> wait({moving, Member}, Child, Data)
            end;
        {error, Reason} ->
            wait(Reason, Child, Data)
    end.

%% The record says so once: most members have to agree to what it says before the child may move.
-spec wait(Reason, holt_child:child(), #data{}) -> {{error, Reason}, #data{}}.
wait(Reason, Child, #data{child = Before} = Data) ->
    Timer = erlang:start_timer(?PLACE_MS, self(), restart),
    Waiting = Data#data{child = {waiting, Timer}, reason = Reason},
    case Before of
        {waiting, _} -> {{error, Reason}, Waiting};
        _ -> {{error, Reason}, pause(moving(line, Data#data.move), Child, Waiting)}
    end.

%% Without anything to carry, the record has the form that earlier releases read in full.
-spec moving(holt_nif:member() | line, holt_child:move()) -> holt_child:state().
moving(To, Move) ->
    case maps:filter(fun(Key, Value) -> Key =/= to andalso Value =/= #{} end, Move) of
        Carried when map_size(Carried) =:= 0 -> {moving, To};
        Carried -> {moving, Carried#{to => To}}
    end.

%% It may stay, unless it belongs on another member.
-spec balance(#data{}) -> no_return().
balance(#data{name = Name, id = Id, child = State} = Data) ->
    case [holt_placement:best(Name, Id, C) || is_pid(State), {_, C} <- [record(Name, Id)]] of
        [{ok, Member}] ->
            _ =
                holt_nif:child_may_move(Name, Id) =:= true andalso
                    stop({give, Member}, {shutdown, process_redistribution}, Data),
            _ = erlang:send_after(?PLACE_MS, self(), {'$gen_cast', balance}),
            rest(Data);
        _ ->
            rest(Data)
    end.

%%--------------------------------------------------------------------
%% Waiting

%% There may be a million of them, which nearly always wait: what they need for that is a fraction
%% of what they had to start the child.
-spec rest(#data{}) -> no_return().
rest(Data) ->
    erlang:hibernate(?MODULE, loop, [Data]).

%% @private
-spec loop(#data{}) -> no_return().
loop(#data{name = Name, id = Id, child = Child} = Data) ->
    receive
        {'EXIT', Child, Reason} ->
            ended(Reason, take_lost(Data));
        {'EXIT', _Other, _Reason} ->
            %% Most likely the process of holt_children: another one will be there soon, unless
            %% the instance ends, too.  Or it has ended, and this is the root of the next one.
            _ = monitor(process, Name),
            _ = holt_keepers:has(Name, Id) orelse stop(leave, shutdown, Data),
            rest(Data);
        {'DOWN', _, process, {Name, _Node}, _Reason} ->
            stop(leave, shutdown, Data);
        {timeout, Timer, restart} when element(2, Child) =:= Timer ->
            rest(retry(Data));
        {name_lost, Loser, Refusal, Reason, GraceMs} ->
            %% A supervisor ignores an exit signal from any process but its parent.
            _ = [exit(Child, Reason) || Loser =:= Child, #{type := supervisor} <- spec(Data)],
            rest(lost(Refusal, GraceMs, Data));
        {system, From, Request} ->
            sys:handle_system_msg(Request, From, self(), ?MODULE, [], Data);
        {'$gen_cast', dismiss} ->
            dismiss(Data);
        {'$gen_cast', {stop, Fate, Reason}} ->
            stop(Fate, Reason, Data);
        {'$gen_cast', look} ->
            look(Data);
        {'$gen_cast', balance} ->
            balance(Data);
        {'$gen_call', From, {stop, Fate, Reason}} ->
            stop(From, Fate, Reason, Data);
        {'$gen_call', From, restart} when not is_pid(Child) ->
            {Answer, Next} = restart(Data#data{restarts = holt_restarts:new()}),
            gen_server:reply(From, Answer),
            rest(Next);
        {'$gen_call', From, Request} ->
            gen_server:reply(From, answer(Request, Data)),
            rest(Data);
        _ ->
            rest(Data)
    end.

%% @private
-spec system_continue(pid(), [sys:dbg_opt()], #data{}) -> no_return().
system_continue(_Parent, _Debug, Data) ->
    rest(Data).

%% @private
-spec system_terminate(term(), pid(), [sys:dbg_opt()], #data{}) -> no_return().
system_terminate(_Reason, _Parent, _Debug, Data) ->
    stop(leave, shutdown, Data).

%% @private
-spec system_code_change(#data{}, module(), term(), term()) -> {ok, #data{}}.
system_code_change(Data, _Module, _OldVersion, _Extra) ->
    {ok, Data}.

%% @private
-spec format_status(normal | terminate, [term()]) -> [tuple()].
format_status(_When, [_Dictionary, _SysState, _Parent, _Debug, #data{} = Data]) ->
    State = (answer(info, Data))#{supervisor => Data#data.name, id => Data#data.id},
    [{data, [{"State", State}]}, {supervisor, [{"Callback", ?MODULE}]}].

-spec spec(#data{}) -> [holt_child:child()].
spec(#data{name = Name, id = Id}) ->
    [Child || {_, Child} <- [record(Name, Id)]].

-spec now_ms() -> integer().
now_ms() ->
    erlang:monotonic_time(millisecond).

%% The questions of tools to a supervisor are answered, too.
-spec answer(term(), #data{}) -> term().
answer(whereis, #data{child = Pid}) when is_pid(Pid) -> {ok, Pid};
answer(whereis, _Data) -> {error, not_running};
answer(restart, _Data) -> {error, running};
answer(info, #data{child = Child, restarts = Restarts, reason = Reason}) ->
    #{state => state(Child), restarts => holt_restarts:count(Restarts), reason => Reason};
answer(which_children, #data{id = Id, child = Child}) ->
    [{Id, shown(Child), worker, dynamic}];
answer(count_children, #data{child = Child}) ->
    Active = length([Child || is_pid(Child)]),
    [{specs, 1}, {active, Active}, {supervisors, 0}, {workers, 1}];
answer(get_callback_module, _Data) ->
    ?MODULE;
answer(_Request, _Data) ->
    {error, unsupported}.

-spec state(state()) -> running | restarting | waiting | quarantined.
state(Pid) when is_pid(Pid) -> running;
state({State, _Timer}) -> State;
state({blocked, _, _, _}) -> waiting;
state(quarantined) -> quarantined.

-spec shown(state()) -> pid() | restarting | undefined.
shown(Pid) when is_pid(Pid) -> Pid;
shown(State) when State =:= quarantined; element(1, State) =:= quarantined -> undefined;
shown(_State) -> restarting.

%%--------------------------------------------------------------------
%% Starting

%% Whatever the function does: who has asked hears of it.
-spec run(holt_child:child(), IsNew :: boolean(), #data{}) ->
    {started, started(), holt_nif:seq(), #data{}}
    | {failed, ignore | exists | {error, term()}, holt_dispute:dispute() | none}.
run(Child, IsNew, #data{name = Name, id = Id} = Data) ->
    Held = held(Data),
    ok = holt_lineage:begin_start(Name, Id),
    case holt_child_process:start(Child, holt_children:config(Name)) of
        {Pid, Started} when is_pid(Pid) ->
            ok = holt_keepers:says(Name, Id, Pid),
            _ = holt_lineage:end_start(),
            Running = Data#data{child = Pid, reason = none, lost = none},
            case say(Pid, Child, IsNew, Data) of
                {ok, Seq} ->
                    ok = holt_reports:started(Name, fun() ->
                        holt_child:reported(Id, Pid, Child)
                    end),
                    {started, Started, Seq, with_backup(Running)};
                Refused ->
                    _ = end_process(shutdown, leave, Running),
                    {failed, Refused, none}
            end;
        Refused ->
            Refusals = holt_lineage:end_start() ++ Held ++ held(take_lost(Data)),
            {failed, Refused, holt_dispute:blame(Refused, Refusals)}
    end.

%% The name that the child has lost, if another process still holds it.
-spec held(#data{}) -> [holt_lineage:refusal()].
held(#data{lost = {{Registry, Key, _}, _}}) ->
    [{Registry, Key, Holder} || Holder <- [holt_nif:whereis(Registry, Key)], is_pid(Holder)];
held(_Data) ->
    [].

-spec lost(holt_lineage:refusal(), GraceMs :: pos_integer(), #data{}) -> #data{}.
lost(Refusal, GraceMs, Data) ->
    Data#data{lost = {Refusal, now_ms() + GraceMs + ?LOST_MS}}.

-spec take_lost(#data{}) -> #data{}.
take_lost(Data) ->
    receive
        {name_lost, _, Refusal, _, GraceMs} -> take_lost(lost(Refusal, GraceMs, Data))
    after 0 -> Data
    end.

-spec with_backup(#data{}) -> #data{}.
with_backup(#data{name = Name, id = Id, child = Pid} = Data) ->
    case is_pid(Pid) andalso not is_kept(Pid, Data) andalso holt_nif:child_get(Name, Id) of
        {here, Value, _, _, Generation, _, _} -> Data#data{backup = {Generation, Value}};
        _ -> Data
    end.

%% Have the record say so.
-spec say(holt_child:state(), holt_child:child(), #data{}) ->
    {ok, holt_nif:seq()} | exists | {error, term()}.
say(State, Child, Data) ->
    say(State, Child, false, Data).

-spec say(holt_child:state(), holt_child:child(), IsNew :: boolean(), #data{}) ->
    {ok, holt_nif:seq()} | exists | {error, term()}.
say(State, Child, IsNew, #data{name = Name, id = Id}) ->
    Value = holt_child:encode(State, Child),
    case holt_keepers:has(Name, Id) andalso holt_nif:child_run(Name, Id, Value, IsNew) of
        %% We are left of an instance that has ended, and the next one has keepers of its own.
        false -> exists;
        {ok, Seq} -> {ok, Seq};
        {error, exists} -> exists;
        %% It has ended while it was started again: as little ours as another one's.
        {error, not_found} -> exists;
        {error, Reason} -> {error, Reason};
        {invalid, Reason} -> {error, Reason}
    end.

%%--------------------------------------------------------------------
%% Starting again

-spec ended(Reason :: term(), #data{}) -> no_return().
ended(Reason, #data{name = Name, id = Id, restart = Restart} = Data) ->
    case {holt_child:is_restarted(Restart, Reason), record(Name, Id)} of
        {_, none} ->
            leave(Name, Id);
        {IsRestarted, {_, Child}} ->
            _ = is_own_exit(Data) orelse rest(resume(Reason, Child, Data)),
            _ =
                (IsRestarted orelse not holt_child:is_orderly(Reason)) andalso
                    report(child_terminated, Reason, Child, Data),
            _ = IsRestarted orelse finish(Data),
            rest(crashed(Reason, Child, Data))
    end.

%% Nothing that holt does to a process counts as its own exit.
-spec is_own_exit(#data{}) -> boolean().
is_own_exit(#data{lost = {_Refusal, UntilMs}}) -> now_ms() > UntilMs;
is_own_exit(_Data) -> true.

%% Starts the child again whatever its restart type, without counting a crash.
-spec resume(Reason :: term(), holt_child:child(), #data{}) -> #data{}.
resume(Reason, Child, #data{name = Name, id = Id} = Data) ->
    ok = holt_keepers:says(Name, Id, ended),
    Timer = erlang:start_timer(0, self(), restart),
    pause(restarting, Child, Data#data{child = {restarting, Timer}, reason = Reason}).

-spec crashed(Reason :: term(), holt_child:child(), #data{}) -> #data{}.
crashed(Reason, Child, #data{name = Name, id = Id, restarts = Restarts} = Data) ->
    ok = holt_keepers:says(Name, Id, ended),
    Now = erlang:monotonic_time(millisecond),
    case holt_restarts:next(Now, holt_children:config(Name), Restarts) of
        {again, Ms, Next} ->
            %% Also if that is at once: whoever has asked for its end meanwhile comes first.
            Timer = erlang:start_timer(Ms, self(), restart),
            Waiting = Data#data{child = {restarting, Timer}, restarts = Next, reason = Reason},
            case Ms of
                0 -> Waiting;
                _ -> pause(restarting, Child, Waiting)
            end;
        too_often ->
            #{quarantine_ms := Ms} = holt_children:config(Name),
            ok = holt_reports:given_up(Name, Id, Ms),
            pause(quarantined, Child, Data#data{child = quarantine(Ms), reason = Reason})
    end.

-spec quarantine(pos_integer() | infinity) -> state().
quarantine(infinity) ->
    quarantined;
quarantine(Ms) ->
    {quarantined, erlang:start_timer(holt_restarts:quarantine_ms(Ms), self(), restart)}.

%% A stale name is free within milliseconds, so the waits begin short.  Only a long one is logged.
-spec block(holt_dispute:dispute(), holt_child:child(), #data{}) -> #data{}.
block({Refusal, _} = Dispute, Child, #data{name = Name, id = Id, child = Before} = Data) ->
    Blocked = fun(Ms) ->
        Timer = erlang:start_timer(Ms, self(), restart),
        Data#data{child = {blocked, Timer, Dispute, Ms}, reason = {name_taken, Refusal}}
    end,
    ok = holt_keepers:says(Name, Id, ended),
    case Before of
        {blocked, _, _, Ms} when 2 * Ms < ?PLACE_MS ->
            Blocked(2 * Ms);
        {blocked, _, _, Ms} ->
            _ = Ms =:= ?PLACE_MS orelse holt_reports:name_taken(Name, Id, Refusal),
            Blocked(?PLACE_MS);
        _ ->
            pause(moving(line, Data#data.move), Child, Blocked(4))
    end.

%% The timer of a child that does not run has expired.
-spec retry(#data{}) -> #data{}.
retry(#data{name = Name, id = Id, child = {blocked, _, {Refusal, _} = Dispute, _}} = Data) ->
    case [{holt_dispute:judge(Dispute, {Name, Id}, Child), Child} || Child <- spec(Data)] of
        [{wait, Child}] ->
            block(Dispute, Child, Data);
        [{duplicate, _}] ->
            ok = holt_reports:duplicate(Name, Id, Refusal),
            finish(Data);
        _ ->
            element(2, restart(Data))
    end;
retry(#data{child = {quarantined, _}} = Data) ->
    element(2, restart(Data#data{restarts = holt_restarts:new()}));
retry(Data) ->
    element(2, restart(Data)).

-spec pause(holt_child:state(), holt_child:child(), #data{}) -> #data{}.
pause(State, Child, #data{name = Name, id = Id} = Data) ->
    case say(State, Child, Data) of
        exists -> leave(Name, Id);
        %% The record is as large as before.
        _ -> Data
    end.

-spec restart(#data{}) -> {started() | {error, term()}, #data{}}.
restart(#data{name = Name, id = Id, child = Now} = Data) ->
    case record(Name, Id) of
        {State, Child} when element(1, Now) =:= waiting -> place(State, Child, Data);
        {_, Child} -> attempt(Child, Data);
        none -> leave(Name, Id)
    end.

%% What goes wrong is one more crash.
-spec attempt(holt_child:child(), #data{}) -> {started() | {error, term()}, #data{}}.
attempt(Child, #data{name = Name, id = Id} = Data) ->
    ok = holt_keepers:says(Name, Id, starting),
    case run(Child, false, Data) of
        {started, Started, _Seq, Running} ->
            {Started, Running};
        {failed, exists, _} ->
            leave(Name, Id);
        {failed, _, {{_, _, Holder}, _} = Dispute} ->
            {{error, {already_started, Holder}}, block(Dispute, Child, Data)};
        {failed, ignore, none} ->
            _ = holt_keepers:is_hurried(Name, Id) orelse finish(Data),
            {{error, killed}, resume(killed, Child, Data)};
        {failed, {error, Reason}, none} ->
            %% One that is stopped on its way is no failure.
            _ =
                Reason =/= killed andalso
                    report(start_error, Reason, Child, Data#data{child = quarantined}),
            {{error, Reason}, crashed(Reason, Child, Data)}
    end.

-spec report(
    start_error | child_terminated | shutdown_error | shutdown,
    Reason :: term(),
    holt_child:child(),
    #data{}
) -> ok.
report(Error, Reason, Child, #data{name = Name, id = Id, child = State}) ->
    Pid =
        case is_pid(State) of
            true -> State;
            false -> undefined
        end,
    holt_reports:failed(Name, Error, Reason, holt_child:reported(Id, Pid, Child)).

%%--------------------------------------------------------------------
%% Stopping

%% The record may have come to say something else, while this member was cut off.
-spec look(#data{}) -> no_return().
look(#data{name = Name, id = Id, child = State} = Data) ->
    case holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, IsConfirmed} ->
            {Said, Child} = holt_child:decode(Value),
            Now = hd([State || is_pid(State)] ++ [Said]),
            %% It may have been given to us: only our own word is confirmed, and lets it move on.
            case (Now =/= Said orelse not IsConfirmed) andalso say(Now, Child, Data) of
                exists -> stop(leave, {shutdown, process_redistribution}, Data);
                _ -> rest(Data)
            end;
        {present, _, _, _, _, _, _} ->
            stop(leave, {shutdown, process_redistribution}, Data);
        {absent, _, _, _, _, _, _} ->
            rest(Data);
        _ ->
            dismiss(Data)
    end.

-spec dismiss(#data{}) -> no_return().
dismiss(#data{name = Name, id = Id} = Data) ->
    case {holt_nif:child_get(Name, Id), holt_nif:children_quorate(Name)} of
        {{here, _, _, _, _, _, _}, true} ->
            look(Data);
        {{present, _, _, _, _, _, _}, _} ->
            stop(leave, {shutdown, process_redistribution}, Data);
        {Record, IsQuorate} ->
            _ = IsQuorate =:= true andalso revive(Record, Data),
            stop(leave, shutdown, Data)
    end.

%% A member that takes over a temporary child presumes it dead and ends its record.  If that was a
%% netsplit, the child still runs here and gets a new record.  A user who terminates the child of an
%% unreachable member leaves that member as the owner.
-spec revive(holt_nif:child() | none | holt_nif:invalid(), #data{}) -> false.
revive({ended, _, _, Owner, Generation, _, _}, #data{backup = {Generation, Value}} = Data) ->
    #data{name = Name, child = Pid} = Data,
    {_, Child} = holt_child:decode(Value),
    {Self, _} = holt_nif:version(Name),
    case is_pid(Pid) andalso Owner =/= Self andalso say(Pid, Child, true, Data) of
        {ok, _} -> rest(with_backup(Data));
        _ -> false
    end;
revive(_Record, _Data) ->
    false.

-spec stop(fate(), Reason :: term(), #data{}) -> no_return().
stop(Fate, Reason, #data{name = Name, id = Id} = Data) ->
    _ = settle(end_process(Reason, Fate, Data), Data),
    leave(Name, Id).

%% Whoever waits for it may have the id started again.
-spec stop(gen_server:from(), fate(), Reason :: term(), #data{}) -> no_return().
stop(From, Fate, Reason, #data{name = Name, id = Id} = Data) ->
    Settled = settle(end_process(Reason, Fate, Data), Data),
    ok = holt_keepers:leave(Name, Id),
    gen_server:reply(From, Settled),
    exit({shutdown, {left, Id}}).

%% As a supervisor does: the reason, some time, and an end.  One that has ended for good by itself,
%% just before, is not to go on elsewhere.
-spec end_process(Reason :: term(), fate(), #data{}) -> fate().
end_process(_Reason, Fate, #data{child = Child}) when not is_pid(Child) ->
    Fate;
end_process(Reason, Fate, #data{child = Pid, name = Name, id = Id} = Data) ->
    #data{shutdown = Shutdown, restart = Restart} = Data,
    Result = holt_child_process:stop(Pid, Reason, Shutdown, {Name, Id}),
    ok = holt_keepers:says(Name, Id, ended),
    ok = holt_causal:release_names(Pid),
    case Result of
        {exited, Own} ->
            case is_own_exit(take_lost(Data)) andalso not holt_child:is_restarted(Restart, Own) of
                true -> finish;
                false -> Fate
            end;
        stopped ->
            Fate
    end.

-spec settle(fate(), #data{}) -> stopped() | {error, not_found}.
settle(leave, #data{child = State} = Data) ->
    %% The record must not go on naming a process that holt has stopped.
    _ = [say({moving, line}, Child, Data) || is_pid(State), Child <- spec(Data)],
    {ok, 0};
settle(finish, #data{name = Name, id = Id}) ->
    changed(holt_nif:child_end(Name, Id));
settle(give, #data{name = Name, id = Id} = Data) ->
    case record(Name, Id) of
        {_, Child} -> settle({give, holt_placement:leaving(Name, Id, Child)}, Data);
        none -> changed(holt_placement:give(Name, Id, line))
    end;
settle({give, To}, #data{name = Name, id = Id, restart = Restart} = Data) ->
    #{quarantine_ms := QuarantineMs} = holt_children:config(Name),
    Move = departure(Data),
    Moving = moving(To, Move),
    _ = [
        say_moving(Moving, Child, Data)
     || Restart =:= temporary orelse Moving =/= {moving, line},
        {State, Child} <- [record(Name, Id)],
        {State, QuarantineMs} =/= {quarantined, infinity}
    ],
    changed(holt_placement:give(Name, Id, To)).

-spec departure(#data{}) -> holt_child:move().
departure(#data{name = Name, move = Move, arrived_ms = ArrivedMs}) ->
    Own = holt_causal:versions(Name),
    case {Move, now_ms() - ArrivedMs < ?INHERIT_MS} of
        {#{versions := #{} = Inherited}, true} -> Move#{versions := maps:merge(Inherited, Own)};
        _ -> Move#{versions => Own}
    end.

%% If the record has no room for the versions, the sender waits for them instead of the receiver.
-spec say_moving(holt_child:state(), holt_child:child(), #data{}) -> ok.
say_moving(Moving, Child, Data) ->
    case {say(Moving, Child, Data), Moving} of
        {{error, {too_large, _, _}}, {moving, #{to := To, versions := Versions} = Move}} ->
            _ = [holt_replica:barrier(Name, ?FORMER_MS) || {Name, _, _} <- maps:values(Versions)],
            say_moving(moving(To, maps:remove(versions, Move)), Child, Data);
        _ ->
            ok
    end.

-spec changed({ok, holt_nif:seq()} | {error, term()} | holt_nif:invalid()) ->
    stopped() | {error, not_found}.
changed({ok, Seq}) -> {ok, Seq};
changed(_) -> {error, not_found}.

%% It has ended for good.  That is written down before anybody can see that nobody keeps it.
-spec finish(#data{}) -> no_return().
finish(#data{name = Name, id = Id} = Data) ->
    _ = settle(finish, Data),
    ok = holt_keepers:leave(Name, Id),
    exit(shutdown).

%% If the record says by now that the child is to run here, somebody has to see to it.
-spec leave(atom(), term()) -> no_return().
leave(Name, Id) ->
    ok = holt_keepers:leave(Name, Id),
    exit({shutdown, {left, Id}}).
