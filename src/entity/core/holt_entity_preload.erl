%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets {@link holt_entity_machine} load its row while the first call is still on its way from
%% another node.
%%
%% The result waits unopened for the first request.  So that caller learns of a failure, and no
%% callback runs any earlier.
-module(holt_entity_preload).

-export([start/2, finished/2, take/2]).

-include("holt_entity_machine.hrl").

%% @doc Begins the load that this request will need, unless the request would be refused.
-spec start(#request{}, #machine{}) -> #machine{}.
start(Request, #machine{config = Config, now = #now{ms = Now}} = Machine) ->
    case holt_entity_admission:store([acquire, save], Request, Config) of
        none ->
            #machine{waits = {load, Number}} = Sent = holt_entity_effects:acquire(Request, Machine),
            Loading = Sent#machine{waits = none, preload = {running, Number, Now}},
            holt_entity_idle:await_call(Request#request.ms, Loading);
        store ->
            Machine
    end.

%% @doc Keeps the writer's result.  A failure would soon be out of date, so the entity then stops
%% unless a request comes.
-spec finished(holt_writer_entity:result(), #machine{}) -> #machine{}.
finished(Result, #machine{preload = {running, Number, _}, saves = Saves} = Machine) ->
    Done = Machine#machine{
        waits = none,
        preload = {done, Number, Result},
        saves = holt_entity_saves:finished(Number, Saves)
    },
    case Result of
        {loaded, _, _} -> Done;
        _Failed -> holt_entity_idle:arm(Done)
    end.

%% @doc Has a request wait for the load, and returns its result if that has come.  The request need
%% not be the expected one, so the limits of that must not refuse it.
-spec take(#request{}, #machine{}) ->
    {waits | again, #machine{}} | {done, pos_integer(), holt_writer_entity:result(), #machine{}}.
take(Request, #machine{preload = {running, Number, BeganMs}} = Machine) ->
    Waiting = Request#request{is_checked = serves_as_check(BeganMs, Request, Machine)},
    {waits, holt_entity_effects:wait({load, Number}, Waiting, Machine)};
take(#request{origin = Origin}, #machine{preload = {done, _, Result}} = Machine) when
    Result =:= cancelled; Result =:= overloaded, Origin =/= call
->
    {again, Machine#machine{preload = none}};
take(Request, #machine{preload = {done, Number, Result}} = Machine) ->
    Admitted = Request#request{is_admitted = true},
    Waiting = holt_entity_effects:wait({load, Number}, Admitted, Machine),
    {done, Number, Result, Waiting#machine{preload = none}}.

%% The load has begun before the request, so it counts as a check of that time, however long it
%% takes.  Other operations than calls may need a check that begins after them.
-spec serves_as_check(BeganMs :: integer(), #request{}, #machine{}) -> boolean().
serves_as_check(BeganMs, #request{operation = {call, _}}, #machine{now = Now} = Machine) ->
    Freshness = holt_entity_freshness:confirmed(BeganMs, Machine#machine.freshness),
    holt_entity_freshness:need(Now#now.ms, Freshness) =/= check;
serves_as_check(_BeganMs, _Request, _Machine) ->
    false.
