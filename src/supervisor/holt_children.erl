%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sees to it that what this member is to run is running here, and nothing else.
%%
%% ```
%%   records of all members --- holt_nif:children_next ---> run, stop, move
%%                                                            |
%%                              holt_keeper, one per child <--'
%% '''
%%
%% Who runs what is decided in the native code, by records that all members have.  When they have
%% changed it says `holt_tasks', and this process asks for what is to be done: children of a member
%% that is gone start here, one that runs elsewhere, too, stops.  Whoever starts a child by {@link
%% holt_supervisor:start_child/2} does so without this process.
%%
%% When this process crashes the keepers go on, and the next one finds them: {@link holt_keepers}.
-module(holt_children).

-behaviour(gen_server).

%% For the instance
-export([start_link/1, process_name/1, config/1, find_config/1, hand_over/1]).
%% For keepers, and who asks them
-export([enter/2, tidy/2]).
%% gen_server callbacks
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
-export([code_change/3, format_status/2]).

%% Only format_status/2 can give supervisor:get_callback_module/1 what it looks for.
-compile(nowarn_deprecated_callback).

-export_type([config/0]).

%% Children of others that are being started here at a time, for each scheduler; and after how long
%% one that is still busy with it counts no more.
-define(STARTING_MAX, 64).
-define(STARTING_MS, 100).

%% After a change this process waits so long for more of them.
-define(PAUSE_MS, 5).

%% How long a child may take to end whose keeper was killed.
-define(ORPHAN_MS, 5000).

%% A child that is asked to move while it starts gets so long to finish its start: it may already
%% have taken its saved state out of a map.
-define(GRACE_MS, 1000).

%% How long a hand-over may take, and how often it checks that a member can still take children.
-define(HAND_OVER_MS, 60000).
-define(RECHECK_MS, 100).

%% Where code is loaded at its first call, the first children that come would be down for so long.
-define(KEEPER_MODULES, [
    holt_causal, holt_child, holt_child_process, holt_deadline, holt_handoff, holt_keeper,
    holt_keeper_move, holt_keeper_record, holt_keeper_start, holt_lineage, holt_named,
    holt_placement, holt_reports, holt_restarts, holt_value
]).

%% What one supervisor has been told, for any process to read.
-type config() :: #{
    name := atom(),
    process := atom(),
    courier := atom(),
    %% Tables: {@link holt_keepers}.
    table := ets:tid(),
    pids := ets:tid(),
    settings := ets:tid(),
    ids := unique | generated,
    distribution := holt_distribution:distribution(),
    attributes := holt_cluster:new_attributes(),
    redistribution := active | passive,
    max_restarts := non_neg_integer(),
    max_seconds := pos_integer(),
    quarantine_ms := pos_integer() | infinity,
    backoff := #{initial := pos_integer(), max := pos_integer(), factor := number()},
    max_children := non_neg_integer() | infinity,
    extra_arguments := [term()],
    shutdown := timeout(),
    handoff := boolean(),
    handoff_tag := atom(),
    handoff_ms := pos_integer(),
    debug := boolean(),
    spec_bytes_max := pos_integer(),
    %% Set if the supervisor is part of a holt_names instance.
    names := none | holt_named:settings(),
    children := [holt_supervisor:child_spec()],
    restart_temporary_on_node_down := boolean()
}.

-record(data, {
    name :: atom(),
    config :: config(),
    %% Keepers that start a child of others; and those for which there was no room.  They are ours
    %% by then: as long as nobody says so the next in line would start them.
    starting = #{} :: #{pid() => true},
    is_watching = false :: boolean(),
    waiting = queue:new() :: queue:queue(Id :: term()),
    timer = make_ref() :: reference()
}).

%%--------------------------------------------------------------------
%% For the instance

