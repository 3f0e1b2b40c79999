%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the waiting jobs that the store will not finish before their callers give up.
%%
%% The calls of a sudden herd are all admitted, because the queue has shown no wait yet.  So the
%% writer refuses the excess afterwards, while it is certain that nothing of them is stored.
%%
%% The forecast errs on the side of a job: it assumes full batches, and no other work than the saves
%% that follow loads.  It is repeated, so a job that it spares wrongly is refused a little later.
-module(holt_writer_forecast).

-export([new/0, queued/2, served/5, merge/1, late/4]).

-export_type([forecast/0, job/0]).

%% The last statement of a call may take so many times as long as expected.
-define(MARGIN, 1.25).

%% A round is the statements that began before the first of them ended.  A pause of the store makes
%% all of those slow, so the quickest statement of two rounds counts.
-record(rounds, {
    first_ended_ms :: integer(),
    latest_ms :: non_neg_integer(),
    earlier_ms = 0 :: non_neg_integer()
}).

-record(forecast, {
    rounds = #{} :: #{work() => #rounds{}},
    %% Since the last forecast at which no call waited for a load: the loads that have ended, and
    %% the saves that have come.
    loads = 0 :: non_neg_integer(),
    saves = 0 :: non_neg_integer()
}).

-opaque forecast() :: #forecast{}.
-type work() :: holt_writer_lanes:work().
%% A job without a deadline takes its place in a statement, but is never late.
-type job() :: {Owner :: term(), ArrivedMs :: integer(), Deadline :: integer() | none}.
-type lane() :: {work(), BatchMax :: pos_integer(), [job()]}.
-type is_late() :: fun((Turn :: non_neg_integer(), job()) -> boolean()).

-spec new() -> forecast().
new() ->
    #forecast{}.

