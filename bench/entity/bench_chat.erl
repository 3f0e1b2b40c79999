%% SPDX-License-Identifier: Apache-2.0
%% @doc The bytes that examples/chat writes for a message, by the size of the chat's history.
-module(bench_chat).

%% On the conductor
-export([section/2]).
%% On a node
-export([open/1, converse/2]).

-define(CHAT, 'Elixir.Chat').
-define(MODEL, 'Elixir.FakeModel').
-define(MESSAGE_BYTES, 4000).
-define(PAGE_TURNS, 8).
-define(WAIT_MS, 60000).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    case code:which(?CHAT) of
        non_existing ->
            bench_rows:note("the chat is left out, as there is no Elixir", []);
        _Compiled ->
            bench_tasks:title("examples/chat", "WAL per message of 4 kB"),
            bench_tasks:with_node(Setup, {?MODULE, []}, fun(Node) -> row(Node, Rounds) end)
    end.

row(Node, Rounds) ->
    Converse = fun(Id, Turns) -> bench_nodes:call(Node, ?MODULE, converse, [Id, Turns]) end,
    _ = Converse(long, 10000000 div (2 * ?MESSAGE_BYTES)),
    Measure = fun
        (long) ->
            Converse(long, ?PAGE_TURNS);
        (short) ->
            Id = erlang:unique_integer(),
            _ = Converse(Id, 100000 div (2 * ?MESSAGE_BYTES)),
            Converse(Id, ?PAGE_TURNS)
    end,
    Measured = bench_rows:rounds(Rounds, [long, short], Measure),
    Beside = [{short, "of a 100 kB chat"}],
    bench_rows:row("a message of a 10 MB chat", bytes, long, Beside, #{short => 1.5}, Measured).

-spec open({Store :: term(), bench_drivers:query()}) -> ok.
open({Store, Query}) ->
    ok = persistent_term:put(?MODULE, Query),
    Children = [{?MODEL, [{word_ms, 0}]} | ?CHAT:children([{store, Store}, {settle_ms, 1}])],
    {ok, Tree} = 'Elixir.Supervisor':start_link(Children, [{strategy, one_for_one}]),
    true = unlink(Tree),
    application:set_env(chat, model_port, ?MODEL:port()).

%% @doc Adds so many questions with their answers, and returns the bytes of WAL per message.
-spec converse(Id :: term(), Turns :: pos_integer()) -> float().
converse(Id, Turns) ->
    _ = ?CHAT:watch(Id),
    Before = wal_bytes(),
    lists:foreach(fun(_) -> turn(Id) end, lists:seq(1, Turns)),
    (wal_bytes() - Before) / (2 * Turns).

turn(Id) ->
    Question = base64:encode(rand:bytes(?MESSAGE_BYTES * 3 div 4)),
    ok = ?CHAT:ask(Id, Question),
    <<"You said: ", Question/binary>> = await_answer(Question).

await_answer(Question) ->
    receive
        {saved, _, #{'moving?' := false, recent := [#{question := Question} = Turn | _]}} ->
            map_get(answer, Turn);
        {_SavedOrDraft, _, _} ->
            await_answer(Question)
    after ?WAIT_MS -> error(no_answer)
    end.

wal_bytes() ->
    Query = persistent_term:get(?MODULE),
    {ok, [[Bytes]]} = Query(<<"SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint">>, []),
    Bytes.
