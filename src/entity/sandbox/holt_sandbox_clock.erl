%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The clock of a test's alarms and expiries, in Unix milliseconds.  It runs with the real one,
%% and ahead of it once the test has moved it.  {@link holt_sandbox_advance} holds it meanwhile.
-module(holt_sandbox_clock).

-export([read/1, hold/2, is_held/1, resume/1]).

-export_type([setting/0]).

-type setting() :: {ahead, Ms :: non_neg_integer()} | {held, UnixMs :: integer()}.

-spec read(Owner :: pid() | none) -> integer().
read(none) ->
    os:system_time(millisecond);
read(Owner) ->
    case holt_sandbox_work:clock(Owner) of
        {ahead, Ms} -> os:system_time(millisecond) + Ms;
        {held, UnixMs} -> UnixMs
    end.

%% @doc Stops the clock at this time.
-spec hold(Owner :: pid(), UnixMs :: integer()) -> ok.
hold(Owner, UnixMs) ->
    holt_sandbox_work:set_clock(Owner, {held, UnixMs}).

-spec is_held(Owner :: pid()) -> boolean().
is_held(Owner) ->
    element(1, holt_sandbox_work:clock(Owner)) =:= held.

%% @doc Lets the clock run on.  It must not stay behind the real one, since an alarm that is set to
%% the real time has to be due.
-spec resume(Owner :: pid()) -> ok.
resume(Owner) ->
    Ms = max(0, read(Owner) - os:system_time(millisecond)),
    holt_sandbox_work:set_clock(Owner, {ahead, Ms}).
