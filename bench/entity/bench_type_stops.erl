%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `type_stops': whether the waits of a stopping node's entity types add up.
-module(bench_type_stops).

-behaviour(application).

-export([section/2]).
%% On a node
-export([boot/1, keep_busy/1]).
%% The application, its supervisor and its entities
-export([start/2, stop/1, init/1, handle_call/3]).

-define(TYPES, 20).
-define(WAIT_MS, 600000).
-define(ROUNDS_MAX, 3).

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("type_stops", "SIGTERM with a hung handler and a long poll in each type"),
    row("20 types, beside a second node", 1, Setup, Rounds),
    row("20 types, on the last node", 0, Setup, Rounds).

-spec row(string(), Peers :: 0..1, bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
row(What, Peers, Setup, Rounds) ->
    Measure = fun
        (holt) -> measure(holt_ct_types:names(?TYPES), Peers, Setup);
        (one) -> measure(holt_ct_types:names(1), Peers, Setup)
    end,
    Times = bench_rows:rounds(min(Rounds, ?ROUNDS_MAX), [holt, one], Measure),
    bench_rows:row(What, time, holt, [{one, "one type"}], #{one => 1.3}, Times).

-spec measure([module()], Peers :: 0..1, bench_nodes:setup()) -> Ns :: integer().
measure(Types, Peers, Setup) ->
    [Old | Others] = Nodes = [start_node(Types, Setup) || _ <- lists:seq(0, Peers)],
    ok = bench_nodes:call(Old, ?MODULE, keep_busy, [Types]),
    ok = bench_nodes:connect(Nodes),
    Ready = #{members => length(Nodes), timeout => ?WAIT_MS},
    _ = [ok = bench_nodes:call(N, holt_cluster, await_ready, [T, Ready]) || N <- Nodes, T <- Types],
    Ns = bench_nodes:terminate(Old),
    lists:foreach(fun bench_nodes:kill/1, Others),
    Ns.

-spec start_node([module()], bench_nodes:setup()) -> bench_nodes:bench_node().
start_node(Types, Setup) ->
    Name = "t" ++ integer_to_list(erlang:unique_integer([positive])),
    Node = bench_nodes:start(Setup, Name, [holt], []),
    ok = bench_nodes:call(Node, logger, set_primary_config, [level, critical]),
    ok = bench_nodes:call(Node, ?MODULE, boot, [Types]),
    Node.

%% @doc Starts the types in an application, so that SIGTERM stops them one after another.
-spec boot([module()]) -> ok.
boot(Types) ->
    ignore = holt_ct_types:define(Types, ?MODULE),
    ok = application:load({application, ?MODULE, [{mod, {?MODULE, Types}}]}),
    application:start(?MODULE).

%% @doc Returns when each type has a hung handler and a long poll.
-spec keep_busy([module()]) -> ok.
keep_busy(Types) ->
    lists:foreach(fun occupy/1, [{Type, How} || Type <- Types, How <- [hang, poll]]).

-spec occupy({module(), hang | poll}) -> ok.
occupy({Type, How}) ->
    _ = spawn(holt_entity, call, [Type, How, {How, self()}, ?WAIT_MS]),
    receive
        {?MODULE, began} -> ok
    end.

%% @private
-spec start(application:start_type(), [module()]) -> supervisor:startlink_ret().
start(_Type, Types) ->
    supervisor:start_link(?MODULE, {tree, Types}).

%% @private
-spec stop(term()) -> ok.
stop(_State) ->
    ok.

%% @private
-spec init({tree, [module()]} | hang | poll) -> {ok, term()}.
init({tree, Types}) ->
    {ok, {#{}, [holt_entity:child_spec(Type, #{redistribution => passive}) || Type <- Types]}};
init(Id) ->
    {ok, Id}.

%% @private
-spec handle_call({hang | poll, pid()}, gen_server:from(), State) -> {noreply, State}.
handle_call({How, Observer}, _From, State) ->
    Observer ! {?MODULE, began},
    case How of
        hang -> timer:sleep(?WAIT_MS);
        poll -> ok
    end,
    {noreply, State}.
