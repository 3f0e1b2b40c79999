%% SPDX-License-Identifier: Apache-2.0
%% @doc Entity types and singletons on real nodes, with a daemon that holds them.
%%
%% This module is also a counting server, for singletons and named processes.
-module(holt_ct_declared).

-include_lib("stdlib/include/assert.hrl").

-export([start/2, start_daemon/4, singleton/1, copy_of_entity/1, counter/1]).
-export([holt/2, rows/2, await/3, expect/4, ring/2, status/1]).
-export([init/1, handle_call/3, handle_cast/2]).

%% @doc Runs each `{Module, Arguments}' as `start_link' on all nodes.
start(Nodes, Starts) ->
    holt_ct_cluster:everywhere(Nodes, fun() ->
        {ok, _} = application:ensure_all_started(holt),
        [unlink(element(2, {ok, _} = apply(M, start_link, Args))) || {M, Args} <- Starts]
    end).

%% @doc Returns `{Config, Daemon}' once the daemon has every name from all nodes.
start_daemon(Config, Nodes, [First | Others] = Names, Flags) ->
    Args =
        [lists:concat(["--instance=", Name]) || Name <- Others] ++
            [lists:concat(["--peer=", Node]) || Node <- Nodes],
    Daemon = holt_ct_daemon:start_daemon([{registry, First} | Config], Args ++ Flags),
    _ = holt_daemon:port_of(Daemon),
    Site = {Config, Daemon},
    Expected = [{"ready", integer_to_list(length(Nodes)), "true"} || _ <- Names],
    holt_ct:await_equal(Expected, fun() ->
        [{S, N, I} || #{"state" := S, "nodes" := N, "in_sync" := I} <- status(Site)]
    end),
    Site.

singleton(Id) -> #{id => Id, start => {gen_server, start_link, [?MODULE, 0, []]}}.

counter(Name) -> gen_server:start(Name, ?MODULE, 0, []).

%% @doc Loads another entity module on this node.
copy_of_entity(Module) ->
    Text = [
        io_lib:format("-module(~p).", [Module]),
        "-export([init/1, handle_call/3]).",
        "init(Id) -> holt_ct_entity:init(Id).",
        "handle_call(Request, From, State) -> holt_ct_entity:handle_call(Request, From, State)."
    ],
    Parse = fun(Form) ->
        {ok, Tokens, _} = erl_scan:string(lists:flatten(Form)),
        element(2, {ok, _} = erl_parse:parse_form(Tokens))
    end,
    {ok, Module, Beam} = compile:forms(lists:map(Parse, Text)),
    {module, Module} = code:load_binary(Module, "generated", Beam).

%%--------------------------------------------------------------------
%% The command

holt({Config, Daemon}, Words) ->
    holt_ct_daemon:holt(Config, Daemon, [lists:concat([Word]) || Word <- Words]).

%% @doc Returns the tab-separated cells of each line of a successful command.
rows(Site, Words) ->
    {0, Output} = holt(Site, Words),
    [string:split(Line, "\t", all) || Line <- string:lexemes(Output, "\n"), is_row(Line)].

is_row(Line) -> not lists:prefix("holt: ", Line).

status(Site) ->
    case rows(Site, [status]) of
        [Head | Rows] -> [maps:from_list(lists:zip(Head, Row)) || Row <- Rows];
        [] -> []
    end.

%% @doc Returns the nodes that `holt ring' names.
ring(Site, Words) ->
    [list_to_atom(string:trim(Node, both, "'")) || [_, Node | _] <- rows(Site, [ring | Words])].

expect(Site, Words, Status, Regex) ->
    {Found, Output} = holt(Site, Words),
    ?assertMatch({Status, {match, _}, _, _}, {Found, re:run(Output, Regex), Words, Output}).

await(Site, Words, Regex) ->
    holt_ct:wait_until(fun() ->
        {_, Output} = holt(Site, Words),
        re:run(Output, Regex) =/= nomatch orelse {Regex, Output}
    end).

%%--------------------------------------------------------------------
%% The server

init(Count) -> {ok, Count}.

handle_call(get, _From, Count) -> {reply, Count, Count};
handle_call({echo, Term}, _From, Count) -> {reply, Term, Count};
handle_call({zeros, Bytes}, _From, Count) -> {reply, <<0:Bytes/unit:8>>, Count};
handle_call(quit, _From, Count) -> {stop, {shutdown, asked}, Count};
handle_call({hold, Name}, From, Count) -> {noreply, hold(Name, From, Count)}.

handle_cast(add, Count) -> {noreply, Count + 1}.

hold(Name, From, Count) ->
    Name ! {held, From},
    Count.