%% @doc Start the process, in the root process of the instance, which has the tables.
-spec start_link(holt_options:config()) -> {ok, pid()} | {error, term()}.
start_link(#{name := Name, children := Options}) ->
    Process = process_name(Name),
    Names = #{name => Name, process => Process, courier => holt_courier:process_name(Name)},
    Config = maps:merge(maps:merge(Options, Names), holt_keepers:new(Name)),
    %% New tables or options replace the term, which makes the VM scan every process once.
    ok = persistent_term:put({?MODULE, Name}, Config),
    case gen_server:start_link({local, Process}, ?MODULE, Config, []) of
        {ok, Pid} ->
            ok = holt_keepers:bequeath(Name, Pid),
            {ok, Pid};
        {error, Reason} ->
            {error, Reason};
        ignore ->
            {error, ignore}
    end.

%% @doc The registered name of this process.
-spec process_name(Name :: atom()) -> atom().
process_name(Name) ->
    holt_atom:derive("holt.", Name, ".children").

%% @doc What a supervisor of this node was started with.
-spec config(Name :: atom()) -> config().
config(Name) ->
    persistent_term:get({?MODULE, Name}).

%% @doc The same, if there has been one of this name.
-spec find_config(Name :: atom()) -> {ok, config()} | error.
find_config(Name) ->
    case persistent_term:get({?MODULE, Name}, none) of
        none -> error;
        Config -> {ok, Config}
    end.

%% @doc The others are about to lose sight of this member: if it is that of a supervisor, they get
%% its children.  Else they would start them before they have ended here.
-spec hand_over(Name :: atom()) -> ok.
hand_over(Name) ->
    hand_over(Name, ?HAND_OVER_MS).

-spec hand_over(atom(), LeftMs :: integer()) -> ok.
hand_over(Name, LeftMs) ->
    Takers = lists:delete({Name, node()}, holt_placement:takers(Name)),
    CanMove = Takers =/= [] andalso holt_nif:children_quorate(Name) =:= true andalso LeftMs > 0,
    _ = CanMove andalso holt_nif:children_tune(Name, weight, 0),
    case CanMove andalso holt_replica:wait(Name, {kind, drained}, ?RECHECK_MS) of
        {error, timeout} -> hand_over(Name, LeftMs - ?RECHECK_MS);
        _ -> ok
    end.

%%--------------------------------------------------------------------
%% For keepers, and who asks them

%% @doc The calling process is going to keep this child, if there are not too many.
-spec enter(Name :: atom(), Id :: term()) -> boolean() | full.
enter(Name, Id) ->
    try
        gen_server:call(process_name(Name), {enter, Id}, infinity)
    catch
        %% It has crashed, or ends.
        exit:_ -> error(badarg)
    end.

%% @doc Wait until nothing is left of a keeper that was killed.
-spec tidy(Name :: atom(), Keeper :: pid()) -> ok.
tidy(Name, Keeper) ->
    try
        gen_server:call(process_name(Name), {tidy, Keeper}, infinity)
    catch
        exit:_ -> ok
    end.

%%--------------------------------------------------------------------
%% gen_server callbacks

%% @private
-spec init(config()) -> {ok, #data{}, {continue, resume}}.
init(#{name := Name} = Config) ->
    %% Else the children would have no time to end.
    _ = process_flag(trap_exit, true),
    _ = code:ensure_modules_loaded(?KEEPER_MODULES),
    {group_leader, Leader} = process_info(self(), group_leader),
    {Actor, _} = holt_nif:version(Name),
    ok = holt_keepers:open(Name, self(), Leader, Actor),
    ok = holt_distribution:tune(Name),
    #{attributes := Attributes, distribution := Distribution} = Config,
    ok = holt_attributes:begin_with(Name, Attributes),
    ok = holt_quorum:start_link(Name, Distribution),
    _ = [
        ok = holt_nif:children_tune(Name, balance, 1)
     || #{redistribution := active} <- [Config], not holt_distribution:is_module(Distribution)
    ],
    {ok, #data{name = Name, config = Config}, {continue, resume}}.

%% @private
%% Children that an earlier process has left.  One that has been killed meanwhile says so.
-spec handle_continue(resume, #data{}) -> {noreply, #data{}}.
handle_continue(resume, #data{name = Name} = Data) ->
    lists:foreach(fun({_, Keeper, _}) -> link(Keeper) end, holt_keepers:all(Name)),
    _ = holt_nif:children_attend(Name),
    {noreply, take(Data)}.

%% @private
%% What tools ask a supervisor, about the children here.
-spec handle_call(term(), gen_server:from(), #data{}) ->
    {reply, term(), #data{}} | {noreply, #data{}}.
handle_call({enter, Id}, {Keeper, _}, #data{name = Name, config = #{max_children := Max}} = Data) ->
    {reply, holt_keepers:enter(Name, Id, Keeper, Max), Data};
handle_call({tidy, Keeper}, From, Data) ->
    ok = bury(Keeper, Data, fun() -> gen_server:reply(From, ok) end),
    {noreply, Data};
handle_call(which_children, _From, #data{name = Name} = Data) ->
    Children = [
        {Id, Pid, Type, Modules}
     || {Id, _, Pid} <- holt_keepers:all(Name),
        is_pid(Pid),
        {here, _, #{type := Type, modules := Modules}} <- [holt_child:read(Name, Id)]
    ],
    {reply, Children, Data};
handle_call(count_children, _From, #data{name = Name} = Data) ->
    All = holt_keepers:all(Name),
    Count = length(All),
    Active = length([Pid || {_, _, Pid} <- All, is_pid(Pid)]),
    {reply, [{specs, Count}, {active, Active}, {supervisors, 0}, {workers, Count}], Data};
handle_call(get_callback_module, _From, Data) ->
    {reply, ?MODULE, Data};
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec code_change(term(), #data{}, term()) -> {ok, #data{}}.
code_change(_OldVersion, Data, _Extra) ->
    {ok, Data}.

%% @private
-spec format_status(normal | terminate, [term()]) -> [tuple()].
format_status(_When, [_Dictionary, Data]) ->
    [{data, [{"State", Data}]}, {supervisor, [{"Callback", ?MODULE}]}].

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info(holt_tasks, Data) ->
    %% Most likely a child has been started: what that brings can be looked at with what follows.
    {noreply, set_timer(?PAUSE_MS, Data)};
handle_info({timeout, Timer, tasks}, #data{timer = Timer} = Data) ->
    {noreply, take(Data)};
handle_info(tune, #data{name = Name} = Data) ->
    ok = holt_distribution:tune(Name),
    {noreply, Data};
handle_info({{started, Keeper}, ok}, Data) ->
    {noreply, started(Keeper, Data)};
handle_info({hurry, Id, Keeper}, #data{name = Name} = Data) ->
    _ = holt_keepers:hurry(Name, Id, Keeper),
    {noreply, Data};
handle_info({expired, Id, Keeper}, #data{name = Name} = Data) ->
    _ = holt_keepers:interrupt(Name, Id, Keeper),
    {noreply, Data};
handle_info({slow, Keepers}, #data{starting = Starting} = Data) ->
    Left = Data#data{starting = maps:without(Keepers, Starting), is_watching = false},
    {noreply, watch_slow(look_on(Left))};
handle_info({'EXIT', Keeper, {shutdown, {left, Id}}}, Data) ->
    {noreply, started(Keeper, look(Id, Data))};
handle_info({'EXIT', Keeper, shutdown}, Data) ->
    {noreply, started(Keeper, Data)};
handle_info({'EXIT', Keeper, _Killed}, Data) ->
    ok = bury(Keeper, Data, fun() -> ok end),
    {noreply, started(Keeper, Data)};
handle_info({gone, Id}, #data{name = Name} = Data) ->
    %% The order to move it may have gone with its keeper: have all said again.
    _ = holt_attributes:takes_children(Name) orelse holt_nif:children_attend(Name),
    {noreply, take(look(Id, Data))};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
%% The root ends in order: the children go on elsewhere, each as soon as it has ended here.  It has
%% crashed: the records stay as they are, for the next root or for whoever misses this one.  If it
%% is this process that has crashed, they go on.
-spec terminate(term(), #data{}) -> ok.
terminate(Reason, #data{name = Name, config = Config}) ->
    case Reason of
        shutdown ->
            _ = holt_nif:children_tune(Name, weight, 0),
            stop_all(give, Config);
        {root, _} ->
            stop_all(leave, Config);
        killed ->
            stop_all(leave, Config);
        _ ->
            ok
    end.

%%--------------------------------------------------------------------
%% Tasks

%% Some of what is to be done; all else has its turn between.
-spec take(#data{}) -> #data{}.
take(#data{name = Name} = Data) ->
    case holt_nif:children_next(Name) of
        {invalid, _} ->
            %% It has been closed, and the end of this process is on its way.
            Data;
        {Tasks, Next} ->
            Done = lists:foldl(fun perform/2, Data, Tasks),
            case Next of
                again -> set_timer(0, Done);
                infinity -> Done;
                Ms -> set_timer(Ms, Done)
            end
    end.

%% There is one: whatever comes first, all is looked at.
-spec set_timer(non_neg_integer(), #data{}) -> #data{}.
set_timer(Ms, #data{timer = Timer} = Data) ->
    _ = erlang:cancel_timer(Timer, [{async, true}, {info, false}]),
    Data#data{timer = start_timer(Ms)}.

%% A timer of 0 would wait for the clock's next millisecond.
-spec start_timer(non_neg_integer()) -> reference().
start_timer(0) ->
    Timer = make_ref(),
    self() ! {timeout, Timer, tasks},
    Timer;
start_timer(Ms) ->
    erlang:start_timer(Ms, self(), tasks).

-spec perform(holt_nif:task(), #data{}) -> #data{}.
perform({run, Id}, Data) ->
    look(Id, Data);
perform({stop, Id}, #data{name = Name} = Data) ->
    _ = [
        begin
            ok = holt_keeper:cast(Keeper, dismiss),
            holt_keepers:hurry(Name, Id, Keeper)
        end
     || {ok, Keeper} <- [holt_keepers:find(Name, Id)]
    ],
    Data;
perform({move, Id}, #data{name = Name} = Data) ->
    case {holt_keepers:find(Name, Id), holt_attributes:takes_children(Name)} of
        {{ok, Keeper}, true} ->
            %% It need not go where it could not run.
            ok = holt_keeper:cast(Keeper, balance),
            Data;
        {{ok, Keeper}, false} ->
            ok = holt_keeper:cast(Keeper, {stop, give, {shutdown, process_redistribution}}),
            _ = erlang:send_after(?GRACE_MS, self(), {hurry, Id, Keeper}),
            Data;
        {error, TakesChildren} ->
            case TakesChildren andalso is_requested_here(Name, Id) of
                true ->
                    look(Id, Data);
                false ->
                    _ = holt_placement:give(Name, Id, line),
                    Data
            end
    end.

%% A move on request overrides redistribution, even before the child has started.
-spec is_requested_here(atom(), term()) -> boolean().
is_requested_here(Name, Id) ->
    case holt_child:read(Name, Id) of
        {here, {moving, #{pinned := _, to := To}}, _} -> To =:= {Name, node()};
        _ -> false
    end.

%% Does it run here, if it is to?
-spec look(term(), #data{}) -> #data{}.
look(Id, #data{name = Name, waiting = Waiting} = Data) ->
    case {holt_keepers:find(Name, Id), has_room(Data)} of
        {{ok, Keeper}, _} ->
            ok = holt_keeper:cast(Keeper, look),
            Data;
        {error, true} ->
            take_over(Id, Data);
        {error, false} ->
            Data#data{waiting = queue:in(Id, Waiting)}
    end.

-spec take_over(term(), #data{}) -> #data{}.
take_over(Id, #data{name = Name, starting = Starting} = Data) ->
    case holt_nif:children_quorate(Name) =:= true andalso holt_nif:child_get(Name, Id) of
        {here, _, _, _, _, _, _} ->
            Keeper = holt_keeper:take_over(Name, Id),
            watch_slow(Data#data{starting = Starting#{Keeper => true}});
        _ ->
            Data
    end.

%% One timer serves all keepers that are starting, and only while they take up all the room.
-spec watch_slow(#data{}) -> #data{}.
watch_slow(#data{starting = Starting, is_watching = IsWatching} = Data) ->
    case IsWatching orelse has_room(Data) of
        true ->
            Data;
        false ->
            _ = erlang:send_after(?STARTING_MS, self(), {slow, maps:keys(Starting)}),
            Data#data{is_watching = true}
    end.

-spec has_room(#data{}) -> boolean().
has_room(#data{starting = Starting}) ->
    map_size(Starting) < ?STARTING_MAX * erlang:system_info(schedulers_online).

%% There may be room for one more.
-spec started(pid(), #data{}) -> #data{}.
started(Keeper, #data{starting = Starting} = Data) ->
    look_on(Data#data{starting = maps:remove(Keeper, Starting)}).

%% Some of those that wait may have ended, or are another member's, by now.
-spec look_on(#data{}) -> #data{}.
look_on(#data{waiting = Waiting} = Data) ->
    case has_room(Data) andalso queue:out(Waiting) of
        {{value, Id}, Left} -> look_on(look(Id, Data#data{waiting = Left}));
        _ -> Data
    end.

%%--------------------------------------------------------------------
%% Ends

%% A keeper was killed, and its child has heard of that, or is about to: not before it has ended may
%% the child be started again.
-spec bury(Keeper :: pid(), #data{}, fun(() -> ok)) -> ok.
bury(Keeper, #data{name = Name}, Then) ->
    Self = self(),
    _ = spawn(fun() ->
        lists:foreach(
            fun({Id, _, Child}) ->
                ok = await_end(Child),
                ok = holt_keepers:leave(Name, Id, Keeper),
                Self ! {gone, Id}
            end,
            holt_keepers:of_keeper(Name, Keeper)
        ),
        Then()
    end),
    ok.

-spec await_end(pid() | atom()) -> ok.
await_end(Pid) when is_pid(Pid) ->
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, process, Pid, _} -> ok
    after ?ORPHAN_MS ->
        true = exit(Pid, kill),
        receive
            {'DOWN', Monitor, process, Pid, _} -> ok
        end
    end;
await_end(_) ->
    ok.

%% All at once, and each as its child's specification says; together they have as long as the
%% instance has.
-spec stop_all(holt_keeper:fate(), config()) -> ok.
stop_all(Fate, #{name := Name, shutdown := Ms}) ->
    ok = holt_keepers:close(Name),
    %% One that was about to enter is linked to nobody.
    Keepers = maps:from_list([
        begin
            ok = holt_keeper:cast(Keeper, {stop, Fate, shutdown}),
            {monitor(process, Keeper), Keeper}
        end
     || {_, Keeper, _} <- holt_keepers:all(Name)
    ]),
    _ = erlang:send_after(min(Ms, ?GRACE_MS), self(), hurry),
    Timer = [erlang:start_timer(Ms, self(), stop) || Ms =/= infinity],
    await_keepers(Keepers, Timer, Name).

-spec await_keepers(#{reference() => pid()}, [reference()], Name :: atom()) -> ok.
await_keepers(Keepers, _Timer, _Name) when map_size(Keepers) =:= 0 ->
    ok;
await_keepers(Keepers, Timer, Name) ->
    receive
        {'DOWN', Monitor, process, _, _} ->
            await_keepers(maps:remove(Monitor, Keepers), Timer, Name);
        {expired, Id, Keeper} ->
            _ = holt_keepers:interrupt(Name, Id, Keeper),
            await_keepers(Keepers, Timer, Name);
        hurry ->
            _ = [holt_keepers:hurry(Name, Id, Keeper) || {Id, Keeper, _} <- holt_keepers:all(Name)],
            await_keepers(Keepers, Timer, Name);
        {timeout, Ref, stop} when [Ref] =:= Timer ->
            _ = [exit(Pid, kill) || {_, _, Pid} <- holt_keepers:all(Name), is_pid(Pid)],
            await_keepers(Keepers, Timer, Name);
        _Other ->
            %% Left in the mailbox, it would be scanned again for each keeper.
            await_keepers(Keepers, Timer, Name)
    end.
