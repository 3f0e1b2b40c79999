%% SPDX-License-Identifier: Apache-2.0
%% @doc Starts clusters of real nodes for tests, and injects netsplits, message loss and crashes.
%%
%% It works on one machine and needs no privileges.
%%
%% ```
%%   1> #{nodes := [A, B, _]} = holt_test:start_cluster(3, #{instances => [names]}).
%%   2> {ok, Pid} = holt_test:call(A, gen_event, start, [{via, holt_registry, {names, key}}]).
%%   3> ok = holt_test:await_in_sync(names, 10000).
%%   4> ok = holt_test:cut(A, B).
%%   5> holt_test:call(B, holt_registry, whereis_name, [{names, key}]) =:= Pid.
%%   true
%%   6> holt_test:stop().
%%   ok
%% '''
%%
%% Nodes run on the loopback with unique names and their own cookie, so tests can run concurrently.
%% They have this node's code paths and run holt. They are controlled through standard input and
%% output, so {@link call/4} works during a netsplit.
%%
%% A cluster is killed by {@link stop/0}, when its owner exits, or when this node stops. Functions
%% without a cluster argument use the clusters started by the caller or its ancestors, or else the
%% only one running. An invalid argument raises `badarg'.
%%
%% See the testing guide (docs/guides/testing.md).
-module(holt_test).

-compile({parse_transform, holt_doc}).

-export([start_cluster/1, start_cluster/2, stop/0, stop/1]).
-export([add_node/1, add_node/2, shutdown/1]).
-export([partition/2, cut/2, cut_one_way/2, drop/3, heal/0, heal/1, heal/2]).
-export([kill/1, restart/1, freeze/1, thaw/1, os_pid/1]).
-export([await_in_sync/2, await_in_sync/3, isolated/1, isolated/2]).
-export([call/2, call/4, terminate_children/1, check_store/1]).
%% For what belongs to this module
-export([wait_until/2]).
%% Words for errors: EEP 54
-export([format_error/2]).

-export_type([cluster/0, options/0, broken_rule/0]).

-type broken_rule() :: {Rule :: atom(), Explanation :: binary()}.
%% A rule of {@link check_store/1}, with what it demands and what the store has returned.

-type cluster() :: #{nodes := [node()], daemons := [node()], cluster := pid()}.
%% A running cluster. Its nodes and daemons are listed in the order in which they started.

-type options() :: #{
%% The options of {@link start_cluster/2}.

    instances => [atom() | holt_registry:options()],
    %% So many daemons as well; 0. They run as soon as there is an instance for them.
    holtd => non_neg_integer(),
    %% By how much holt takes the wall clock of each node to be wrong, one number for each.
    clock_offset_ms => [integer()],
    %% Applications to start on each node, besides holt.
    applications => [atom()],
    %% The application environment of each node, as in a sys.config.
    env => [{atom(), [{atom(), term()}]}],
    %% A supervision tree for each node, started once the node is connected. It belongs to an
    %% application, so {@link shutdown/1} stops it in order.
    children => [supervisor:child_spec()],
    %% The kernel parameter. OTP's default is true; here it is false, which partial netsplits need.
    prevent_overlapping_partitions => boolean(),
    %% More arguments for `erl'.
    args => [string()],
    %% Links from each to each, which is the default; else the test makes them.
    connect => boolean(),
    %% The cluster's; if not told then one that nobody knows.
    cookie => atom(),
    %% The cluster ends with this process; the calling one. `none': at stop/0, or with this
    %% node.
    owner => pid() | none,
    %% What {@link drop/3} draws from; 1.
    seed => integer()
}.

-define(CALL_MS, 60000).
-define(STEP_MS, 5).

