%% SPDX-License-Identifier: Apache-2.0
%% @doc Rounds, and the rows of the table that come of them.
%%
%% In each round every contender is measured once, in an order that rotates, and the
%% ratio is taken within the round: what else the machine does disturbs both sides of
%% it.  A row shows medians, and the least and the greatest of the ratios.  All rows
%% are kept, for whoever wants to write them elsewhere.
-module(bench_rows).

-export([start/0, all/0, if_full/1]).
-export([rounds/3, median_turn/3, part/2, title/2, row/6, note/2]).
-export([median/1, percentile/2, thousands/1, in/2, ratio/1]).

-export_type([round/0, other/0, result/0, unit/0]).

%% Who => what was measured of it.
-type round() :: #{term() => number()}.
%% Times are measured in nanoseconds.
-type unit() :: time | bytes | count.

%% With whom it is compared, and what that is called.
-type other() :: {Who :: term(), Called :: string()}.
%% The ratio to somebody that is meant to be reached.
-type goals() :: #{Who :: term() => number()}.

-type figure() :: #{median := number(), least := number(), most := number()}.
-type result() :: #{
    section := string(),
    method := string(),
    row := string(),
    unit := unit(),
    holt := figure(),
    beside := string(),
    other := figure(),
    ratio := figure(),
    goal => number(),
    rounds := pos_integer()
}.

%% Of ratios below this the inverse is easier to read.
-define(RATIO_TINY, 0.01).

-spec start() -> ok.
start() ->
    ?MODULE = ets:new(?MODULE, [named_table, ordered_set]),
    ok.

