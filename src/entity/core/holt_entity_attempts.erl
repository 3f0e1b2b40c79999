%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the other attempts of a call with `retry' from changing anything once one has replied.
%%
%% An attempt without a clear answer may still be under way: in a mailbox, in a slow handler, or on
%% a node that is cut off.  So a repeat replies only after a write, even if it has changed nothing.
%% That fences every copy which has loaded the row before, and any later one finds the receipt.
%%
%% A missing row can do neither, because its token is valid again whenever the row is missing.  So
%% each attempt has a limited time to make the first save of a row, and the repeat's write marks the
%% row as `kept' beyond that time.  A delete or an expiry then leaves a blank row until the mark.
%%
%% ```
%%   deadline       + LATE_MS              + store_ms           + SKEW_MS
%%      |-- a slow handler --|-- its statement runs --|-- clocks differ --|
%%   no handler begins   no first save begins                      the row may go
%% '''
-module(holt_entity_attempts).

-export([is_overdue/2, first_save_until/2, keep_row/3, is_kept/3]).

-include("holt_entity_machine.hrl").

%% A handler that ends within this time after its caller's deadline may still create the row.
-define(LATE_MS, 60000).
-define(SKEW_MS, 60000).

%% @doc Returns whether the ticket of a call shows that its caller has long given up.  A call with a
%% deadline on this node's clock is refused earlier.
-spec is_overdue(#request{}, #now{}) -> boolean().
is_overdue(#request{operation = {call, _}, deadline = none, ticket = {UnixMs, _}}, Now) ->
    UnixMs + ?LATE_MS < Now#now.real_ms;
is_overdue(_Request, _Now) ->
    false.

%% @doc Returns until when the change of a request may be saved with the token of a missing row.
-spec first_save_until(#request{}, #now{}) -> Ms :: integer() | none.
first_save_until(#request{operation = {call, _}, ticket = {UnixMs, _}} = Request, Now) ->
    case Request#request.deadline of
        none -> Now#now.ms + (UnixMs - Now#now.real_ms) + ?LATE_MS;
        Deadline -> Deadline + ?LATE_MS
    end;
first_save_until(_Request, _Now) ->
    none.

%% @doc Has the row outlast the other attempts of those of these calls that are repeats.
-spec keep_row([#request{}], holt_entity_config:config(), State) -> State when
    State :: holt_entity_state:state().
keep_row(Calls, #{store_ms := StoreMs}, State) ->
    Times = [
        Deadline + ?LATE_MS + StoreMs + ?SKEW_MS
     || #request{is_repeat = true, ticket = {Deadline, _}} <- Calls
    ],
    holt_entity_state:set_row(holt_entity_due:keep(Times, holt_entity_state:row(State)), State).

%% @doc Returns whether an earlier repeat of this call has marked the row.  The next one then needs
%% no write, whose outcome might again be unknown.
-spec is_kept(#request{}, holt_entity_config:config(), holt_entity_state:state()) -> boolean().
is_kept(Call, Config, State) ->
    Marks = fun(Of) -> map_get(marks, holt_entity_state:row(Of)) end,
    Marks(keep_row([Call], Config, State)) =:= Marks(State).
