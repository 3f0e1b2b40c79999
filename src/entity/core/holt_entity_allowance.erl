%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides how long an entity whose type stops waits for its deferred replies.  On a stopping
%% node they may have had part of their time already ({@link holt_entity_closing}).
%%
%% An entity that leaves <em>early</em>, before its type's turn, has the timer `leave' in place of
%% `part'.  Until that expires it takes the calls that the stop may be waiting for.  Those then get
%% their full time.
-module(holt_entity_allowance).

-export([replies_ms/1, left_ms/2, overtime_ms/1, is_leaving/1, may_hold/2]).

-export_type([allowance/0]).

-include("holt_entity_machine.hrl").

-define(REPLIES_MS_MIN, 5000).

%% The entity may wait for `Ms' from now, and until its youngest reply has had `EachMs'.
-type allowance() ::
    (Ms :: non_neg_integer()) | {Ms :: non_neg_integer(), EachMs :: non_neg_integer()}.

%% @doc Returns the full time of a deferred reply or a task.
-spec replies_ms(#{atom() => term()}) -> pos_integer().
replies_ms(#{handoff_ms := Ms}) ->
    max(Ms, ?REPLIES_MS_MIN).

%% @doc Returns whether the entity leaves early.
-spec is_leaving(#machine{}) -> boolean().
is_leaving(#machine{timers = Timers}) ->
    is_map_key(leave, Timers).

%% @doc Returns whether a stopping node may hold back this request.  A call from another entity may
%% be holding up that one's stop.  The chain's other entries have expired.
-spec may_hold(#request{}, #machine{}) -> boolean().
may_hold(#request{origin = call, ms = Ms} = Request, Machine) ->
    #machine{attempts = Attempts, now = #now{ms = Now}} = Machine,
    Entities = [Entity || {Entity, Until} <- Request#request.chain, Until > Now],
    Ms =/= plain andalso Entities =:= [] andalso map_size(Attempts) =:= 0;
may_hold(_Request, _Machine) ->
    false.

%% @doc Returns how long a drain still waits, once its time is up, for the calls that it has taken
%% meanwhile.  The entity ends its tasks then, and so takes no more calls by id.  Those by pid go
%% on, and must not keep it for ever.
-spec overtime_ms(#machine{}) -> non_neg_integer().
overtime_ms(#machine{parting = Reason}) when Reason =/= {shutdown, process_redistribution} ->
    0;
overtime_ms(#machine{attempts = Attempts, config = Config} = Machine) when map_size(Attempts) > 0 ->
    left_ms({0, replies_ms(Config)}, Machine);
overtime_ms(#machine{deferred = Deferred, config = Config, now = #now{ms = Now}}) ->
    Starts = [Began || {#request{origin = call, began_ms = Began}, _} <- maps:values(Deferred)],
    lists:max([0 | [Began + replies_ms(Config) - Now || Began <- Starts]]).

-spec left_ms(allowance(), #machine{}) -> non_neg_integer().
left_ms({Ms, EachMs}, #machine{now = #now{ms = Now}} = Machine) ->
    lists:max([Ms | [Began + EachMs - Now || Began <- starts(Machine)]]);
left_ms(Ms, _Machine) ->
    Ms.

%% A call that waits for the store is ahead of the stop, and may yet defer its reply.
-spec starts(#machine{}) -> [Ms :: integer()].
starts(#machine{deferred = Deferred, agenda = Agenda, now = #now{ms = Now}}) ->
    [Now || #request{operation = {call, _}} <- Agenda] ++
        [Began || {#request{began_ms = Began}, _Deadline} <- maps:values(Deferred)].
