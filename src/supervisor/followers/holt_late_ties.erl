%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes a process for a follower if it links to, or monitors, a child that a stop is about to
%% end.  There is one server per node, and it is idle outside of stops.
%%
%% A search ({@link holt_followers}) misses a tie that is made between its last look and the child's
%% exit, as that of a call is, and the exit removes the tie.  But all nodes learn of the stop when
%% the child's gate closes, which is before the first search.  From then on, the VM reports each new
%% link and monitor to a process of that child's node.
%%
%% A process that follows may pass the exit on, so the search that finds it has its new ties
%% reported too.  Its own node notes it before the look at it, and so misses no tie.  Another node
%% learns of it only after that look.  So it keeps the reports about other nodes' processes that it
%% does not know, and reads them again when an announcement names one.
%%
%% Calls are reported only if they go to another node that has a stopping child.  Most followers
%% outlive their callers, and a report would cost as much as a local call.
%%
%% The reports come from meta tracing, which sets no flag on any process.  One may arrive after the
%% exit of the process that has caused it.  A function has only one such trace, so that of a user is
%% left alone.  This node then takes any `shutdown' during the stop for one that was passed on.
-module(holt_late_ties).

-behaviour(gen_server).

-export([new_tables/0, note_stopping/1, note_reached/1, announce_followers/1, await_reports/0]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% Those processes, on any node: `{Pid, stopping, none}' or `{Pid, following, Deadline}'.
-define(LEADERS, holt_late_ties).
%% `{{Node, role()}}' for each of those rows.  Ties are reported while there is any.
-define(WATCHED, holt_late_ties_nodes).
%% `{Leader, Follower, Deadline}' for the reported ties to all other remote processes.
-define(UNANNOUNCED, holt_late_ties_unannounced).
%% In holt_node_facts: whether any of those children is stopping.
-define(IS_STOP, {?MODULE, is_stop}).
-define(TICK_MS, 500).
%% The function that monitors the server in a call.
-define(CALL, {gen, do_call, 4}).

-type role() :: stopping | following.
-type match_spec() :: [{Arguments :: [atom()], Guards :: [tuple()], Body :: [tuple()]}].
-type row() :: {pid(), role(), holt_deadline:deadline() | none}.
%% `sweeping': these rows are over, but the reports about them may be on their way.
-type state() :: idle | watching | {sweeping, reference(), Over :: [row()]}.

%% @doc Creates the tables for the calling process.
-spec new_tables() -> ok.
new_tables() ->
    ?LEADERS = ets:new(?LEADERS, [named_table, public]),
    ?WATCHED = ets:new(?WATCHED, [named_table, public]),
    ?UNANNOUNCED = ets:new(?UNANNOUNCED, [named_table, public, duplicate_bag]),
    ok.

%% @doc Notes that a stop has closed the gate of this process.  Each later tie to it is reported.
%%
%% A node that stops as a whole restarts any of its own children that exits with `shutdown', and is
%% spared a report of each local call.
-spec note_stopping(pid()) -> ok.
note_stopping(Pid) ->
    case node(Pid) =:= node() andalso holt_phase:is_leaving() of
        true ->
            ok;
        false ->
            true = ets:insert(?LEADERS, {Pid, stopping, none}),
            _ = ets:member(?WATCHED, {node(Pid), stopping}) orelse call(watch),
            ok
    end.

%% @doc To be called before a search looks at a local process, which it then announces.
-spec note_reached(pid()) -> ok.
note_reached(Pid) ->
    Row = {Pid, following, holt_deadline:new(holt_marks:stop_ms())},
    _ = is_stop() andalso ets:insert_new(?LEADERS, Row),
    ok.

-spec is_stop() -> boolean().
is_stop() ->
    holt_node_facts:get(?IS_STOP) =:= true.

%% @doc Has all nodes report the new ties to these local processes, which a search has reached.
%% Each round of searches repeats this.  A node that stops needs no reports itself, and its peers
%% know its stopping children already.
-spec announce_followers([pid()]) -> ok.
announce_followers(Reached) ->
    {Pids, Nodes} =
        case holt_phase:is_leaving() of
            true -> {[Pid || Pid <- Reached, not holt_gate:is_leaving(Pid)], nodes()};
            false -> {[Pid || Pid <- Reached, not is_stopping(Pid)], [node() | nodes()]}
        end,
    Message = {following, node(), Pids},
    _ = [holt_send:offer({?MODULE, Node}, Message) || Pids =/= [], Node <- Nodes],
    ok.

