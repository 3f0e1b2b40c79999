%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Carries out the core's verdicts on this member's children after a netsplit.
%%
%% `c_src/core/children/settling.c' decides when a member settles, and which of its processes are
%% suspect.  A suspect that has read a map and missed a write restarts as a duplicate.  Until that
%% is done, the other side sends it no request ({@link holt_admission}).
-module(holt_settling).

-include_lib("kernel/include/logger.hrl").

-export([settle/2, state/1, check/2, ask_keepers/2]).
%% For keepers
-export([await_maps/1, last_check/1, is_in_doubt/1, is_stale/3, read_maps/3]).

%% A check goes on after this time, whatever it is waiting for.
-define(LIMIT_MS, 30000).
%% A first start that has waited so long for a check is checked afterwards instead.
-define(START_MS, 5000).

-type row() :: {Id :: term(), Keeper :: pid(), Doing :: pid() | atom()}.
-type config() :: holt_children:config().

%% @doc Returns when these supervisors have each settled in a round that begins now.
-spec settle(Supervisors :: [atom()], holt_deadline:deadline()) -> ok | {error, timeout}.
settle(Names, Deadline) ->
    Wait = fun(Name, Round) ->
        holt_replica:wait(Name, {settled, Round}, holt_deadline:left(Deadline))
    end,
    %% A peer's request may overtake the news of its node's connection in the supervisor's mailbox.
    %% A round that began before that news would not wait for the node.
    _ = [Wait(Name, 0) || Name <- Names],
    Rounds = [{Name, holt_nif:children_settle(Name)} || Name <- Names],
    Results = [Wait(Name, Round) || {Name, Round} <- Rounds, is_integer(Round)],
    case lists:member({error, timeout}, Results) of
        true -> {error, timeout};
        false -> ok
    end.

%% @doc Returns whether a check is due, or is to come once the others' claims are here.
-spec state(Name :: atom()) -> {check, Round :: pos_integer()} | reunited | settled.
state(Name) ->
    case holt_nif:children_settlement(Name) of
        {_, Round, _, _} when Round > 0 -> {check, Round};
        {_, _, _, true} -> reunited;
        _ -> settled
    end.

%%--------------------------------------------------------------------
%% The check

%% @doc Lets the maps catch up, and has the stale and the superseded processes dismissed.  Runs in a
%% task of the scheduler.
-spec check(Name :: atom(), Round :: pos_integer()) -> ok.
check(Name, Round) ->
    Config = holt_children:config(Name),
    Deadline = holt_deadline:new(?LIMIT_MS),
    try
        ok = catch_up(holt_causal:maps(), Deadline),
        %% A keeper enters its new process before it reads this fact.  So either it sees that the
        %% check has begun, or the check sees the process.
        ok = holt_keepers:set_fact(Config, last_check, Round),
        Rows = [Row || holt_keepers:has_any(Name), Row <- holt_keepers:all(Name)],
        ask_keepers([Row || Row <- Rows, is_for_keeper(Row, Config)], Deadline)
    after
        _ = holt_nif:settled(Name, Round),
        holt_remote:wake(Name)
    end.

-spec catch_up(Maps :: [atom()], holt_deadline:deadline()) -> ok.
catch_up(Maps, Deadline) ->
    Begun = [{Map, Seq} || Map <- Maps, Seq <- [holt_nif:catch_up(Map)], is_integer(Seq)],
    _ = [
        ?LOG_WARNING(
            "holt: map ~ts did not catch up within ~b ms after a netsplit; "
            "a child may go on with a stale state",
            [holt_log:instance(Map), ?LIMIT_MS],
            holt_log:meta(Map, #{})
        )
     || {Map, Seq} <- Begun,
        holt_replica:wait(Map, {caught_up, Seq}, holt_deadline:left(Deadline)) =:= {error, timeout}
    ],
    ok.

%% A keeper that runs a start function cannot answer, and checks that start when it returns.  Its
%% processes are marked now, so that they lose their names.
-spec is_for_keeper(row(), config()) -> boolean().
is_for_keeper({Id, Keeper, Pid}, #{name := Name} = Config) when is_pid(Pid) ->
    case holt_nif:child_verdict(Name, Id) of
        unrecorded -> true;
        superseded -> true;
        Verdict -> is_in_doubt(Verdict) andalso is_stale(Config, Keeper, [Pid])
    end;
is_for_keeper({Id, Keeper, starting}, #{name := Name} = Config) ->
    Pids = holt_keepers:spawned(Keeper),
    IsOutvoted = holt_nif:child_verdict(Name, Id) =:= superseded,
    _ = [holt_name_rank:demote_start(Pid) || IsOutvoted, Pid <- Pids],
    _ = [holt_duplicate:note_copy(Pid) || is_stale(Config, Keeper, Pids), Pid <- Pids],
    false;
is_for_keeper(_NoProcess, _Config) ->
    false.

%% @doc Has these keepers act on the verdicts about their processes, and waits for them.  Only a
%% keeper writes its record, and only it can tell a lost record from one that is yet to be written.
-spec ask_keepers([row()], holt_deadline:deadline()) -> ok.
ask_keepers(Rows, Deadline) ->
    Ask = fun({Id, Keeper, _}, Requests) ->
        gen_server:send_request(Keeper, settle, Id, Requests)
    end,
    await_keepers(lists:foldl(Ask, gen_server:reqids_new(), Rows), Deadline).

-spec await_keepers(gen_server:request_id_collection(), holt_deadline:deadline()) -> ok.
await_keepers(Requests, Deadline) ->
    case gen_server:receive_response(Requests, {abs, Deadline}, true) of
        {_AnswerOrExit, _Id, Left} -> await_keepers(Left, Deadline);
        _NoneLeftOrTimeout -> ok
    end.

%%--------------------------------------------------------------------
%% For keepers

%% @doc Waits, before a first start, until the maps have the other side's writes.
-spec await_maps(Name :: atom()) -> ok.
await_maps(Name) ->
    _ =
        state(Name) =/= settled andalso holt_causal:maps() =/= [] andalso
            holt_replica:wait(Name, {kind, checked}, ?START_MS),
    ok.

%% @doc Returns a term that changes when a check begins to look at the processes.
-spec last_check(config()) -> term().
last_check(Config) ->
    holt_keepers:fact(Config, last_check).

%% @doc Returns whether a process with this verdict has to stop if it is stale.  An undecided one
%% gets its child back if the winner is stale, which may be found after the check here.
-spec is_in_doubt(Verdict :: term()) -> boolean().
is_in_doubt(Verdict) ->
    Verdict =:= suspect orelse Verdict =:= undecided.

%% @doc Returns whether a child with these processes has read a map and missed a write.
-spec is_stale(config(), Keeper :: pid(), [pid()]) -> boolean().
is_stale(Config, Keeper, Pids) ->
    holt_map_reads:has_missed(holt_map_reads:of_child(Config, Keeper, Pids)).

%% @doc Returns the maps that a process has read, if its member lacks a majority.  A successor that
%% gets its state may never read them, and is as stale.
-spec read_maps(Name :: atom(), Keeper :: pid(), pid() | none) -> [Map :: atom()].
read_maps(Name, Keeper, Pid) ->
    case holt_nif:children_settlement(Name) of
        {_, _, true, _} when is_pid(Pid) ->
            Config = holt_children:config(Name),
            holt_map_reads:maps(holt_map_reads:of_child(Config, Keeper, [Pid]));
        _ ->
            []
    end.
