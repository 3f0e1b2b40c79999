%% SPDX-License-Identifier: Apache-2.0
%% @doc A constraint of the simulator's table, and the rules about the rows that it rejects.
%%
%% It always rejects the values of some calls and ordinary casts.  Those of other messages pass once
%% the faults are over, since alarms and stored casts would otherwise never finish.
%%
%% A trigger may also pause all writes once, with a code that an invalid row could have too.
-module(holt_sim_constraint).

-export([reason/0, draw/0, made/3, rejects/1, failed/2, ends_retries/2]).
-export([pause_writes/0, unless_paused/2, acknowledged/1, delivered/1]).

-import(holt_sim, [setting/1]).

-include("holt_sim.hrl").

-define(PAUSED, #{code => <<"P0001">>}).

reason() ->
    #{code => <<"23505">>, constraint => <<"names">>}.

%% Returns whether the values of a new script violate the constraint.
draw() ->
    lists:member(constraint, setting(faults)) andalso holt_sim:chance(25).

%% A handler has returned this value.
made(_Id, Value, #run{value = Value}) ->
    ok;
made(Id, Value, #run{}) ->
    ?ENSURE(get({is_refused, Id}) =:= undefined, {rejected_call_repeated, Id}),
    IsLasting = get({ticket, Id}) =/= undefined,
    Violates = map_get(violates, get({script, Id})),
    Violates andalso (IsLasting orelse holt_sim:has_fault(constraint)) andalso
        put({violator, Value}, Id).

rejects(Data) ->
    lists:member(constraint, setting(faults)) andalso
        is_violation(get({violator, map_get(state, holt_sim_states:row(Data))})).

is_violation(undefined) ->
    false;
is_violation(Id) ->
    holt_sim:note_trouble(0),
    put({has_failed, Id}, true),
    true.

%% A caller is sent an error.  If nothing else goes wrong, a refusal arrives and is final.
failed({_Node, Ref}, Why) ->
    case {get({request, Ref}), Why =:= {store_error, reason()}} of
        {{_Copy, #request{operation = {call, {Id, _}}}}, true} ->
            setting(faults) =:= [constraint] andalso put({is_refused, Id}, true);
        _ ->
            ok
    end.

%% Only the rejection of its own change, or of its continuation's, ends the repeats of a call.
ends_retries(Id, Reason) ->
    Reason =:= reason() andalso violates(get({script, Id})).

violates(#{violates := Violates, continues := Later}) ->
    Violates orelse lists:any(fun violates/1, Later).

%% The shortest pause ends between a refusal and its trial.  A trigger on the data lets loads pass.
pause_writes() ->
    Ms = holt_sim:one_of([4, 300, 6000, 70000]),
    Pause = {holt_sim:one_of([[save], [acquire, save]]), holt_sim:now() + Ms},
    holt_sim:note_trouble(Ms),
    holt_sim:update(write_pause, Pause, fun(First) -> First end).

unless_paused(Operation, Run) ->
    {Operations, Until} = holt_sim:fetch(write_pause, {[], 0}),
    case holt_sim:now() < Until andalso lists:member(Operation, Operations) of
        true -> {rejected, ?PAUSED};
        false -> Run()
    end.

%% No cast or alarm fails for the pause.  Other rules see to it that it ends no retry, and that no
%% queue drops a cast.
acknowledged({rejected, Source, Why}) ->
    ?ENSURE(Why =/= {store_error, ?PAUSED}, {blamed_for_pause, Source});
acknowledged(_Result) ->
    ok.

%% Nor does a courier look for the cause among its casts, which it would do without a pause.
delivered({exit, {outcome_unknown, Why}}) ->
    delivered({exit, Why});
delivered(Result) ->
    ?ENSURE(Result =/= {exit, {store_error, ?PAUSED}}, {blamed_for_pause, courier}).
