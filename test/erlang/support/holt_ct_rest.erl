%% SPDX-License-Identifier: Apache-2.0
%% @doc Checks that a test leaves holt at rest on every node that it has started.
%%
%% The runners of Common Test and ExUnit install it, so a test need not ask for it. The kinds of
%% findings are:
%%
%% <ul>
%% <li>`slots': a scheduler has an active or queued job, or does not answer. Parked and delayed
%%     jobs belong to children that cannot start or move, and do not count.</li>
%% <li>`gates': the gate of a live process is closed.</li>
%% <li>`requests': the outbox holds a cast, or a caller waits for a courier.</li>
%% <li>`timed_out_stop': a graceful stop was ended by a timeout.</li>
%% </ul>
%%
%% The first three count only if they last for the whole deadline, so work that is under way does
%% not fail a test. Tests with clusters run one after another in a VM, and share one table.
-module(holt_ct_rest).

%% For tests
-export([expect/1, await/2]).
%% For the runners
-export([install/1, check_clusters/0, take_findings/0]).
%% On the nodes
-export([watch_stops/2, filter/2, check_node/1]).

-define(DEADLINE_MS, 10000).
-define(ANSWER_MS, 2000).
-define(LASTING, [slots, gates, requests]).

-type kind() :: slots | gates | requests | timed_out_stop.
-type finding() :: {kind(), Subject :: term(), Details :: term()}.

%%--------------------------------------------------------------------
%% For tests

%% @doc Declares that the current test ends with these kinds of trouble on purpose.
-spec expect([kind()]) -> ok.
expect(Kinds) ->
    true = ets:insert(?MODULE, [{expected, Kind} || Kind <- Kinds]),
    ok.

%% @doc Waits until this node is at rest. Returns the relevant findings that have lasted for `Ms'.
-spec await(IsRelevant :: fun((finding()) -> boolean()), Ms :: non_neg_integer()) -> [finding()].
await(IsRelevant, Ms) ->
    lasting(lists:filter(IsRelevant, find()), erlang:monotonic_time(millisecond) + Ms).

lasting([], _Deadline) ->
    [];
lasting(Findings, Deadline) ->
    case erlang:monotonic_time(millisecond) < Deadline of
        true ->
            timer:sleep(10),
            Before = maps:from_keys([{Kind, Subject} || {Kind, Subject, _} <- Findings], true),
            Still = [F || {Kind, Subject, _} = F <- find(), is_map_key({Kind, Subject}, Before)],
            lasting(Still, Deadline);
        false ->
            Findings
    end.

%%--------------------------------------------------------------------
%% For the runners

%% @doc Observes all clusters from now on. `OnStart' runs in each process that starts one.
-spec install(OnStart :: fun((Cluster :: pid()) -> ok)) -> ok.
install(OnStart) ->
    ?MODULE = ets:new(?MODULE, [named_table, public, bag, {heir, whereis(init), none}]),
    persistent_term:put({holt_test_cluster, observer}, fun(Event) -> observe(Event, OnStart) end).

observe({started, Cluster}, OnStart) ->
    OnStart(Cluster);
observe({booted, Control}, _OnStart) ->
    peer:call(Control, ?MODULE, watch_stops, [build(), stops_file()], 60000);
observe({ending, Nodes}, _OnStart) ->
    case ets:take(?MODULE, {checked, self()}) of
        [] -> check_nodes(Nodes);
        [_] -> ok
    end.

%% @doc Checks all running clusters now, instead of when they end.
-spec check_clusters() -> ok.
check_clusters() ->
    Clusters = holt_test_server:clusters(),
    lists:foreach(fun({Cluster, _Owner}) -> check_cluster(Cluster) end, Clusters).

check_cluster(Cluster) ->
    case holt_test_cluster:call(Cluster, links) of
        {links, {Links, _Dead}} ->
            true = ets:insert(?MODULE, {{checked, Cluster}}),
            check_nodes([{Node, Control} || {Node, Control, _} <- Links, is_pid(Control)]);
        {badarg, _Stopped} ->
            ok
    end.

check_nodes(Nodes) ->
    Kinds = ?LASTING -- [Kind || {_, Kind} <- ets:lookup(?MODULE, expected)],
    Checks = [
        spawn_monitor(fun() -> note(Node, ask_node(Control, Kinds)) end)
     || {Node, Control} <- Nodes
    ],
    lists:foreach(
        fun({_, Monitor}) ->
            receive
                {'DOWN', Monitor, process, _, _} -> ok
            end
        end,
        Checks
    ).

ask_node(Control, Kinds) ->
    try
        peer:call(Control, ?MODULE, check_node, [Kinds], 3 * ?DEADLINE_MS)
    catch
        exit:{timeout, _} -> [{slots, node, no_answer}];
        %% The node has stopped by itself.
        exit:{_, {gen_server, call, _}} -> [];
        Class:Reason:Stack -> [{slots, check_failed, {Class, Reason, Stack}}]
    end.

note(Node, Findings) ->
    ets:insert(?MODULE, [{found, {Node, Finding}} || Finding <- lists:sublist(Findings, 10)]).

