%% SPDX-License-Identifier: Apache-2.0
%% @doc Records what a node of a test cluster logs.
-module(holt_ct_log).

-export([record/1, lines/2]).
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

log(Event, #{config := Table}) ->
    Line = logger_formatter:format(Event, #{template => [msg], single_line => true}),
    ets:insert(Table, {line, unicode:characters_to_binary(Line)}).
