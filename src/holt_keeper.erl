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
%% <dt>It has crashed too often</dt><dd>and is `quarantined': until {@link
%%     holt_supervisor:restart_child/2}, or its end.</dd>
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

-export_type([answer/0, started/0, fate/0, stopped/0, info/0]).

%% Who spawns a keeper speaks to it at once, or has been killed.
-define(CALL_MS, 10000).

%% The end of a child that is known to be dead is heard of by then.
-define(EXIT_MS, 1000).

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
    reason = none :: term()
}).

%% Its process; or it is started again when the timer has run out, or is told to be.
-type state() :: pid() | {restarting | waiting, reference()} | quarantined.
-type started() :: {ok, pid()} | {ok, pid(), Info :: term()}.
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
%% <li>`whose': which child it keeps.</li>
%% </ul>
-spec call
    (Keeper :: pid(), {stop, fate(), Reason :: term()}) -> stopped() | {error, not_found};
    (Keeper :: pid(), restart) -> started() | {error, running | not_found | term()};
    (Keeper :: pid(), whereis) -> {ok, pid()} | {error, not_running | not_found};
    (Keeper :: pid(), info) -> info() | {error, not_found};
    (Keeper :: pid(), whose) -> {Name :: atom(), Id :: term(), state()} | {error, not_found}.
call(Keeper, Request) ->
    try
        gen_server:call(Keeper, Request, infinity)
    catch
        exit:{_, {gen_server, call, _}} -> {error, not_found}
    end.

%% @doc Have it do something, and wait for nothing: stop the child, see whether its record
%% says what is, or whether it belongs on another member by now.
-spec cast(Keeper :: pid(), {stop, fate(), Reason :: term()} | look | balance) -> ok.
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
        Refused ->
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
    case record(Name, Id) of
        {quarantined, Child} ->
            gen_server:reply(From, ok),
            look(new(Name, Id, Child));
        {State, Child} ->
            Data = new(Name, Id, Child),
            _ = is_kept(State, Data) orelse finish(Data),
            ok = await_former(State, Data),
            {_, Next} = place(State, Child, Data),
            gen_server:reply(From, ok),
            rest(Next);
        none ->
            leave(Name, Id)
    end.

%% Of a root that was killed with all who would have waited for it, the child may still be ending.
-spec await_former(holt_child:state(), #data{}) -> ok.
await_former(Pid, #data{shutdown = Shutdown}) when node(Pid) =:= node() ->
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, process, Pid, _} -> ok
    after ?FORMER_MS + hd([Shutdown || is_integer(Shutdown)] ++ [0]) -> ok
    end;
await_former(_State, _Data) ->
    ok.

%% What the record says, if this member is to run the child.
-spec record(atom(), term()) -> {holt_child:state(), holt_child:child()} | none.
record(Name, Id) ->
    case holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, _} -> holt_child:decode(Value);
        _ -> none
    end.