%% @doc Returns what the current test has left and not declared, and forgets that test.
-spec take_findings() -> [{node(), finding()}].
take_findings() ->
    Expected = [Kind || {_, Kind} <- ets:take(?MODULE, expected)],
    Found = [Finding || {_, Finding} <- ets:take(?MODULE, found)] ++ take_stops(),
    [Finding || {_, {Kind, _, _}} = Finding <- Found, not lists:member(Kind, Expected)].

take_stops() ->
    case file:consult(stops_file()) of
        {ok, Stops} ->
            ok = file:delete(stops_file()),
            Stops;
        {error, enoent} ->
            []
    end.

%% A node whose stop has timed out is gone when the test ends, so it leaves a note in this file.
stops_file() ->
    filename:join(os:getenv("TMPDIR", "/tmp"), "holt_ct_rest." ++ os:getpid()).

build() ->
    filename:absname(code:which(holt_nif)).

%%--------------------------------------------------------------------
%% On the nodes

%% @doc Prepares a node that has just booted. A node of an earlier release is not checked.
-spec watch_stops(Build :: file:filename(), File :: file:filename()) -> ok.
watch_stops(Build, File) ->
    case build() of
        Build ->
            ok = persistent_term:put(?MODULE, checked),
            ok = logger:add_primary_filter(?MODULE, {fun ?MODULE:filter/2, File}),
            case logger:get_primary_config() of
                #{level := debug} -> ok;
                #{} -> logger:set_module_level(holt_reports, notice)
            end;
        _ ->
            ok
    end.

%% @doc Sees the warnings of `holt_reports' at any log level, and then applies that level.
-spec filter(logger:log_event(), File :: file:filename()) -> stop | ignore.
filter(#{meta := #{mfa := {holt_reports, _, _}}, level := Level, msg := Message}, File) ->
    ok = note_stop(Message, File),
    #{level := Primary} = logger:get_primary_config(),
    case logger:compare_levels(Level, Primary) of
        lt -> stop;
        _ -> ignore
    end;
filter(_Event, _File) ->
    ignore.

note_stop({Format, Arguments}, File) when is_list(Format) ->
    case string:find(Format, "the stop has timed out") of
        nomatch ->
            ok;
        _ ->
            Text = lists:flatten(io_lib:format(Format, Arguments)),
            Line = io_lib:format("~w.~n", [{node(), {timed_out_stop, log, Text}}]),
            file:write_file(File, Line, [append, raw])
    end;
note_stop(_Report, _File) ->
    ok.

-spec check_node([kind()]) -> [finding()].
check_node(Kinds) ->
    IsRelevant = fun({Kind, _, _}) -> lists:member(Kind, Kinds) end,
    case persistent_term:get(?MODULE, earlier_release) of
        checked -> await(IsRelevant, application:get_env(?MODULE, deadline_ms, ?DEADLINE_MS));
        earlier_release -> []
    end.

find() ->
    [{Kind, Subject, Details} || Kind <- ?LASTING, {Subject, Details} <- find_kind(Kind)].

find_kind(slots) ->
    lists:flatmap(fun jobs/1, supervisors());
find_kind(gates) ->
    Pids = [Pid || Pid <- keys(holt_gate), is_pid(Pid)],
    ByNode = maps:to_list(maps:groups_from_list(fun erlang:node/1, Pids)),
    [{Pid, closed} || {Node, Closed} <- ByNode, Pid <- alive(Node, Closed)];
find_kind(requests) ->
    Couriers = [holt_courier:process_name(Name) || Name <- supervisors()],
    [{Target, in_outbox} || Target <- keys(holt_backlog)] ++
        [{Caller, Courier} || Courier <- Couriers, Caller <- callers(whereis(Courier))].

supervisors() ->
    [
        Name
     || {{holt_children, Name}, _} <- persistent_term:get(),
        is_atom(Name),
        whereis(holt_children:process_name(Name)) =/= undefined
    ].

jobs(Name) ->
    try erpc:call(node(), holt_children, ask, [{Name, node()}, jobs], ?ANSWER_MS) of
        #{active := 0, queued := 0} -> [];
        down -> [];
        Counts -> [{Name, Counts}]
    catch
        error:{erpc, timeout} -> [{Name, no_answer}]
    end.

keys(Table) ->
    try
        [element(1, Row) || Row <- ets:tab2list(Table)]
    catch
        %% holt is not running.
        error:badarg -> []
    end.

%% The processes of a node that cannot be reached count as gone.
alive(Node, Pids) ->
    IsAlive = fun erlang:is_process_alive/1,
    try
        case lists:member(Node, nodes([this, connected])) of
            true -> erpc:call(Node, lists, filter, [IsAlive, Pids], ?ANSWER_MS);
            false -> []
        end
    catch
        error:{erpc, _} -> []
    end.

callers(undefined) ->
    [];
callers(Server) ->
    case process_info(Server, monitored_by) of
        {monitored_by, Monitors} -> lists:filter(fun is_calling/1, Monitors);
        undefined -> []
    end.

is_calling(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    process_info(Pid, current_function) =:= {current_function, {gen, do_call, 4}};
is_calling(_Other) ->
    false.
