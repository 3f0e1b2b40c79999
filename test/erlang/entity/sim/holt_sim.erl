%% SPDX-License-Identifier: Apache-2.0
%% @doc The simulator of entities: the world, its virtual time and its faults.
%%
%% One process runs the shipped pure modules for two or three nodes, and keeps the world in its
%% dictionary.  A seed decides everything.  Faults and load end after a while, and then all work has
%% to finish.  holt_sim_check has the rules.
-module(holt_sim).

-export([search/2, run/1]).
-export([now/0, clocks/1, at/3, setting/1, is_troubled/1, nodes/0, is_alive/1, is_frozen/1]).
-export([freeze/1, id/0, between/2, chance/1, one_of/1, delay/0, fetch/2, update/3, trace/2]).

-include("entity/core/holt_entity.hrl").

-compile({no_auto_import, [now/0, nodes/0]}).

-define(UNIX_MS, 1800000000000).
-define(DRAIN_MS, 1200000).
-define(FULL_MS, 30000).
-define(FAULTS, [kill, freeze, clock, store, messages, second_copy, passivation, crash]).

%% Returns `ok', or a seed that fails and why.
search(First, Count) ->
    Width = erlang:system_info(schedulers_online),
    Last = First + Count - 1,
    Workers = [
        spawn_monitor(fun() -> exit(search(First + Offset, Last, Width)) end)
     || Offset <- lists:seq(0, Width - 1)
    ],
    collect(Workers).

search(Seed, Last, _Step) when Seed > Last ->
    ok;
search(Seed, Last, Step) ->
    case run(Seed) of
        {ok, _Digest} -> search(Seed + Step, Last, Step);
        {failed, Why} -> {Seed, Why}
    end.

collect([]) ->
    ok;
collect(Workers) ->
    receive
        {'DOWN', Monitor, _, Pid, ok} ->
            collect(Workers -- [{Pid, Monitor}]);
        {'DOWN', _, _, _, Failure} ->
            [demonitor(Monitor, [flush]) andalso exit(Pid, kill) || {Pid, Monitor} <- Workers],
            Failure
    end.

%% The digest tells whether two runs were the same.
run(Seed) ->
    Play = fun() ->
        try play(Seed) of
            Digest -> exit({ok, Digest})
        catch
            error:{violation, Why} -> exit({failed, Why});
            error:Reason:Stack -> exit({failed, {Reason, Stack}})
        end
    end,
    {_, Monitor} = spawn_opt(Play, [monitor, {min_heap_size, 100000}]),
    receive
        {'DOWN', Monitor, _, _, Result} -> Result
    end.

play(Seed) ->
    rand:seed(exsss, Seed),
    [put(Key, Value) || {Key, Value} <- [{now, 0}, {id, 0}, {nodes, []}, {heap, gb_trees:empty()}]],
    put(is_traced, os:getenv("HOLT_DEBUG") =:= "1"),
    put(settings, draw_settings()),
    trace("~p", [get(settings)]),
    [start_node() || _ <- lists:seq(1, between(2, 3))],
    LoadMs = setting(load_ms),
    [at(between(0, LoadMs), world, fun holt_sim_client:act/0) || _ <- lists:seq(1, between(3, 25))],
    [at(between(0, LoadMs), world, fun inject/0) || _ <- lists:seq(1, between(0, 6))],
    at(setting(faults_ms), world, fun await_rest/0),
    loop(),
    holt_sim_check:finish(),
    erlang:phash2({now(), get(id), holt_sim_store:rows()}).

draw_settings() ->
    LoadMs = one_of([20, 300, 3000, 20000]),
    Bytes = one_of([300, 600, 600, 2000, 1048576]),
    Config = #{
        name => sim,
        kind => <<"sim">>,
        version => 1,
        idle_ms => one_of([1, 50, 2000, 120000]),
        expire_ms => one_of([infinity, infinity, infinity, 100, 3000]),
        max_active => infinity,
        state_bytes_max => Bytes,
        row_bytes_max => one_of([16000000, 16000000, 16000000, 16000000, max(Bytes, 2500)]),
        store_queue_max => one_of([2, 50000, 50000]),
        store_ms => 4000,
        sandbox => chance(10),
        is_postgres => chance(80)
    },
    focus(chance(10), #{
        config => Config,
        load => [call, call, retry, retry, confirm, casts, casts, info, stop, delete],
        entities => between(1, 5),
        load_ms => LoadMs,
        faults_ms => LoadMs + one_of([100, 3000, 30000]),
        faults => [Fault || Fault <- ?FAULTS, chance(45)],
        %% The percentage of statements, messages or callbacks that a fault meets.
        rate => one_of([2, 8, 20]),
        deletes => chance(50),
        %% Some stored casts and alarms always crash, and an operator repairs what fails.
        operator => chance(25)
    }).

%% Some runs have only batches of casts for one entity, whose attempts reach several copies.
focus(true, Settings) ->
    Faults = [freeze, messages, second_copy, passivation],
    Settings#{load := [casts], entities := 1, faults := Faults, rate := 20, deletes := false};
focus(false, Settings) ->
    Settings.

setting(Key) ->
    map_get(Key, get(settings)).

%%--------------------------------------------------------------------
%% Time

now() ->
    get(now).

clocks(Node) ->
    #now{ms = now(), unix_ms = ?UNIX_MS + now() + fetch({skew, Node}, 0)}.

%% Runs a function after so many milliseconds, once its node is not frozen, and if that still lives.
at(Ms, Node, Fun) ->
    put(heap, gb_trees:insert({now() + Ms, id()}, {Node, Fun}, get(heap))),
    ok.

loop() ->
    {{Ms, _}, {Node, Fun}, Rest} = gb_trees:take_smallest(get(heap)),
    put(heap, Rest),
    put(now, Ms),
    case Node =:= world orelse (is_alive(Node) andalso get({frozen, Node})) of
        false -> ok;
        Held when is_list(Held) -> put({frozen, Node}, [Fun | Held]);
        _Runs -> Fun()
    end,
    get(is_over) =:= true orelse loop().

await_rest() ->
    Left = [frozen || lists:any(fun is_frozen/1, nodes())] ++ holt_sim_check:unfinished(),
    Ms = now() - setting(faults_ms),
    case Left =:= [] orelse (Ms > ?FULL_MS andalso holt_sim_check:is_full()) of
        true -> put(is_over, true);
        false when Ms > ?DRAIN_MS -> error({violation, {never_finished, Left}});
        false -> at(max(500, Ms div 4), world, fun await_rest/0)
    end.

%%--------------------------------------------------------------------
%% Nodes and faults

nodes() ->
    get(nodes).

is_alive(Node) ->
    lists:member(Node, nodes()).

is_frozen(Node) ->
    get({frozen, Node}) =/= undefined.

start_node() ->
    Node = id(),
    put(nodes, [Node | nodes()]),
    holt_sim_store:start_writer(Node),
    holt_sim_client:start_poller(Node).

%% Returns whether this fault meets the current statement, message or callback.
is_troubled(Fault) ->
    has_fault(Fault) andalso chance(setting(rate)).

has_fault(Fault) ->
    now() < setting(faults_ms) andalso lists:member(Fault, setting(faults)).

inject() ->
    Fault = one_of([kill, freeze, clock, passivation, passivation]),
    has_fault(Fault) andalso inject(Fault, one_of(nodes())).

inject(kill, Node) ->
    trace("node ~p is killed", [Node]),
    put(nodes, nodes() -- [Node]),
    holt_sim_entity:node_lost(Node),
    holt_sim_client:node_lost(Node),
    start_node();
inject(freeze, Node) ->
    freeze(Node);
inject(clock, Node) ->
    put({skew, Node}, one_of([-1, 1]) * one_of([300, 8000, 90000]));
inject(passivation, Node) ->
    holt_sim_entity:shut_down(Node).

freeze(Node) ->
    case is_frozen(Node) of
        true ->
            ok;
        false ->
            trace("node ~p freezes", [Node]),
            put({frozen, Node}, []),
            at(one_of([100, 3000, 20000, 200000]), world, fun() -> thaw(Node) end)
    end.

thaw(Node) ->
    trace("node ~p thaws", [Node]),
    [at(0, Node, Fun) || Fun <- lists:reverse(erase({frozen, Node}))].

%%--------------------------------------------------------------------
%% Helpers

id() ->
    put(id, get(id) + 1) + 1.

between(Min, Max) ->
    Min + rand:uniform(Max - Min + 1) - 1.

chance(Percent) ->
    rand:uniform(100) =< Percent.

one_of(List) ->
    lists:nth(rand:uniform(length(List)), List).

%% How late a late message or statement is.
delay() ->
    one_of([50, 2000, 15000, 100000]).

fetch(Key, Default) ->
    case get(Key) of
        undefined -> Default;
        Value -> Value
    end.

update(Key, Default, Fun) ->
    put(Key, Fun(fetch(Key, Default))),
    ok.

trace(Format, Arguments) ->
    get(is_traced) andalso io:format(user, "~7b " ++ Format ++ "~n", [now() | Arguments]).
