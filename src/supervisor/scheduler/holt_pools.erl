%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the starts that queue for a connection of Ecto, or of any other pool of DBConnection.
%%
%% Such a pool drops requests that have queued for about 100 ms, the application's as well.  The
%% time of a start does not show a queue, since it varies without one.  So the scheduler looks at
%% what its starts are doing, and {@link holt_pace} admits fewer.
-module(holt_pools).

-export([relieve/4, is_queued/1]).

%% This is private to DBConnection.  A test with that library pins it.
-define(HOLDER, 'Elixir.DBConnection.Holder').
-define(CHECKOUT, checkout_call).

%% The least and the longest time between two looks.  In between, the looks take a twentieth of the
%% scheduler's time, however many starts there are.
-define(PAUSE_MS, 25).
-define(PAUSE_MAX_MS, 500).
-define(SHARE, 20).

%% @doc Looks at the starts if that is due, and returns when it is due again.
-spec relieve(Name :: atom(), Now :: integer(), Due, Lanes) -> {Due, Lanes} when
    Due :: integer(), Lanes :: holt_lanes:lanes().
relieve(_Name, Now, Due, Lanes) when Now < Due ->
    {Due, Lanes};
relieve(Name, Now, _Due, Lanes) ->
    Relieved =
        case erlang:module_loaded(?HOLDER) of
            true -> holt_lanes:relieve(Now, fun(Id) -> is_start_queued(Name, Id) end, Lanes);
            false -> Lanes
        end,
    {Now + min(?PAUSE_MAX_MS, max(?PAUSE_MS, ?SHARE * (holt_deadline:now_ms() - Now))), Relieved}.

-spec is_start_queued(Name :: atom(), Id :: term()) -> boolean().
is_start_queued(Name, Id) ->
    case holt_keepers:find(Name, Id) of
        {ok, Keeper} -> is_queued(Keeper);
        error -> false
    end.

%% @doc Returns whether a local process waits for a connection, or one does that it has spawned.
-spec is_queued(pid()) -> boolean().
is_queued(Pid) ->
    case process_info(Pid, current_function) of
        {current_function, {?HOLDER, ?CHECKOUT, _}} -> true;
        _ -> lists:any(fun is_queued/1, holt_keepers:spawned(Pid))
    end.
