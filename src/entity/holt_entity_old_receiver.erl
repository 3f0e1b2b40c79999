%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers stored casts to an entity that runs on release 0.3.0.  Runs in the courier.
%%
%% That release knows only receipts.  The courier first asks it for the receipt of the stream, which
%% a later release may have written ({@link holt_entity_inbox}).  It then sends each further cast to
%% the same process, under a ticket that never expires, and returns that once the cast has left the
%% sender's row.
-module(holt_entity_old_receiver).

-export([new/0, deliver/5, return_before/3]).

-export_type([tickets/0]).

-type ticket() :: {cast, {holt_entity_outbox:stream(), Number :: pos_integer()}}.
%% The latest first.
-opaque tickets() :: [ticket()].

-spec new() -> tickets().
new() ->
    [].

-spec deliver(pid(), Stream, Last :: non_neg_integer(), [{pos_integer(), term()}], tickets()) ->
    {holt_entity_casts:stream_reply(), tickets()}
when
    Stream :: holt_entity_outbox:stream().
deliver(_Pid, _Stream, Last, [], Tickets) ->
    {{applied, Last}, Tickets};
deliver(Pid, Stream, Last, [{Number, _} | Casts], Tickets) when Number =< Last ->
    deliver(Pid, Stream, Last, Casts, Tickets);
deliver(Pid, Stream, Last, [{Number, Message} | Casts], Tickets) ->
    Ticket = {cast, {Stream, Number}},
    Ms = holt_deadline:timeout_ms(infinity),
    Request = {holt_entity, {cast, Message}, Ticket, false, Ms},
    case holt_exchange:send(Pid, {call, Request}, self(), Ms) of
        {ok, {ok, _Reply, _Pid}} -> deliver(Pid, Stream, Number, Casts, [Ticket | Tickets]);
        {ok, {error, Why}} -> {{failed, Last, Why}, Tickets};
        {exit, Reason} -> {{failed, Last, {outcome_unknown, Reason}}, Tickets}
    end.

%% @doc Returns the tickets of the casts before this number to the receiver.
-spec return_before(pos_integer() | all, pid() | none, tickets()) -> tickets().
return_before(Base, Pid, Tickets) ->
    IsNeeded = fun({cast, {_, Number}}) -> Base =/= all andalso Number >= Base end,
    {Needed, Returned} = lists:splitwith(IsNeeded, Tickets),
    lists:foreach(fun(Ticket) -> holt_target_entity:return_ticket(Pid, Ticket) end, Returned),
    Needed.