-spec is_stopping(pid()) -> boolean().
is_stopping(Pid) ->
    ets:lookup(?LEADERS, Pid) =:= [{Pid, stopping, none}].

%% @doc Waits until {@link holt_ties} has the ties that have been made so far.
-spec await_reports() -> ok.
await_reports() ->
    case ets:info(?LEADERS, size) of
        Size when is_integer(Size), Size > 0 ->
            Ref = erlang:trace_delivered(all),
            receive
                {trace_delivered, all, Ref} -> call(sync)
            end;
        _NoStopOrNoApplication ->
            ok
    end.

-spec call(watch | sync) -> ok.
call(Request) ->
    try
        gen_server:call(?MODULE, Request)
    catch
        exit:_BusyOrStopped -> ok
    end.

%% The server has to keep up with all processes of the node.
-spec start_link() -> gen_server:start_ret().
start_link() ->
    Options = [{priority, high}, {message_queue_data, off_heap}],
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], [{spawn_opt, Options}]).

%% @private
%% The reports to a server that has crashed have ended with it.
-spec init([]) -> {ok, state()}.
init([]) ->
    _ = process_flag(trap_exit, true),
    true = ets:delete_all_objects(?WATCHED),
    {ok, watch()}.

%% @private
-spec handle_call(term(), gen_server:from(), state()) ->
    {reply, ok | {error, unsupported}, state()}.
handle_call(watch, _From, State) ->
    {reply, ok, widen(State)};
handle_call(sync, _From, State) ->
    {reply, ok, State};
handle_call(_Request, _From, State) ->
    {reply, {error, unsupported}, State}.

%% @private
-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Message, State) ->
    {noreply, State}.

%% @private
-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({trace_ts, Follower, call, {erlang, _, Arguments}, Leader, _Time}, State) ->
    _ =
        case ets:lookup(?LEADERS, Leader) of
            [{_, stopping, _}] -> note_follower(Follower);
            _NotStopping when length(Arguments) =:= 3 -> false;
            [{_, following, _}] -> note_tie(Follower, Leader);
            [] -> node(Leader) =/= node() andalso note_unannounced(Follower, Leader)
        end,
    {noreply, State};
handle_info({following, Node, Pids}, State) when length(Pids) > 0 ->
    %% A reported process is searched from, and so announced.  That must not go on after the stop.
    case {is_stop(), State} of
        {true, _} ->
            ok = note_following(Node, Pids),
            {noreply, State};
        %% The search may have noted a process just as the stop ended.
        {false, idle} ->
            {noreply, watch()};
        {false, _} ->
            {noreply, State}
    end;
handle_info(tick, watching) ->
    Expired = [{{'_', '_', '$1'}, [{'<', '$1', holt_deadline:new(0)}], [true]}],
    _ = ets:select_delete(?UNANNOUNCED, Expired),
    Over = lists:filter(fun is_over/1, ets:tab2list(?LEADERS)),
    {noreply, {sweeping, erlang:trace_delivered(all), Over}};
handle_info({trace_delivered, all, Ref}, {sweeping, Ref, Over}) ->
    _ = [ets:delete_object(?LEADERS, Row) || Row <- Over, is_over(Row)],
    {noreply, watch()};
handle_info(_Message, State) ->
    {noreply, State}.

%% @private
-spec terminate(term(), state()) -> ok.
terminate(_Reason, idle) -> ok;
terminate(_Reason, _State) -> report_ties_to([]).

%% The gate monitors every child that stops.
-spec note_follower(pid()) -> ok | false.
note_follower(Pid) ->
    Pid =/= whereis(holt_gate) andalso holt_ties:note_source(Pid) =:= new andalso
        holt_followers:search_once({source, Pid}).

%% The leader may be a pool that each request monitors.  So a search goes on only from a child.
-spec note_tie(Follower :: pid(), Leader :: pid()) -> ok.
note_tie(Follower, Leader) ->
    case holt_ties:note_tie(Follower, Leader) of
        {of_child, Tie} -> holt_followers:search_once(Tie);
        _OfOtherOrIgnored -> ok
    end.

-spec note_unannounced(Follower :: pid(), Leader :: pid()) -> true.
note_unannounced(Follower, Leader) ->
    ets:insert(?UNANNOUNCED, {Leader, Follower, holt_deadline:new(holt_marks:stop_ms())}).

