%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls a child across moves, at most once.  A caller that finds no process, or finds its
%% {@link holt_gate} closed, has sent nothing and tries again.
-module(holt_call).

-include("../child/holt_if.hrl").

-export([call/3, attempt/3, resolve/1, was_dead/2]).

-export_type([target/0]).

%% The interval at which a waiting caller looks for a silent node.
-define(SILENT_MS, 500).

-type target() ::
    {named, Supervisor :: atom(), Registry :: atom(), Name :: term()}
    | {child, Supervisor :: atom(), Id :: term()}
    | {via, Supervisor :: atom(), module(), Name :: term()}.
-type result() :: {ok, Reply :: term()} | {exit, Reason :: term()} | holt_nif:invalid().

-spec call(target(), Request :: term(), holt_remote:timeout_ms()) -> result().
call(Target, Request, Ms) ->
    case attempt(Target, Request, Ms) of
        again ->
            Deadline = holt_deadline:new(Ms),
            Try = fun() ->
                Tried = attempt(Target, Request, holt_deadline:left(Deadline)),
                ?IF(Tried =:= again andalso is_last(Target), {exit, noproc}, Tried)
            end,
            IsVia = element(1, Target) =:= via,
            case holt_deadline:poll(Try, Deadline, late) of
                late -> {exit, ?IF(IsVia andalso resolve(Target) =:= again, noproc, timeout)};
                Result -> Result
            end;
        Result ->
            Result
    end.

%% Returns whether no successor can come: the supervisor is stopping with no member left, or the
%% name belongs to the caller's own tree, which has to stop first.
-spec is_last(target()) -> boolean().
is_last(Target) ->
    Sup = element(2, Target),
    (not holt_keepers:is_open(Sup) andalso holt_placement:takers(Sup) =:= []) orelse
        is_in_own_tree(Target).

-spec is_in_own_tree(target()) -> boolean().
is_in_own_tree({via, _Sup, _Module, Name}) when tuple_size(Name) >= 2 ->
    Holders = holt_marks:moved_holder(element(1, Name), element(2, Name)),
    [] =/= [Child || Child <- Holders, holt_lineage:is_below(Child)] andalso
        holt_marks:is_condemned(self());
is_in_own_tree(_Target) ->
    false.

%% @doc Returns the process, `again' if the child has none now, or `none' if it is unknown.
-spec resolve(target()) -> pid() | again | none | holt_nif:invalid().
resolve({named, Sup, Registry, Name}) ->
    case holt_nif:whereis(Registry, Name) of
        undefined -> hd([again || {_, _, _} <- [holt_child:read(Sup, Name)]] ++ [none]);
        Found -> Found
    end;
resolve({child, Sup, Id}) ->
    case holt_child:read(Sup, Id) of
        {Owner, Pid, _} when is_pid(Pid), Owner =/= absent -> Pid;
        {_, _, _} -> again;
        none -> none
    end;
resolve({via, _Sup, Module, Name}) ->
    hd([Pid || Pid <- [Module:whereis_name(Name)], is_pid(Pid)] ++ [again]).

%% @doc Calls once.  Returns `again' if it has sent nothing.
-spec attempt(target(), term(), holt_remote:timeout_ms()) -> result() | again.
attempt(Target, Request, Ms) ->
    case holt_outbox:is_clear(Target) andalso resolve(Target) of
        Pid when Pid =:= self() ->
            {exit, calling_self};
        Pid when is_pid(Pid) ->
            case holt_gate:has_gate(node(Pid)) orelse keeper(Target, Pid) of
                [Keeper] -> through(Keeper, Pid, Request, holt_deadline:new(Ms));
                _ -> direct(Target, Pid, Request, Ms)
            end;
        none ->
            {exit, noproc};
        {invalid, Cause} ->
            {invalid, Cause};
        _ ->
            again
    end.

-spec direct(target(), pid(), term(), holt_remote:timeout_ms()) -> result() | again.
direct(Target, Pid, Request, Ms) ->
    try holt_gate:enter(Pid) andalso ask(Pid, Request, Ms) of
        false -> holt_gate:leave() =:= ok andalso again;
        Reply -> holt_gate:leave() =:= ok andalso Reply
    catch
        exit:noproc -> holt_gate:leave() =:= ok andalso after_noproc(Target, Pid, Ms);
        exit:Reason -> holt_gate:leave() =:= ok andalso {exit, Reason}
    end.

-spec ask(pid(), term(), holt_remote:timeout_ms()) -> {ok, Reply :: term()}.
ask(Pid, Request, Ms) when node(Pid) =/= node() ->
    watch(gen_server:send_request(Pid, Request), node(Pid), holt_deadline:new(Ms));
ask(Pid, Request, Ms) ->
    gen:call(Pid, '$gen_call', Request, Ms).

-spec watch(gen_server:request_id(), node(), holt_deadline:deadline()) -> {ok, Reply :: term()}.
watch(Sent, Node, Deadline) ->
    Left = holt_deadline:left(Deadline),
    IsSilent = holt_heartbeat:state(Node) =:= silent,
    IsLast = IsSilent orelse Left =< ?SILENT_MS,
    Response =
        case IsLast of
            true -> gen_server:receive_response(Sent, min(Left, ?SILENT_MS));
            false -> gen_server:wait_response(Sent, ?SILENT_MS)
        end,
    case Response of
        {reply, Reply} -> {ok, Reply};
        {error, {noconnection, _}} -> exit({nodedown, Node});
        {error, {Reason, _}} -> exit(Reason);
        timeout when IsLast -> exit(?IF(Left > ?SILENT_MS, {nodedown, Node}, timeout));
        timeout -> watch(Sent, Node, Deadline)
    end.

%% The process had crashed before the request came, unless `noproc' was its exit reason.  Its keeper
%% has noted which by the time that the child has another process.
-spec after_noproc(target(), pid(), holt_remote:timeout_ms()) -> result() | again.
after_noproc(Target, Pid, Ms) ->
    Successor = fun() ->
        case resolve(Target) of
            Same when Same =:= Pid; Same =:= again -> ?IF(is_last(Target), none, again);
            Other -> Other
        end
    end,
    HasSuccessor = is_pid(holt_deadline:poll(Successor, holt_deadline:new(Ms), none)),
    ?IF(HasSuccessor andalso was_dead(Pid, Ms), again, {exit, noproc}).

%% @doc Returns whether a process that has a successor is known not to have exited with `noproc'.
-spec was_dead(pid(), holt_remote:timeout_ms()) -> boolean().
was_dead(Pid, Ms) ->
    try
        false =:= erpc:call(node(Pid), holt_marks, has_exited_with_noproc, [Pid], Ms)
    catch
        error:_ -> false
    end.

%%--------------------------------------------------------------------
%% Release 0.2.0 has no gates.  A request goes through the keeper, which acknowledges and forwards
%% it, and forwards nothing during a move.

-spec keeper(target(), pid()) -> [pid()].
keeper({named, _, Registry, Name}, Pid) ->
    Entries = holt_read:lookup(Registry, Name),
    [Keeper || is_list(Entries), {Of, Keeper} <- Entries, Of =:= Pid, is_pid(Keeper)];
keeper(_Target, _Pid) ->
    [].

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
