%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Interrupts the starts that hang ({@link holt_hangs}), and those that hold up a member that
%% is leaving.  Runs in the scheduler.
-module(holt_slow_starts).

-export([new/0, add/2, remove/2, is_empty/1, tick/3, judge/2, expire/4]).

-export_type([starts/0]).

-record(starts, {
    slow = #{} :: #{Keeper :: pid() => holt_hangs:start()},
    %% The starts that were under way at the last tick, if this member is leaving.
    under_way = #{} :: #{Id :: term() => Keeper :: pid()}
}).

-opaque starts() :: #starts{}.

-spec new() -> starts().
new() ->
    #starts{}.

-spec add(holt_hangs:start(), starts()) -> starts().
add(#{keeper := Keeper} = Start, #starts{slow = Slow} = Starts) ->
    Starts#starts{slow = Slow#{Keeper => Start}}.

-spec remove(Keeper :: pid(), starts()) -> starts().
remove(Keeper, #starts{slow = Slow} = Starts) ->
    Starts#starts{slow = maps:remove(Keeper, Slow)}.

%% @doc Returns whether no start needs a further tick.
-spec is_empty(starts()) -> boolean().
is_empty(#starts{slow = Slow, under_way = UnderWay}) ->
    Slow =:= #{} andalso UnderWay =:= #{}.

%% @doc To be called once a second.  Returns the starts that {@link judge/2} has to look at.
-spec tick(Name :: atom(), IsLeaving :: boolean(), starts()) -> {[holt_hangs:start()], starts()}.
tick(Name, IsLeaving, #starts{slow = Before} = Starts) ->
    Config = holt_children:config(Name),
    IsStarting = fun(Keeper, _) -> holt_keepers:start_of(Config, Keeper) =/= error end,
    Slow = maps:filter(IsStarting, Before),
    case IsLeaving of
        true ->
            {[], hurry_all(Name, Starts#starts{slow = Slow})};
        false ->
            Overdue = [Start || Start <- maps:values(Slow), holt_hangs:is_overdue(Config, Start)],
            {Overdue, #starts{slow = Slow}}
    end.

%% A child that has to leave gets a whole tick to finish its start: it may already have taken its
%% saved state out of a map.  A local supervisor completes a start in any case, so giving that one
%% up means a second process for a moment.  It has until it counts as slow.
-spec hurry_all(Name :: atom(), starts()) -> starts().
hurry_all(Name, #starts{slow = Slow, under_way = Before} = Starts) ->
    UnderWay = maps:from_list(holt_keepers:starting(Name)),
    Hurry = fun(Id, Keeper) ->
        case {holt_keepers:is_delegated(Name, Id), Slow} of
            {false, _} -> holt_keepers:interrupt(Name, Id, Keeper);
            {true, #{Keeper := _}} -> holt_children:notify(Name, {expired, Id, Keeper});
            {true, #{}} -> ok
        end
    end,
    maps:foreach(Hurry, maps:intersect(Before, UnderWay)),
    Starts#starts{under_way = UnderWay}.

%% @doc Sends the scheduler `{expired, Id, Keeper}' for each start that another member could do.
%% Runs in a task, as it may wait for a strategy.
-spec judge(Name :: atom(), [holt_hangs:start()]) -> ok.
judge(Name, Overdue) ->
    Judge = fun(#{id := Id, keeper := Keeper, child := Child, tried := Tried}) ->
        case holt_placement:has_untried(Name, Id, Child, #{tried => Tried}) of
            true ->
                ok = holt_marks:note_hang(Keeper),
                holt_children:notify(Name, {expired, Id, Keeper});
            false ->
                ok
        end
    end,
    lists:foreach(Judge, Overdue).

%% @doc Ends a start, unless it has just ended by itself.  A child that has a record is then tried
%% elsewhere.  For a new child that is up to the caller.
-spec expire(Name :: atom(), Id :: term(), Keeper :: pid(), holt_jobs:jobs()) -> holt_jobs:jobs().
expire(Name, Id, Keeper, Jobs) ->
    case holt_keepers:start_of(holt_children:config(Name), Keeper) of
        {ok, Id} ->
            Record = holt_child:read(Name, Id),
            ok = holt_reports:child(Name, Id, hangs, #{}),
            _ = holt_keepers:expire(Name, Id, Keeper),
            rescue(Record, Name, Id, free_if_evicted(Name, Id, Jobs));
        _ ->
            Jobs
    end.

-spec free_if_evicted(Name :: atom(), Id :: term(), holt_jobs:jobs()) -> holt_jobs:jobs().
free_if_evicted(Name, Id, Jobs) ->
    case holt_keepers:find(Name, Id) of
        error -> holt_jobs:handle({evicted, Id}, Jobs);
        {ok, _} -> Jobs
    end.

-spec rescue(Record :: tuple() | none, atom(), Id :: term(), holt_jobs:jobs()) -> holt_jobs:jobs().
rescue({here, State, Child}, Name, Id, Jobs) ->
    _ = holt_trials:failed(Name, Id, Child, holt_child:move(State)),
    holt_jobs:handle({hung, Id}, Jobs);
rescue(_NotOurs, _Name, _Id, Jobs) ->
    Jobs.
