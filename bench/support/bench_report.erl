%% SPDX-License-Identifier: Apache-2.0
%% @doc The rows of a run in other forms: as JSON for programs, as tables and a chart for people.
%%
%% The chart has a line for each workload that is compared with another library, and a dot for each
%% library's cost relative to holt's.
-module(bench_report).

-export([json/3, markdown/3, chart/3]).

-define(WIDTH, 860).
-define(LEFT, 330).
-define(TOP, 64).
-define(STEP, 20).
-define(TINY, 1.0e-6).
%% Baselines, such as a bare message, appear only in the tables.
-define(CHARTED, [
    ets, pg, global, elixir, syn, gproc, horde, swarm, tracker, group, delta_crdt, libring
]).

%%--------------------------------------------------------------------
%% JSON

%% @doc Write all that is known of a run, and all of its rows.
-spec json(file:filename(), Run :: #{atom() => term()}, [bench_rows:result()]) -> ok.
json(File, Run, Rows) ->
    ok = file:write_file(File, [value(Run#{rows => Rows}), $\n]).

value(Map) when is_map(Map) ->
    Members = [[value(Key), ": ", value(Value)] || {Key, Value} <- maps:to_list(Map)],
    ["{", lists:join(", ", Members), "}"];
value(Number) when is_integer(Number) ->
    integer_to_binary(Number);
value(Number) when is_float(Number) ->
    float_to_binary(Number, [short]);
value(Atom) when is_atom(Atom) ->
    value(atom_to_binary(Atom));
value([Map | _] = List) when is_map(Map) ->
    ["[\n", lists:join(",\n", [value(Each) || Each <- List]), "]"];
value(Text) ->
    [$", [escaped(Char) || Char <- unicode:characters_to_list(Text)], $"].

escaped($") -> "\\\"";
escaped($\\) -> "\\\\";
escaped(Char) when Char < 32 -> io_lib:format("\\u~4.16.0b", [Char]);
escaped(Char) -> <<Char/utf8>>.

%%--------------------------------------------------------------------
%% Markdown

%% @doc Writes the description of a run and a table for each section.
-spec markdown(file:filename(), [iodata()], [bench_rows:result()]) -> ok.
markdown(File, Texts, Rows) ->
    Tables = [
        [
            ["\n### ", string:titlecase(Title), "\n\n", string:titlecase(How), ".\n\n"],
            "| Workload | holt | Against | Its cost | Ratio | Goal |\n|---|---|---|---|---|---|\n",
            [table_rows(Line) || [#{section := S} | _] = Line <- lines(Rows), S =:= Title]
        ]
     || {Title, How} <- unique([{S, H} || #{section := S, method := H} <- Rows])
    ],
    Text = [[["- ", Each, "\n"] || Each <- Texts], Tables],
    ok = file:write_file(File, unicode:characters_to_binary(Text)).

-spec table_rows([bench_rows:result(), ...]) -> unicode:chardata().
table_rows([#{row := What, unit := Unit, holt := #{median := Holt}} = First | Rest]) ->
    [
        ["| ", What, " | ", bench_rows:in(Unit, Holt), comparison(First)]
        | [["| |", comparison(Row)] || Row <- Rest]
    ].

-spec comparison(bench_rows:result()) -> unicode:chardata().
comparison(#{beside := Beside, unit := Unit, other := #{median := Other}} = Row) ->
    #{ratio := #{median := Median, least := Least, most := Most}} = Row,
    Ratio = io_lib:format("~s (~s–~s) ", [bench_rows:ratio(R) || R <- [Median, Least, Most]]),
    Goal = [[bench_rows:ratio(G), [", missed" || Median > G], " "] || #{goal := G} <- [Row]],
    Cost = bench_rows:in(Unit, Other),
    [" | ", Beside, " | ", Cost, " | ", [Ratio || Other >= 1], "| ", Goal, "|\n"].

%%--------------------------------------------------------------------
%% The chart

%% @doc Draw it, and under it these lines, which say where it was measured.
-spec chart(file:filename(), [iodata()], [bench_rows:result()]) -> ok.
chart(File, Texts, All) ->
    Rows = lists:filter(fun is_charted/1, All),
    case [Line || Line <- lines(Rows), not is_detail(hd(Line))] of
        [] -> ok;
        Lines -> draw(File, Texts, Lines)
    end.

-spec is_detail(bench_rows:result()) -> boolean().
is_detail(#{row := What}) ->
    lists:prefix("...", What).

%% At a distance, bare statements are what an application would use in the place of entities.
-spec is_charted(bench_rows:result()) -> boolean().
is_charted(#{section := "distance " ++ _}) -> true;
is_charted(#{beside := Beside}) -> lists:keymember(Beside, 2, bench_peers:titles(?CHARTED)).

draw(File, Texts, Lines) ->
    Others = unique([Beside || Line <- Lines, #{beside := Beside} <- Line]),
    Colours = maps:from_list(lists:zip(Others, colours(length(Others)))),
    Times = [times(Row) || Line <- Lines, Row <- Line],
    Scale = {math:floor(log(lists:min(Times))), math:ceil(log(lists:max(Times)))},
    {Body, {_, Bottom}} = lists:mapfoldl(
        fun(Line, {Section, Y}) -> line(Line, Section, Y, Colours, Scale) end,
        {none, ?TOP},
        Lines
    ),
    ok = file:write_file(File, [
        head(Bottom + (2 + length(Texts)) * ?STEP),
        legend(Others, Colours),
        axis(Scale, Bottom),
        Body,
        [
            text(10, Bottom + I * ?STEP, "note", Text)
         || {I, Text} <- lists:enumerate(["Dots right of the line cost more than holt." | Texts])
        ],
        "</svg>\n"
    ]).

%% The rows that have the same figure of holt's.
lines([]) ->
    [];
lines([#{section := Section, row := What} | _] = Rows) ->
    {Line, Rest} = lists:splitwith(
        fun(#{section := S, row := W}) -> {S, W} =:= {Section, What} end, Rows
    ),
    [Line | lines(Rest)].

%% In the order in which they are met.
unique([]) -> [];
unique([First | Rest]) -> [First | unique([Other || Other <- Rest, Other =/= First])].

%% How many times as much the other takes; the scale has no place for nothing.
times(#{ratio := #{median := Ratio}}) ->
    1 / max(?TINY, Ratio).

log(Times) ->
    math:log10(Times).

at({From, To}, Times) ->
    ?LEFT + round((log(Times) - From) * (?WIDTH - ?LEFT - 20) / (To - From)).

line([#{section := Section, row := What} | _] = Line, Last, Y, Colours, Scale) ->
    Title = [text(10, Y + ?STEP, "section", Section) || Section =/= Last],
    Mid = Y + ?STEP * (1 + length(Title)),
    Dots = [
        [
            io_lib:format("<circle cx=\"~b\" cy=\"~b\" r=\"5\" fill=\"~s\"><title>", [
                at(Scale, times(Row)), Mid - 4, maps:get(Beside, Colours)
            ]),
            [escape(Beside), ": ", times_text(times(Row)), "</title></circle>\n"]
        ]
     || #{beside := Beside} = Row <- Line
    ],
    Guide = io_lib:format("<path class=\"guide\" d=\"M~b ~bH~b\"/>\n", [
        ?LEFT, Mid - 4, ?WIDTH - 20
    ]),
    {[Title, text(20, Mid, "row", What), Guide, Dots], {Section, Mid}}.

axis({From, To} = Scale, Bottom) ->
    [
        begin
            Times = math:pow(10, Power),
            X = at(Scale, Times),
            {Class, Label} =
                case round(Power) of
                    0 -> {"holt", "holt"};
                    _ -> {"guide", times_text(Times)}
                end,
            [
                io_lib:format("<path class=\"~s\" d=\"M~b ~bV~b\"/>\n", [Class, X, ?TOP, Bottom]),
                text(X, ?TOP - 6, "tick", Label)
            ]
        end
     || Power <- lists:seq(round(From), round(To))
    ].

times_text(Times) when Times < 1 -> io_lib:format("~.2f x", [Times]);
times_text(Times) when Times < 10 -> io_lib:format("~.1f x", [Times]);
times_text(Times) -> io_lib:format("~b x", [round(Times)]).

legend(Others, Colours) ->
    {Texts, _} = lists:mapfoldl(
        fun(Other, {X, Y}) ->
            Width = 24 + 7 * length(Other),
            {Left, Top} =
                case X + Width > ?WIDTH of
                    true -> {10, Y + 18};
                    false -> {X, Y}
                end,
            Dot = io_lib:format("<circle cx=\"~b\" cy=\"~b\" r=\"5\" fill=\"~s\"/>\n", [
                Left + 5, Top - 4, maps:get(Other, Colours)
            ]),
            {[Dot, text(Left + 14, Top, "row", Other)], {Left + Width, Top}}
        end,
        {10, 16},
        Others
    ),
    Texts.

text(X, Y, Class, Text) ->
    io_lib:format("<text x=\"~b\" y=\"~b\" class=\"~s\">~ts</text>\n", [X, Y, Class, escape(Text)]).

escape(Text) ->
    [
        case Char of
            $< -> "&lt;";
            $> -> "&gt;";
            $& -> "&amp;";
            _ -> Char
        end
     || Char <- unicode:characters_to_list(Text)
    ].

%% Of a brightness between that of a light page and that of a dark one, from the first again
%% when there are too few.
colours(Count) ->
    Colours = [
        "#4e79a7", "#f28e2b", "#9c755f", "#c9a227", "#e15759", "#2aa7a0", "#b07aa1",
        "#59a14f", "#d4569a", "#8c8c8c", "#6a5acd", "#7fb800", "#3da5d9", "#e0a890"
    ],
    [lists:nth(1 + I rem length(Colours), Colours) || I <- lists:seq(0, Count - 1)].

%% With a ground of its own, whatever page it is on.
head(Height) ->
    [
        io_lib:format(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 ~b ~b\" width=\"~b\">\n",
            [?WIDTH, Height, ?WIDTH]
        ),
        "<style>\n"
        ".page { fill: #ffffff }\n"
        "text { font: 12px sans-serif; fill: #24292f }\n"
        ".section { font-weight: bold }\n"
        ".note, .tick { font-size: 11px; fill: #6e7781 }\n"
        ".tick { text-anchor: middle }\n"
        ".guide { stroke: #8c959f; stroke-opacity: 0.35; fill: none }\n"
        ".holt { stroke: #24292f; stroke-width: 2; fill: none }\n"
        "@media (prefers-color-scheme: dark) {\n"
        "  .page { fill: #161b22 }\n"
        "  text { fill: #e6edf3 }\n"
        "  .note, .tick { fill: #9198a1 }\n"
        "  .holt { stroke: #e6edf3 }\n"
        "}\n"
        "</style>\n"
        "<rect class=\"page\" width=\"100%\" height=\"100%\" rx=\"6\"/>\n"
    ].