%% @doc Notes a job that has entered a lane.
-spec queued(holt_writer_lanes:name(), forecast()) -> forecast().
queued({_, save, call}, #forecast{saves = Saves} = Forecast) ->
    Forecast#forecast{saves = Saves + 1};
queued(_Lane, Forecast) ->
    Forecast.

%% @doc Notes a statement that the store has served.
-spec served(holt_writer_lanes:name(), Size, BeganMs :: integer(), Now :: integer(), forecast()) ->
    forecast()
when
    Size :: pos_integer().
served({_, Work, Class}, Size, Began, Now, #forecast{rounds = All, loads = Loads} = Forecast) ->
    Next = Forecast#forecast{rounds = All#{Work => measure(Began, Now, maps:get(Work, All, none))}},
    case {Work, Class} of
        {acquire, call} -> Next#forecast{loads = Loads + Size};
        _ -> Next
    end.

-spec measure(BeganMs :: integer(), NowMs :: integer(), #rounds{} | none) -> #rounds{}.
measure(Began, Now, none) ->
    #rounds{first_ended_ms = Now, latest_ms = Now - Began};
measure(Began, Now, #rounds{first_ended_ms = Ended, latest_ms = Ms}) when Began >= Ended ->
    #rounds{first_ended_ms = Now, latest_ms = Now - Began, earlier_ms = Ms};
measure(Began, Now, #rounds{latest_ms = Ms} = Rounds) ->
    Rounds#rounds{latest_ms = min(Ms, Now - Began)}.

%% @doc Makes one lane of those of each group, which fill statements together.  Its jobs are in
%% about the order in which their lanes' turns would take them.
-spec merge([{Group :: term(), lane()}]) -> [lane()].
merge([]) ->
    [];
merge([{Group, {Work, Max, _}} | _] = Lanes) ->
    {Alike, Others} = lists:partition(fun({Its, _}) -> Its =:= Group end, Lanes),
    Numbered = [
        {Index div Max, Job}
     || {_, {_, _, Jobs}} <- Alike, {Index, Job} <- lists:enumerate(0, Jobs)
    ],
    [{Work, Max, [Job || {_Turn, Job} <- lists:keysort(1, Numbered)]} | merge(Others)].

%% @doc Returns the owners of the late jobs, given the lanes of calls in the order of their turns,
%% and the number of statements that run at once.
-spec late([lane()], Places :: pos_integer(), NowMs :: integer(), forecast()) ->
    {[Owner :: term()], forecast()}.
late(Lanes, Places, Now, Forecast) ->
    ByWork = maps:groups_from_list(fun({Work, _, _}) -> Work end, Lanes),
    Find = fun(Work, Own, Late) ->
        {AheadMs, TurnMs} = cost(Work, maps:get(save, ByWork, []), Forecast),
        IsLate = fun(Turn, Job) ->
            is_late(Job, AheadMs / Places + (Turn div Places + ?MARGIN) * TurnMs, Now)
        end,
        take_turns(queue:from_list(Own), 0, IsLate, Late)
    end,
    Late = maps:fold(Find, [], ByWork),
    case is_map_key(acquire, ByWork) of
        true -> {Late, Forecast};
        false -> {Late, Forecast#forecast{loads = 0, saves = 0}}
    end.

%% Returns the duration of the statements that come before all of these jobs, and that of each turn.
%% The saves that follow loads queue behind those that wait now, and are no quicker than a load.
-spec cost(work(), Saves :: [lane()], forecast()) -> {AheadMs :: number(), TurnMs :: number()}.
cost(acquire, Saves, #forecast{loads = Loads} = Forecast) ->
    LoadMs = statement_ms(acquire, Forecast),
    Share = min(Forecast#forecast.saves, Loads) / max(1, Loads),
    SaveMs = Share * max(LoadMs, statement_ms(save, Forecast)),
    {SaveMs * lists:sum([length(Jobs) / Max || {_, Max, Jobs} <- Saves]), LoadMs + SaveMs};
cost(Work, _Saves, Forecast) ->
    {0, statement_ms(Work, Forecast)}.

-spec statement_ms(work(), forecast()) -> non_neg_integer().
statement_ms(Work, #forecast{rounds = All}) ->
    case All of
        #{Work := #rounds{latest_ms = Latest, earlier_ms = Earlier}} -> min(Latest, Earlier);
        #{} -> 0
    end.

%% A job first waits for a quarter of its time, so a short trouble refuses nothing.  A refusal is of
%% no use to a caller that has given up.
-spec is_late(job(), ExpectedMs :: number(), NowMs :: integer()) -> boolean().
is_late({_Owner, _Arrived, none}, _Ms, _Now) ->
    false;
is_late({_Owner, Arrived, Deadline}, Ms, Now) ->
    4 * (Now - Arrived) > Deadline - Arrived andalso Now < Deadline andalso Now + Ms > Deadline.

-spec take_turns(queue:queue(lane()), Turn :: non_neg_integer(), is_late(), Owners) -> Owners when
    Owners :: [term()].
take_turns(Lanes, Turn, IsLate, Late) ->
    case queue:out(Lanes) of
        {{value, {_Work, _Max, []}}, Others} ->
            take_turns(Others, Turn, IsLate, Late);
        {{value, {Work, Max, Jobs}}, Others} ->
            {Rest, More} = fill(Max, Jobs, Turn, IsLate, Late),
            take_turns(queue:in({Work, Max, Rest}, Others), Turn + 1, IsLate, More);
        {empty, _} ->
            Late
    end.

%% A late job leaves its place in the statement to the next one.
-spec fill(Room :: non_neg_integer(), [job()], Turn :: non_neg_integer(), is_late(), Owners) ->
    {Rest :: [job()], Owners}
when
    Owners :: [term()].
fill(Room, Jobs, _Turn, _IsLate, Late) when Room =:= 0; Jobs =:= [] ->
    {Jobs, Late};
fill(Room, [{Owner, _, _} = Job | Jobs], Turn, IsLate, Late) ->
    case IsLate(Turn, Job) of
        true -> fill(Room, Jobs, Turn, IsLate, [Owner | Late]);
        false -> fill(Room - 1, Jobs, Turn, IsLate, Late)
    end.
