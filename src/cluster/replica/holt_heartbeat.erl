%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The node's failure detector: one process for all instances.
%%
%% It exchanges heartbeats with every node on which an instance has met a member. The native code
%% decides when a node is `suspect' or `silent' (include/holt/detector.h). Replica processes get
%% `{holt_node, Node, {silent, LagMs} | alive}', and other processes read {@link state/1}.
%%
%% It also notices when this node itself was paused ({@link holt_pause}), and notifies the
%% supervisors and registries.
%%
%% The process never waits for a connection, and never closes one. It has {@link holt_reconnect}
%% find out what a lost one means.
-module(holt_heartbeat).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([start_link/1, new_table/0, setting_errors/0, watch/1]).
-export([state/1, lag_ms/1, suspects/0, late_ms/0, waking_ms/0, is_waking/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([state/0]).

%% HOLT_SILENCE_MS and its range, from include/holt/detector.h.
-define(SILENCE_MS, 8000).
-define(IS_SILENCE(Ms), (is_integer(Ms) andalso Ms >= 100 andalso Ms =< 3600000)).

%% `{Node, state(), LagMs}' for each watched node. It outlives this process.
-define(TABLE, holt_nodes).
%% The key of one more row, which lists the nodes that are not alive.
-define(SUSPECTS, {suspects}).
%% The key of a row with the times of the last tick, and the end of the last long pause.
-define(CLOCK, {clock}).

-type state() :: alive | suspect | silent.

-record(data, {
    silence_ms = infinity :: pos_integer() | infinity,
    detector = none :: binary() | none,
    contacts = #{} :: #{node() => {state(), Contact :: binary()}},
    pinging = #{} :: #{node() => []},
    await_end :: fun(() -> ok),
    %% The monitor of the process that runs that function, after a pause.
    waking = none :: reference() | none,
    ticked = clocks() :: holt_pause:clocks(),
    peers = #{} :: holt_pause:peers(),
    questions :: holt_question:questions()
}).

%% @doc Starts the detector. After a pause, the node counts as waking until `AwaitEnd' has returned.
-spec start_link(AwaitEnd :: fun(() -> ok)) -> gen_server:start_ret().
start_link(AwaitEnd) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, AwaitEnd, [{spawn_opt, [{priority, high}]}]).

%% @doc Creates the tables of watched nodes, which belong to the caller.
-spec new_table() -> ok.
new_table() ->
    ?TABLE = ets:new(?TABLE, [named_table, public, {read_concurrency, true}]),
    holt_reconnect:new_table().

%% @doc Returns the error in the application's `silence_ms', if there is one.
-spec setting_errors() -> [{bad_setting, silence_ms, term(), Expected :: string()}].
setting_errors() ->
    case silence_ms() of
        Ms when ?IS_SILENCE(Ms); Ms =:= infinity -> [];
        Other -> [{bad_setting, silence_ms, Other, "100 to 3600000 milliseconds, or infinity"}]
    end.

%% @doc Watches a node until it disconnects.
-spec watch(node()) -> ok.
watch(Node) when Node =:= node() -> ok;
watch(Node) -> gen_server:cast(?MODULE, {watch, Node}).

%% @doc Returns the state of a node. A node that is not watched counts as alive.
-spec state(node()) -> state().
state(Node) ->
    element(2, row(Node)).