%% What a wrong use raises; the arguments are those of the function it stands in.
-define(WRONG(Cause, Arguments),
    erlang:error(badarg, Arguments, [{error_info, #{module => ?MODULE, cause => Cause}}])
).

%% Likewise, and what did not work, and what did.
-define(RESULT(Answer, Arguments),
    case Answer of
        {badarg, Cause} -> ?WRONG(Cause, Arguments);
        {failed, Reason} -> erlang:error(Reason);
        Result -> Result
    end
).

%%--------------------------------------------------------------------
%% Clusters

%% @equiv start_cluster(N, #{})
-spec start_cluster(N :: pos_integer()) -> cluster().
start_cluster(N) ->
    ?RESULT(holt_test_cluster:start(N, #{}, self()), [N]).

%% @doc Starts `N' fully connected nodes and returns the cluster.
%%
%% The calling node is not part of it. If that node has no name, it becomes a hidden distributed
%% node, and stays one.
%%
%% == Options ==
%%
%% <ul>
%% <li>`instances': registries to run on every node and daemon, as names or as options of
%%     {@link holt_registry:start_link/1}. Use `keys => group' for a scope. They restart with their
%%     node.</li>
%% <li>`children': a supervision tree for each node, started once the node is connected. It belongs
%%     to an application, so {@link shutdown/1} stops it gracefully.</li>
%% <li>`applications': applications to start on each node, besides holt.</li>
%% <li>`env': the application environment of each node. Nodes do not read your project's
%%     configuration.</li>
%% <li>`holtd': the number of daemons. They start once there is an instance. Defaults to 0.</li>
%% <li>`clock_offset_ms': a list with one offset per node, added to the wall clock that holt
%%     sees.</li>
%% <li>`prevent_overlapping_partitions': the kernel parameter. Defaults to `false', unlike in OTP,
%%     because partial netsplits need that.</li>
%% <li>`connect': if `false', the nodes start disconnected.</li>
%% <li>`args': more arguments for `erl', as strings.</li>
%% <li>`cookie': the cluster's cookie. Defaults to a random one.</li>
%% <li>`owner': the process whose exit kills the cluster, or `none'. Defaults to the caller.</li>
%% <li>`seed': the random seed for {@link drop/3}. Defaults to 1.</li>
%% </ul>
-spec start_cluster(N :: pos_integer(), options() | [{atom(), term()}]) -> cluster().
start_cluster(N, Options) ->
    ?RESULT(holt_test_cluster:start(N, Options, self()), [N, Options]).

%% @doc Kills the nodes and daemons of the caller's clusters, if any.
-spec stop() -> ok.
stop() ->
    ?RESULT(each(fun holt_test_cluster:stop/1), []).

%% @doc Kills the nodes and daemons of `Cluster'.
-spec stop(cluster()) -> ok.
stop(Cluster) ->
    ?RESULT(each(Cluster, fun holt_test_cluster:stop/1), [Cluster]).

%%--------------------------------------------------------------------
%% Cuts

%% @doc Creates a netsplit: disconnects each node of `Left' from each node of `Right' until
%% {@link heal/0}.
-spec partition(Left :: [node(), ...], Right :: [node(), ...]) -> ok.
partition(Left, Right) ->
    ?RESULT(sides(Left, Right), [Left, Right]).

%% @doc Disconnects two nodes until {@link heal/2}, and leaves their other connections up.
%%
%% Both nodes have seen the disconnect when this returns. At most one of them may be a daemon.
-spec cut(node(), node()) -> ok.
cut(Left, Right) ->
    ?RESULT(pair({partition, [Left], [Right]}, Left, Right), [Left, Right]).

%% @doc Drops all of holt's messages from `From' to `To', but keeps the nodes connected.
%%
%% Other messages and monitors are unaffected. This is {@link drop/3} with a share of 1.
-spec cut_one_way(From :: node(), To :: node()) -> ok.
cut_one_way(From, To) ->
    ?RESULT(pair({drop, From, To, 1.0}, From, To), [From, To]).

%% @doc Drops a random share, from 0 to 1, of holt's messages from `From' to `To'.
%%
%% At most one of them may be a daemon. If `From' is a daemon, the connection is reopened.
-spec drop(From :: node(), To :: node(), Share :: number()) -> ok.
drop(From, To, Share) when is_number(Share), Share >= 0, Share =< 1 ->
    ?RESULT(pair({drop, From, To, float(Share)}, From, To), [From, To, Share]);
drop(From, To, Share) ->
    ?WRONG(#{3 => "not a number from 0 to 1"}, [From, To, Share]).

%% @doc Ends all netsplits and message loss, and thaws frozen nodes.
%%
%% All running nodes are connected when this returns.
-spec heal() -> ok.
heal() ->
    ?RESULT(each(fun(Pid) -> holt_test_cluster:call(Pid, heal) end), []).

%% @doc Heals `Cluster' as {@link heal/0} does.
-spec heal(cluster()) -> ok.
heal(Cluster) ->
    ?RESULT(each(Cluster, fun(Pid) -> holt_test_cluster:call(Pid, heal) end), [Cluster]).

%% @doc Ends the netsplit and message loss between two nodes, and waits until they are connected.
-spec heal(node(), node()) -> ok.
heal(Left, Right) ->
    ?RESULT(pair({heal, Left, Right}, Left, Right), [Left, Right]).

%%--------------------------------------------------------------------
%% Nodes

%% @equiv add_node(Cluster, #{})
-spec add_node(cluster()) -> node().
add_node(Cluster) ->
    ?RESULT(add(Cluster, #{}), [Cluster]).

%% @doc Starts one more node, under a name that the cluster has never used, and returns the name.
%%
%% The node has the cluster's options and connects to every running node. `Options' may replace
%% `applications', `args', `children', `connect' and `env' for this node. With `connect => false'
%% it boots alone, and {@link heal/0} connects it.
-spec add_node(cluster(), options() | [{atom(), term()}]) -> node().
add_node(Cluster, Options) ->
    ?RESULT(add(Cluster, Options), [Cluster, Options]).

%% @doc Sends SIGTERM to a node or daemon, or to several at once, and waits until they have exited.
%%
%% Applications stop in order, as in a deploy. Raises `{still_alive, Node}' after 60 seconds.
-spec shutdown(node() | [node(), ...]) -> ok.
shutdown(Node) when is_atom(Node) ->
    ?RESULT(one({shutdown, [Node]}, Node), [Node]);
shutdown(Nodes) ->
    case cluster_of(Nodes) of
        {ok, Pid} -> ?RESULT(holt_test_cluster:call(Pid, {shutdown, lists:usort(Nodes)}), [Nodes]);
        {error, Text} -> ?WRONG(#{1 => Text}, [Nodes])
    end.

%% @doc Kills a node or daemon with SIGKILL and waits until it has exited.
-spec kill(node()) -> ok.
kill(Node) ->
    ?RESULT(one({kill, Node}, Node), [Node]).

%% @doc Restarts a node or daemon with the same name and options, killing it first if it is running.
%%
%% It reconnects to all nodes except those from which it was cut.
-spec restart(node()) -> ok.
restart(Node) ->
    ?RESULT(one({restart, Node}, Node), [Node]).

%% @doc Suspends a node or daemon with SIGSTOP. Its connections stay up until `net_ticktime'
%% expires.
-spec freeze(node()) -> ok.
freeze(Node) ->
    ?RESULT(one({freeze, Node}, Node), [Node]).

%% @doc Resumes a frozen node or daemon with SIGCONT.
-spec thaw(node()) -> ok.
thaw(Node) ->
    ?RESULT(one({thaw, Node}, Node), [Node]).

%% @doc Returns the operating system's process id of a node or daemon.
-spec os_pid(node()) -> string().
os_pid(Node) ->
    ?RESULT(one({os_pid, Node}, Node), [Node]).

%% @doc Runs `Fun' on `Node' and returns its result, even during a netsplit.
%%
%% The function's module must be on the code path.
-spec call(node(), fun(() -> Result)) -> Result.
call(Node, Fun) when is_function(Fun, 0) ->
    case run(Node, erlang, apply, [Fun, []]) of
        {result, Result} -> Result;
        {badarg, Cause} -> ?WRONG(Cause, [Node, Fun])
    end;
call(Node, Fun) ->
    ?WRONG(#{2 => "not a fun without arguments"}, [Node, Fun]).

%% @doc Applies a function on `Node' in a temporary process and returns its result, even during a
%% netsplit.
-spec call(node(), module(), atom(), [term()]) -> term().
call(Node, Module, Function, Arguments) ->
    case run(Node, Module, Function, Arguments) of
        {result, Result} -> Result;
        {badarg, Cause} -> ?WRONG(Cause, [Node, Module, Function, Arguments])
    end.

%%--------------------------------------------------------------------
%% Instances

%% @doc Waits until all running members of `Instance' are in sync with those they are not cut from.
%%
%% Returns `ok'. After `TimeoutMs' it raises an error that contains the last state seen.
-spec await_in_sync(Instance :: atom(), TimeoutMs :: non_neg_integer()) -> ok.
await_in_sync(Instance, TimeoutMs) ->
    ?RESULT(await(mine(), Instance, TimeoutMs, 1), [Instance, TimeoutMs]).

%% @doc Waits for the members of `Instance' in `Cluster', as {@link await_in_sync/2} does.
-spec await_in_sync(cluster(), Instance :: atom(), TimeoutMs :: non_neg_integer()) -> ok.
await_in_sync(#{cluster := Pid} = Cluster, Instance, TimeoutMs) when is_pid(Pid) ->
    ?RESULT(await({ok, [Pid]}, Instance, TimeoutMs, 2), [Cluster, Instance, TimeoutMs]);
await_in_sync(Cluster, Instance, TimeoutMs) ->
    ?WRONG(#{1 => "not a cluster from start_cluster"}, [Cluster, Instance, TimeoutMs]).

%% @doc Starts a registry with a unique name that stops when the caller exits, and returns the name.
%%
%% The argument is a prefix for the name, or registry options that include one. The registry runs on
%% all nodes and daemons of the clusters that the caller owns or that have no owner. Daemons are
%% restarted with the new registry. Without such a cluster, it runs on this node.
%%
%% ```
%%   1> holt_registry:count(holt_test:isolated(names)).
%%   0
%% '''
-spec isolated(atom() | holt_registry:options()) -> Instance :: atom().
isolated(NameOrOptions) ->
    ?RESULT(isolate(NameOrOptions, 1, fun nearest/0), [NameOrOptions]).

%% @doc Starts a uniquely named registry on all nodes of `Cluster', as {@link isolated/1} does.
-spec isolated(cluster(), atom() | holt_registry:options()) -> Instance :: atom().
isolated(#{cluster := Pid} = Cluster, NameOrOptions) when is_pid(Pid) ->
    ?RESULT(isolate(NameOrOptions, 2, fun() -> {ok, [Pid]} end), [Cluster, NameOrOptions]);
isolated(Cluster, NameOrOptions) ->
    ?WRONG(#{1 => "not a cluster from start_cluster"}, [Cluster, NameOrOptions]).

%% @doc Checks that a store keeps the contract of {@link holt_store}, for the callbacks that it has.
%%
%% It takes the value of the option `store', starts the store's `child_specs/1', and calls it from
%% several processes on this node. Its rows have random kinds and ids that begin with `holt_check_',
%% and it deletes them. It skips entities or leases if `init/2' refuses that use.
%%
%% ```
%%   1> holt_test:check_store(holt_store_map).
%%   ok
%% '''
-spec check_store(module() | {module(), map() | [{atom(), term()}]}) ->
    ok | {error, [broken_rule(), ...]}.
check_store(Store) ->
    case holt_test_store:check(Store) of
        {invalid, Cause} -> erlang:error(badarg, [Store], holt_error:info(Cause));
        Result -> Result
    end.

%% @doc Stops and removes all children of a supervisor or names instance.
%%
%% That includes the children on other nodes, and those that are restarting or in quarantine.
%%
%% ```
%%   1> {ok, _} = holt_supervisor:start_link(#{name => doc_clear, settle_ms => 1}).
%%   2> {ok, _} = holt_supervisor:start_child(doc_clear,
%%          #{id => a, start => {gen_event, start_link, []}}).
%%   3> ok = holt_test:terminate_children(doc_clear).
%%   4> holt_supervisor:which_children(doc_clear).
%%   []
%% '''
-spec terminate_children(holt_supervisor:supervisor()) -> ok.
terminate_children(Sup) ->
    case holt_address:on(Sup, {?MODULE, terminate_children, []}, fun clear/1, infinity) of
        {invalid, Cause} -> erlang:error(badarg, [Sup], holt_error:info(Cause));
        ok -> ok
    end.

-spec clear(Supervisor :: atom()) -> ok | holt_nif:invalid().
clear(Sup) ->
    Name = holt_parts:supervisor(Sup),
    Entities = [Id || {Id, _, _, _} <- holt_children_and_entities:list(Name)],
    case holt_child:fold(Name, fun(Id, _Owner, _Value, Ids) -> [Id | Ids] end, Entities) of
        {invalid, Cause} -> {invalid, Cause};
        Ids -> lists:foreach(fun(Id) -> terminate_child(Name, Id) end, Ids)
    end.

-spec terminate_child(Supervisor :: atom(), Id :: term()) -> ok.
terminate_child(Name, Id) ->
    case holt_supervisor:terminate_child(Name, Id) of
        ok -> ok;
        {error, not_found} -> ok;
        {error, Reason} -> erlang:error({not_terminated, Id, Reason})
    end.

%%--------------------------------------------------------------------
%% Errors

%% @private
-spec format_error(term(), erlang:stacktrace()) -> #{pos_integer() | general => string()}.
format_error(_Reason, [{_, _, _, Info} | _]) ->
    #{cause := Cause} = proplists:get_value(error_info, Info),
    Cause.

%%--------------------------------------------------------------------
%% Waiting

%% @private
%% @doc Wait until the fun says true, until this moment of the monotonic clock; then what
%% it says instead is the error.
-spec wait_until(fun(() -> true | term()), DeadlineMs :: integer()) -> ok.
wait_until(Fun, DeadlineMs) ->
    case Fun() of
        true ->
            ok;
        Other ->
            erlang:monotonic_time(millisecond) < DeadlineMs orelse error({not_in_time, Other}),
            receive
            after ?STEP_MS -> ok
            end,
            wait_until(Fun, DeadlineMs)
    end.

%%--------------------------------------------------------------------
%% Internal

-type answer(Result) ::
    Result | {badarg, #{pos_integer() | general => string()}} | {failed, term()}.

-spec add(cluster(), term()) -> answer(node()).
add(#{cluster := Pid}, Options) when is_pid(Pid) ->
    case holt_test_options:for_node(Options) of
        {ok, Checked} -> holt_test_cluster:call(Pid, {add_node, Checked});
        Wrong -> Wrong
    end;
add(_, _) ->
    {badarg, #{1 => "not a cluster from start_cluster"}}.

-spec sides([node()], [node()]) -> answer(ok).
sides(Left, Right) ->
    case {cluster_of(Left), cluster_of(Right)} of
        {{error, Text}, _} ->
            {badarg, #{1 => Text}};
        {_, {error, Text}} ->
            {badarg, #{2 => Text}};
        _ ->
            case Left -- Right of
                Left -> pair({partition, Left, Right}, hd(Left), hd(Right));
                _ -> {badarg, #{2 => "has a node of the other side; the sides must be disjoint"}}
            end
    end.

-spec cluster_of(term()) -> {ok, pid()} | {error, string()}.
cluster_of(Nodes) when length(Nodes) > 0 ->
    Clusters = [Pid || Node <- Nodes, {Pid, _} <- [holt_test_server:find(Node)]],
    case lists:usort(Clusters) of
        [Cluster] when length(Clusters) =:= length(Nodes) -> {ok, Cluster};
        _ -> {error, "not all of these nodes belong to one running holt_test cluster"}
    end;
cluster_of(_) ->
    {error, "not a non-empty list of nodes"}.

-spec pair(term(), node(), node()) -> answer(ok).
pair(Request, Left, Right) ->
    case {holt_test_server:find(Left), holt_test_server:find(Right)} of
        {undefined, _} -> {badarg, #{1 => unknown()}};
        {_, undefined} -> {badarg, #{2 => unknown()}};
        {_, _} when Left =:= Right -> {badarg, #{2 => "the same node as the first argument"}};
        {{Pid, _}, {Pid, _}} -> holt_test_cluster:call(Pid, Request);
        {_, _} -> {badarg, #{2 => "not in the same cluster as the first argument"}}
    end.

-spec one(term(), node()) -> answer(term()).
one(Request, Node) ->
    case holt_test_server:find(Node) of
        undefined -> {badarg, #{1 => unknown()}};
        {Pid, _} -> holt_test_cluster:call(Pid, Request)
    end.

-spec unknown() -> string().
unknown() ->
    "not a node of a running holt_test cluster".

-spec run(node(), module(), atom(), [term()]) ->
    {result, term()} | {badarg, #{pos_integer() => string()}}.
run(Node, Module, Function, Arguments) ->
    case holt_test_server:find(Node) of
        undefined ->
            {badarg, #{1 => unknown()}};
        {_, daemon} ->
            {badarg, #{1 => "a holtd daemon, which cannot run Erlang code"}};
        {_, Control} ->
            try
                {result, peer:call(Control, Module, Function, Arguments, ?CALL_MS)}
            catch
                exit:{noproc, _} -> {badarg, #{1 => "the node is down; call restart/1"}}
            end
    end.

-spec each(fun((pid()) -> answer(ok))) -> answer(ok).
each(Fun) ->
    case mine() of
        {ok, Pids} -> each_of(Pids, Fun);
        Wrong -> Wrong
    end.

-spec each(cluster(), fun((pid()) -> answer(ok))) -> answer(ok).
each(#{cluster := Pid}, Fun) when is_pid(Pid) -> Fun(Pid);
each(_, _) -> {badarg, #{1 => "not a cluster from start_cluster"}}.

-spec each_of([pid()], fun((pid()) -> answer(ok))) -> answer(ok).
each_of([], _Fun) ->
    ok;
each_of([Pid | Rest], Fun) ->
    case Fun(Pid) of
        ok -> each_of(Rest, Fun);
        Wrong -> Wrong
    end.

-spec await(answer({ok, [pid()]}), term(), term(), pos_integer()) -> answer(ok).
await(_, Instance, _, Position) when not is_atom(Instance) ->
    {badarg, #{Position => "not the name of a registry"}};
await(_, _, TimeoutMs, Position) when not is_integer(TimeoutMs); TimeoutMs < 0 ->
    {badarg, #{Position + 1 => "not a time in milliseconds"}};
await({ok, []}, _, _, _) ->
    {badarg, #{general => "no cluster is running; call start_cluster/2"}};
await({ok, Pids}, Instance, TimeoutMs, _) ->
    each_of(Pids, fun(Pid) -> holt_test_cluster:await_in_sync(Pid, Instance, TimeoutMs) end);
await(Wrong, _, _, _) ->
    Wrong.

%% The clusters that a process means when it does not say which.
-spec mine() -> answer({ok, [pid()]}).
mine() ->
    Clusters = holt_test_server:clusters(),
    case own(family(), Clusters) of
        [] when length(Clusters) > 1 ->
            Text = "several clusters are running, none started by this process; pass the cluster",
            {badarg, #{general => Text}};
        [] ->
            {ok, [Pid || {Pid, _} <- Clusters]};
        Own ->
            {ok, Own}
    end.

%% Those where it may start an instance without being told.
-spec nearest() -> {ok, [pid()]}.
nearest() ->
    Clusters = holt_test_server:clusters(),
    case own(family(), Clusters) of
        [] -> {ok, [Pid || {Pid, none} <- Clusters]};
        Own -> {ok, Own}
    end.

%% Of the first of these processes that has any.
-spec own([pid()], [{pid(), pid() | none}]) -> [pid()].
own([], _Clusters) ->
    [];
own([Process | Others], Clusters) ->
    case [Pid || {Pid, Owner} <- Clusters, Owner =:= Process] of
        [] -> own(Others, Clusters);
        Own -> Own
    end.

%% This process, and those by which it was started, as far as they are known, in turn.
-spec family() -> [pid()].
family() ->
    Told = get_list('$ancestors') ++ get_list('$callers'),
    lists:reverse(parents(self(), [])) ++ [Pid || Pid <- Told, is_pid(Pid)].

-spec get_list(atom()) -> [term()].
get_list(Key) ->
    case get(Key) of
        List when is_list(List) -> List;
        _ -> []
    end.

-spec parents(pid(), [pid()]) -> [pid()].
parents(Pid, Younger) ->
    Known = [Pid | Younger],
    case node(Pid) =:= node() andalso process_info(Pid, parent) of
        {parent, Parent} when is_pid(Parent) -> parents(Parent, Known);
        _ -> Known
    end.

-spec isolate(term(), pos_integer(), fun(() -> {ok, [pid()]})) -> answer(atom()).
isolate(Name, Position, Where) when is_atom(Name) ->
    isolate(#{name => Name}, Position, Where);
isolate(Options, Position, Where) ->
    case holt_options:parse(Options) of
        {ok, #{name := Name}} ->
            Unique = unique(Name),
            start_isolated(Unique, rename(Unique, Options), Where());
        {error, _} ->
            {badarg, #{Position => "neither a registry name nor valid registry options"}}
    end.

-spec start_isolated(atom(), holt_registry:options(), {ok, [pid()]}) -> answer(atom()).
start_isolated(Unique, Options, {ok, []}) ->
    {ok, _} = application:ensure_all_started(holt),
    named(Unique, holt_test_server:add_instance(Unique, Options));
start_isolated(Unique, Options, {ok, Pids}) ->
    Add = fun(Pid) -> holt_test_cluster:call(Pid, {add_instance, Unique, Options, self()}) end,
    named(Unique, each_of(Pids, Add)).

-spec named(atom(), ok | {error, term()} | answer(none())) -> answer(atom()).
named(Unique, ok) -> Unique;
named(_, {error, Reason}) -> {failed, Reason};
named(_, Wrong) -> Wrong.

-spec unique(atom()) -> atom().
unique(Name) ->
    Number = erlang:unique_integer([positive]),
    list_to_atom(lists:concat([Name, ".", os:getpid(), ".", Number])).

-spec rename(atom(), holt_registry:options()) -> holt_registry:options().
rename(Unique, #{} = Options) -> Options#{name := Unique};
rename(Unique, Options) -> [{name, Unique} | [Pair || Pair <- Options, not is_name(Pair)]].

-spec is_name(term()) -> boolean().
is_name({name, _}) -> true;
is_name(_) -> false.
