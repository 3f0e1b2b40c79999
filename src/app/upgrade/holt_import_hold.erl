%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Takes part in the shutdown of a member of release 0.1.0.
%%
%% A root that stops signals each of its children in turn, and waits five seconds for it to exit.
%% A hold adds local processes to those children, under ids that the instance does not use:
%%
%% ```
%%   diffs      before a supervisor's children stop: pauses takeovers on the other old members
%%   listener   before the data is freed: flushes it, and has the importer read once more
%% '''
%%
%% Without the pause, that release can start a moved child while its name is still registered, and
%% then drop it as a duplicate.  A member has one hold at most, so a hold is also a lock.
-module(holt_import_hold).

-export([take/2, release/1]).

-import(holt_import_source, [call/4, rpc/4]).

-export_type([hold/0]).

-opaque hold() :: #{listener := pid(), diffs => pid()}.
-type member() :: holt_nif:member().

-define(ASK_MS, 5000).
-define(FLUSH_MS, 1500).

%% A registry notices the exit of a process up to 20 ms late.
-define(REAP_MS, 50).

%% The old node has none of our code, so it evaluates these.
-define(SWAP,
    "sys:replace_state(Name, fun({data, Config, [replica | Ids], Children, Restarts, Ending}) ->"
    "    Expected = maps:get(listener, Children, none),"
    "    Added = maps:keys(Hold),"
    "    All = [replica, listener | Ids -- Added] ++ (Added -- [listener]),"
    "    {data, Config, All, maps:merge(Children, Hold), Restarts, Ending}"
    "end), ok."
).
%% A suspension ends with its process: when the leaver has flushed, when this member stops too (once
%% its own exit signal has arrived), when the new node is lost, or after 30 seconds.
-define(PAUSE,
    "proc_lib:start(erlang, apply, [fun() ->"
    "    catch erlang:suspend_process(whereis(holt_children:process_name(Name))),"
    "    proc_lib:init_ack(ok),"
    "    [monitor(process, Pid) || Pid <- [Flushed, Stops]],"
    "    receive"
    "        {'DOWN', _, _, Flushed, _} -> ok;"
    "        {'DOWN', _, _, Stops, _} -> timer:sleep(100)"
    "    after 30000 -> ok"
    "    end "
    "end, []])."
).

%% @doc Holds a member for the calling importer, which gets the calls `held' and
%% `{stopping, Member}'.  If another importer holds it, that one gets `{follow, Caller}'.
-spec take(member(), map | children) -> {ok, hold()} | taken | failed.
take(Member, Type) ->
    Importer = self(),
    Last = start(Importer, fun() -> finish(Importer, Member, Type) end),
    First = [{diffs, start(Importer, fun() -> pause(Importer, Last) end)} || Type =:= children],
    Hold = maps:from_list([{listener, Last} | First]),
    try install(Member, Hold) of
        ok ->
            {ok, Hold};
        {taken, Rival} ->
            ok = release(Hold),
            _ = erlang:send(Rival, {follow, Importer}, [noconnect]),
            taken
    catch
        _:_ ->
            ok = release(Hold),
            failed
    end.

%% @doc Ends a hold.  The root skips children that have exited.
-spec release(hold()) -> ok.
release(Hold) ->
    maps:foreach(fun(_, Pid) -> exit(Pid, kill) end, Hold).

-spec install(member(), hold()) -> ok | {taken, pid()}.
install({_, Node} = Member, Hold) ->
    {data, _, _, Children, _, _} = call(Member, sys, get_state, []),
    Current = maps:get(listener, Children, none),
    IsTaken =
        is_pid(Current) andalso
            lists:member(node(Current), rpc(Node, erlang, nodes, [connected])) andalso
            rpc(Node, rpc, call, [node(Current), erlang, is_process_alive, [Current]]) =:= true,
    case IsTaken of
        true ->
            {taken, Current};
        false ->
            ok = holt_import_source:watch(Member),
            evaluate(Member, ?SWAP, #{'Expected' => Current, 'Hold' => Hold})
    end.

-spec evaluate(member(), string(), #{atom() => term()}) -> ok.
evaluate({Name, Node}, Source, Bindings) ->
    {ok, Tokens, _} = erl_scan:string(Source),
    {ok, Forms} = erl_parse:parse_exprs(Tokens),
    {value, ok, _} = rpc(Node, erl_eval, exprs, [Forms, Bindings#{'Name' => Name}]),
    ok.

-spec start(Importer :: pid(), OnStop :: fun(() -> term())) -> pid().
start(Importer, OnStop) ->
    Init = fun() ->
        _ = process_flag(trap_exit, true),
        _ = monitor(process, Importer),
        ok = proc_lib:init_ack(self()),
        loop(Importer, OnStop)
    end,
    proc_lib:start(erlang, apply, [Init, []]).

-spec loop(pid(), fun(() -> term())) -> term().
loop(Importer, OnStop) ->
    receive
        {follow, _} = Request ->
            Importer ! Request,
            loop(Importer, OnStop);
        {'EXIT', _Root, _} ->
            holt_import_source:attempt(OnStop);
        {'DOWN', _, process, Importer, _} ->
            ok
    end.

-spec pause(Importer :: pid(), Flushed :: pid()) -> [term()].
pause(Importer, Flushed) ->
    [
        holt_import_source:attempt(fun() ->
            evaluate(Other, ?PAUSE, #{'Flushed' => Flushed, 'Stops' => Stops})
        end)
     || {Other, #{diffs := Stops}} <- gen_server:call(Importer, held, ?ASK_MS), Stops =/= self()
    ].

-spec finish(pid(), member(), map | children) -> term().
finish(Importer, Member, Type) ->
    _ = holt_deadline:within(
        fun() -> holt_import_source:attempt(fun() -> flush(Member, Type) end) end, ?FLUSH_MS
    ),
    gen_server:call(Importer, {stopping, Member}, ?ASK_MS).

%% The children's names are removed in slices, so flush until the node has no more changes.
-spec flush(member(), map | children) -> term().
flush(Member, map) ->
    call(Member, holt_replica, barrier, [?FLUSH_MS]);
flush({_, Node} = Member, children) ->
    All = [{Name, Node} || {Name, _} <- rpc(Node, holt_nif, instances, [])],
    Versions = fun() -> [call(Each, holt_nif, version, []) || Each <- All] end,
    Before = Versions(),
    timer:sleep(?REAP_MS),
    _ = [flush(Each, map) || Each <- All],
    Versions() =:= Before orelse flush(Member, children).
