%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The `name_conflict' exit, and its delivery to a duplicate child under `compat => horde'.
%%
%% The signal must not come from the keeper.  An OTP process takes an exit of its parent as an order
%% to stop, and would never pass it to `handle_info/2'.
-module(holt_conflict_exit).

-export([reason/2, deliver/3, is_loser/3]).

%% How long the registry may be behind the supervisor in showing the winner.
-define(WINNER_MS, 2000).
-define(ASK_MS, 2000).

-type signal() :: {Loser :: pid(), Reason :: tuple(), GraceMs :: pos_integer()}.

%% @doc Returns the exit reason for a value of the option `conflict_exit'.
-spec reason(wrapped | bare, Conflict :: tuple()) -> tuple().
reason(wrapped, Conflict) -> {shutdown, Conflict};
reason(bare, Conflict) -> Conflict.

%% @doc Signals each worker of a losing copy whose name the winning copy has too.  Returns when they
%% have exited, or after their registries' `conflict_grace_ms'.
-spec deliver(Supervisor :: atom(), Id :: term(), Loser :: pid()) -> ok.
deliver(Sup, Id, Loser) ->
    Tree = holt_keepers:tree(Loser),
    Find = fun() -> find_signals(holt_child:read(Sup, Id), Tree) end,
    Signals = holt_deadline:poll(Find, holt_deadline:new(?WINNER_MS), []),
    ok = holt_marks:note_loser(Loser, holt_marks:lifetime_ms()),
    lists:foreach(fun await_exit/1, lists:map(fun send/1, Signals)).

%% @doc Returns whether a process of any node is a copy of this child that {@link deliver/3} has
%% dealt with.  In Horde such a copy is a child of its own, so terminating it spares the winner.
-spec is_loser(Supervisor :: atom(), Id :: term(), pid()) -> boolean().
is_loser(Sup, Id, Pid) ->
    case holt_compat:is_horde(Sup) andalso holt_nif:child_get(Sup, Id) of
        {_, _, {_, Node}, _, _, _, _} when Node =/= node(Pid) ->
            ask(Pid, holt_marks, is_loser, false);
        _ ->
            false
    end.

%% A registry lists a name only for its holder, which may be either copy.
-spec find_signals(Record :: tuple() | none, Tree :: [pid()]) -> [signal()] | again.
find_signals({Owner, Winner, _}, Tree) when Owner =/= here, is_pid(Winner) ->
    Winners =
        case Tree of
            [_Worker] -> [Winner];
            _ -> ask(Winner, holt_keepers, tree, [Winner])
        end,
    Losers = lists:filter(fun is_worker/1, Tree),
    Own = names(Losers),
    Names = lists:uniq(Own ++ names(Winners)),
    case lists:flatmap(fun(Name) -> signals(Name, Losers, Winners) end, Names) of
        [] when Own =/= [] -> again;
        Signals -> Signals
    end;
find_signals({Owner, _Down, _}, _Tree) when Owner =/= here ->
    again;
find_signals(_Record, _Tree) ->
    [].

-spec ask(pid(), module(), Function :: atom(), Default :: term()) -> term().
ask(Pid, Module, Function, Default) ->
    try
        holt_remote:rpc(node(Pid), Module, Function, [Pid], ?ASK_MS)
    catch
        exit:_ -> Default
    end.

%% A supervisor would ignore the signal.
-spec is_worker(pid()) -> boolean().
is_worker(Pid) ->
    node(Pid) =:= node() andalso element(1, proc_lib:translate_initial_call(Pid)) =/= supervisor.

-spec names([pid()]) -> [{Registry :: atom(), Key :: term()}].
names(Pids) ->
    [Name || Pid <- Pids, {Of, _} = Name <- holt_lineage:names(Pid), holt_compat:is_horde(Of)].

-spec signals({atom(), term()}, Losers :: [pid()], Winners :: [pid()]) -> [signal()].
signals({Registry, Key}, Losers, Winners) ->
    case {holt_compat:conflict_rules(Registry), holt_nif:explain(Registry, Key)} of
        {{Form, GraceMs}, Claims} when Form =/= none, is_list(Claims) ->
            [
                {Loser, reason(Form, {name_conflict, {Key, Value}, Registry, Winner}), GraceMs}
             || {Loser, Value} <- claims_of(Losers, Claims),
                {Winner, _} <- claims_of(Winners, Claims)
            ];
        _ ->
            []
    end.

-spec claims_of([pid()], Claims :: [map()]) -> [{pid(), Value :: term()}].
claims_of(Pids, Claims) ->
    [
        {Pid, holt_value:decode(Value)}
     || #{pid := Pid, value := Value} <- Claims, lists:member(Pid, Pids)
    ].

-spec send(signal()) -> {reference(), holt_deadline:deadline()}.
send({Loser, Reason, GraceMs}) ->
    true = exit(Loser, Reason),
    {monitor(process, Loser), holt_deadline:new(GraceMs)}.

-spec await_exit({reference(), holt_deadline:deadline()}) -> ok.
await_exit({Monitor, Deadline}) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after holt_deadline:left(Deadline) -> ok
    end.
