%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Stops the requests to a process that is about to move, on all nodes.  There is one per node.
%%
%% A request goes straight to its process, between {@link enter/1} and {@link leave/0}.  To close a
%% gate, each node marks the process in its table, waits for the callers that have entered, and
%% acknowledges.  The acknowledgement follows that node's casts on the same connection.  So once all
%% have acknowledged, every call has its reply and every cast is in the mailbox.
%%
%% A deferred reply may depend on a request from a process that the callee has spawned.  Such a
%% process may enter as long as the gate waits for anybody else.
%%
%% The gate of a child that is a supervisor includes those of the named processes below it.  These
%% can still call each other.  They can also join the gate of another such child, or two trees
%% would wait for each other.
-module(holt_gate).

-behaviour(gen_server).

-include("../child/holt_if.hrl").

%% For callers
-export([enter/1, leave/0, has_gate/1, is_closed/1]).
%% For keepers
-export([close/2, open/1]).
-export([new_tables/0, start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export([code_change/3]).

%% Callers that have entered: {Caller, Process, IsAwaited}.
-define(CALLERS, holt_gate_callers).

%% A node that does not respond for so long is not waited for until it does.
-define(SILENT_MS, 4000).
%% The gate of a process that has exited stays closed as long as its marks last.
-define(SWEEP_MS, holt_marks:lifetime_ms()).

-type item() ::
    hello
    | seen
    | {moving, pid(), holt_marks:moving()}
    | {close | done, pid(), reference()}
    | {open | exited, pid()}.
%% A node that has yet to acknowledge, a caller that has entered a gate as it closes, or a process
%% below whose gate is closing.
-type awaited() :: node() | {Caller :: pid(), Monitor :: reference()} | pid().

%% The closed gate of a local process.
-record(gate, {
    %% A process below a child has none.
    keeper :: pid() | none,
    below :: [pid()],
    ref :: reference(),
    monitor :: reference(),
    moving :: holt_marks:moving(),
    awaited :: [awaited()]
}).

-record(data, {
    %% A process per node sends to it, so that a busy connection holds up nothing else.
    peers = #{} :: #{node() => {Sender :: pid(), idle | silent | {asked, reference()}}},
    outbox = #{} :: #{node() => [item()]},
    closed = #{} :: #{pid() => #gate{}},
    %% The callers that an acknowledgement waits for.
    awaited = #{} :: #{Process :: pid() => #{Caller :: pid() => reference()}}
}).

%% @doc Creates the tables for the calling process.
-spec new_tables() -> ok.
new_tables() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    ?CALLERS = ets:new(?CALLERS, [named_table, public, {write_concurrency, true}]),
    ok.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Returns whether the caller may send to this process.  It has to leave in either case.
%% A request to a suspect node may be lost, so it waits for that node or for the failover.
-spec enter(pid()) -> boolean().
enter(Pid) ->
    try
        (node(Pid) =:= node() orelse holt_heartbeat:state(node(Pid)) =:= alive) andalso
            ets:insert(?CALLERS, {self(), Pid, false}) andalso
            (not ets:member(?MODULE, Pid) orelse join(Pid))
    catch
        error:badarg -> true
    end.

-spec join(pid()) -> boolean().
join(Pid) ->
    IsLocal = node(Pid) =:= node(),
    case {IsLocal, holt_marks:above(Pid)} of
        {true, [Child]} ->
            case holt_lineage:is_below(Child) of
                true -> is_process_alive(Pid);
                false -> holt_marks:above(self()) =/= [] andalso ask_to_join(Child)
            end;
        _ ->
            IsLocal andalso holt_lineage:is_below(Pid) andalso ask_to_join(Pid)
    end.

%% The server enters the caller anew, maybe at another gate.
-spec ask_to_join(pid()) -> boolean().
ask_to_join(Pid) ->
    ok = leave(),
    Request = gen_server:send_request(?MODULE, {join, Pid}),
    gen_server:receive_response(Request, infinity) =:= {reply, true}.

-spec leave() -> ok.
leave() ->
    try ets:take(?CALLERS, self()) of
        [{_, Pid, true}] -> gen_server:cast(?MODULE, {left, self(), Pid});
        _ -> ok
    catch
        error:badarg -> ok
    end.

%% @doc Returns whether a node closes gates.  Release 0.2.0 does not.
-spec has_gate(node()) -> boolean().
has_gate(Node) ->
    Node =:= node() orelse has(Node).

%% @doc Returns whether a process is moving, or has recently exited in a move.
-spec is_closed(pid()) -> boolean().
is_closed(Pid) ->
    has(Pid).

%% @doc Closes the gate of a process.  The caller gets `{Ref, closed}' when all nodes have done so,
%% and have noted the move.
-spec close(pid(), {holt_marks:moving(), Below :: [pid()]}) -> reference().
close(Pid, Moving) ->
    Ref = make_ref(),
    IsOurs = node(Pid) =:= node() andalso whereis(?MODULE) =/= undefined,
    _ =
        case IsOurs of
            true -> gen_server:cast(?MODULE, {close, Pid, Moving, self(), Ref});
            false -> self() ! {Ref, closed}
        end,
    Ref.

-spec open(pid()) -> ok.
open(Pid) ->
    gen_server:cast(?MODULE, {open, Pid}).

-spec expire(pid()) -> true.
expire(Pid) ->
    ets:insert(?MODULE, {Pid, holt_deadline:new(?SWEEP_MS)}).

-spec has(term()) -> boolean().
has(Key) ->
    try
        ets:member(?MODULE, Key)
    catch
        error:badarg -> false
    end.

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    true = ets:delete_all_objects(?MODULE),
    ok = net_kernel:monitor_nodes(true),
    _ = erlang:send_after(?SWEEP_MS, self(), sweep),
    _ = [self() ! {nodeup, Node} || Node <- nodes()],
    {ok, #data{}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, boolean(), #data{}}.
handle_call({join, Pid}, {Caller, _}, #data{closed = Closed} = Data) when is_map_key(Pid, Closed) ->
    #gate{awaited = Awaited} = Gate = map_get(Pid, Closed),
    case lists:any(fun(Of) -> not is_tuple(Of) end, Awaited) of
        true ->
            true = ets:insert(?CALLERS, {Caller, Pid, true}),
            Joined = {Caller, monitor(process, Caller, [{tag, {caller, Pid}}])},
            Waiting = Gate#gate{awaited = [Joined | Awaited]},
            {reply, true, Data#data{closed = Closed#{Pid := Waiting}}};
        false ->
            {reply, false, Data}
    end;
handle_call(_Request, _From, Data) ->
    {reply, false, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast({close, Pid, {Moving, Below}, Keeper, Ref}, Data) ->
    CloseBelow = fun(Of, Acc) -> close(Of, {{below, Pid}, []}, none, Ref, Acc) end,
    {noreply, close(Pid, {Moving, Below}, Keeper, Ref, lists:foldl(CloseBelow, Data, Below))};
handle_cast({open, Pid}, Data) ->
    {noreply, finish(open, Pid, Data)};
handle_cast({left, Caller, Pid}, Data) ->
    {noreply, left(Caller, Pid, Data)};
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info(flush, #data{outbox = Outbox} = Data) ->
    {noreply, maps:fold(fun send/3, Data#data{outbox = #{}}, Outbox)};
handle_info({?MODULE, Gate, Items}, Data) when is_pid(Gate), length(Items) >= 0 ->
    {noreply, receive_items(node(Gate), Items, meet(Gate, Data))};
handle_info({closed_below, Pid, Child, Ref}, #data{closed = Closed} = Data) when
    (map_get(Child, Closed))#gate.ref =:= Ref
->
    {noreply, Data#data{closed = Closed#{Child := without(Pid, Child, map_get(Child, Closed))}}};
handle_info({exited, _, process, Pid, _}, Data) ->
    {noreply, finish(exited, Pid, Data)};
handle_info({{caller, Pid}, _, process, Caller, _}, Data) ->
    true = ets:delete(?CALLERS, Caller),
    {noreply, left(Caller, Pid, Data)};
handle_info({nodeup, Node}, Data) when Node =/= node() ->
    _ = spawn(erlang, send, [{?MODULE, Node}, {?MODULE, self(), [hello]}, [noconnect]]),
    {noreply, Data};
handle_info({{peer, Node}, _, process, _, _}, #data{peers = Peers} = Data) ->
    _ = [unlink(Sender) andalso exit(Sender, kill) || #{Node := {Sender, _}} <- [Peers]],
    true = ets:delete(?MODULE, Node),
    _ = [expire(Pid) || Pid <- closed_by(Node)],
    {noreply, excuse(Node, Data#data{peers = maps:remove(Node, Peers)})};
handle_info({timeout, Timer, {silent, Node}}, #data{peers = Peers} = Data) when
    element(2, map_get(Node, Peers)) =:= {asked, Timer}
->
    {noreply, excuse(Node, set_state(Node, silent, Data))};
handle_info(sweep, Data) ->
    _ = erlang:send_after(?SWEEP_MS, self(), sweep),
    Old = [{{'_', '$1'}, [{is_integer, '$1'}, {'<', '$1', holt_deadline:new(0)}], [true]}],
    _ = ets:select_delete(?MODULE, Old),
    ok = holt_marks:sweep(),
    _ = [
        ets:delete(?CALLERS, Pid)
     || {Pid, _, _} <- ets:tab2list(?CALLERS), not is_process_alive(Pid)
    ],
    {noreply, Data};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec code_change(term(), #data{}, term()) -> {ok, #data{}}.
code_change(_OldVersion, Data, _Extra) ->
    {ok, Data}.

%% After a netsplit, the gates that a new peer had closed may be open again.
-spec meet(Gate :: pid(), #data{}) -> #data{}.
meet(Gate, #data{peers = Peers} = Data) when is_map_key(node(Gate), Peers) ->
    set_state(node(Gate), idle, Data);
meet(Gate, #data{peers = Peers, closed = Closed} = Data) ->
    Node = node(Gate),
    _ = monitor(process, Gate, [{tag, {peer, Node}}]),
    _ = ets:select_delete(?MODULE, [
        {{'$1', '_'}, [{is_pid, '$1'}, {'=:=', {node, '$1'}, {const, Node}}], [true]}
    ]),
    true = ets:insert(?MODULE, {Node, peer}),
    Sender = spawn_link(fun Send() ->
        receive
            Message -> erlang:send(Gate, Message, [noconnect])
        end,
        Send()
    end),
    Items = [hello | [Item || {Pid, Of} <- maps:to_list(Closed), Item <- close_items(Pid, Of)]],
    Met = Data#data{peers = Peers#{Node => {Sender, idle}}},
    lists:foldl(fun(Item, Acc) -> post(Node, Item, Acc) end, Met, Items).

-spec close(pid(), {holt_marks:moving(), [pid()]}, pid() | none, reference(), #data{}) -> #data{}.
close(Pid, {Moving, Below}, Keeper, Ref, #data{peers = Peers, closed = Closed} = Data) ->
    Nodes = [node() | [Node || {Node, {_, State}} <- maps:to_list(Peers), State =/= silent]],
    _ = [demonitor(Earlier, [flush]) || #{Pid := #gate{monitor = Earlier}} <- [Closed]],
    Gate = #gate{
        keeper = Keeper,
        below = Below,
        ref = Ref,
        monitor = monitor(process, Pid, [{tag, exited}]),
        moving = Moving,
        awaited = Below ++ Nodes
    },
    lists:foldl(fun broadcast/2, Data#data{closed = Closed#{Pid => Gate}}, close_items(Pid, Gate)).

%% Release 0.3.0 knows only `close', and ignores `moving'.
-spec close_items(pid(), #gate{}) -> [item()].
close_items(Pid, #gate{ref = Ref, moving = Moving}) ->
    [{moving, Pid, Moving}, {close, Pid, Ref}].

%% The callers are searched once for a whole batch.
-spec receive_items(node(), [item() | term()], #data{}) -> #data{}.
receive_items(Node, Items, Data) ->
    Applied = lists:foldl(fun(Item, Acc) -> apply_item(Item, Node, Acc) end, Data, Items),
    case
        maps:from_list([{Pid, #{}} || {close, Pid, _} <- Items, is_pid(Pid), node(Pid) =:= Node])
    of
        Closing when map_size(Closing) > 0 ->
            Inside = [
                {Caller, Pid}
             || ets:info(?CALLERS, size) > 0,
                {Caller, Pid, _} <- ets:tab2list(?CALLERS),
                is_map_key(Pid, Closing)
            ],
            Awaiting = lists:foldl(fun await/2, post(Node, seen, Applied), Inside),
            lists:foldl(fun acknowledge/2, Awaiting, maps:keys(Closing));
        _ ->
            Applied
    end.

-spec apply_item(item() | term(), node(), #data{}) -> #data{}.
apply_item({done, Pid, Ref}, Node, #data{closed = Closed} = Data) when
    (map_get(Pid, Closed))#gate.ref =:= Ref
->
    Data#data{closed = Closed#{Pid := without(Node, Pid, map_get(Pid, Closed))}};
apply_item({moving, Pid, Moving}, Node, Data) when node(Pid) =:= Node ->
    ok = holt_marks:note_move(Pid, Moving),
    Data;
apply_item({close, Pid, Ref}, Node, Data) when node(Pid) =:= Node ->
    true = ets:insert(?MODULE, {Pid, {closed, Ref}}),
    Data;
apply_item(Item, Node, Data) ->
    _ =
        case Item of
            {open, Pid} when node(Pid) =:= Node -> ets:delete(?MODULE, Pid);
            {exited, Pid} when node(Pid) =:= Node -> expire(Pid);
            _ -> ignored
        end,
    Data.

-spec await({Caller :: pid(), Process :: pid()}, #data{}) -> #data{}.
await({Caller, Pid}, #data{awaited = Awaited} = Data) ->
    Flag = [{{Caller, Pid, false}, [], [{const, {Caller, Pid, true}}]}],
    case ets:select_replace(?CALLERS, Flag) of
        1 ->
            Monitor = monitor(process, Caller, [{tag, {caller, Pid}}]),
            Data#data{awaited = Awaited#{Pid => (maps:get(Pid, Awaited, #{}))#{Caller => Monitor}}};
        0 ->
            Data
    end.

-spec left(Caller :: pid(), Process :: pid(), #data{}) -> #data{}.
left(Caller, Pid, #data{awaited = Awaited, closed = Closed} = Before) ->
    Gates = [
        {Pid, without(Joined, Pid, Gate)}
     || #{Pid := #gate{awaited = All} = Gate} <- [Closed],
        {Of, Monitor} = Joined <- All,
        Of =:= Caller andalso demonitor(Monitor, [flush])
    ],
    Data = Before#data{closed = maps:merge(Closed, maps:from_list(Gates))},
    case maps:take(Caller, maps:get(Pid, Awaited, #{})) of
        {Monitor, Others} ->
            true = demonitor(Monitor, [flush]),
            Rest = ?IF(Others =:= #{}, maps:remove(Pid, Awaited), Awaited#{Pid := Others}),
            acknowledge(Pid, Data#data{awaited = Rest});
        error ->
            Data
    end.

-spec acknowledge(pid(), #data{}) -> #data{}.
acknowledge(Pid, #data{awaited = Awaited} = Data) ->
    case is_map_key(Pid, Awaited) orelse ets:lookup(?MODULE, Pid) of
        [{_, {closed, Ref}}] -> post(node(Pid), {done, Pid, Ref}, Data);
        _ -> Data
    end.

-spec finish(open | exited, pid(), #data{}) -> #data{}.
finish(How, Pid, #data{closed = Closed} = Data) ->
    case maps:take(Pid, Closed) of
        {#gate{monitor = Monitor, below = Below} = Gate, Rest} ->
            true = demonitor(Monitor, [flush]),
            ok = notify_above(Pid, Gate),
            Finished = broadcast({How, Pid}, Data#data{closed = Rest}),
            lists:foldl(fun(Of, Acc) -> finish(How, Of, Acc) end, Finished, Below);
        error ->
            Data
    end.

%% No gate waits for this node any more.
-spec excuse(node(), #data{}) -> #data{}.
excuse(Node, #data{closed = Closed} = Data) ->
    Data#data{closed = maps:map(fun(Pid, Gate) -> without(Node, Pid, Gate) end, Closed)}.

-spec without(awaited(), pid(), #gate{}) -> #gate{}.
without(Done, Pid, #gate{keeper = Keeper, ref = Ref, awaited = [Done]} = Gate) ->
    _ = Keeper =:= none orelse (Keeper ! {Ref, closed}),
    ok = notify_above(Pid, Gate),
    Gate#gate{awaited = []};
without(Done, _Pid, #gate{awaited = Awaited} = Gate) ->
    Gate#gate{awaited = lists:delete(Done, Awaited)}.

%% The gate of a child waits for a process below it until that has closed, or has exited.
-spec notify_above(pid(), #gate{}) -> ok.
notify_above(Pid, #gate{moving = Moving, ref = Ref}) ->
    _ = [self() ! {closed_below, Pid, Child, Ref} || {below, Child} <- [Moving]],
    ok.

-spec closed_by(node()) -> [pid()].
closed_by(Node) ->
    [Pid || [Pid] <- ets:match(?MODULE, {'$1', {closed, '_'}}), node(Pid) =:= Node].

-spec broadcast(item(), #data{}) -> #data{}.
broadcast(Item, #data{peers = Peers} = Data) ->
    lists:foldl(fun(Node, Acc) -> post(Node, Item, Acc) end, Data, [node() | maps:keys(Peers)]).

%% What is posted goes out together, after the messages that have already arrived.
-spec post(node(), item(), #data{}) -> #data{}.
post(Node, Item, #data{outbox = Outbox} = Data) ->
    _ = Outbox =:= #{} andalso (self() ! flush),
    Data#data{outbox = Outbox#{Node => [Item | maps:get(Node, Outbox, [])]}}.

-spec send(node(), [item()], #data{}) -> #data{}.
send(Node, Items, Data) when Node =:= node() ->
    receive_items(Node, lists:reverse(Items), Data);
send(Node, Items, #data{peers = Peers} = Data) ->
    _ = [Sender ! {?MODULE, self(), lists:reverse(Items)} || #{Node := {Sender, _}} <- [Peers]],
    case lists:keymember(close, 1, Items) andalso Peers of
        #{Node := {_, idle}} ->
            set_state(Node, {asked, erlang:start_timer(?SILENT_MS, self(), {silent, Node})}, Data);
        _ ->
            Data
    end.

-spec set_state(node(), idle | silent | {asked, reference()}, #data{}) -> #data{}.
set_state(Node, State, #data{peers = Peers} = Data) ->
    Data#data{peers = Peers#{Node := setelement(2, map_get(Node, Peers), State)}}.
