%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps calls and casts from an OTP process that has handed over its state.
%%
%% A request by pid passes no gate.  If the process handled it after the handoff, it would confirm a
%% change that its successor lacks.  Only the process itself can act between two of its messages, so
%% this module runs there, by way of `sys'.
%%
%% <ol>
%% <li>Ahead of `begin_handoff', the process gets a debug function.  After each callback, that asks
%%     the keeper whether it has the state.  The question follows the answer to `begin_handoff', in
%%     whichever format and callback the process has sent that.  Until then the process goes on
%%     serving, since a deferred answer may depend on a request.</li>
%% <li>Once the keeper has the state, it has also sent `die' or the exit signal.  The process sends
%%     itself a system message, the <em>seal</em>, and then drops the requests in its mailbox.  So
%%     no request is ahead of the seal.  A process that carries on reaches the seal, and repeats
%%     this step.</li>
%% </ol>
%%
%% The caller of a dropped call exits with the process.  All other messages are handled, since the
%% cleanup may need them.
-module(holt_seal).

-export([prepare/2]).
%% For sys
-export([on_event/3, renew/1]).

-dialyzer({no_improper_lists, post/2}).

-export_type([standing/0]).

%% `asked': the process owes its answer.  `free': it has given no state, and is not going to.
-type standing() :: asked | handed_over | free.
-type watch() :: {Keeper :: pid(), holt_deadline:deadline()}.

%% A process may never answer, and each of its messages costs a call while it is watched.
-define(OVERDUE_MS, 60000).
%% Nothing waits for a message without taking it.  So this is how long one may lie behind the seal.
-define(PAUSE_MS, 20).

%% @doc Prepares a process that the calling keeper is about to ask for its state.
-spec prepare(pid(), HandoffMs :: pos_integer()) -> ok.
prepare(Pid, Ms) ->
    Watch = {self(), holt_deadline:new(Ms + ?OVERDUE_MS)},
    post(Pid, {debug, {install, {make_ref(), fun ?MODULE:on_event/3, Watch}}}).

%% @private
-spec on_event(watch(), Event :: term(), Name :: term()) -> watch() | done.
on_event(Watch, Event, _Name) when element(1, Event) =:= in ->
    Watch;
on_event({Keeper, Deadline} = Watch, _Event, _Name) ->
    case {standing(Keeper), holt_deadline:left(Deadline)} of
        {handed_over, _} ->
            ok = seal(),
            done;
        {asked, Left} when Left > 0 ->
            Watch;
        _FreeOrOverdue ->
            done
    end.

-spec standing(Keeper :: pid()) -> standing().
standing(Keeper) ->
    try
        gen_server:call(Keeper, handoff_standing, infinity)
    catch
        exit:_KeeperHasLeft -> free
    end.

-spec seal() -> ok.
seal() ->
    ok = post(self(), {replace_state, fun ?MODULE:renew/1}),
    drop_requests().

%% @private
-spec renew(State) -> State.
renew(State) ->
    ok = timer:sleep(?PAUSE_MS),
    ok = seal(),
    State.

-spec drop_requests() -> ok.
drop_requests() ->
    receive
        {'$gen_call', _From, _Request} -> drop_requests();
        {'$gen_cast', _Request} -> drop_requests()
    after 0 -> ok
    end.

%% Sends a system message whose reply reaches no mailbox.
-spec post(pid(), Request :: tuple()) -> ok.
post(Pid, Request) ->
    Alias = alias(),
    true = unalias(Alias),
    Pid ! {system, {self(), [alias | Alias]}, Request},
    ok.