%% A temporary child is not started again; but one that was moved goes on.
-spec is_kept(holt_child:state(), #data{}) -> boolean().
is_kept({moving, _}, _Data) ->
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
        _ -> {{error, Reason}, pause({moving, line}, Child, Waiting)}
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
            ended(Reason, Data);
        {'EXIT', _Other, _Reason} ->
            %% Most likely the process of holt_children: another one will be there soon, unless
            %% the instance ends, too.  Or it has ended, and this is the root of the next one.
            _ = monitor(process, Name),
            _ = holt_keepers:has(Name, Id) orelse stop(leave, shutdown, Data),
            rest(Data);
        {'DOWN', _, process, {Name, _Node}, _Reason} ->
            stop(leave, shutdown, Data);
        {timeout, Timer, restart} when element(2, Child) =:= Timer ->
            {_, Next} = restart(Data),
            rest(Next);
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

%% The questions of tools to a supervisor are answered, too.
-spec answer(term(), #data{}) -> term().
answer(whereis, #data{child = Pid}) when is_pid(Pid) -> {ok, Pid};
answer(whereis, _Data) -> {error, not_running};
answer(restart, _Data) -> {error, running};
answer(whose, #data{name = Name, id = Id, child = Child}) -> {Name, Id, Child};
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
state(quarantined) -> quarantined.

-spec shown(state()) -> pid() | restarting | undefined.
shown(Pid) when is_pid(Pid) -> Pid;
shown({_State, _Timer}) -> restarting;
shown(quarantined) -> undefined.

%%--------------------------------------------------------------------
%% Starting

%% Whatever the function does: who has asked hears of it.
-spec run(holt_child:child(), IsNew :: boolean(), #data{}) ->
    {started, started(), holt_nif:seq(), #data{}} | ignore | exists | {error, term()}.
run(Child, IsNew, #data{name = Name, id = Id} = Data) ->
    #{start := {Module, Function, Arguments}} = Child,
    #{extra_arguments := Extra} = holt_children:config(Name),
    _ = put('$ancestors', [Name]),
    Result = start_process(Module, Function, Extra ++ Arguments),
    %% And whatever else is there by now.
    _ = erase(),
    case Result of
        {Pid, Started} when is_pid(Pid) ->
            case say(Pid, Child, IsNew, Data) of
                {ok, Seq} ->
                    ok = holt_keepers:says(Name, Id, Pid),
                    ok = holt_reports:started(Name, fun() ->
                        holt_child:reported(Id, Pid, Child)
                    end),
                    {started, Started, Seq, Data#data{child = Pid, reason = none}};
                Refused ->
                    _ = end_process(shutdown, leave, Data#data{child = Pid}),
                    Refused
            end;
        Refused ->
            Refused
    end.

%% What it may return is that of a supervisor's child; all else is an error, in the words of
%% Elixir's DynamicSupervisor.
-spec start_process(module(), atom(), [term()]) ->
    {pid(), started()} | ignore | {error, term()}.
start_process(Module, Function, Arguments) ->
    try apply(Module, Function, Arguments) of
        {ok, Pid} = Started when is_pid(Pid), Pid =/= self() -> linked(Pid, Started);
        {ok, Pid, _Info} = Started when is_pid(Pid), Pid =/= self() -> linked(Pid, Started);
        ignore -> ignore;
        {error, Reason} -> {error, Reason};
        Other -> {error, {bad_return, {Module, Function, Other}}}
    catch
        exit:Reason -> {error, Reason};
        error:Reason:Stack -> {error, {Reason, Stack}};
        throw:Thrown:Stack -> {error, {{nocatch, Thrown}, Stack}}
    end.

%% A function that has only started it, and linked nobody, would leave us without word of its end.
-spec linked(pid(), started()) -> {pid(), started()}.
linked(Pid, Started) ->
    true = link(Pid),
    {Pid, Started}.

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
            _ =
                (IsRestarted orelse not holt_child:is_orderly(Reason)) andalso
                    report(child_terminated, Reason, Child, Data),
            _ = IsRestarted orelse finish(Data),
            rest(crashed(Reason, Child, Data))
    end.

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
            ok = holt_reports:given_up(Name, Id),
            pause(quarantined, Child, Data#data{child = quarantined, reason = Reason})
    end.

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
        ignore ->
            finish(Data);
        exists ->
            leave(Name, Id);
        {error, Reason} ->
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
            stop(leave, shutdown, Data)
    end.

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
    Monitor = monitor(process, Pid),
    {First, Ms} =
        case Shutdown of
            brutal_kill -> {kill, infinity};
            _ -> {Reason, Shutdown}
        end,
    true = exit(Pid, First),
    Told = await_end(Monitor, Ms, Data),
    ok = holt_keepers:says(Name, Id, ended),
    case Told =:= noproc andalso not holt_child:is_restarted(Restart, own_reason(Pid)) of
        true -> finish;
        false -> Fate
    end.

-spec await_end(Monitor :: reference(), timeout(), #data{}) -> Reason :: term().
await_end(Monitor, Ms, #data{child = Pid, shutdown = Shutdown, name = Name, id = Id}) ->
    receive
        {'DOWN', Monitor, process, Pid, Reason} -> Reason
    after Ms ->
        true = exit(Pid, kill),
        receive
            {'DOWN', Monitor, process, Pid, _} -> ok
        end,
        Offender = [{pid, Pid}, {id, Id}, {shutdown, Shutdown}],
        ok = holt_reports:failed(Name, shutdown_error, killed, Offender),
        killed
    end.

%% It is linked, unless it did not want to be.
-spec own_reason(pid()) -> term().
own_reason(Pid) ->
    receive
        {'EXIT', Pid, Reason} -> Reason
    after ?EXIT_MS -> noproc
    end.

-spec settle(fate(), #data{}) -> stopped() | {error, not_found}.
settle(leave, _Data) ->
    {ok, 0};
settle(finish, #data{name = Name, id = Id}) ->
    changed(holt_nif:child_end(Name, Id));
settle(give, #data{name = Name, id = Id} = Data) ->
    case record(Name, Id) of
        {_, Child} -> settle({give, holt_placement:leaving(Name, Id, Child)}, Data);
        none -> changed(holt_placement:give(Name, Id, line))
    end;
settle({give, To}, #data{name = Name, id = Id, restart = Restart} = Data) ->
    %% Else a temporary one would not be started again, and who was chosen would choose again.
    _ = [
        say({moving, To}, Child, Data)
     || Restart =:= temporary orelse To =/= line,
        {State, Child} <- [record(Name, Id)],
        State =/= quarantined
    ],
    changed(holt_placement:give(Name, Id, To)).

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
