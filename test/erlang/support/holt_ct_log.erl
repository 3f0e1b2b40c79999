%% SPDX-License-Identifier: Apache-2.0
%% @doc Records what a node of a test cluster logs.
-module(holt_ct_log).

-export([record/1, lines/2, record/2, lines_in/2]).
%% The callback of a log handler
-export([log/2]).

%% @doc Keeps the node's notices, warnings and errors from now on.
record(Node) ->
    holt_test:call(Node, fun() ->
        Owner = spawn(timer, sleep, [infinity]),
        Table = ets:new(?MODULE, [named_table, public, duplicate_bag, {heir, Owner, []}]),
        ok = logger:set_primary_config(level, notice),
        logger:add_handler(?MODULE, ?MODULE, #{config => Table})
    end).

%% @doc Returns the recorded lines that contain a text.
lines(Node, Text) ->
    All = holt_test:call(Node, ets, tab2list, [?MODULE]),
    [Line || {line, Line} <- All, string:find(Line, Text) =/= nomatch].

%% @doc Like record/1, but appends to a file, which outlasts the node.  Only errors are printed.
record(Node, File) ->
    holt_test:call(Node, fun() ->
        _ = logger:set_handler_config(default, level, error),
        ok = logger:set_primary_config(level, notice),
        logger:add_handler(?MODULE, ?MODULE, #{config => {file, File}})
    end).

lines_in(File, Text) ->
    {ok, Bytes} = file:read_file(File),
    All = string:lexemes(unicode:characters_to_list(Bytes), "\n"),
    [Line || Line <- All, string:find(Line, Text) =/= nomatch].

log(Event, #{config := {file, File}}) ->
    file:write_file(File, [line(Event), $\n], [append, raw]);
log(Event, #{config := Table}) ->
    ets:insert(Table, {line, line(Event)}).

line(Event) ->
    Line = logger_formatter:format(Event, #{template => [msg], single_line => true}),
    unicode:characters_to_binary(Line).
