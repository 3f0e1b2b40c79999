%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Paces the starts, moves and conflict resolutions of one supervisor on this node.
%%
%% ```
%%   core: run, stop, move --> holt_lanes --> admitted --> holt_keeper --> done
%%   peers: offers ----------------'
%% '''
%%
%% A first start and a requested move are paced by their callers, and do not queue here.  When this
%% process crashes the keepers carry on, and the next one finds them in {@link holt_keepers}.
-module(holt_scheduler).

-behaviour(gen_server).

-include("../child/holt_if.hrl").

-export([start_link/1, hand_over/1, hand_over/2]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([code_change/3, format_status/2]).

%% Only format_status/2 can give supervisor:get_callback_module/1 what it looks for.
-compile(nowarn_deprecated_callback).

%% After a change the scheduler waits so long for more of them.
-define(PAUSE_MS, 5).
%% The interval of its housekeeping, which runs only while there is work.
-define(TICK_MS, 1000).
%% A hand-over returns if no child has left for so long.
-define(STALL_MS, 60000).

%% Where code is loaded at its first call, the first children that come would be down for so long.
-define(MODULES, [
    holt_causal,
    holt_child,
    holt_deadline,
    holt_dispute,
    holt_handoff,
    holt_keeper,
    holt_lanes,
    holt_keeper_record,
    holt_keeper_start,
    holt_lifecycle,
    holt_lineage,
    holt_marks,
    holt_named,
    holt_placement,
    holt_readiness,
    holt_reports,
    holt_restarts,
    holt_transfer,
    holt_value
]).

-type mode() :: none | drain | sigterm | evacuate | stop | rush | abandon.

-record(data, {
    name :: atom(),
    lanes = holt_lanes:new() :: holt_lanes:lanes(),
    %% Why this member gives its children away, and the callers that wait for that.
    mode = none :: mode(),
    waiters = [] :: [gen_server:from()],
    progress = {0, 0} :: {Owned :: non_neg_integer(), SinceMs :: integer()},
    members = [] :: [{holt_nif:member(), Weight :: non_neg_integer(), Labels :: binary()}],
    starting = #{} :: #{Id :: term() => Keeper :: pid()},
    will_proceed = false :: boolean(),
    has_quorum = true :: boolean(),
    %% The monitors of the keepers whose offers were accepted.
    sources = #{} :: #{Id :: term() => reference()},
    timers = #{} :: #{tasks | due | tick => {reference(), AtMs :: integer()}},
    %% No child starts while the maps catch up after the loss of a member.
    tasks = #{} :: #{reference() => check | catch_up}
}).

%% @doc Starts the scheduler, in the root process of the instance, which owns the tables.
-spec start_link(holt_options:config()) -> {ok, pid()} | {error, term()}.
start_link(#{name := Name, children := Options}) ->
    Process = holt_children:process_name(Name),
    Courier = holt_courier:process_name(Name),
    Counters = holt_reports:new_counters(),
    Names = #{name => Name, process => Process, courier => Courier, counters => Counters},
    Config = maps:merge(maps:merge(Options, Names), (holt_keepers:new(Name))#{root => self()}),
    ok = holt_children:set_config(Config),
    case gen_server:start_link({local, Process}, ?MODULE, Config, []) of
        {ok, Pid} ->
            ok = holt_keepers:bequeath(Name, Pid),
            {ok, Pid};
        {error, Reason} ->
            {error, Reason};
        ignore ->
            {error, ignore}
    end.

%% @doc Gives all children to other members, before these lose sight of this one.
-spec hand_over(Name :: atom()) -> ok.
hand_over(Name) ->
    hand_over(Name, evacuate).

%% @doc Moves children off this member, if it is a supervisor and another member takes children.
%% Returns when no more can move.
-spec hand_over(Name :: atom(), drain | sigterm | evacuate) -> ok.
hand_over(Name, Why) ->
    Takers = lists:delete({Name, node()}, holt_placement:takers(Name)),
    CanMove = Takers =/= [] andalso holt_nif:children_quorate(Name) =:= true,
    _ = CanMove andalso holt_children:ask({Name, node()}, {hand_over, Why}),
    ok.

%% @private
-spec init(holt_children:config()) -> {ok, #data{}, {continue, resume}}.
init(#{name := Name, attributes := Attributes, distribution := Distribution} = Config) ->
    _ = process_flag(trap_exit, true),
    _ = code:ensure_modules_loaded(?MODULES),
    {group_leader, Leader} = process_info(self(), group_leader),
    ok = holt_keepers:open(Name, self(), Leader),
    ok = holt_distribution:tune(Name),
    ok = holt_attributes:begin_with(Name, Attributes),
    ok = holt_quorum:start_link(Name, Distribution),
    _ = [
        ok = holt_nif:children_tune(Name, balance, 1)
     || #{redistribution := active} <- [Config], not holt_distribution:is_module(Distribution)
    ],
    {ok, #data{name = Name}, {continue, resume}}.

%% @private
-spec handle_continue(resume, #data{}) -> {noreply, #data{}}.
handle_continue(resume, #data{name = Name} = Data) ->
    _ = [link(Keeper) || {_, Keeper, _} <- holt_keepers:all(Name)],
    ok = broadcast(requeue, Data),
    _ = holt_nif:children_attend(Name),
    {noreply, proceed(take(Data))}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {noreply, #data{}}.
handle_call({hand_over, Why}, From, #data{mode = Mode, waiters = Waiters} = Data) ->
    IsStronger = Mode =:= none orelse (Why =:= evacuate andalso not is_hard(Mode)),
    Joined = Data#data{waiters = [From | Waiters]},
    {noreply, proceed(?IF(IsStronger, give_up(Why, Joined), Joined))};
handle_call({state, _, _, _} = State, From, Data) ->
    Next = handle(State, Data),
    ok = holt_remote:reply(From, ok),
    {noreply, Next};
handle_call({tidy, Keeper}, From, #data{name = Name} = Data) ->
    ok = holt_keepers:bury(Name, Keeper, fun() -> gen_server:reply(From, ok) end),
    {noreply, Data};
handle_call(Request, From, Data) ->
    ok = holt_remote:reply(From, answer(Request, From, Data)),
    {noreply, Data}.

-spec answer(term(), gen_server:from(), #data{}) -> term().
answer({enter, Id}, {Keeper, _}, #data{name = Name}) ->
    holt_keepers:enter(Name, Id, Keeper, map_get(max_children, holt_children:config(Name)));
answer({keeper, Id}, _From, #data{name = Name, lanes = Lanes, mode = none}) ->
    [Pid || holt_lanes:find({start, Id}, Lanes) =/= none, Pid <- keeper(Name, Id)];
answer({fetch, Id, Token}, _From, #data{name = Name}) ->
    holt_transfer:fetch(Name, Id, Token);
answer(which_children, _From, #data{name = Name}) ->
    [
        {Id, Pid, Type, Modules}
     || {Id, _, Pid} <- holt_keepers:all(Name),
        is_pid(Pid),
        {here, _, #{type := Type, modules := Modules}} <- [holt_child:read(Name, Id)]
    ];
answer(count_children, _From, #data{name = Name}) ->
    All = holt_keepers:all(Name),
    Active = length([Pid || {_, _, Pid} <- All, is_pid(Pid)]),
    [{specs, length(All)}, {active, Active}, {supervisors, 0}, {workers, length(All)}];
answer(jobs, _From, #data{lanes = Lanes}) ->
    holt_lanes:counts(Lanes);
answer(get_callback_module, _From, _Data) ->
    ?MODULE;
answer(_Request, _From, _Data) ->
    {error, unsupported}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
%% Jobs are admitted once for all messages that have arrived together.
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info(proceed, Data) ->
    {noreply, proceed(Data#data{will_proceed = false})};
handle_info(Message, #data{will_proceed = WillProceed} = Data) ->
    _ = WillProceed orelse (self() ! proceed),
    {noreply, handle(Message, Data#data{will_proceed = true})}.

%% @private
%% When the root shuts down, each child goes on elsewhere.  When it has crashed, the records stay
%% for the next root or for the peers.  When only this process has crashed, the children go on.
-spec terminate(term(), #data{}) -> ok.
terminate(Reason, #data{name = Name} = Data) when
    Reason =:= shutdown; Reason =:= killed; element(1, Reason) =:= root
->
    ok = holt_keepers:close(Name),
    _ = [
        [erlang:send_after(Ms div 2, self(), rush), erlang:send_after(Ms, self(), expired)]
     || #{shutdown := Ms} <- [holt_children:config(Name)], is_integer(Ms)
    ],
    ok = wind_down(proceed(give_up(?IF(Reason =:= shutdown, stop, abandon), Data))),
    holt_outbox:flush(Name);
terminate(_Reason, _Data) ->
    ok.

-spec wind_down(#data{}) -> ok.
wind_down(#data{name = Name, mode = Mode} = Data) ->
    case
        Data#data.will_proceed orelse holt_keepers:has_any(Name) orelse
            (Mode =/= abandon andalso is_busy(Data))
    of
        true ->
            receive
                {'$gen_call', From, Request} ->
                    wind_down(element(2, handle_call(Request, From, Data)));
                Message ->
                    wind_down(element(2, handle_info(Message, Data)))
            end;
        false ->
            ok
    end.

%% @private
-spec code_change(term(), #data{}, term()) -> {ok, #data{}}.
code_change(_OldVersion, Data, _Extra) ->
    {ok, Data}.

%% @private
-spec format_status(normal | terminate, [term()]) -> [tuple()].
format_status(_When, [_Dictionary, #data{lanes = Lanes, mode = Mode}]) ->
    State = (holt_lanes:counts(Lanes))#{mode => Mode},
    [{data, [{"State", State}]}, {supervisor, [{"Callback", ?MODULE}]}].

%%--------------------------------------------------------------------
%% Messages

-spec handle(term(), #data{}) -> #data{}.
handle(holt_tasks, Data) ->
    set_timer(tasks, now_ms() + ?PAUSE_MS, Data);
handle({timeout, Ref, Which}, #data{timers = Timers} = Data) when
    element(1, map_get(Which, Timers)) =:= Ref
->
    Fired = Data#data{timers = maps:remove(Which, Timers)},
    case Which of
        tasks -> take(Fired);
        tick -> tick(Fired);
        due -> Fired
    end;
handle({enqueue, Key, Why, Ms}, Data) ->
    add(Key, Why, ?IF(Ms =:= 0, now, now_ms() + Ms), Data);
handle({done, Key, Outcome}, Data) ->
    done(Key, Outcome, Data);
handle({'EXIT', _Keeper, {shutdown, {left, Id}}}, Data) ->
    look(Id, done({start, Id}, ok, done({move, Id}, ok, Data)));
handle({'EXIT', Keeper, Reason}, #data{name = Name} = Data) when Reason =/= shutdown ->
    ok = holt_keepers:bury(Name, Keeper, fun() -> ok end),
    Data;
handle({gone, Id}, #data{name = Name} = Data) ->
    Freed = lists:foldl(fun(Kind, Acc) -> done({Kind, Id}, ok, Acc) end, Data, [
        start, move, conflict
    ]),
    %% The order to move it may have gone with its keeper.
    _ = holt_attributes:takes_children(Name) orelse holt_nif:children_attend(Name),
    take(look(Id, handle(wake, Freed)));
handle({offer, Id, {{{_, _, _}, Apps} = Need, Accepted}, {{_, _}, Keeper, _} = From}, Data) when
    is_list(Apps), is_list(Accepted), is_pid(Keeper)
->
    offered(Id, {Need, Accepted, From}, Data);
handle({withdraw, Id, Ref}, #data{lanes = Lanes} = Data) ->
    IsThat =
        [] =/= [Of || {_, {_, _, {_, _, Of}}} <- [holt_lanes:find({offer, Id}, Lanes)], Of =:= Ref],
    ?IF(IsThat, release(Id, Data), Data);
handle({{source, Id}, Monitor, process, _, Reason}, #data{sources = Sources} = Data) ->
    %% A source that has given the child away leaves the slot to the start.
    IsLost = Reason =/= {shutdown, {left, Id}} andalso maps:get(Id, Sources, none) =:= Monitor,
    ?IF(IsLost, release(Id, Data), Data);
handle({refused, Member, Need, Verdict, {_, Keeper, Ref}}, #data{name = Name} = Data) ->
    ok = holt_readiness:refused(Name, Member, Need, Verdict),
    Keeper ! {Ref, refused},
    Data;
handle({state, Id, Token, State}, #data{name = Name, lanes = Lanes} = Data) when is_binary(State) ->
    true = holt_transfer:keep(Name, {Id, Token}, State, peer),
    handle(holding, Data#data{lanes = holt_lanes:weigh(Id, byte_size(State), Lanes)});
handle({merge, Id, Move}, #data{name = Name} = Data) ->
    _ = spawn(fun() ->
        ok = holt_merge:run(Name, Id, Move),
        holt_children:notify(Name, {done, {conflict, Id}, ok})
    end),
    Data;
handle(holding, Data) ->
    set_timer(tick, now_ms() + ?TICK_MS, Data);
handle(wake, #data{lanes = Lanes} = Data) ->
    Data#data{lanes = holt_lanes:wake(Lanes)};
handle(check, #data{name = Name, tasks = Tasks} = Data) ->
    IsRunning = lists:member(check, maps:values(Tasks)),
    ?IF(not IsRunning, run(check, fun() -> holt_readiness:check(Name) end, Data), Data);
handle({'DOWN', Monitor, process, _, _}, #data{name = Name, tasks = Tasks} = Data) ->
    Done = Data#data{tasks = maps:remove(Monitor, Tasks)},
    ?IF(holt_readiness:has_questions(Name), handle(check, Done), Done);
handle(balance, #data{name = Name} = Data) ->
    Add = fun({Id, _, _}, Acc) -> add({move, Id}, balance, now, Acc) end,
    lists:foldl(Add, Data, holt_keepers:all(Name));
handle(rush, #data{mode = stop} = Data) ->
    ok = broadcast({admitted, none, rush}, Data),
    handle(wake, Data#data{mode = rush});
handle(expired, #data{name = Name} = Data) ->
    ok = holt_reports:stop_timed_out(Name, shutdown),
    ok = broadcast(expired, Data),
    Data;
handle({expired, Id, Keeper}, #data{name = Name} = Data) ->
    _ = [
        [holt_readiness:failed(Name, Id, Child, infinity), holt_reports:child(Name, Id, hangs, #{})]
     || holt_keepers:start_phase(Name, Id) =/= none,
        {here, _, Child} <- [holt_child:read(Name, Id)]
    ],
    _ = holt_keepers:expire(Name, Id, Keeper),
    Data;
handle(tune, #data{name = Name} = Data) ->
    ok = holt_distribution:tune(Name),
    Data;
handle(_Message, Data) ->
    Data.

%% Takes some of the core's tasks; other messages have their turn in between.
-spec take(#data{}) -> #data{}.
take(#data{name = Name} = Data) ->
    case holt_nif:children_next(Name) of
        {invalid, _} ->
            Data;
        {Tasks, Next} ->
            Done = lists:foldl(fun perform/2, note_members(Data), Tasks),
            case Next of
                again -> set_timer(tasks, now, Done);
                infinity -> Done;
                Ms -> set_timer(tasks, now_ms() + Ms, Done)
            end
    end.

-spec perform(holt_nif:task(), #data{}) -> #data{}.
perform({run, Id}, Data) ->
    look(Id, Data);
perform({stop, Id}, #data{name = Name} = Data) ->
    _ = [
        [holt_keeper:notify(Keeper, {review, stop}), holt_keepers:hurry(Name, Id, Keeper)]
     || {ok, Keeper} <- [holt_keepers:find(Name, Id)]
    ],
    Data;
perform({move, Id}, #data{name = Name} = Data) ->
    Moving = add({move, Id}, balance, now, Data),
    ?IF(holt_keepers:find(Name, Id) =:= error, look(Id, Moving), Moving).

%% Sees to it that a child runs here, if it is to.
-spec look(Id :: term(), #data{}) -> #data{}.
look(Id, #data{name = Name, lanes = Lanes, sources = Sources} = Data) ->
    case {holt_keepers:find(Name, Id), holt_lanes:find({offer, Id}, Lanes)} of
        {{ok, Keeper}, _} ->
            ok = holt_keeper:notify(Keeper, {review, run}),
            release(Id, Data);
        {error, {active, _}} ->
            _ = [demonitor(Monitor, [flush]) || #{Id := Monitor} <- [Sources]],
            Promoted = holt_lanes:promote(Id, done({start, Id}, ok, Lanes, now_ms())),
            admit({{start, Id}, start}, Data#data{
                lanes = Promoted, sources = maps:remove(Id, Sources)
            });
        {error, _} ->
            add({start, Id}, start, now, Data)
    end.

-spec note_members(#data{}) -> #data{}.
note_members(#data{name = Name, members = Before, has_quorum = HadQuorum} = Data) ->
    All = holt_nif:children_members(Name),
    Members = [{Member, Weight, Labels} || is_list(All), {Member, _, Weight, Labels} <- All],
    HasQuorum = holt_nif:children_quorate(Name) =:= true,
    _ = HasQuorum =:= HadQuorum orelse holt_reports:quorum(Name, HasQuorum),
    case Members of
        Before ->
            Data#data{has_quorum = HasQuorum};
        _ ->
            IsDrained = not holt_attributes:takes_children(Name),
            ok = holt_keepers:set_fact(
                holt_children:config(Name), drained, ?IF(IsDrained, true, none)
            ),
            ok = holt_children:notify_static(Name, members),
            %% A member of release 0.2.0 needs the groups in the records.
            case holt_named:has_earlier_member(Name) of
                true -> ok = broadcast({review, run}, Data);
                false -> ok
            end,
            Lost = [Member || {Member, _, _} <- Before, not lists:keymember(Member, 1, Members)],
            ok = holt_readiness:reset(Name, Lost),
            %% The maps of a node that has been alone are as incomplete as new ones.
            HasJoined = length(Before) =:= 1 andalso length(Members) > 1,
            _ = HasJoined andalso holt_causal:maps() =/= [] andalso holt_map_kind:note_start(),
            Noted = handle(wake, Data#data{members = Members, has_quorum = HasQuorum}),
            CatchUp = fun() -> holt_causal:catch_up([Node || {_, Node} <- Lost]) end,
            ?IF(Lost =/= [] andalso holt_causal:maps() =/= [], run(catch_up, CatchUp, Noted), Noted)
    end.

%%--------------------------------------------------------------------
%% Jobs

-spec add(holt_lanes:key(), holt_lifecycle:why(), Due :: now | integer(), #data{}) -> #data{}.
add({Kind, Id} = Key, Why, Due, #data{name = Name, lanes = Lanes} = Data) ->
    Record = holt_child:read(Name, Id),
    Functions = [
        holt_readiness:function_name(C, holt_children:config(Name))
     || {_, _, C} <- [Record]
    ],
    case Kind =/= start orelse [here || {here, _, _} <- [Record]] =/= [] of
        true ->
            Data#data{
                lanes = holt_lanes:add(Key, {Kind, hd(Functions ++ [none])}, Why, Due, Lanes)
            };
        false ->
            Data
    end.

-spec done(holt_lanes:key(), holt_lanes:outcome(), #data{}) -> #data{}.
done(Key, Outcome, #data{lanes = Lanes} = Data) ->
    Data#data{lanes = done(Key, Outcome, Lanes, now_ms())}.

-spec done(holt_lanes:key(), holt_lanes:outcome(), Lanes, integer()) -> Lanes.
done(Key, Outcome, Lanes, Now) ->
    holt_lanes:done(Key, Outcome, Now, Lanes).

%% Admits what there is room for, answers a hand-over that is complete, and sets the timers.
-spec proceed(#data{}) -> #data{}.
proceed(#data{name = Name, lanes = Lanes, tasks = Tasks} = Data) ->
    Style = fun({_, Function}) ->
        IsPaused = lists:member(catch_up, maps:values(Tasks)),
        ?IF(IsPaused, paused, holt_readiness:style(holt_children:config(Name), Function))
    end,
    case holt_lanes:admit(now_ms(), Style, Lanes) of
        {[], Next} ->
            Timed = set_timer(due, holt_lanes:due(Next), answer_waiters(Data#data{lanes = Next})),
            #{lanes := Count, parked := Parked} = holt_lanes:counts(Next),
            IsIdle = Count + Parked =:= 0 andalso Timed#data.mode =:= none,
            ?IF(IsIdle, Timed, set_timer(tick, now_ms() + ?TICK_MS, Timed));
        {Admitted, Next} ->
            proceed(lists:foldl(fun admit/2, Data#data{lanes = Next}, Admitted))
    end.

-spec admit({holt_lanes:key(), term()}, #data{}) -> #data{}.
admit({{offer, Id}, {_, _, {_, Keeper, Ref}} = Offer}, #data{sources = Sources} = Data) ->
    case is_refused(Offer, Data) of
        true ->
            release(Id, Data);
        false ->
            ok = post(Keeper, {Ref, accepted}),
            Data#data{sources = Sources#{Id => monitor(process, Keeper, [{tag, {source, Id}}])}}
    end;
admit({{Kind, Id} = Key, Asked}, #data{name = Name, mode = Mode} = Data) ->
    IsDrained = holt_keepers:is_drained(Name),
    Why =
        if
            Kind =:= conflict -> conflict;
            Mode =:= stop; Mode =:= rush; Mode =:= evacuate, Kind =:= move -> Mode;
            Kind =:= move, IsDrained -> hd([Mode, drain] -- [none]);
            true -> Asked
        end,
    Keepers =
        case holt_keepers:find(Name, Id) of
            _ when Mode =:= abandon -> [];
            {ok, Keeper} -> [Keeper];
            error when Kind =:= conflict -> [];
            error -> keeper(Name, Id)
        end,
    _ = [holt_keeper:notify(Pid, {admitted, Kind, Why}) || Pid <- Keepers],
    ?IF(Keepers =:= [], done(Key, ok, Data), Data).

%% Returns the keeper of a child that is to run here.
-spec keeper(Name :: atom(), Id :: term()) -> [pid()].
keeper(Name, Id) ->
    Record = holt_nif:children_quorate(Name) =:= true andalso holt_nif:child_get(Name, Id),
    [holt_keeper:take_over(Name, Id) || {here, _, _, _, _, _, _} <- [Record]].

%% A repeated offer shows that its source is still waiting.
-spec offered(Id :: term(), {holt_readiness:need(), list(), tuple()}, #data{}) -> #data{}.
offered(Id, {{Function, _}, _, {_, Keeper, Ref}} = Offer, #data{lanes = Lanes} = Data) ->
    case holt_lanes:find({offer, Id}, Lanes) of
        {_, Offer} ->
            ok = post(Keeper, {Ref, queued}),
            Data;
        _ ->
            #data{lanes = Free} = Next = release(Id, Data),
            Queued = holt_lanes:add({offer, Id}, {start, Function}, Offer, now, Free),
            ?IF(is_refused(Offer, Data), Next, Next#data{lanes = Queued})
    end.

%% Refuses the offer if this member cannot start the child.
-spec is_refused({holt_readiness:need(), list(), tuple()}, #data{}) -> boolean().
is_refused({Need, Accepted, {Source, _, _} = From}, #data{name = Name}) ->
    Config = holt_children:config(Name),
    Verdict = ?IF(holt_keepers:is_drained(Name), draining, holt_readiness:own(Config, Need)),
    not lists:member(Verdict, Accepted) andalso
        post(holt_children:at(Source), {refused, {Name, node()}, Need, Verdict, From}) =:= ok.

-spec release(Id :: term(), #data{}) -> #data{}.
release(Id, #data{lanes = Lanes, sources = Sources} = Data) ->
    _ = [demonitor(Monitor, [flush]) || #{Id := Monitor} <- [Sources]],
    Freed = holt_lanes:drop({offer, Id}, done({offer, Id}, ok, Lanes, now_ms())),
    Data#data{lanes = Freed, sources = maps:remove(Id, Sources)}.

%% A child that has to leave gets a whole tick to finish its start: it may already have taken its
%% saved state out of a map.
-spec tick(#data{}) -> #data{}.
tick(#data{name = Name, lanes = Lanes, mode = Mode, starting = Before} = Data) ->
    IsDrained = not holt_attributes:takes_children(Name) andalso holt_placement:takers(Name) =/= [],
    Starting = ?IF(
        Mode =/= none orelse IsDrained, maps:from_list(holt_keepers:starting(Name)), #{}
    ),
    _ = maps:map(
        fun(Id, Pid) -> holt_keepers:hurry(Name, Id, Pid) end, maps:intersect(Before, Starting)
    ),
    Start = fun({Kind, Id}) -> ?IF(Kind =:= start, holt_keepers:start_phase(Name, Id), none) end,
    _ = [
        holt_reports:child(Name, Id, hangs, #{})
     || {_, Id} = Key <- holt_lanes:overdue(now_ms(), Lanes), Start(Key) =/= none
    ],
    %% A child that runs on a member that stays can wait there.
    Takers = holt_placement:takers(Name),
    IsUrgent = fun
        ({offer, _}, {_, _, {Source, _, _}}) -> not lists:member(Source, Takers);
        (_, _) -> true
    end,
    Next = holt_lanes:tick(now_ms(), Start, IsUrgent, Lanes),
    Ticked = Data#data{lanes = Next, starting = Starting},
    Counts = holt_lanes:counts(Next),
    ok = holt_reports:queue(Name, Counts),
    Checked = ?IF(map_get(parked, Counts) > 0, handle(check, Ticked), Ticked),
    ?IF(holt_transfer:sweep(Name), handle(holding, Checked), Checked).

%%--------------------------------------------------------------------
%% Giving all children away

-spec give_up(mode(), #data{}) -> #data{}.
give_up(abandon, Data) ->
    ok = broadcast(abandon, Data),
    Data#data{mode = abandon};
give_up(Mode, #data{name = Name} = Data) ->
    _ = holt_nif:children_tune(Name, weight, 0),
    handle(balance, handle(wake, note_members(Data#data{mode = Mode, progress = {0, now_ms()}}))).

-spec answer_waiters(#data{}) -> #data{}.
answer_waiters(#data{waiters = []} = Data) ->
    Data;
answer_waiters(#data{name = Name, mode = Mode, progress = {Before, Since}} = Data) ->
    {_, Owned} = holt_nif:children_count(Name),
    case (Owned =:= Before andalso Since + ?STALL_MS < now_ms()) orelse not is_busy(Data) of
        true ->
            _ = [gen_server:reply(From, ok) || From <- Data#data.waiters],
            Data#data{waiters = [], mode = ?IF(Mode =:= stop orelse Mode =:= rush, Mode, none)};
        false ->
            Data#data{progress = {Owned, ?IF(Owned =:= Before, Since, now_ms())}}
    end.

%% Returns whether a child is on its way, or may yet leave.
-spec is_busy(#data{}) -> boolean().
is_busy(#data{lanes = Lanes, tasks = Tasks}) ->
    holt_lanes:is_busy(Lanes) orelse Tasks =/= #{}.

-spec is_hard(mode()) -> boolean().
is_hard(Mode) ->
    Mode =/= drain andalso Mode =/= sigterm.

%%--------------------------------------------------------------------
%% Helpers

-spec broadcast(term(), #data{}) -> ok.
broadcast(Message, #data{name = Name}) ->
    lists:foreach(fun({_, Pid, _}) -> holt_keeper:notify(Pid, Message) end, holt_keepers:all(Name)).

%% A busy connection must not hold the scheduler.
-spec post(pid() | {atom(), node()}, term()) -> ok.
post(To, Message) ->
    IsBusy = erlang:send(To, Message, [noconnect, nosuspend]) =:= nosuspend,
    _ = IsBusy andalso spawn(erlang, send, [To, Message, [noconnect]]),
    ok.

-spec run(check | catch_up, fun(() -> ok), #data{}) -> #data{}.
run(Which, Task, #data{tasks = Tasks} = Data) ->
    Data#data{tasks = Tasks#{element(2, spawn_monitor(Task)) => Which}}.

%% A timer is only ever brought forward.  One of 0 would wait for the clock's next millisecond.
-spec set_timer(tasks | due | tick, now | integer() | infinity, #data{}) -> #data{}.
set_timer(Which, now, #data{timers = Timers} = Data) ->
    Ref = make_ref(),
    self() ! {timeout, Ref, Which},
    Data#data{timers = Timers#{Which => {Ref, now_ms()}}};
set_timer(Which, At, #data{timers = Timers} = Data) ->
    case maps:get(Which, Timers, {none, infinity}) of
        {Old, Later} when At < Later ->
            _ = Old =:= none orelse erlang:cancel_timer(Old, [{async, true}, {info, false}]),
            Ref = erlang:start_timer(At, self(), Which, [{abs, true}]),
            Data#data{timers = Timers#{Which => {Ref, At}}};
        _ ->
            Data
    end.

-spec now_ms() -> integer().
now_ms() ->
    erlang:monotonic_time(millisecond).
