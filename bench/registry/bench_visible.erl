%% SPDX-License-Identifier: Apache-2.0
%% @doc How long until another node knows a name?
%%
%% A clock that all OS processes of one machine share makes it possible to start the
%% measurement on one node and to end it on the other.
-module(bench_visible).

%% On the conductor
-export([section/2]).
%% On a node
-export([run/3, start_looking/1]).

-define(SAMPLES, 300).
%% Those who are slow are given fewer names and rounds.
-define(FEW_SAMPLES, 10).
-define(FEW_ROUNDS, 3).

%%--------------------------------------------------------------------
%% On the conductor

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("visible on a second node", "one name at a time"),
    Rows = [{50, call}, {99, call} | bench_rows:if_full([{50, return}, {99, return}])],
    rows(Setup, [pg, syn], ?SAMPLES, Rounds, Rows),
    rows(Setup, [global, horde, swarm, tracker], ?FEW_SAMPLES, ?FEW_ROUNDS, [{50, call}]).

rows(Setup, Others, Samples, Rounds, Rows) ->
    bench_nodes:with(Setup, ["a", "b"], Others, fun([A, B], Contenders, Beside) ->
        Times = bench_rows:rounds(Rounds, [message | Contenders], fun(Contender) ->
            bench_nodes:call(A, ?MODULE, run, [Contender, bench_nodes:name(B), Samples])
        end),
        [
            row(Percent, From, Samples, [{message, "a bare message"} | Beside], Times)
         || {Percent, From} <- Rows
        ]
    end).

row(Percent, From, Samples, Beside, Times) ->
    What = io_lib:format("p~b of ~b, from the ~s", [Percent, Samples, From]),
    Part = [maps:map(fun(_, Pairs) -> at(Percent, From, Pairs) end, Round) || Round <- Times],
    bench_rows:row(What, time, holt, Beside, #{}, Part).

at(Percent, From, Pairs) ->
    Times = [
        case From of
            call -> Call;
            return -> Return
        end
     || {Call, Return} <- Pairs
    ],
    bench_rows:percentile(Percent, lists:sort(Times)).

%%--------------------------------------------------------------------
%% On nodes

%% @doc On A: nanoseconds from the call that registers a name, and from its return, until a
%% process on B, which does nothing but look, sees it.  `message': until it sees a message.
-spec run(bench_peers:contender() | message, node(), Samples :: pos_integer()) ->
    [{Call :: integer(), Return :: integer()}].
run(Contender, Node, Samples) ->
    Looker = spawn_link(Node, ?MODULE, start_looking, [self()]),
    Keys = [{sample, I} || I <- lists:seq(1, Samples)],
    Times = [one(Contender, Looker, Key) || Key <- Keys],
    %% Not earlier, because nothing else should be under way while a name is.
    Contender =:= message orelse
        [ok = bench_peers:remove(Contender, Key, self()) || Key <- Keys],
    unlink(Looker),
    exit(Looker, kill),
    Times.

one(Contender, Looker, Key) ->
    Looker ! {look, Contender, Key},
    receive
        {Looker, looking} -> ok
    end,
    Call = bench_names:now_ns(),
    case Contender of
        message -> Looker ! Key;
        _ -> ok = bench_peers:add(Contender, Key, self())
    end,
    Return = bench_names:now_ns(),
    receive
        {Looker, seen, Seen} -> {Seen - Call, max(1, Seen - Return)}
    end.

%% @private
-spec start_looking(pid()) -> no_return().
start_looking(Asker) ->
    receive
        {look, Contender, Key} ->
            Asker ! {self(), looking},
            ok = bench_names:look_until(Contender, Key),
            Asker ! {self(), seen, bench_names:now_ns()},
            start_looking(Asker)
    end.
