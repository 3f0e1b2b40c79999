%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps this node connected to the nodes that the discovery sources list.
%%
%% Each listed node that is not connected has a worker ({@link holt_discovery_attempt}) that tries
%% until it succeeds, so an unreachable node delays neither the sources nor other nodes.
-module(holt_discovery_connector).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([start_link/1, report/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% The longest that a booting node waits; more than the default net_setuptime of 7 s.
-define(BOOT_MS, 10000).

%% The time that instances get to exchange hellos over a new connection: the default settle_ms.
-define(HELLO_MS, 1000).

-type report() :: {ok, [node()]} | {error, term()} | {packets, holt_discovery:packets()}.

-record(source, {
    status = starting :: starting | ok | {error, term()},
    nodes = [] :: [node()],
    packets = #{} :: holt_discovery:packets()
}).

-record(peer, {
    status :: connecting | connected | excluded | {error, holt_discovery_attempt:reason()},
    worker = none :: none | pid(),
    %% When the attempts to connect began, and the level at which their failure was last logged.
    since = 0 :: integer(),
    level = none :: none | notice | warning
}).

-record(state, {
    filter :: holt_node_filter:filter(),
    sources :: #{holt_discovery_source:id() => #source{}},
    peers = #{} :: #{node() => #peer{}},
    failures = #{} :: #{holt_discovery_attempt:reason() => pos_integer()},
    %% The callers of holt_discovery:await_peers/0, and the timer of ?HELLO_MS.
    waiting = [] :: [gen_server:from()] | booted,
    hello_timer = none :: none | reference()
}).

-type state() :: #state{}.

-spec start_link([holt_discovery_source:id()]) -> gen_server:start_ret().
start_link(Ids) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Ids, []).

%% @doc Delivers a source's result. It is synchronous, so that no source can fill the mailbox.
-spec report(holt_discovery_source:id(), report()) -> ok.
report(Id, Report) ->
    gen_server:call(?MODULE, {report, Id, Report}, infinity).

-spec init([holt_discovery_source:id()]) -> {ok, state()}.
init(Ids) ->
    ok = net_kernel:monitor_nodes(true, [{node_type, all}]),
    _ = erlang:send_after(?BOOT_MS, self(), boot_deadline),
    Filter = holt_node_filter:new(holt_node_filter:settings()),
    {ok, #state{filter = Filter, sources = maps:from_keys(Ids, #source{})}}.

-spec handle_call(term(), gen_server:from(), state()) ->
    {reply, term(), state()} | {noreply, state()}.
handle_call({report, {_, Module} = Id, Report}, _From, #state{sources = Sources} = State) ->
    #{Id := Source} = Sources,
    case update_source(Module, Report, Source) of
        Source -> {reply, ok, State};
        Changed -> {reply, ok, reconcile(State#state{sources = Sources#{Id := Changed}})}
    end;
handle_call(await_peers, _From, #state{waiting = booted} = State) ->
    {reply, ok, State};
handle_call(await_peers, From, #state{waiting = Waiting} = State) ->
    {noreply, State#state{waiting = [From | Waiting]}};
handle_call(is_booted, _From, #state{waiting = Waiting} = State) ->
    {reply, Waiting =:= booted, State};
handle_call(info, _From, State) ->
    {reply, info(State), State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Request, State) ->
    {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({nodeup, Node, _Info}, State) when Node =:= node() ->
    %% Distribution has started: the filter may judge this node's new name differently.
    maps:foreach(fun(_, Peer) -> stop_worker(Peer) end, State#state.peers),
    {noreply, reconcile(State#state{peers = #{}})};
handle_info({nodeup, Node, _Info}, State) ->
    Timer = erlang:start_timer(?HELLO_MS, self(), hello),
    {noreply, connection_changed(Node, up, State#state{hello_timer = Timer})};
handle_info({nodedown, Node, _Info}, State) ->
    {noreply, connection_changed(Node, down, State)};
handle_info({connect_failed, Worker, Node, Reason}, #state{peers = Peers} = State) ->
    case Peers of
        #{Node := #peer{worker = Worker} = Peer} -> {noreply, failed(Node, Reason, Peer, State)};
        #{} -> {noreply, State}
    end;
handle_info({timeout, Timer, hello}, #state{hello_timer = Timer} = State) ->
    {noreply, check_boot(State#state{hello_timer = none})};
handle_info(boot_deadline, State) ->
    {noreply, finish_boot(State)};
handle_info(_Other, State) ->
    {noreply, State}.

%%--------------------------------------------------------------------
%% Sources

-spec update_source(module(), report(), #source{}) -> #source{}.
update_source(_Module, {packets, Packets}, Source) ->
    Source#source{packets = Packets};
update_source(_Module, {ok, Nodes}, Source) ->
    Source#source{status = ok, nodes = lists:usort(Nodes)};
update_source(_Module, Error, #source{status = Error} = Source) ->
    Source;
update_source(Module, {error, Reason} = Error, Source) ->
    log(warning, callbacks, "holt: discovery by ~ts failed: ~ts; retrying", [
        holt_error:name(Module), holt_error:show(Reason, 30)
    ]),
    Source#source{status = Error}.

-spec found_by(node(), state()) -> [module()].
found_by(Node, #state{sources = Sources}) ->
    lists:usort([
        Module
     || {{_, Module}, #source{nodes = Nodes}} <- maps:to_list(Sources), lists:member(Node, Nodes)
    ]).

%%--------------------------------------------------------------------
%% Peers

%% Makes the peers equal to the nodes that the sources list.
-spec reconcile(state()) -> state().
reconcile(#state{sources = Sources, peers = Peers} = State) ->
    Listed = lists:umerge([Nodes || #source{nodes = Nodes} <- maps:values(Sources)]) -- [node()],
    maps:foreach(fun(_, Peer) -> stop_worker(Peer) end, maps:without(Listed, Peers)),
    New = [{Node, new_peer(Node, State)} || Node <- Listed, not is_map_key(Node, Peers)],
    check_boot(State#state{peers = maps:merge(maps:with(Listed, Peers), maps:from_list(New))}).

-spec new_peer(node(), state()) -> #peer{}.
new_peer(Node, #state{filter = Filter} = State) ->
    IsAllowed = lists:all(fun(Each) -> holt_node_filter:allows(Each, Filter) end, [node(), Node]),
    {Peer, Text} =
        case {IsAllowed, lists:member(Node, nodes(connected))} of
            {false, _} -> {#peer{status = excluded}, "excluded by node_allow or node_deny"};
            {true, true} -> {#peer{status = connected}, "already connected"};
            {true, false} -> {start_worker(Node, found), "connecting"}
        end,
    log(notice, members, "holt: ~ts found ~ts: ~s", [
        holt_error:name(hd(found_by(Node, State))), holt_error:name(Node), Text
    ]),
    Peer.

-spec connection_changed(node(), up | down, state()) -> state().
connection_changed(Node, Change, #state{peers = Peers} = State) ->
    case Peers of
        #{Node := #peer{status = Status} = Peer} when Status =/= excluded ->
            stop_worker(Peer),
            State#state{peers = Peers#{Node := peer_after(Change, Node)}};
        #{} ->
            State
    end.

-spec peer_after(up | down, node()) -> #peer{}.
peer_after(up, Node) ->
    log(notice, members, "holt: connected to discovered node ~ts", [holt_error:name(Node)]),
    #peer{status = connected};
peer_after(down, Node) ->
    start_worker(Node, lost).

-spec failed(node(), holt_discovery_attempt:reason(), #peer{}, state()) -> state().
failed(Node, Reason, Peer, #state{peers = Peers, failures = Failures} = State) ->
    Level = holt_discovery_attempt:level(Reason, holt_deadline:new(0) - Peer#peer.since),
    _ =
        {Peer#peer.status, Peer#peer.level} =/= {{error, Reason}, Level} andalso
            log(Level, refusals, "holt: cannot connect to ~ts, found by ~ts: ~s (~s); retrying", [
                holt_error:name(Node),
                holt_error:name(hd(found_by(Node, State))),
                holt_discovery_attempt:explain(Reason),
                Reason
            ]),
    check_boot(State#state{
        peers = Peers#{Node := Peer#peer{status = {error, Reason}, level = Level}},
        failures = maps:update_with(Reason, fun(Count) -> Count + 1 end, 1, Failures)
    }).

-spec start_worker(node(), found | lost) -> #peer{}.
start_worker(Node, Cause) ->
    Worker = holt_discovery_attempt:start_link(Node, Cause),
    #peer{status = connecting, worker = Worker, since = holt_deadline:new(0)}.

-spec stop_worker(#peer{}) -> true.
stop_worker(#peer{worker = none}) ->
    true;
stop_worker(#peer{worker = Worker}) ->
    true = unlink(Worker),
    exit(Worker, kill).

%%--------------------------------------------------------------------
%% Booting

-spec check_boot(state()) -> state().
check_boot(#state{hello_timer = none, sources = Sources, peers = Peers} = State) ->
    Statuses = [Status || #source{status = Status} <- maps:values(Sources)],
    IsAlone = not lists:keymember(connected, #peer.status, maps:values(Peers)),
    %% A source that has failed may yet find the cluster, unless this node has no name.
    IsPending =
        lists:member(starting, Statuses) orelse
            (lists:keymember(error, 1, Statuses) andalso IsAlone andalso is_alive()) orelse
            lists:keymember(connecting, #peer.status, maps:values(Peers)),
    case IsPending of
        true -> State;
        false -> finish_boot(State)
    end;
check_boot(State) ->
    State.

-spec finish_boot(state()) -> state().
finish_boot(#state{waiting = booted} = State) ->
    State;
finish_boot(#state{waiting = Waiting} = State) ->
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Waiting),
    State#state{waiting = booted}.

%%--------------------------------------------------------------------
%% Reporting

-spec info(state()) -> holt_discovery:info().
info(#state{sources = Sources, peers = Peers, failures = Failures} = State) ->
    Describe = fun(Node, #peer{status = Status}) ->
        #{found_by => found_by(Node, State), status => Status}
    end,
    #{
        sources => [
            #{module => Module, status => Source#source.status, packets => Source#source.packets}
         || {{_, Module}, Source} <- lists:sort(maps:to_list(Sources))
        ],
        nodes => maps:map(Describe, Peers),
        connect_failures => Failures
    }.

-spec log(logger:level(), members | refusals | callbacks, string(), [term()]) -> ok.
log(Level, Topic, Format, Arguments) ->
    case holt_log:may_say(holt_discovery, Topic) of
        true -> ?LOG(Level, Format, Arguments, holt_log:meta());
        false -> ok
    end.