%% @doc Returns how much later a silent node may notice the silence, or `none' for other nodes.
-spec lag_ms(node()) -> non_neg_integer() | none.
lag_ms(Node) ->
    element(3, row(Node)).

%% @doc Returns the nodes that are suspect or silent.
-spec suspects() -> [node()].
suspects() ->
    try
        ets:lookup_element(?TABLE, ?SUSPECTS, 2)
    catch
        error:badarg -> []
    end.

%% @doc Returns the age from which the sender of a message may have stopped waiting for a reply.
-spec late_ms() -> pos_integer().
late_ms() ->
    case silence_ms() of
        Ms when ?IS_SILENCE(Ms) -> Ms div 4;
        _ -> ?SILENCE_MS div 4
    end.

%% @doc Returns how long this node may still lack what its peers did while it was paused.  That is 0
%% unless the pause was long enough for a failover.
-spec waking_ms() -> non_neg_integer().
waking_ms() ->
    try woke_at(clocks()) of
        none -> 0;
        WokeMs -> holt_deadline:left(WokeMs + late_ms())
    catch
        error:badarg -> 0
    end.

%% @doc Returns whether this node is waking from a pause. If so, the supervisors know of that pause.
-spec is_waking() -> boolean().
is_waking() ->
    try
        gen_server:call(?MODULE, report_pause, infinity)
    catch
        exit:_ApplicationIsStopped -> false
    end.

-spec woke_at(holt_pause:clocks()) -> integer() | none.
woke_at({Now, _} = Clocks) ->
    case ets:lookup(?TABLE, ?CLOCK) of
        [{_, {Ticked, WokeMs}}] ->
            case holt_pause:by_clocks(Ticked, Clocks, long_pause_ms()) of
                {paused, _, _} -> Now;
                none -> WokeMs
            end;
        [] ->
            none
    end.

-spec clocks() -> holt_pause:clocks().
clocks() ->
    {erlang:monotonic_time(millisecond), os:system_time(millisecond)}.

%% The peers may have taken over after this time without a tick.
-spec long_pause_ms() -> pos_integer().
long_pause_ms() ->
    3 * late_ms().

-spec row(node()) -> {node(), state(), non_neg_integer() | none}.
row(Node) ->
    try ets:lookup(?TABLE, Node) of
        [Row] -> Row;
        [] -> {Node, alive, none}
    catch
        %% The application is stopped.
        error:badarg -> {Node, alive, none}
    end.

-spec silence_ms() -> term().
silence_ms() ->
    application:get_env(holt, silence_ms, ?SILENCE_MS).

%%--------------------------------------------------------------------
%% gen_server callbacks

%% @private
-spec init(AwaitEnd :: fun(() -> ok)) -> {ok, #data{}}.
init(AwaitEnd) ->
    ok = publish_suspects([]),
    true = ets:delete(?TABLE, ?CLOCK),
    self() ! tick,
    ok = net_kernel:monitor_nodes(true, [{node_type, all}]),
    Passive = #data{await_end = AwaitEnd, questions = holt_reconnect:init()},
    case silence_ms() of
        Ms when ?IS_SILENCE(Ms) ->
            Data = Passive#data{silence_ms = Ms, detector = holt_nif:detector(Ms)},
            {ok, lists:foldl(fun adopt/2, Data, ets:match_object(?TABLE, {'_', '_', '_'}))};
        _ ->
            {ok, Passive}
    end.

%% A restarted detector has lost its clock, so every node starts as alive.
-spec adopt({node(), state(), term()}, #data{}) -> #data{}.
adopt({Node, State, _}, Data) ->
    true = ets:delete(?TABLE, Node),
    _ = State =:= silent andalso notify(Node, alive),
    add(Node, Data).

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) ->
    {reply, boolean() | {error, unsupported}, #data{}}.
handle_call(report_pause, _From, Data) ->
    #data{waking = Waking} = Reported = report_pause(Data),
    {reply, Waking =/= none, Reported};
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast({watch, Node}, #data{detector = Detector} = Data) ->
    ok = holt_reconnect:note_member(Node),
    case is_binary(Detector) of
        true -> {noreply, add(Node, Data)};
        false -> {noreply, Data}
    end;
handle_cast(_Request, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({beat, Node, Ms}, #data{detector = Detector, contacts = Contacts} = Data) when
    is_map_key(Node, Contacts), ?IS_SILENCE(Ms)
->
    {noreply, update(Node, alive, holt_nif:contact(Detector, Ms), Data)};
handle_info({beat, Node, Ms} = Beat, #data{detector = Detector} = Data) when
    is_binary(Detector), ?IS_SILENCE(Ms)
->
    case add(Node, Data) of
        Data -> {noreply, Data};
        Added -> handle_info(Beat, Added)
    end;
handle_info({beat, Node, Ms, ClockMs}, Data) when is_atom(Node), is_integer(ClockMs) ->
    handle_info({beat, Node, Ms}, compare_clocks(Node, ClockMs, Data));
handle_info({clock, Node, Ms}, Data) when is_atom(Node), is_integer(Ms) ->
    {noreply, compare_clocks(Node, Ms, Data)};
handle_info({clock_jumped, Node, Ms}, Data) when is_atom(Node), is_integer(Ms) ->
    ok = holt_peer_clock:jumped(Node, Ms),
    {noreply, lose_clock(Node, Data)};
handle_info({nodeup, Node, _Info}, #data{peers = Peers} = Data) ->
    %% A node that was suspended needs this time before it gets the takeovers.
    _ = is_map_key(Node, Peers) andalso holt_peer_clock:send(Node),
    {noreply, ask(Node, back, Data)};
handle_info({holt_reconnect, Node, Event}, Data) ->
    {noreply, ask(Node, Event, Data)};
handle_info(tick, #data{detector = none} = Data) ->
    lists:foreach(fun holt_peer_clock:send/1, nodes()),
    %% A pause still causes a failover if Erlang closes the connections.
    _ = erlang:send_after(late_ms(), self(), tick),
    {noreply, report_pause(Data)};
handle_info(tick, Data) ->
    {noreply, tick(report_pause(Data))};
handle_info({{pinged, Node}, _Monitor, process, _Pid, _Reason}, #data{pinging = Pinging} = Data) ->
    {noreply, Data#data{pinging = maps:remove(Node, Pinging)}};
handle_info({awake, Monitor, process, _Pid, _Reason}, #data{waking = Monitor} = Data) ->
    {noreply, report_pause(Data#data{waking = none})};
handle_info({nodedown, Node, _Info}, #data{contacts = Contacts} = Before) ->
    %% The dial has to follow the report of a pause, as the peer then sends its takeovers.
    Data = ask(Node, lost, lose_clock(Node, report_pause(Before))),
    Row = ets:take(?TABLE, Node),
    ok = publish_suspects(suspects() -- [Node]),
    ok = holt_peer_clock:forget(Node),
    ok = holt_release:forget(Node),
    ok = holt_wait:wake(?MODULE, Node),
    %% The node may have reconnected while the replica processes still took it for silent.
    _ = [notify(Node, alive) || {_, silent, _} <- Row],
    Left = Data#data{contacts = maps:remove(Node, Contacts)},
    {noreply, lists:foldl(fun add/2, Left, [Node || Row =/= []])};
handle_info(_Other, Data) ->
    %% Includes the replies to pings, which have already counted as traffic.
    {noreply, Data}.

%%--------------------------------------------------------------------
%% Watching

-spec ask(node(), holt_question:event(), #data{}) -> #data{}.
ask(Node, Event, #data{questions = Questions} = Data) ->
    Data#data{questions = holt_reconnect:handle(Node, Event, Questions)}.

-spec add(node() | term(), #data{}) -> #data{}.
add(Node, #data{detector = Detector, contacts = Contacts} = Data) ->
    case not is_map_key(Node, Contacts) andalso lists:member(Node, nodes(connected)) of
        true ->
            true = ets:insert(?TABLE, {Node, alive, none}),
            %% The node learns at once that this one has a detector.
            ok = beat(Node, Data),
            Data#data{contacts = Contacts#{Node => {alive, holt_nif:contact(Detector, 0)}}};
        false ->
            Data
    end.

%% The supervisors must know of a pause before they receive the takeovers. A peer sends those only
%% after it has heard from this node again, and this process has a high priority.
-spec report_pause(#data{}) -> #data{}.
report_pause(#data{ticked = Ticked, waking = Waking} = Data) ->
    {Now, WallMs} = Clocks = clocks(),
    true = ets:insert(?TABLE, {?CLOCK, {Clocks, woke_at(Clocks)}}),
    Next = Data#data{ticked = Clocks},
    case holt_pause:by_clocks(Ticked, Clocks, long_pause_ms()) of
        {paused, Ms, MissedMs} ->
            wake(Ms, MissedMs, Next);
        none when Waking =:= none ->
            ok = holt_nif:stay_awake(Now + long_pause_ms(), WallMs + long_pause_ms()),
            Next;
        none ->
            Next
    end.

%% One suspension shows in the wall clock and in each peer's clock, which share one report.
-spec compare_clocks(node(), PeerMs :: integer(), #data{}) -> #data{}.
compare_clocks(Node, PeerMs, Before) ->
    ok = holt_peer_clock:received(Node, PeerMs),
    #data{ticked = {Now, _}, peers = Peers, waking = Waking} = Data = report_pause(Before),
    {Verdict, Next} = holt_pause:by_peer(Node, PeerMs, Now, long_pause_ms(), Peers),
    case Verdict of
        {paused, Ms, MissedMs} when Waking =:= none -> wake(Ms, MissedMs, Data#data{peers = Next});
        _NoneOrKnown -> Data#data{peers = Next}
    end.

-spec lose_clock(node(), #data{}) -> #data{}.
lose_clock(Node, #data{ticked = {Now, _}, peers = Peers} = Data) ->
    Data#data{peers = holt_pause:lost(Node, Now, Peers)}.

-spec wake(PausedMs :: integer(), MissedMs :: integer(), #data{}) -> #data{}.
wake(PausedMs, MissedMs, #data{await_end = AwaitEnd, ticked = {Now, _} = Clocks} = Data) ->
    ok = holt_nif:stay_awake(Now, 0),
    true = ets:insert(?TABLE, {?CLOCK, {Clocks, Now}}),
    ok = notify(node(), woke),
    %% The other kinds of instance refuse the call.
    Report = fun({Name, _}) ->
        ok = holt_news:note_change(Name),
        holt_nif:children_tune(Name, paused, min(PausedMs, 1 bsl 31))
    end,
    lists:foreach(Report, holt_nif:instances()),
    %% The peers hear this, so it has to follow the report.
    case MissedMs > late_ms() of
        true -> holt_peer_clock:announce_jump();
        false -> ok
    end,
    {_, Monitor} = spawn_opt(AwaitEnd, [{monitor, [{tag, awake}]}]),
    Data#data{waking = Monitor}.

-spec tick(#data{}) -> #data{}.
tick(#data{contacts = Contacts} = Data) ->
    {IsBeatDue, Detector} = holt_nif:detector_tick(Data#data.detector),
    _ = IsBeatDue andalso maps:foreach(fun(Node, _) -> beat(Node, Data) end, Contacts),
    Overdue = [
        Node
     || {Node, {_, Contact}} <- maps:to_list(Contacts), holt_nif:contact_overdue(Detector, Contact)
    ],
    {Ms, Asleep} = holt_nif:detector_sleep(Detector, Overdue =/= []),
    _ = erlang:send_after(Ms, self(), tick),
    lists:foldl(fun check/2, Data#data{detector = Asleep}, Overdue).

-spec check(node(), #data{}) -> #data{}.
check(Node, #data{detector = Detector, contacts = Contacts} = Data) ->
    {_, Contact} = map_get(Node, Contacts),
    {State, IsPingDue, Checked} = holt_nif:contact_traffic(Detector, Contact, traffic(Node)),
    update(Node, State, Checked, ping(IsPingDue, Node, Data)).

%% A node without a detector may have nothing to send, so a ping must get into a busy connection.
%% That suspends its sender, of which each node has at most one.
-spec ping(IsDue :: boolean(), node(), #data{}) -> #data{}.
ping(true, Node, #data{pinging = Pinging} = Data) when not is_map_key(Node, Pinging) ->
    Ping = {'$gen_call', {self(), ping}, {is_auth, node()}},
    _ = spawn_opt(erlang, send, [{net_kernel, Node}, Ping, [noconnect]], [
        {priority, high}, {monitor, [{tag, {pinged, Node}}]}
    ]),
    Data#data{pinging = Pinging#{Node => []}};
ping(_IsDue, _Node, Data) ->
    Data.

%% Counts what has arrived from a node. Each fragment of a large message counts.
-spec traffic(node()) -> non_neg_integer().
traffic(Node) ->
    case net_kernel:node_info(Node, in) of
        {ok, Packets} when is_integer(Packets) -> Packets;
        _ -> 0
    end.

%% A connection that is too busy for a heartbeat carries other signs of life.
-spec beat(node(), #data{}) -> ok.
beat(Node, #data{silence_ms = Ms}) ->
    case holt_peer_clock:convert(Node, 0) of
        %% The peer has sent no time, and may know only the short form.
        none ->
            ok = send(Node, {beat, node(), Ms}),
            holt_peer_clock:send(Node);
        _ ->
            send(Node, {beat, node(), Ms, holt_deadline:new(0)})
    end.

-spec send(node(), Beat :: tuple()) -> ok.
send(Node, Beat) ->
    _ = erlang:send({?MODULE, Node}, Beat, [noconnect, nosuspend]),
    ok.

-spec update(node(), state(), Contact :: binary(), #data{}) -> #data{}.
update(Node, State, Contact, #data{contacts = Contacts} = Data) ->
    case map_get(Node, Contacts) of
        {State, _} -> ok;
        {Before, _} -> changed(Node, Before, State, Contact, Data)
    end,
    Data#data{contacts = Contacts#{Node := {State, Contact}}}.

-spec changed(node(), Before :: state(), state(), Contact :: binary(), #data{}) -> ok.
changed(Node, _Before, silent, Contact, #data{detector = Detector, silence_ms = Ms}) ->
    LagMs = min(holt_nif:contact_lag(Detector, Contact, close_ms()), 1 bsl 31),
    ok = store({Node, silent, LagMs}),
    ok = notify(Node, {silent, LagMs}),
    log(fun() ->
        ?LOG_NOTICE(
            "holt: ~ts is connected, but has sent nothing for ~b ms (silence_ms)",
            [Node, Ms],
            holt_log:meta()
        )
    end);
changed(Node, silent, State, _Contact, _Data) ->
    ok = holt_peer_clock:resumed(Node),
    ok = store({Node, State, none}),
    ok = notify(Node, alive),
    log(fun() -> ?LOG_NOTICE("holt: ~ts is no longer silent", [Node], holt_log:meta()) end);
changed(Node, _Before, State, _Contact, _Data) ->
    store({Node, State, none}).

%% A log handler may block its caller.
-spec log(fun(() -> term())) -> ok.
log(Log) ->
    _ = spawn(Log),
    ok.

-spec store({node(), state(), non_neg_integer() | none}) -> ok.
store({Node, State, _} = Row) ->
    true = ets:insert(?TABLE, Row),
    ok = holt_wait:wake(?MODULE, Node),
    publish_suspects(lists:usort([Node || State =/= alive] ++ (suspects() -- [Node]))).

-spec publish_suspects([node()]) -> ok.
publish_suspects(Nodes) ->
    true = ets:insert(?TABLE, {?SUSPECTS, Nodes}),
    ok.

%% The longest time that Erlang takes to close a silent connection.
-spec close_ms() -> pos_integer().
close_ms() ->
    case net_kernel:get_net_ticktime() of
        {ongoing_change_to, Seconds} -> Seconds * 1250;
        Seconds when is_integer(Seconds) -> Seconds * 1250;
        ignored -> 75000
    end.

-spec notify(node(), alive | woke | {silent, non_neg_integer()}) -> ok.
notify(Node, Change) ->
    holt_remote:notify_replicas({holt_node, Node, Change}).
