%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls a child across moves, at most once.  A caller that finds no process, or finds its
%% {@link holt_gate} closed, has sent nothing and tries again.
-module(holt_call).

-export([call/3, attempt/3, resolve/1, was_dead/2]).

-export_type([target/0]).

%% The interval at which a waiting caller looks for a silent node.
-define(SILENT_MS, 500).

-type target() ::
    {named, Supervisor :: atom(), Registry :: atom(), Name :: term()}
    | {child, Supervisor :: atom(), Id :: term()}
    | {via, Supervisor :: atom(), module(), Name :: term()}.
-type result() :: {ok, Reply :: term()} | {exit, Reason :: term()} | holt_nif:invalid().

%% @doc Calls a child, and waits for it while it has no process or its gate is closed.
-spec call(target(), Request :: term(), holt_remote:timeout_ms()) -> result().
call(Target, Request, Ms) ->
    case attempt(Target, Request, Ms) of
        again -> retry(Target, Request, holt_deadline:new(Ms));
        Result -> Result
    end.

-spec retry(target(), term(), holt_deadline:deadline()) -> result().
retry(Target, Request, Deadline) ->
    Try = fun() ->
        case attempt(Target, Request, holt_deadline:left(Deadline)) of
            again -> again_unless_last(Target, {exit, noproc});
            Result -> Result
        end
    end,
    case holt_deadline:poll(Try, Deadline, late) of
        late -> {exit, late_reason(Target)};
        Result -> Result
    end.

%% A via name has no record, so one that is still free at the deadline counts as unknown.
-spec late_reason(target()) -> noproc | timeout.
late_reason({via, _, _, _} = Target) ->
    case resolve(Target) of
        again -> noproc;
        _Pid -> timeout
    end;
late_reason(_Target) ->
    timeout.

%% Returns `Final' if no successor can come: the supervisor is stopping with no member left, or the
%% name belongs to the caller's own tree, which has to stop first.
-spec again_unless_last(target(), Final) -> again | Final.
again_unless_last(Target, Final) ->
    case is_last_stopping(element(2, Target)) orelse is_in_own_tree(Target) of
        true -> Final;
        false -> again
    end.

-spec is_last_stopping(Supervisor :: atom()) -> boolean().
is_last_stopping(Sup) ->
    not holt_keepers:is_open(Sup) andalso holt_placement:takers(Sup) =:= [].

-spec is_in_own_tree(target()) -> boolean().
is_in_own_tree({via, _Sup, _Module, Name}) when tuple_size(Name) >= 2 ->
    Holders = holt_marks:moved_holder(element(1, Name), element(2, Name)),
    lists:any(fun holt_lineage:is_below/1, Holders) andalso holt_marks:is_condemned(self());
is_in_own_tree(_Target) ->
    false.

%% @doc Returns the process, `again' if the child has none now, or `none' if it is unknown.
-spec resolve(target()) -> pid() | again | none | holt_nif:invalid().
resolve({named, Sup, Registry, Name}) ->
    case holt_nif:whereis(Registry, Name) of
        undefined ->
            %% The name is free between two processes, but the record stays.
            case holt_child:read(Sup, Name) of
                none -> none;
                {_, _, _} -> again
            end;
        Found ->
            Found
    end;
resolve({child, Sup, Id}) ->
    holt_arrival:process(Sup, Id);
resolve({via, _Sup, Module, Name}) ->
    case Module:whereis_name(Name) of
        Pid when is_pid(Pid) -> Pid;
        _ -> again
    end.

%% @doc Calls once.  Returns `again' if no process can have handled the request.
-spec attempt(target(), term(), holt_remote:timeout_ms()) -> result() | again.
attempt(Target, Request, Ms) ->
    case holt_outbox:is_clear(Target) of
        true -> attempt(resolve(Target), Target, Request, Ms);
        %% The call must not overtake the caller's earlier casts, which are still queued.
        false -> again
    end.

-spec attempt(pid() | again | none | holt_nif:invalid(), target(), term(), Ms) ->
    result() | again
when
    Ms :: holt_remote:timeout_ms().
attempt(Pid, _Target, _Request, _Ms) when Pid =:= self() ->
    {exit, calling_self};
attempt(Pid, Target, Request, Ms) when is_pid(Pid) ->
    case route(Target, Pid) of
        direct -> direct(Target, Pid, Request, Ms);
        {through, Keeper} -> through(Keeper, Pid, Request, holt_deadline:new(Ms))
    end;
attempt(again, _Target, _Request, _Ms) ->
    again;
attempt(none, _Target, _Request, _Ms) ->
    {exit, noproc};
attempt({invalid, Cause}, _Target, _Request, _Ms) ->
    {invalid, Cause}.

%% The caller leaves the gate before it waits for a successor, since a move waits for that gate.
-spec direct(target(), pid(), term(), holt_remote:timeout_ms()) -> result() | again.
direct(Target, Pid, Request, Ms) ->
    Result = enter_and_ask(Pid, Request, Ms),
    ok = holt_gate:leave(),
    case Result of
        {exit, noproc} -> after_noproc(Target, Pid, Ms);
        _ -> Result
    end.

-spec enter_and_ask(pid(), term(), holt_remote:timeout_ms()) -> result() | again.
enter_and_ask(Pid, Request, Ms) ->
    try
        case holt_gate:enter(Pid) of
            true -> ask(Pid, Request, Ms);
            false -> again
        end
    catch
        exit:Reason -> {exit, Reason}
    end.

-spec ask(pid(), term(), holt_remote:timeout_ms()) -> {ok, Reply :: term()}.
ask(Pid, Request, Ms) when node(Pid) =/= node() ->
    watch(gen_server:send_request(Pid, Request), node(Pid), holt_deadline:new(Ms));
ask(Pid, Request, Ms) ->
    gen:call(Pid, '$gen_call', Request, Ms).

%% A frozen node keeps its connection, so no monitor fires.  The caller therefore waits in slices,
%% and gives a silent node one last slice.  `receive_response' abandons the request on a timeout.
-spec watch(gen_server:request_id(), node(), holt_deadline:deadline()) -> {ok, Reply :: term()}.
watch(Sent, Node, Deadline) ->
    case {holt_deadline:left(Deadline), holt_heartbeat:state(Node)} of
        {Left, _} when Left =< ?SILENT_MS ->
            last_slice(Sent, Node, Left, timeout);
        {_, silent} ->
            last_slice(Sent, Node, ?SILENT_MS, {nodedown, Node});
        _ ->
            case gen_server:wait_response(Sent, ?SILENT_MS) of
                timeout -> watch(Sent, Node, Deadline);
                Response -> reply_or_exit(Response, Node)
            end
    end.

