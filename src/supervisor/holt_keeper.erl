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
%%
%% This module is the process.  Its steps are in {@link holt_keeper_start}, {@link holt_keeper_move}
%% and {@link holt_keeper_stop}, which share {@link holt_keeper_record}.
-module(holt_keeper).

-include("holt_keeper.hrl").

-export([start/3, take_over/2, call/2, cast/2]).
%% For spawn
-export([init/3, loop/1]).
%% For sys
-export([system_continue/3, system_terminate/4, system_code_change/4, format_status/2]).

-import(holt_keeper_record, [is_kept/2, leave/2, record/2, record_groups/2, spec/1]).
-import(holt_keeper_stop, [finish/1, lost/3, release/2, stop/3, stop/4, take_lost/1]).
-import(holt_keeper_move, [arrive/2, balance/1, dismiss/1, look/1, move/3]).
-import(holt_keeper_start, [ended/2, place/3, restart/1, retry/1, run/3]).

-export_type([answer/0, state/0, started/0, fate/0, stopped/0, info/0]).

%% Who spawns a keeper speaks to it at once, or has been killed.
-define(CALL_MS, 10000).

%% A keeper that has forwarded a call waits so long for the next one before it hibernates.
-define(IDLE_MS, 1000).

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
    Ref = make_ref(),
    Arguments = [Name, Id, {{self(), Ref}, Child}],
    {_, Monitor} = spawn_opt(?MODULE, init, Arguments, [{monitor, [{tag, Ref}]}]),
    receive
        {Ref, Answer} ->
            true = demonitor(Monitor, [flush]),
            Answer;
        {Ref, Monitor, process, _, Reason} ->
            %% The function that starts the child has killed it.
            {error, Reason}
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
%% <li>Any other order of {@link holt_orders}.</li>
%% </ul>
-spec call(Keeper :: pid(), {stop, fate(), Reason :: term()} | whereis | holt_orders:order()) ->
    term().
call(Keeper, Request) ->
    try
        gen_server:call(Keeper, Request, infinity)
    catch
        exit:{_, {gen_server, call, _}} -> {error, not_found}
    end.

%% @doc Have it do something, and wait for nothing: stop the child, see whether its record
%% says what is, or whether it belongs on another member by now.  `dismiss': stop the child unless
%% this member is still to run it.
-spec cast(Keeper :: pid(), Request) -> ok when
    Request :: {stop, fate(), term()} | look | ended | dismiss | balance | holt_orders:order().
cast(Keeper, Request) ->
    gen_server:cast(Keeper, Request).

%%--------------------------------------------------------------------
%% Beginning

%% @private
-spec init(Name :: atom(), Id :: term(), {gen_server:from(), holt_child:child()} | record) ->
    no_return().
init(Name, Id, {From, Child}) ->
    _ = process_flag(trap_exit, true),
    case holt_keepers:enter(Name, Id) of
        ok -> first(From, Child, new(Name, Id, Child));
        Refused -> refuse(From, Refused)
    end;
init(Name, Id, record) ->
    receive
        {'$gen_call', From, start} ->
            _ = process_flag(trap_exit, true),
            by_record(From, Name, Id)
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
            rest(look(new(Name, Id, Child)));
        {State, Child} ->
            Data = arrive(holt_child:move(State), new(Name, Id, Child)),
            _ = is_kept(State, Data) orelse finish(Data),
            ok = await_former(State, Data),
            ok = holt_causal:await_restored(),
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
        {forward, Pid, From, Request} ->
            ok = holt_call:forward(Pid, Child, From, Request),
            loop(Data);
        {'EXIT', Child, Reason} ->
            rest(ended(Reason, take_lost(Data)));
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
            rest(dismiss(Data));
        {'$gen_cast', {stop, Fate, Reason}} ->
            stop(Fate, Reason, Data);
        {'$gen_cast', ended} ->
            rest(look(Data#data{backup = none}));
        {'$gen_cast', look} ->
            rest(look(Data));
        {'$gen_cast', balance} ->
            rest(balance(Data));
        {'$gen_cast', {move, _, _} = Request} ->
            _ = [
                holt_reports:handoff_failed(Name, Id, stays, Why)
             || {error, Why} <- [move(none, Request, Data)]
            ],
            rest(Data);
        {'$gen_cast', {groups, Change}} ->
            _ = record_groups(Change, Data),
            rest(Data);
        {'$gen_call', From, {move, _, _} = Request} ->
            gen_server:reply(From, move(From, Request, Data)),
            rest(Data);
        {'$gen_call', From, {resolve, Packed}} when is_pid(Child) ->
            gen_server:reply(From, holt_handoff:resolve(Child, Packed, holt_children:config(Name))),
            rest(Data#data{given_ms = holt_keeper_record:now_ms()});
        {'$gen_call', From, release} ->
            release(From, Data);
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
    after ?IDLE_MS -> rest(Data)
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

%% The questions of tools to a supervisor are answered, too.
-spec answer(term(), #data{}) -> term().
answer(whereis, #data{child = Pid}) when is_pid(Pid) -> {ok, Pid};
answer(whereis, _Data) -> {error, not_running};
answer(restart, _Data) -> {error, running};
answer({groups, Change}, #data{name = Name, child = Pid} = Data) ->
    Recorded = record_groups(Change, Data),
    _ = [
        holt_named:apply_change(Scope, Change, Pid)
     || is_pid(Pid),
        {ok, _} <- [Recorded],
        #{names := #{groups := Scope}} <- [holt_children:config(Name)]
    ],
    Recorded;
answer({resolve, _}, _Data) ->
    again;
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
