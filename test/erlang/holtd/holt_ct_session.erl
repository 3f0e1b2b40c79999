%% SPDX-License-Identifier: Apache-2.0
%% @doc A supervised child with a name in a plain registry, and a cluster with a daemon for it.
%%
%% The child logs the integers that it gets as calls, casts or messages, and keeps them in a move.
-module(holt_ct_session).

-behaviour(gen_server).

-export([start_cluster/3, add_node/3, await_ready/2, stop_cluster/1]).
-export([start/3, start/4, start_named/3, log/2, fail_starts/3, is_asking/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-import(holt_test, [call/4]).

-define(WAIT_MS, 50000).

%% @doc Starts the registry `sessions', the supervisor `workers' and the names instance `named' on
%% each node, and a daemon.
start_cluster(Count, Options, Config) ->
    Supervisor = #{
        name => workers,
        handoff => true,
        settle_ms => 200,
        max_restarts => 1000,
        backoff => #{initial => 500, factor => 1, max => 500}
    },
    Registry = holt_registry:child_spec(#{name => sessions}),
    Names = holt_names:child_spec(#{name => named, settle_ms => 200, redistribution => passive}),
    Children = [Names, Registry, holt_supervisor:child_spec(Supervisor)],
    #{nodes := Nodes} =
        Cluster = holt_test:start_cluster(Count, Options#{
            children => Children,
            env => [{holt, [{default, false}]}, {kernel, [{logger_level, none}]}],
            cookie => holt_ct
        }),
    Path = holt_ct_program:socket_path(),
    Own = [{registry, sessions} | Config],
    Daemon = holt_ct_program:start_daemon(Own, Path, Nodes, ["--no-vote", "--instance=named"]),
    World = #{nodes => Nodes, cluster => Cluster, daemon => Daemon, path => Path},
    await_ready(World, Nodes),
    World.

add_node(#{cluster := Cluster} = World, Nodes, Options) ->
    await_ready(World, Nodes ++ [holt_test:add_node(Cluster, Options)]).

await_ready(#{daemon := Daemon}, Nodes) ->
    [holt_ct_daemon:members(Nodes, Instance, [Daemon]) || Instance <- [sessions, named]],
    Instances = [workers, named],
    Options = #{members => length(Nodes), timeout => ?WAIT_MS},
    [ok = call(Node, holt_cluster, await_ready, [I, Options]) || Node <- Nodes, I <- Instances],
    Nodes.

stop_cluster(#{cluster := Cluster, daemon := Daemon}) ->
    holt_daemon:stop(Daemon),
    holt_test:stop(Cluster).

%% @doc Starts a child on this node, and waits until the daemon has its name.
start(World, Node, Key) ->
    start(World, Node, Key, 0).

%% Each call of an integer takes `CallMs'.
start(#{daemon := Daemon}, Node, Key, CallMs) ->
    Start = {gen_server, start_link, [via(Key), ?MODULE, {Key, CallMs}, []]},
    {ok, First} = call(Node, holt_supervisor, start_child, [workers, #{id => Key, start => Start}]),
    {ok, Pid} =
        case node(First) of
            Node -> {ok, First};
            _ -> call(Node, holt_supervisor, move, [workers, Key, Node])
        end,
    ok = holt_ct_daemon:await_answer(Node, Daemon, {whereis, sessions, Key}, Pid),
    Pid.

%% @doc Does the same with a process of the names instance.
start_named(#{daemon := Daemon}, Node, Key) ->
    Start = [named, Key, gen_server, start_link, [?MODULE, {Key, 0}, []]],
    {ok, _} = call(Node, holt_names, register_name, Start),
    {ok, Pid} = call(Node, holt_names, move, [named, Key, Node]),
    ok = holt_ct_daemon:await_answer(Node, Daemon, {whereis, named, Key}, Pid),
    Pid.

log(Node, Key) ->
    call(Node, holt, call, [via(Key), log, ?WAIT_MS]).

%% @doc Has the starts of a child fail or succeed.  After `ask', they wait for one of those two.
%% After `{call, Server}', that server decides.
fail_starts(Nodes, Key, DoFail) ->
    [ok = call(Node, persistent_term, put, [{?MODULE, Key}, DoFail]) || Node <- Nodes],
    ok.

via(Key) ->
    holt_ct_program:via(sessions, Key).

init({Key, CallMs}) ->
    case await_outcome(Key) of
        true -> {stop, database_is_down};
        false -> {ok, #{log => [], held => [], call_ms => CallMs}}
    end.

await_outcome(Key) ->
    Try = fun() ->
        case persistent_term:get({?MODULE, Key}, false) of
            ask ->
                put(is_asking, true),
                again;
            {call, Server} ->
                gen_server:call(Server, may_fail, ?WAIT_MS);
            DoFail ->
                DoFail
        end
    end,
    holt_deadline:poll(Try, holt_deadline:new(?WAIT_MS), true).

%% @doc Returns whether a process is in a start that waits for its outcome.
is_asking(Pid) ->
    case call(node(Pid), erlang, process_info, [Pid, dictionary]) of
        {dictionary, Entries} -> lists:keymember(is_asking, 1, Entries);
        undefined -> false
    end.

handle_call(Number, _From, #{log := Log, call_ms := Ms} = State) when is_integer(Number) ->
    timer:sleep(Ms),
    {reply, Number, State#{log := [Number | Log]}};
handle_call(log, _From, #{log := Log} = State) ->
    {reply, lists:reverse(Log), State};
handle_call(hold, From, #{held := Held} = State) ->
    {noreply, State#{held := [From | Held]}};
handle_call(call_back, {Program, _}, State) ->
    {reply, gen_server:call(Program, ping, ?WAIT_MS), State};
handle_call(by_hand, {Pid, Tag}, State) ->
    Pid ! {Tag, done},
    {noreply, State};
handle_call({keep, Term}, _From, State) ->
    {reply, ok, State#{kept => Term}};
handle_call(kept, _From, #{kept := Term} = State) ->
    {reply, Term, State};
handle_call({register, Key}, _From, State) ->
    {reply, holt_registry:register_name({sessions, Key}, self()), State};
handle_call({watch, Pid}, _From, State) ->
    _ = monitor(process, Pid),
    {reply, ok, State};
handle_call({stop, Reason}, _From, State) ->
    {stop, Reason, State};
handle_call({holt, begin_handoff}, _From, #{log := Log} = State) ->
    {reply, {resume, Log}, State}.

handle_cast({holt, end_handoff, Old}, #{log := Log} = State) ->
    {noreply, State#{log := Log ++ Old}};
handle_cast(release, #{held := Held} = State) ->
    [gen_server:reply(From, released) || From <- Held],
    {noreply, State#{held := []}};
handle_cast(Entry, #{log := Log} = State) ->
    {noreply, State#{log := [Entry | Log]}}.

handle_info({holt, die}, State) -> {stop, shutdown, State};
handle_info({'DOWN', _, process, _, Reason}, State) -> handle_cast(Reason, State);
handle_info(Message, State) -> handle_cast(Message, State).