-spec note_following(node(), [pid()]) -> ok.
note_following(Node, Pids) ->
    Until = holt_deadline:new(holt_marks:stop_ms()),
    Rows = [{Pid, following, Until} || Pid <- Pids, node(Pid) =:= Node, not is_stopping(Pid)],
    true = ets:insert(?LEADERS, Rows),
    _ = [
        note_tie(Follower, Leader)
     || {Leader, following, _} <- Rows, {_, Follower, _} <- ets:take(?UNANNOUNCED, Leader)
    ],
    ok.

-spec is_over(row()) -> boolean().
is_over({Pid, stopping, none}) -> not holt_gate:is_leaving(Pid);
is_over({_Pid, following, Deadline}) -> holt_deadline:left(Deadline) =:= 0.

-spec widen(state()) -> state().
widen(idle) ->
    watch();
widen(Ticking) ->
    _Nodes = update_nodes(),
    Ticking.

-spec watch() -> idle | watching.
watch() ->
    case update_nodes() of
        [] ->
            true = ets:delete_all_objects(?UNANNOUNCED),
            idle;
        [_ | _] ->
            _ = erlang:send_after(?TICK_MS, self(), tick),
            watching
    end.

%% The rows go first, so that note_stopping/1 either has its pid read here, or calls.
-spec update_nodes() -> [{node(), role()}].
update_nodes() ->
    Before = lists:sort([Key || {Key} <- ets:tab2list(?WATCHED)]),
    true = ets:delete_all_objects(?WATCHED),
    Nodes = lists:usort(ets:select(?LEADERS, [{{'$1', '$2', '_'}, [], [{{{node, '$1'}, '$2'}}]}])),
    _ = Nodes =:= Before orelse report_ties_to(Nodes),
    ok = holt_node_facts:put(?IS_STOP, lists:keymember(stopping, 2, Nodes)),
    _ = lacks_reports(Nodes) andalso holt_marks:note_stop(node),
    true = ets:insert(?WATCHED, [{Key} || Key <- Nodes]),
    Nodes.

%%--------------------------------------------------------------------
%% The traces

-spec report_ties_to([{node(), role()}]) -> ok.
report_ties_to(Nodes) ->
    _ = [trace(Function, Match) || {Function, Match} <- traces(Nodes), tracer(Function) =/= user],
    ok.

-spec lacks_reports([{node(), role()}]) -> boolean().
lacks_reports(Nodes) ->
    Tracers = [tracer(Function) || {Function, [_ | _]} <- traces(Nodes)],
    lists:any(fun(Tracer) -> Tracer =/= server end, Tracers).

%% Even a trace that reports nothing slows its function.  Most calls use `monitor/3', so it is
%% traced only for their sake.  A search may reach a process of any node at any moment.
-spec traces([{node(), role()}]) -> [{mfa(), match_spec()}].
traces(Nodes) ->
    IsPid = {is_pid, '$1'},
    Anywhere = [[IsPid] || Nodes =/= []],
    WithCalls = [
        [IsPid, {'=:=', {node, '$1'}, {const, Node}}]
     || {Node, stopping} <- Nodes, Node =/= node()
    ],
    UnlessCall = {'andalso', {'=/=', {caller}, {const, ?CALL}}, '$1'},
    Monitors = match([process, '$1'], Anywhere, UnlessCall),
    [
        {{erlang, link, 1}, match(['$1'], Anywhere, '$1')},
        {{erlang, monitor, 2}, match([process, '$1'], WithCalls, '$1') ++ Monitors},
        {{erlang, monitor, 3}, match([process, '$1', '_'], WithCalls, '$1')}
    ].

%% There is no report if `Message' comes to `false'.
-spec match(Arguments :: [atom()], Alternatives :: [[tuple()]], Message :: term()) -> match_spec().
match(Arguments, Alternatives, Message) ->
    [{Arguments, Guards, [{message, Message}]} || Guards <- Alternatives].

-spec trace(mfa(), match_spec()) -> non_neg_integer().
trace(Function, []) -> erlang:trace_pattern(Function, false, [meta]);
trace(Function, Match) -> erlang:trace_pattern(Function, Match, [{meta, self()}]).

%% A meta trace also replaces a global one, but goes with a local one.
-spec tracer(mfa()) -> server | user | none.
tracer(Function) ->
    case {erlang:trace_info(Function, meta), erlang:trace_info(Function, traced)} of
        {_, {traced, global}} -> user;
        {{meta, Server}, _} when Server =:= self() -> server;
        {{meta, Pid}, _} when is_pid(Pid) -> user_if(is_process_alive(Pid));
        {{meta, Other}, _} -> user_if(Other =/= false andalso Other =/= [])
    end.

-spec user_if(boolean()) -> user | none.
user_if(true) -> user;
user_if(false) -> none.