-spec last_slice(gen_server:request_id(), node(), non_neg_integer(), Reason :: term()) ->
    {ok, Reply :: term()}.
last_slice(Sent, Node, Ms, Reason) ->
    case gen_server:receive_response(Sent, Ms) of
        timeout -> exit(Reason);
        Response -> reply_or_exit(Response, Node)
    end.

-spec reply_or_exit({reply, term()} | {error, {term(), term()}}, node()) -> {ok, Reply :: term()}.
reply_or_exit({reply, Reply}, _Node) -> {ok, Reply};
reply_or_exit({error, {noconnection, _}}, Node) -> exit({nodedown, Node});
reply_or_exit({error, {Reason, _}}, _Node) -> exit(Reason).

%% `noproc' means that the process had exited before the request came, unless the process handled
%% the request and then exited with that very reason.  Its keeper has noted which by the time that
%% the child has another process, and only the first case is safe to repeat.
-spec after_noproc(target(), pid(), holt_remote:timeout_ms()) -> result() | again.
after_noproc(Target, Pid, Ms) ->
    Find = fun() -> successor(Target, Pid) end,
    Successor = holt_deadline:poll(Find, holt_deadline:new(Ms), none),
    case is_pid(Successor) andalso was_dead(Pid, Ms) of
        true -> again;
        false -> {exit, noproc}
    end.

%% The local replica may show the old process for a while after its exit.
-spec successor(target(), Old :: pid()) -> pid() | again | none | holt_nif:invalid().
successor(Target, Old) ->
    case resolve(Target) of
        Same when Same =:= Old; Same =:= again -> again_unless_last(Target, none);
        Other -> Other
    end.

%% @doc Returns whether a process that has a successor is known not to have exited with `noproc'.
-spec was_dead(pid(), holt_remote:timeout_ms()) -> boolean().
was_dead(Pid, Ms) ->
    try
        false =:= holt_remote:rpc(node(Pid), holt_marks, has_exited_with_noproc, [Pid], Ms)
    catch
        exit:_ -> false
    end.

%%--------------------------------------------------------------------
%% Release 0.2.0 has no gates.  A request goes through the keeper, which acknowledges and forwards
%% it, and forwards nothing during a move.

-spec route(target(), pid()) -> direct | {through, Keeper :: pid()}.
route({named, _, Registry, Name}, Pid) ->
    case holt_gate:has_gate(node(Pid)) of
        true -> direct;
        false -> route_by_entry(holt_read:lookup(Registry, Name), Pid)
    end;
route(_Target, _Pid) ->
    direct.

%% The value of a child's name is its keeper.  A name that was registered for a pid has none.
-spec route_by_entry([{pid(), term()}] | holt_nif:invalid(), pid()) -> direct | {through, pid()}.
route_by_entry([{Pid, Keeper}], Pid) when is_pid(Keeper) -> {through, Keeper};
route_by_entry(_Entries, _Pid) -> direct.

%% A keeper that exits before it has acknowledged has forwarded nothing, so the caller tries again.
%% If the connection is lost instead, the request may have been forwarded.
-spec through(Keeper :: pid(), pid(), term(), holt_deadline:deadline()) -> result() | again.
through(Keeper, Pid, Request, Deadline) ->
    Alias = alias(),
    Monitors = [
        monitor(process, Pid, [{tag, Alias}]), monitor(process, Keeper, [{tag, Alias}])
    ],
    Keeper ! {forward, Pid, {self(), Alias}, Request},
    Result =
        receive
            {Alias, forwarded} -> await_reply(Alias, Pid, Deadline);
            {Alias, replaced} -> again;
            {Alias, _, process, Keeper, noconnection} -> {exit, {nodedown, node(Pid)}};
            {Alias, _, process, Keeper, _} -> again
        after holt_deadline:left(Deadline) -> {exit, timeout}
        end,
    _ = unalias(Alias),
    lists:foreach(fun erlang:demonitor/1, Monitors),
    ok = flush(Alias),
    Result.

-spec await_reply(reference(), pid(), holt_deadline:deadline()) -> result() | again.
await_reply(Alias, Pid, Deadline) ->
    receive
        {[alias | Alias], Reply} -> {ok, Reply};
        {Alias, _, process, Pid, noconnection} -> {exit, {nodedown, node(Pid)}};
        {Alias, _, process, Pid, Reason} -> {exit, Reason}
    after holt_deadline:left(Deadline) -> {exit, timeout}
    end.

-spec flush(reference()) -> ok.
flush(Alias) ->
    receive
        {Alias, _} -> flush(Alias);
        {[alias | Alias], _} -> flush(Alias);
        {Alias, _, process, _, _} -> flush(Alias)
    after 0 -> ok
    end.
