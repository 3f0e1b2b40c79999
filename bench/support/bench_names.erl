%% SPDX-License-Identifier: Apache-2.0
%% @doc On a node: names, and processes to have them.
-module(bench_names).

-export([start/1, await/2, await_all/1, greet/0, look_until/2, let_others_run/0]).
-export([keys/2, shuffled/1]).
-export([own/1, owners/0, disown/0, let_go/0, as/2]).
-export([fill/2]).
-export([now_ns/0]).

-define(DEADLINE_MS, 120000).
%% The reductions between two looks at the sockets.
-define(TIMESLICES, 8000).

%%--------------------------------------------------------------------
%% This node

%% @doc Start these contenders, owned by a process that stays.
-spec start([bench_peers:contender()]) -> ok.
start(Contenders) ->
    Parent = self(),
    {Holder, Monitor} = spawn_monitor(fun() ->
        ok = bench_peers:start(Contenders),
        Parent ! {self(), started},
        keep({})
    end),
    true = register(bench_holder, Holder),
    receive
        {Holder, started} -> ok;
        {'DOWN', Monitor, process, _, Reason} -> error(Reason)
    end.

%% @doc Wait until something holds.
-spec await(What, term()) -> ok when
    What :: atom() | {finds, bench_peers:contender(), Key :: term()} | fun(() -> term()).
await(What, Expected) ->
    await(What, Expected, now_ns() + ?DEADLINE_MS * 1000000).

await(What, Expected, Deadline) ->
    case look(What, Expected) of
        Expected ->
            ok;
        Other ->
            now_ns() < Deadline orelse error({expected, What, Expected, Other}),
            receive
            after 1 -> await(What, Expected, Deadline)
            end
    end.

%% No timed wait has too many rows; see bench_peers:has_lost/3.
look(pg, Expected) ->
    _ = bench_peers:count(pg) > Expected andalso bench_peers:delete_empty_groups(),
    bench_peers:count(pg);
look(What, _Expected) ->
    look(What).

look(Fun) when is_function(Fun) ->
    Fun();
look(members) ->
    lists:sort([Node || {bench, Node} <- holt_cluster:members(bench)]);
look({finds, Contender, Key}) ->
    bench_peers:find(Contender, Key);
look(Contender) ->
    bench_peers:count(Contender).

%% @doc Wait until all contenders that tell other nodes have so many names.
-spec await_all(non_neg_integer()) -> ok.
await_all(Names) ->
    [await(Contender, Names) || Contender <- bench_peers:telling()],
    ok.

%% @doc One name for each of them.
-spec greet() -> ok.
greet() ->
    ok = own(1),
    [ok = fill(Contender, {greeting}) || Contender <- bench_peers:telling()],
    ok.

%% @doc Do nothing but look, until the name is there.
-spec look_until(bench_peers:contender() | message, Key :: term()) -> ok.
look_until(message, Key) ->
    receive
        Key -> ok
    after 0 ->
        let_others_run(),
        look_until(message, Key)
    end;
look_until(Contender, Key) ->
    case bench_peers:find(Contender, Key) of
        undefined ->
            let_others_run(),
            look_until(Contender, Key);
        _ ->
            ok
    end.

%% @doc Whoever brings the name may be waiting for this scheduler, and a scheduler looks for
%% what has arrived only when enough reductions have been used: without this, whoever
%% looks cheaply, by this count, would see everything later.
-spec let_others_run() -> ok.
let_others_run() ->
    erlang:bump_reductions(?TIMESLICES),
    true = erlang:yield(),
    ok.

%% @doc One clock for all OS processes of this machine.
-spec now_ns() -> integer().
now_ns() ->
    os:perf_counter(nanosecond).

%%--------------------------------------------------------------------
%% Names, and processes to have them

%% @doc The names 1 to N, as a tuple.
-spec keys(binary | tuple, pos_integer()) -> tuple().
keys(binary, N) ->
    %% All are of the same length.
    Digits = fun(I) -> binary:part(integer_to_binary(100000000 + I), 1, 8) end,
    list_to_tuple([<<"user:session:", (Digits(I))/binary>> || I <- lists:seq(1, N)]);
keys(tuple, N) ->
    list_to_tuple([{user, I} || I <- lists:seq(1, N)]).

%% @doc The same elements in a random order, always the same one.
-spec shuffled(tuple()) -> tuple().
shuffled(Tuple) ->
    {Tagged, _} = lists:mapfoldl(
        fun(Element, Random) ->
            {Tag, Next} = rand:uniform_s(Random),
            {{Tag, Element}, Next}
        end,
        rand:seed_s(exsss, 1),
        tuple_to_list(Tuple)
    ),
    list_to_tuple([Element || {_, Element} <- lists:sort(Tagged)]).

%% @doc Start N processes that do nothing.
-spec own(pos_integer()) -> ok.
own(N) ->
    ask({own, N}).

%% @doc They.
-spec owners() -> tuple().
owners() ->
    ask(owners).

%% @doc End them, and wait until all contenders have noticed.
-spec disown() -> ok.
disown() ->
    ok = let_go(),
    Started = bench_peers:started(),
    _ = [true = ets:delete_all_objects(bench_ets) || lists:member(ets, Started)],
    [await(Contender, 0) || Contender <- Started],
    ok.

%% @doc End them.
-spec let_go() -> ok.
let_go() ->
    ask(let_go).

%% @doc What the function returns when one of them calls it.
-spec as(pid(), fun(() -> Result)) -> Result.
as(Pid, Fun) when Pid =:= self() ->
    Fun();
as(Pid, Fun) ->
    Pid ! {as, self(), Fun},
    receive
        {Pid, Result} -> Result
    end.

ask(Question) ->
    Monitor = monitor(process, bench_holder),
    bench_holder ! {self(), Monitor, Question},
    receive
        {Monitor, Answer} ->
            demonitor(Monitor, [flush]),
            Answer;
        {'DOWN', Monitor, process, _, Reason} ->
            error(Reason)
    end.

keep(Owners) ->
    receive
        {From, Ref, {own, N}} ->
            New = list_to_tuple([spawn(fun idle/0) || _ <- lists:seq(1, N)]),
            From ! {Ref, ok},
            keep(New);
        {From, Ref, owners} ->
            From ! {Ref, Owners},
            keep(Owners);
        {From, Ref, let_go} ->
            Pids = tuple_to_list(Owners),
            Monitors = [monitor(process, Pid) || Pid <- Pids],
            [exit(Pid, kill) || Pid <- Pids],
            [
                receive
                    {'DOWN', _, process, _, _} -> ok
                end
             || _ <- Monitors
            ],
            From ! {Ref, ok},
            keep({})
    end.

idle() ->
    receive
        {as, From, Fun} ->
            From ! {self(), Fun()},
            idle()
    end.

%% @doc One after the other the owners get the names, and again from the first one when there
%% are more names.
-spec fill(bench_peers:contender(), Keys :: tuple()) -> ok.
fill(Contender, Keys) ->
    Owners = owners(),
    fill(Contender, Keys, Owners, 0, tuple_size(Keys)).

fill(_Contender, _Keys, _Owners, N, N) ->
    ok;
fill(Contender, Keys, Owners, I, N) ->
    Owner = element(1 + I rem tuple_size(Owners), Owners),
    ok = bench_peers:add(Contender, element(I + 1, Keys), Owner),
    fill(Contender, Keys, Owners, I + 1, N).
