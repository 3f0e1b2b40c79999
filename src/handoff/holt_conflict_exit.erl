%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The `name_conflict' exit, and its delivery to a duplicate child under `compat => horde'.
%%
%% The signal must not come from the keeper.  An OTP process takes an exit of its parent as an order
%% to stop, and would never pass it to `handle_info/2'.
-module(holt_conflict_exit).

-export([reason/2, deliver/3]).

%% How long the registry may be behind the supervisor in showing the winner.
-define(WINNER_MS, 2000).

-record(name, {
    pid :: pid(),
    registry :: atom(),
    key :: term(),
    form :: wrapped | bare,
    grace_ms :: pos_integer()
}).

%% @doc Returns the exit reason for a value of the option `conflict_exit'.
-spec reason(wrapped | bare, Conflict :: tuple()) -> tuple().
reason(wrapped, Conflict) -> {shutdown, Conflict};
reason(bare, Conflict) -> Conflict.

%% @doc Signals each worker of a losing copy whose name the winning copy has too.  Returns when they
%% have exited, or after their registries' `conflict_grace_ms'.
-spec deliver(Supervisor :: atom(), Id :: term(), Loser :: pid()) -> ok.
deliver(Sup, Id, Loser) ->
    Names = lists:flatmap(fun names/1, lists:filter(fun is_worker/1, holt_keepers:tree(Loser))),
    Deadline = holt_deadline:new(?WINNER_MS),
    Find = fun(Name) ->
        holt_deadline:poll(fun() -> conflict(Sup, Id, Name) end, Deadline, none)
    end,
    Conflicts = [{Name, Find(Name)} || Name <- Names],
    Signalled = [signal(Name, Conflict) || {Name, Conflict} <- Conflicts, Conflict =/= none],
    lists:foreach(fun await_exit/1, Signalled).

%% A supervisor would ignore the signal.
-spec is_worker(pid()) -> boolean().
is_worker(Pid) ->
    node(Pid) =:= node() andalso element(1, proc_lib:translate_initial_call(Pid)) =/= supervisor.

-spec names(pid()) -> [#name{}].
names(Pid) ->
    [
        #name{pid = Pid, registry = Registry, key = Key, form = Form, grace_ms = GraceMs}
     || {Registry, _} <- holt_nif:instances(),
        {Form, GraceMs} <- [holt_compat:conflict_rules(Registry)],
        Form =/= none,
        [_ | _] = Keys <- [holt_nif:keys(Registry, Pid)],
        Key <- Keys
    ].

%% There may be more than two copies, so the winner is the one on the node that owns the child.
-spec conflict(Supervisor :: atom(), Id :: term(), #name{}) -> tuple() | again | none.
conflict(Sup, Id, #name{pid = Loser, registry = Registry, key = Key}) ->
    case {holt_nif:child_get(Sup, Id), holt_nif:explain(Registry, Key)} of
        {{Owner, _, {_, Node}, _, _, _, _}, [_ | _] = Claims} when Owner =/= here ->
            {Own, Others} = lists:partition(fun(#{pid := Pid}) -> Pid =:= Loser end, Claims),
            Winners = [Pid || #{pid := Pid, visible := true} <- Others, node(Pid) =:= Node],
            case {Own, Winners} of
                {[#{value := Value} | _], [Winner | _]} ->
                    {name_conflict, {Key, holt_value:decode(Value)}, Registry, Winner};
                {[], _} ->
                    none;
                {_, []} ->
                    again
            end;
        _ ->
            none
    end.

-spec signal(#name{}, Conflict :: tuple()) -> {reference(), holt_deadline:deadline()}.
signal(#name{pid = Pid, form = Form, grace_ms = GraceMs}, Conflict) ->
    true = exit(Pid, reason(Form, Conflict)),
    {monitor(process, Pid), holt_deadline:new(GraceMs)}.

-spec await_exit({reference(), holt_deadline:deadline()}) -> ok.
await_exit({Monitor, Deadline}) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after holt_deadline:left(Deadline) -> ok
    end.
