%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells other nodes whether this one has used the default instance, and wakes its parts when
%% {@link holt_dormancy_core} says so.
%%
%% Each connection carries one announcement each way, and one more at a node's first use.  It stands
%% in for the hello in what concerns the whole node: the receiver learns the sender's release, and
%% exchanges heartbeats with it.
%%
%% The previous release, and a node with options in `default', announce nothing.  They greet a node
%% that connects, but one that starts holt later has missed that hello, and so looks for them.
-module(holt_dormancy_server).

-behaviour(gen_server).

-export([child_specs/0, start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(NAME, holt_dormancy).
-define(IS_STATUS(Status), (Status =:= unused orelse Status =:= greeting orelse Status =:= used)).

%% A node that has not answered by then has repeated its hello.
-define(LOOK_MS, 60000).
%% As for the votes of absent members.
-define(STABLE_MS, 5000).

-record(data, {
    core = holt_dormancy_core:new() :: holt_dormancy_core:state(),
    voters = holt_expected_voters:new() :: holt_expected_voters:state(),
    %% The callers of holt_dormancy:use/2.
    waiting = [] :: [gen_server:from()]
}).

%% @doc Returns the server, if the default instance runs without options.
-spec child_specs() -> [supervisor:child_spec()].
child_specs() ->
    [
        #{id => ?NAME, start => {?MODULE, start_link, []}}
     || application:get_env(holt, default, true) =:= true
    ].

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?NAME}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    _ = process_flag(trap_exit, true),
    ok = net_kernel:monitor_nodes(true),
    ok = holt_dormancy:set_pending(true),
    %% After a crash of this process, the instance runs already.
    ok = ask_all(#data{}),
    case holt_dormancy:is_used() of
        true -> {ok, step(used, #data{})};
        false -> {ok, perform(fall_quiet, #data{})}
    end.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) ->
    {reply, ok | {error, unsupported}, #data{}} | {noreply, #data{}}.
handle_call(first_use, From, #data{waiting = Waiting} = Data) ->
    case holt_dormancy:is_pending(holt_default) of
        true ->
            _ = holt_dormancy:is_used() orelse holt_dormancy:note_use(),
            {noreply, Data#data{waiting = [From | Waiting]}};
        false ->
            {reply, ok, Data}
    end;
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(started, Data) ->
    ok = ask_all(Data),
    ok = expect_voters(Data),
    {noreply, Data};
handle_cast({Kind, _Node} = Event, Data) when Kind =:= exited; Kind =:= evicted ->
    {noreply, count_voters(Event, Data)};
handle_cast(used, Data) ->
    {noreply, step(used, Data)};
handle_cast({greeted, Pid}, Data) when is_pid(Pid) ->
    case is_other(node(Pid)) of
        true -> {noreply, step({greeted, peer(Pid)}, Data)};
        false -> {noreply, Data}
    end;
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({nodeup, Node}, Data) ->
    ok = holt_dormancy:forget_peer(Node),
    ok = announce(tell, [Node], Data),
    {noreply, Data};
handle_info({?NAME, Kind, Pid, Status, Role, Published}, Data) when
    is_pid(Pid), ?IS_STATUS(Status), (Role =:= hosting orelse Role =:= call_only)
->
    case is_other(node(Pid)) andalso is_candidate(node(Pid)) of
        true ->
            ok = announce(tell, [node(Pid) || Kind =:= ask], Data),
            {noreply, heard(holt_release:judge(Pid, Published), Pid, Status, Role, Data)};
        false ->
            {noreply, Data}
    end;
handle_info({peer, _Monitor, process, Pid, noconnection}, Data) ->
    {noreply, step({lost, node(Pid)}, count_voters({lost, node(Pid)}, Data))};
handle_info({peer, _Monitor, process, Pid, _Reason}, Data) ->
    ok = holt_dormancy:forget_peer(node(Pid)),
    {noreply, step({exited, peer(Pid)}, count_voters({exited, node(Pid)}, Data))};
handle_info({stable, _Id} = Event, Data) ->
    {noreply, count_voters(Event, Data)};
handle_info({{meeting, Id}, _Monitor, process, _Pid, _Reason}, Data) ->
    {noreply, step({met, Id}, Data)};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec terminate(term(), #data{}) -> ok.
terminate(shutdown, _Data) -> holt_dormancy:set_pending(false);
terminate(_Crash, _Data) -> ok.

%%--------------------------------------------------------------------
%% Decisions

-spec heard(atom(), pid(), holt_dormancy_core:status(), holt_dormancy:role(), #data{}) -> #data{}.
heard(accepted, Pid, Status, Role, Data) ->
    ok = holt_dormancy:note_peer(node(Pid), Role, Status),
    ok = holt_heartbeat:watch(node(Pid)),
    Event = map_get(Role, #{hosting => announced, call_only => exited}),
    step({announced, peer(Pid), Status}, count_voters({Event, node(Pid)}, Data));
heard(unknown, _Pid, _Status, _Role, Data) ->
    Data;
heard(Refusal, Pid, _Status, _Role, Data) ->
    ok = holt_release:warn({Refusal, node(Pid)}),
    Data.

-spec step(holt_dormancy_core:event(), #data{}) -> #data{}.
step(Event, #data{core = Core} = Data) ->
    {Actions, Next} = holt_dormancy_core:handle(Event, Core),
    lists:foldl(fun perform/2, Data#data{core = Next}, Actions).

-spec perform(holt_dormancy_core:action(), #data{}) -> #data{}.
perform({watch, {_Node, Pid}}, Data) ->
    _ = monitor(process, Pid, [{tag, peer}]),
    Data;
perform(announce, Data) ->
    ok = announce(tell, nodes(), Data),
    Data;
perform({greet, Node}, Data) ->
    ok = notify_parts({holt_meet, Node}),
    Data;
perform(wake, Data) ->
    %% A replica process that misses the message has yet to start, and then reads the fact.
    ok = holt_dormancy:set_quiet(false),
    ok = notify_parts(holt_meet_all),
    Data;
perform({meet, Id}, Data) ->
    _ = spawn_opt(fun holt_dormancy_meeting:await/0, [{monitor, [{tag, {meeting, Id}}]}]),
    Data;
perform(release, #data{waiting = Waiting} = Data) ->
    ok = holt_dormancy:set_pending(false),
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, lists:reverse(Waiting)),
    Data#data{waiting = []};
perform(fall_quiet, Data) ->
    ok = holt_dormancy:set_quiet(true),
    Data.

-spec count_voters(holt_expected_voters:event(), #data{}) -> #data{}.
count_voters(Event, #data{voters = Before} = Data) ->
    {Actions, Voters} = holt_expected_voters:handle(Event, Before),
    _ = [erlang:send_after(?STABLE_MS, self(), {stable, Id}) || {await_stable, Id} <- Actions],
    Next = Data#data{voters = Voters},
    ok = expect_voters(Next),
    Next.

%% A call-only node has no vote of its own.
-spec expect_voters(#data{}) -> ok.
expect_voters(#data{voters = Voters}) ->
    Count =
        case holt_hosting:is_call_only(holt_default) of
            true -> holt_expected_voters:count(Voters) - 1;
            false -> holt_expected_voters:count(Voters)
        end,
    lists:foreach(fun(Part) -> holt_nif:expect_voters(Part, Count) end, holt_dormancy:parts()).

-spec notify_parts(Message :: term()) -> ok.
notify_parts(Message) ->
    Notify = fun(Part) -> {holt_remote:process_name(Part), node()} ! Message end,
    lists:foreach(Notify, holt_dormancy:parts()).

%%--------------------------------------------------------------------
%% Other nodes

-spec peer(pid()) -> holt_dormancy_core:peer().
peer(Pid) ->
    {node(Pid), Pid}.

%% To monitor a process of a node that is gone would dial that node.
-spec is_other(node()) -> boolean().
is_other(Node) ->
    lists:member(Node, nodes(connected)).

%% No node is a candidate while the instance is not running.
-spec is_candidate(node()) -> boolean().
is_candidate(Node) ->
    holt_dormancy_meeting:candidates([Node]) =/= [].

%% A node answers an `ask', whose sender has missed what was announced before its start.
-spec announce(ask | tell, [node()], #data{}) -> ok.
announce(Kind, Nodes, #data{core = Core}) ->
    Role =
        case holt_hosting:is_call_only(holt_default) of
            true -> call_only;
            false -> hosting
        end,
    Status = holt_dormancy_core:status(Core),
    Message = {?NAME, Kind, self(), Status, Role, holt_release:published()},
    Send = fun(Node) ->
        %% A node that is too old to be a member may neither announce nor greet.
        ok = holt_release:ask(Node),
        holt_send:offer({?NAME, Node}, Message)
    end,
    lists:foreach(Send, holt_dormancy_meeting:candidates(Nodes)).

-spec ask_all(#data{}) -> ok.
ask_all(Data) ->
    Nodes = holt_dormancy_meeting:candidates(nodes()),
    lists:foreach(fun(Node) -> spawn(fun() -> look_for_greeter(Node) end) end, Nodes),
    announce(ask, Nodes, Data).

%% A greeter has the replica process, but no server.  The question needs none of holt's modules.
-spec look_for_greeter(node()) -> ok.
look_for_greeter(Node) ->
    Names = [holt_remote:process_name(holt_default), ?NAME],
    case holt_remote:multicall([Node], lists, map, [fun erlang:whereis/1, Names], ?LOOK_MS) of
        [{_, {ok, [Pid, undefined]}}] when is_pid(Pid) -> gen_server:cast(?NAME, {greeted, Pid});
        _AnnouncesOrLacksIt -> ok
    end.
