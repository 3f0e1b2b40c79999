%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the deliveries of stored casts out of an entity's mailbox, where a herd of them would
%% hold up its calls and its shutdown.  Each courier has at most one delivery here.
%%
%% While any waits, the mailbox has one message `holt_entity_deliveries'.  The entity takes a turn
%% of deliveries for it, and then sends it again behind the requests that have come meanwhile.
-module(holt_entity_deliveries).

-export([add/2, new_turn/0, take/2, end_turn/1, refuse_all/1, is_empty/1]).

-include("holt_entity_data.hrl").

-define(TURN_MS, 20).

-type delivery() :: {holt_entity_request:operation(), #request{}}.

-spec add(delivery(), #data{}) -> #data{}.
add(Delivery, #data{deliveries = Queue} = Data) ->
    _ = is_empty(Data) andalso (self() ! ?MODULE),
    Data#data{deliveries = queue:in(Delivery, Queue)}.

-spec new_turn() -> holt_deadline:deadline().
new_turn() ->
    holt_deadline:new(?TURN_MS).

-spec take(Turn :: holt_deadline:deadline(), #data{}) -> {delivery(), #data{}} | none.
take(Turn, #data{deliveries = Queue} = Data) ->
    case holt_deadline:left(Turn) > 0 andalso queue:out(Queue) of
        {{value, Delivery}, Rest} -> {Delivery, Data#data{deliveries = Rest}};
        _OverOrEmpty -> none
    end.

-spec end_turn(#data{}) -> ok.
end_turn(Data) ->
    _ = is_empty(Data) orelse (self() ! ?MODULE),
    ok.

%% @doc Makes the waiting couriers pause, because a delivery has stopped the entity.  They would
%% otherwise all send again at once, and do so after each further delivery that stops it.
-spec refuse_all(#data{}) -> ok.
refuse_all(#data{deliveries = Queue}) ->
    Refuse = fun({_, Request}) -> holt_entity_request:refuse(Request, receiver_restarts) end,
    lists:foreach(Refuse, queue:to_list(Queue)).

-spec is_empty(#data{}) -> boolean().
is_empty(#data{deliveries = Queue}) ->
    queue:is_empty(Queue).
