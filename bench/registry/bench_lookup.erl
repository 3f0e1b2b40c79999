%% SPDX-License-Identifier: Apache-2.0
%% @doc How long does it take to find a process by its name?
%%
%% All names are looked up in a random order, again and again; of very many names each run
%% takes some.  They are a literal, not on the heap of whoever looks, so no garbage
%% collector walks them and nobody's heap gets in the way of anybody's.  `empty' does all but
%% the lookup; it is subtracted.
-module(bench_lookup).

%% On the conductor
-export([section/2]).
%% On a node
-export([prepare/3, prepare_values/2, adopt/2, run/2]).

-define(KEYS, bench_lookup_keys).
-define(LOOKUPS, 100000).
-define(STRETCH, 1000).
-define(FEW_PROCESSES, 100).
-define(REMOTE_NAMES, 100000).

%% Who is looked at with how many names.
-define(SIZES, [
    {1000, [pg, global, elixir, syn, gproc, horde, swarm, tracker]},
    {100000, [pg, elixir, syn, gproc]}
    | bench_rows:if_full([{1000000, []}])
]).

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    Shares = [each | bench_rows:if_full([few])],
    bench_rows:title("lookup", "by whereis_name; ets by lookup_element"),
    [
        names(Setup, Shape, Size, Processes, Rounds)
     || Size <- ?SIZES,
        Shape <- [tuple | bench_rows:if_full([binary])],
        Processes <- Shares
    ],
    [
        names(Setup, binary, {Names, [syn, group]}, each, Rounds)
     || bench_peers:beside([group]) =/= [], {Names, [_ | _]} <- ?SIZES
    ],
    bench_rows:title("lookup of a value", "three small fields; ets by lookup"),
    [values(Setup, N, Of, Rounds) || {N, _} <- ?SIZES, N =< 100000, Of <- Shares],
    bench_rows:title("lookup of remote processes", "names of another node"),
    remote(Setup, Rounds).

names(Setup, Shape, {Names, Rivals}, Processes, Rounds) ->
    Peers = bench_peers:beside(Rivals),
    %% The table of processes is made larger only where it has to be.
    Args = lists:append([["+P", "1500000"] || Names >= 1000000]),
    Contenders = [holt, ets | [Peer || {Peer, _} <- Peers]],
    A = bench_nodes:start(Setup, "a", Contenders, Args),
    {Owners, Of} = owners(Processes, Names),
    ok = bench_nodes:call(A, ?MODULE, prepare, [Shape, Names, Owners]),
    What = [bench_rows:thousands(Names), " ", many(Shape), ", ", Of],
    Others = [{ets_element, "ets"}, {ets_alive, "ets, is_process_alive"} | Peers],
    rows(A, What, whereis, Others, Rounds),
    floor(A, Rounds),
    bench_nodes:stop(A).

owners(each, Names) -> {Names, "a process each"};
owners(few, _Names) -> {?FEW_PROCESSES, io_lib:format("~b processes", [?FEW_PROCESSES])}.

many(tuple) -> "tuples";
many(binary) -> "binaries".

values(Setup, Names, Processes, Rounds) ->
    {Owners, Of} = owners(Processes, Names),
    A = bench_nodes:start(Setup, "a", [holt, ets], []),
    ok = bench_nodes:call(A, ?MODULE, prepare_values, [Names, Owners]),
    What = [bench_rows:thousands(Names), " binaries, ", Of],
    rows(A, What, lookup, [{ets_lookup, "ets"}], Rounds),
    bench_nodes:stop(A).

remote(Setup, Rounds) ->
    Peers = bench_peers:beside([pg, syn]),
    Contenders = [holt | [Peer || {Peer, _} <- Peers]],
    [A, B] = [bench_nodes:start(Setup, Letter, [ets | Contenders], []) || Letter <- ["a", "b"]],
    bench_nodes:connect([A, B]),
    ok = bench_nodes:call(B, bench_names, own, [?REMOTE_NAMES]),
    Keys = bench_names:keys(tuple, ?REMOTE_NAMES),
    [ok = bench_nodes:call(B, bench_names, fill, [Each, Keys]) || Each <- Contenders],
    ok = bench_nodes:call(A, ?MODULE, adopt, [Contenders, Keys]),
    Others = [{ets_element, "ets"} | Peers],
    What = [bench_rows:thousands(?REMOTE_NAMES), " tuples"],
    rows(A, What, whereis, Others, Rounds),
    bench_nodes:stop(A),
    bench_nodes:stop(B).

rows(A, What, Holt, Others, Rounds) ->
    Net = net(A, [Holt | [Who || {Who, _} <- Others]], Rounds),
    bench_rows:row(What, time, Holt, Others, #{}, Net).

%% What holt asks of each local process, because the name of a dead one is no name.
%% Asked by itself, many answers wait for memory side by side; after a lookup each waits alone.
floor(A, Rounds) ->
    Net = net(A, [call, ets_element, ets_alive], Rounds),
    bench_rows:note("floor: a call of the NIF ~b ns; to ask whether the process lives ~b ns", [
        round(bench_rows:median([Ns || #{call := Ns} <- Net])),
        max(0, round(bench_rows:median([B - E || #{ets_element := E, ets_alive := B} <- Net])))
    ]).

%% Without the time of the loop.  Nothing is measured as less than a nanosecond.
net(A, Loops, Rounds) ->
    Raw = bench_rows:rounds(Rounds, [empty | Loops], fun(Loop) ->
        maps:get(median, bench_nodes:call(A, ?MODULE, run, [Loop, 1]))
    end),
    [
        maps:map(fun(_, Ns) -> max(1.0, Ns - maps:get(empty, Round)) end, Round)
     || Round <- Raw
    ].

%%--------------------------------------------------------------------
%% On a node

%% @doc N local names in all contenders, of so many processes.
-spec prepare(binary | tuple, N :: pos_integer(), Processes :: pos_integer()) -> ok.
prepare(Shape, N, Processes) ->
    ok = bench_names:own(Processes),
    Keys = bench_names:keys(Shape, N),
    [ok = bench_names:fill(Contender, Keys) || Contender <- bench_peers:started()],
    look_around(bench_peers:started(), Keys).

%% @doc N local names with a value, of so many processes.
-spec prepare_values(N :: pos_integer(), Processes :: pos_integer()) -> ok.
prepare_values(N, Processes) ->
    ok = bench_names:own(Processes),
    Keys = bench_names:keys(binary, N),
    Owners = bench_names:owners(),
    lists:foreach(
        fun(I) ->
            Pid = element(1 + I rem Processes, Owners),
            {Key, Value} = {element(I, Keys), {I, <<"lobby">>, away}},
            yes = holt_registry:register_name({bench, Key, Value}, Pid),
            true = ets:insert(bench_ets, {Key, Pid, Value})
        end,
        lists:seq(1, N)
    ),
    look_around([holt, ets], Keys).

%% @doc The names of another node are there, or on their way; the table gets them, too.
-spec adopt([bench_peers:contender()], Keys :: tuple()) -> ok.
adopt(Contenders, Keys) ->
    [ok = bench_names:await(Contender, tuple_size(Keys)) || Contender <- Contenders],
    [ok = bench_peers:add(ets, Key, bench_peers:find(holt, Key)) || Key <- tuple_to_list(Keys)],
    look_around([ets | Contenders], Keys).

%% Everybody finds the same before anybody is measured.
look_around(Contenders, Keys) ->
    Shuffled = bench_names:shuffled(Keys),
    Pids = [bench_peers:find(ets, Key) || Key <- tuple_to_list(Shuffled)],
    [
        ok = bench_names:await({finds, Contender, element(1, Shuffled)}, hd(Pids))
     || Contender <- Contenders
    ],
    lists:foreach(
        fun({Key, Pid}) -> [Pid = bench_peers:find(Each, Key) || Each <- Contenders] end,
        lists:zip(tuple_to_list(Shuffled), Pids)
    ),
    persistent_term:put(?KEYS, Shuffled).

%% @doc Nanoseconds per lookup of processes that look at the same time: by the clock, from the
%% first to the last one's end, and as the median of short stretches.  Of one process alone the
%% latter does not change when the machine gives its processor to somebody else for a while.
-spec run(Loop :: atom(), Readers :: pos_integer()) -> #{clock | median => float()}.
run(Loop, Readers) ->
    Parent = self(),
    Pids = [
        spawn_opt(
            fun() ->
                Terms = persistent_term:get(?KEYS),
                receive
                    go -> ok
                end,
                Times = stretches(Loop, lookups(Loop), rand:uniform(tuple_size(Terms)), Terms),
                Parent ! {self(), bench_names:now_ns(), bench_rows:median(Times)}
            end,
            [{min_heap_size, 100000}, link]
        )
     || _ <- lists:seq(1, Readers)
    ],
    Start = bench_names:now_ns(),
    [Pid ! go || Pid <- Pids],
    {Ends, Medians} = lists:unzip([
        receive
            {Pid, End, Median} -> {End, Median}
        end
     || Pid <- Pids
    ]),
    #{
        clock => (lists:max(Ends) - Start) / (lookups(Loop) * Readers),
        median => bench_rows:median(Medians)
    }.

%% From a place at random on, and again from the first one.
stretches(_Loop, 0, _From, _Terms) ->
    [];
stretches(Loop, Left, From, Terms) when From + ?STRETCH > tuple_size(Terms) ->
    stretches(Loop, Left, 0, Terms);
stretches(Loop, Left, From, Terms) ->
    Start = bench_names:now_ns(),
    pass(Loop, From + ?STRETCH, From, Terms),
    Time = (bench_names:now_ns() - Start) / ?STRETCH,
    [Time | stretches(Loop, Left - ?STRETCH, From + ?STRETCH, Terms)].

%% Phoenix.Tracker is asked by a message, and looks at all names for one.
lookups(tracker) -> 1000;
lookups(_) -> ?LOOKUPS.

pass(empty, I, Last, Keys) -> empty(I, Last, Keys);
pass(whereis, I, Last, Keys) -> whereis(I, Last, Keys);
pass(lookup, I, Last, Keys) -> lookup(I, Last, Keys);
pass(ets_element, I, Last, Keys) -> ets_element(I, Last, Keys);
pass(ets_mixed, I, Last, Keys) -> ets_mixed(I, Last, Keys);
pass(ets_lookup, I, Last, Keys) -> ets_lookup(I, Last, Keys);
pass(ets_alive, I, Last, Keys) -> ets_alive(I, Last, Keys);
pass(call, I, Last, Keys) -> call(I, Last, Keys);
pass(pg, I, Last, Keys) -> pg(I, Last, Keys);
pass(global, I, Last, Keys) -> global(I, Last, Keys);
pass(elixir, I, Last, Keys) -> elixir(I, Last, Keys);
pass(syn, I, Last, Keys) -> syn(I, Last, Keys);
pass(gproc, I, Last, Keys) -> gproc(I, Last, Keys);
pass(horde, I, Last, Keys) -> horde(I, Last, Keys);
pass(swarm, I, Last, Keys) -> swarm(I, Last, Keys);
pass(group, I, Last, Keys) -> group(I, Last, Keys);
pass(tracker, I, Last, Keys) -> tracker(I, Last, Keys).

%% A function for each, so that nothing but the call stands in its loop.
-define(LOOP(Name, Term, Call),
    Name(Last, Last, _Terms) ->
        ok;
    Name(I, Last, Terms) ->
        Term = element(I, Terms),
        Call,
        Name(I - 1, Last, Terms)
).

?LOOP(empty, Key, nothing(Key)).
?LOOP(whereis, Key, holt_registry:whereis_name({bench, Key})).
?LOOP(lookup, Key, holt_registry:lookup(bench, Key)).
?LOOP(ets_element, Key, ets:lookup_element(bench_ets, Key, 2)).
?LOOP(ets_mixed, Key, ets:lookup_element(bench_ets_mixed, Key, 2)).
?LOOP(ets_lookup, Key, ets:lookup(bench_ets, Key)).
?LOOP(ets_alive, Key, is_process_alive(ets:lookup_element(bench_ets, Key, 2))).
?LOOP(call, _Key, holt_nif:is_open(nobody)).
?LOOP(pg, Key, pg:get_members(bench_pg, Key)).
?LOOP(global, Key, global:whereis_name(Key)).
?LOOP(elixir, Key, 'Elixir.Registry':whereis_name({bench_elixir, Key})).
?LOOP(syn, Key, syn:lookup(bench, Key)).
?LOOP(gproc, Key, gproc:where({n, l, Key})).
?LOOP(horde, Key, 'Elixir.Horde.Registry':whereis_name({bench_horde, Key})).
?LOOP(swarm, Key, 'Elixir.Swarm':whereis_name(Key)).
?LOOP(group, Key, 'Elixir.Group':lookup(bench_group, Key)).
?LOOP(tracker, Key, bench_peers:find(tracker, Key)).

-compile({no_inline, [nothing/1]}).
nothing(_Key) ->
    ok.