%% @doc Returns the variants of a workload if `FULL=1' asks for them, else none.
-spec if_full([Variant]) -> [Variant].
if_full(Variants) ->
    [Variant || os:getenv("FULL") =:= "1", Variant <- Variants].

%% @doc All rows so far.
-spec all() -> [result()].
all() ->
    [Result || {_, Result} <- ets:tab2list(?MODULE), is_map(Result)].

%%--------------------------------------------------------------------
%% Rounds

%% @doc One map per round: contender => what was measured.
-spec rounds(pos_integer(), [Who], fun((Who) -> Measured)) -> [#{Who => Measured}].
rounds(Rounds, Contenders, Measure) ->
    [
        maps:from_list([{Contender, Measure(Contender)} || Contender <- rotate(Round, Contenders)])
     || Round <- lists:seq(1, Rounds)
    ].

%% @doc One round, in which the contenders take short turns: contender => its median turn.
-spec median_turn(Turns :: pos_integer(), [Who], fun((Who) -> number())) -> #{Who => float()}.
median_turn(Turns, Contenders, Measure) ->
    All = rounds(Turns, Contenders, Measure),
    maps:from_list([{Who, median([map_get(Who, Turn) || Turn <- All])} || Who <- Contenders]).

rotate(Round, List) ->
    {Front, Back} = lists:split(Round rem length(List), List),
    Back ++ Front.

%% @doc One figure of several that were measured at once.
-spec part(term(), [#{Who => #{term() => number()}}]) -> [#{Who => number()}].
part(Key, Rounds) ->
    [maps:map(fun(_, Measured) -> maps:get(Key, Measured) end, Round) || Round <- Rounds].

%%--------------------------------------------------------------------
%% Rows

-spec title(string(), string()) -> ok.
title(What, How) ->
    true = ets:insert(?MODULE, {title, {What, How}}),
    io:format("~n~s: ~s~n~-44s ~11s  ~-24s ~11s  ~7s ~-18s ~s~n", [
        What, How, "", "holt", "beside", "", "ratio", "(spread)", "goal"
    ]).

%% @doc What was measured of holt beside each of the others.
-spec row(iodata(), unit(), Holt :: term(), [other()], goals(), [round()]) -> ok.
row(What, Unit, Holt, [], _Goals, Rounds) ->
    io:format("~-44ts ~11s~n", [What, in(Unit, median([maps:get(Holt, R) || R <- Rounds]))]);
row(What, Unit, Holt, Others, Goals, Rounds) ->
    _ = lists:foldl(
        fun({Who, _} = Other, Shown) ->
            Goal = maps:with([Who], Goals),
            Result = result(What, Unit, Holt, Other, maps:values(Goal), Rounds),
            true = ets:insert(?MODULE, {ets:info(?MODULE, size), Result}),
            show(Shown, Result),
            again
        end,
        first,
        Others
    ),
    ok.

result(What, Unit, Holt, {Who, Called}, Goal, Rounds) ->
    Of = fun(Key) -> [maps:get(Key, Round) || Round <- Rounds] end,
    Ratios = [maps:get(Holt, Round) / max(1, maps:get(Who, Round)) || Round <- Rounds],
    [{title, {Section, How}}] = ets:lookup(?MODULE, title),
    maps:from_list([
        {section, Section},
        {method, How},
        {row, lists:flatten(io_lib:format("~ts", [What]))},
        {unit, Unit},
        {holt, figure(Of(Holt))},
        {beside, Called},
        {other, figure(Of(Who))},
        {ratio, figure(Ratios)},
        {rounds, length(Rounds)}
        | [{goal, Number} || Number <- Goal]
    ]).

figure(List) ->
    #{median => median(List), least => lists:min(List), most => lists:max(List)}.

%% Of several others only the first has what was measured, and holt's figure, before it.
show(Shown, #{unit := Unit, ratio := #{median := Ratio, least := Least, most := Most}} = Result) ->
    #{row := What, holt := #{median := Holt}, other := #{median := Other}} = Result,
    {Left, Figure} =
        case Shown of
            first -> {What, in(Unit, Holt)};
            again -> {"", ""}
        end,
    Spread = ["(", ratio(Least), " .. ", ratio(Most), ")"],
    io:format("~-44ts ~11s  ~-24s ~11s  ~7s ~-18s ~s~n", [
        Left, Figure, maps:get(beside, Result), in(Unit, Other), ratio(Ratio), Spread, goal(Result)
    ]).

goal(#{goal := Goal, ratio := #{median := Ratio}}) when Ratio =< Goal ->
    ["<= ", ratio(Goal), " ok"];
goal(#{goal := Goal}) ->
    ["<= ", ratio(Goal), " MISSED"];
goal(#{}) ->
    "".

%% @doc A line that belongs to the rows above.
-spec note(io:format(), [term()]) -> ok.
note(Format, Args) ->
    io:format("    " ++ Format ++ "~n", Args).

%%--------------------------------------------------------------------
%% Numbers

-spec in(unit(), number()) -> iodata().
in(time, Ns) when Ns < 10000 -> io_lib:format("~b ns", [round(Ns)]);
in(time, Ns) when Ns < 1000000 -> io_lib:format("~.1f us", [Ns / 1000]);
in(time, Ns) -> io_lib:format("~.1f ms", [Ns / 1000000]);
in(count, Count) -> io_lib:format("~b", [round(Count)]);
in(bytes, Bytes) when Bytes >= 10000000 -> io_lib:format("~.1f MB", [Bytes / 1000000]);
in(bytes, Bytes) -> io_lib:format("~.1f B", [Bytes * 1.0]).

-spec ratio(number()) -> iodata().
ratio(Ratio) when Ratio > 0, Ratio < ?RATIO_TINY -> io_lib:format("1/~b", [round(1 / Ratio)]);
ratio(Ratio) when Ratio >= 100 -> io_lib:format("~b", [round(Ratio)]);
ratio(Ratio) when Ratio < 0.1 -> io_lib:format("~.3f", [Ratio * 1.0]);
ratio(Ratio) -> io_lib:format("~.2f", [Ratio * 1.0]).

-spec thousands(pos_integer()) -> iodata().
thousands(N) when N rem 1000000 =:= 0 -> io_lib:format("~bM", [N div 1000000]);
thousands(N) when N rem 1000 =:= 0 -> io_lib:format("~bk", [N div 1000]);
thousands(N) -> integer_to_list(N).

-spec median([number()]) -> float().
median(List) ->
    Sorted = lists:sort(List),
    Length = length(Sorted),
    (lists:nth((Length + 1) div 2, Sorted) + lists:nth(Length div 2 + 1, Sorted)) / 2.

%% @doc Of a sorted list.
-spec percentile(1..100, [number()]) -> number().
percentile(Percent, Sorted) ->
    lists:nth(max(1, (length(Sorted) * Percent) div 100), Sorted).
