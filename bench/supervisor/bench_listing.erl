%% SPDX-License-Identifier: Apache-2.0
%% @doc The section `listing': counts and lists of children, the wait for peers of a lone node, and
%% stops by a caller that has a long mailbox.
-module(bench_listing).

-export([section/2]).
%% On a node
-export([fill/3, time/2, first_starts/1, open/2, populate/1, terminate/2]).
%% Of a child
-export([start_link/1]).

-define(HORDE, 'Elixir.Horde.DynamicSupervisor').
-define(SUP, bench_listing_stops).
-define(STOPS, 500).
-define(WAITING, 20000).
-define(SLICE_NS, 25000000).

-type library() :: holt | horde.
-type supervisor() :: {module(), Name :: atom()}.

-spec section(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
section(Setup, Rounds) ->
    bench_rows:title("listing", "children that are counted, listed and stopped"),
    ok = lists_and_counts(Setup, Rounds),
    ok = lone_node(Setup, min(Rounds, 3)),
    stops(Setup, Rounds).

-spec lists_and_counts(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
lists_and_counts(Setup, Rounds) ->
    Others = bench_peers:beside([horde]),
    Libraries = [holt | [Library || {Library, _} <- Others]],
    Node = bench_nodes:start(Setup, "a", Libraries, []),
    Large = [#{id => Id, tag => <<"abc">>, on => true} || Id <- lists:seq(1, 300)],
    Rows = fun({What, Count, Argument}) ->
        Sups = maps:from_list([{L, on(Node, fill, [L, Count, Argument])} || L <- Libraries]),
        Row = fun(Function, Goal) ->
            Time = fun(Library) -> on(Node, time, [map_get(Library, Sups), Function]) end,
            Times = bench_rows:rounds(Rounds, Libraries, Time),
            Title = [atom_to_list(Function), What],
            bench_rows:row(Title, time, holt, Others, #{horde => Goal}, Times)
        end,
        ok = Row(count_children, 0.5),
        ok = Row(which_children, 6)
    end,
    lists:foreach(Rows, [{", 2k", 2000, #{}}, {", 500 with 10 kB arguments", 500, Large}]),
    bench_nodes:stop(Node).

-spec lone_node(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
lone_node(Setup, Rounds) ->
    Time = fun(Count) ->
        Letter = "l" ++ integer_to_list(erlang:unique_integer([positive])),
        Node = bench_nodes:start(Setup, Letter, [holt], []),
        Ns = on(Node, first_starts, [Count]),
        ok = bench_nodes:stop(Node),
        Ns
    end,
    Times = bench_rows:rounds(Rounds, [5, 1], Time),
    bench_rows:row("five supervisors, lone node", time, 5, [{1, "one"}], #{1 => 1.5}, Times).

-spec stops(bench_nodes:setup(), Rounds :: pos_integer()) -> ok.
stops(Setup, Rounds) ->
    [Home, Other] = Nodes = [bench_nodes:start(Setup, [Letter], [holt], []) || Letter <- "bc"],
    _ = [on(Node, open, [holt, ?SUP]) || Node <- Nodes],
    ok = bench_nodes:connect(Nodes),
    ok = bench_nodes:call(Home, holt_cluster, await_ready, [?SUP, #{members => 2}]),
    Row = fun(Where, Host) ->
        Time = fun(Waiting) -> on(Home, terminate, [on(Host, populate, [?STOPS]), Waiting]) end,
        Times = bench_rows:rounds(Rounds, [?WAITING, 0], Time),
        What = ["terminate_child, ", Where, ", 20k messages"],
        bench_rows:row(What, time, ?WAITING, [{0, "empty mailbox"}], #{0 => 1.2}, Times)
    end,
    ok = Row("local", Home),
    ok = Row("remote", Other),
    lists:foreach(fun bench_nodes:stop/1, Nodes).

-spec on(bench_nodes:bench_node(), atom(), [term()]) -> term().
on(Node, Function, Arguments) ->
    bench_nodes:call(Node, ?MODULE, Function, Arguments).

%%--------------------------------------------------------------------
%% On a node

%% @doc Starts a supervisor that outlives the caller.
-spec open(library(), Name :: atom()) -> supervisor().
open(holt, Name) ->
    Options = #{name => Name, ids => generated, distribution => local},
    {ok, Pid} = holt_supervisor:start_link(Options),
    true = unlink(Pid),
    {holt_supervisor, Name};
open(horde, Name) ->
    Spec = ?HORDE:child_spec([{name, Name}, {strategy, one_for_one}]),
    {ok, _} = supervisor:start_child(kernel_safe_sup, Spec),
    {?HORDE, Name}.

-spec fill(library(), Count :: pos_integer(), Argument :: term()) -> supervisor().
fill(Library, Count, Argument) ->
    Sup = open(Library, list_to_atom(lists:concat([?MODULE, Library, Count]))),
    _ = start_children(Sup, Count, Argument),
    Sup.

-spec populate(Count :: pos_integer()) -> [pid()].
populate(Count) ->
    start_children({holt_supervisor, ?SUP}, Count, none).

%% Each specification has a shutdown time, which a record lists after the arguments.
-spec start_children(supervisor(), Count :: pos_integer(), Argument :: term()) -> [pid()].
start_children({Module, Name}, Count, Argument) ->
    Spec = #{start => {?MODULE, start_link, [Argument]}, shutdown => 1000},
    Start = fun(Id) ->
        {ok, Pid} = Module:start_child(Name, Spec#{id => Id}),
        Pid
    end,
    lists:map(Start, lists:seq(1, Count)).

-spec start_link(Argument :: term()) -> {ok, pid()}.
start_link(_Argument) ->
    {ok, proc_lib:spawn_link(timer, sleep, [infinity])}.

%% @doc Returns the nanoseconds per call.
-spec time(supervisor(), count_children | which_children) -> float().
time(Sup, Function) ->
    time(Sup, Function, bench_names:now_ns(), 1).

-spec time(supervisor(), atom(), StartNs :: integer(), Calls :: pos_integer()) -> float().
time({Module, Name} = Sup, Function, Start, Calls) ->
    _ = Module:Function(Name),
    case bench_names:now_ns() - Start of
        Ns when Ns < ?SLICE_NS -> time(Sup, Function, Start, Calls + 1);
        Ns -> Ns / Calls
    end.

%% @doc Returns the nanoseconds until so many supervisors, one after another, each have a child.
-spec first_starts(Count :: pos_integer()) -> integer().
first_starts(Count) ->
    Start = bench_names:now_ns(),
    _ = [fill(holt, Children, none) || Children <- lists:seq(1, Count)],
    bench_names:now_ns() - Start.

%% @doc Returns the nanoseconds per child.  The messages are off the heap, so that the garbage
%% collector does not visit them.
-spec terminate([pid()], Waiting :: non_neg_integer()) -> float().
terminate(Pids, Waiting) ->
    _ = process_flag(message_queue_data, off_heap),
    _ = [self() ! Message || Message <- lists:seq(1, Waiting)],
    Start = bench_names:now_ns(),
    _ = [ok = holt_supervisor:terminate_child(?SUP, Pid) || Pid <- Pids],
    (bench_names:now_ns() - Start) / length(Pids).
