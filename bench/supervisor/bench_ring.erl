%% SPDX-License-Identifier: Apache-2.0
%% @doc A ring beside that of libring, and beside a hash without one: the key's, by the number of
%% nodes, which moves nearly all keys whenever there is another node.
-module(bench_ring).

%% On the conductor
-export([section/2]).
%% On a node
-export([run/2]).

-define(LIBRING, 'Elixir.HashRing').
-define(KEYS, 1000).
-define(LOOKUPS, 100000).
%% A ring is made again and again for so long.
-define(BUILD_NS, 20000000).

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("ring", "finding the owner of a key, and building the ring"),
    Libring = bench_peers:beside([libring]),
    A = bench_nodes:start(Setup, "a", [holt], []),
    [rows(A, Nodes, Libring, Rounds) || Nodes <- [3, 16, 128, 1000]],
    bench_nodes:stop(A).

rows(A, Nodes, Libring, Rounds) ->
    Contenders = [holt, hash | [Who || {Who, _} <- Libring]],
    All = bench_rows:rounds(Rounds, Contenders, fun(Contender) ->
        bench_nodes:call(A, ?MODULE, run, [Contender, Nodes])
    end),
    Beside = Libring ++ bench_rows:if_full([{hash, "phash2, without a ring"}]),
    Count = integer_to_list(Nodes),
    Goals = maps:from_list([{libring, 1} || Nodes =< 16]),
    What = [Count, " nodes, owner"],
    bench_rows:row(What, time, holt, Beside, Goals, bench_rows:part(owner, All)),
    bench_rows:row("... new", time, holt, Libring, #{}, bench_rows:part(new, All)).

%%--------------------------------------------------------------------
%% On a node

%% @doc Nanoseconds for the owner of a key, and for a ring.
-spec run(holt | hash | libring, Nodes :: pos_integer()) -> #{owner | new => float()}.
run(Contender, Count) ->
    Nodes = [list_to_atom(lists:concat(["app@app", N, ".example"])) || N <- lists:seq(1, Count)],
    Keys = tuple_to_list(bench_names:keys(tuple, ?KEYS)),
    Ring = new(Contender, Nodes),
    Passes = lists:seq(1, ?LOOKUPS div ?KEYS),
    Times = [timed(fun() -> owners(Contender, Ring, Keys) end) / ?KEYS || _ <- Passes],
    #{owner => bench_rows:median(Times), new => bench_rows:median(builds(Contender, Nodes, 0))}.

builds(_Contender, _Nodes, Spent) when Spent > ?BUILD_NS ->
    [];
builds(Contender, Nodes, Spent) ->
    Time = timed(fun() -> new(Contender, Nodes) end),
    [Time | builds(Contender, Nodes, Spent + Time)].

timed(Fun) ->
    Start = bench_names:now_ns(),
    _ = Fun(),
    bench_names:now_ns() - Start.

new(holt, Nodes) -> holt_ring:new(Nodes);
new(hash, Nodes) -> list_to_tuple(Nodes);
new(libring, Nodes) -> ?LIBRING:add_nodes(?LIBRING:new(), Nodes).

%% A loop for each, so that nothing but the call stands in it.
owners(_, _, []) ->
    ok;
owners(holt, Ring, [Key | Keys]) ->
    _ = holt_ring:owner(Ring, Key),
    owners(holt, Ring, Keys);
owners(hash, Nodes, [Key | Keys]) ->
    _ = element(1 + erlang:phash2(Key, tuple_size(Nodes)), Nodes),
    owners(hash, Nodes, Keys);
owners(libring, Ring, [Key | Keys]) ->
    _ = ?LIBRING:key_to_node(Ring, Key),
    owners(libring, Ring, Keys).
