%% SPDX-License-Identifier: Apache-2.0
%% @doc A supervisor that a cluster shares: each child runs on one of its nodes, and elsewhere when
%% that is gone.
%%
%% A supervisor is started on each node that takes part, under the same name:
%%
%% ```
%%   {ok, _} = holt_supervisor:start_link(#{name => my_sup}),
%%   {ok, Pid} = holt_supervisor:start_child(my_sup, #{
%%       id => cart_7, start => {cart, start_link, [7]}
%%   }),
%%   {error, {already_started, Pid}} = holt_supervisor:start_child(my_sup, #{...}),
%%   ok = holt_supervisor:terminate_child(my_sup, cart_7).
%% '''
%%
%% On which node a child runs follows from its id and the members that are there: see {@link
%% holt_distribution}.  A node dies: its children are started again on others.  One is stopped: they
%% move before it ends.  Nodes that were cut off from each other may both have a child; when they
%% meet again one of the two is stopped.
%%
%% Each child is alone: one that takes long to start, or to end, or that crashes over and over
%% delays and stops no other.  What is said to `start_child/2' is done in the calling process and on
%% the node of the child; no other process is in the way.
%%
%% All members know all children, so {@link which_children/1} and the like ask nobody.  Where a
%% supervisor is asked for, its name, `{Name, Node}' or the pid of its root process will do.  Wrong
%% use raises `badarg', and the shell says what was wrong.  {@link holt_cluster} tells of members,
%% and how they are; docs/guides/supervisor.md what is promised when some are lost.
-module(holt_supervisor).

-include("holt_badarg.hrl").

%% Instances
-export([start_link/1, start_link/3, child_spec/1, stop/1, stop/2, stop/3]).
%% Children
-export([start_child/2, terminate_child/2, delete_child/2, restart_child/2]).
-export([which_children/1, which_children/2, count_children/1, explain/2]).
%% Moving children
-export([move/3, rebalance/2, rebalance/3]).
%% This member
-export([wait_for_quorum/2, drain/2]).

-export_type([supervisor/0, options/0, child_spec/0, child/0, explanation/0, rebalanced/0]).

%% Its name on this node, or on another one; or the pid of its root process.
-type supervisor() :: atom() | {Name :: atom(), node()} | pid().
%% `name' is needed; what else there is: {@link start_link/1}.
-type options() :: holt_options:options().
%% As of `supervisor': a map, or a tuple of six; or, as Elixir has it, a module with `child_spec/1',
%% alone or with its argument.
-type child_spec() :: supervisor:child_spec() | module() | {module(), Argument :: term()}.
%% As `supervisor' lists them; the id of one that was generated is `undefined', unless it has
%% crashed too often: then there is no pid.
-type child() ::
    {Id :: term(), pid() | restarting | undefined, worker | supervisor, [module()] | dynamic}.
-type explanation() :: #{
    supervisor := atom(),
    id := term(),
    %% `quarantined': it has crashed too often; {@link restart_child/2}. `waiting': its member is
    %% gone, has given it away, or has no quorum, and the next one in line is about to start it.
    %% `ended': deprecated, and never reported.
    state := running | restarting | quarantined | waiting | ended,
    pid := pid() | undefined,
    %% Who is to run it, and who would be next, the first one first.
    member := holt_nif:member() | undefined,
    next := [holt_nif:member()],
    %% Deprecated: always 1.
    generation := pos_integer(),
    %% Counts changes of owner, from 1.
    epoch := pos_integer(),
    %% Whether a majority of the members has agreed that it runs there.
    confirmed := boolean(),
    %% Where it runs: how often it was started again lately, and why it does not run.
    restarts => non_neg_integer(),
    reason => term()
}.
%% The plan, or the report of a run.
-type rebalanced() :: {ok, [holt_moves:step()] | holt_moves:report()}.
-type started() :: {ok, pid()} | {ok, pid(), Info :: term()}.

%% How long who asks for the root's name waits.
-define(NAME_MS, 5000).

%% The next members of a child that are told.
-define(NEXT_MAX, 3).

-define(DRAIN_MS, 60000).

%%--------------------------------------------------------------------
%% Instances

%% @doc Start a supervisor on this node and link to it.
%%
%% Options, as map, proplist or keyword list:
%% <ul>
%% <li>`name': an atom, needed. The same on every node that takes part.</li>
%% <li>`members': `auto', the default: all connected nodes that run this supervisor; or a list of
%%     nodes, of names on this node, of `{Name, Node}', to which this one is added.</li>
%% <li>`strategy': `one_for_one'. There is no other one.</li>
%% <li>`ids': `unique', the default: of each id there is one child in the cluster. `generated': the
%%     same specification may be started many times, each child gets an id of its own, and is
%%     known by its pid. Equal specifications start on the same node, as with Horde; with
%%     `redistribution => active', those that take no name spread over all nodes.</li>
%% <li>`children' (`[]'): specifications of children that are always to be there. Every node says
%%     the same, and the cluster has each once. This returns when they run; if one fails to start,
%%     `{error, {shutdown, {failed_to_start_child, Id, Reason}}}'. Where there is no quorum yet they
%%     come later. One that has ended for good by then is started again.</li>
%% <li>`max_restarts' (3) and `max_seconds' (5): a child that crashes more often within that time is
%%     quarantined. Each child counts for itself.</li>
%% <li>`quarantine_ms' (5,000): a quarantined child is started again after 75 to 100 % of this time,
%%     or when it moves. With `infinity' it stays down until {@link restart_child/2}.</li>
%% <li>`backoff': `#{initial => 100, factor => 2, max => 30000}', in milliseconds. After the first
%%     crash a child is started again at once, after the next one `initial' later, and so on.</li>
%% <li>`max_children' (`infinity'): on this node. Children of lost nodes come on top.</li>
%% <li>`extra_arguments' (`[]'): put before the arguments of each child that is started here.</li>
%% <li>`shutdown' (`infinity'): how long the children may take to end, all together, when the
%%     supervisor ends here, in milliseconds.</li>
%% <li>`distribution' (`uniform'): see {@link holt_distribution}.</li>
%% <li>`attributes' (`#{}'): weight and labels of this member, {@link
%%     holt_cluster:attributes/2}.</li>
%% <li>`redistribution': `passive', the default: a child stays where it is as long as its node is
%%     there. `active': it moves to a member that comes and is before others in its line.</li>
%% <li>`handoff' (`false'): a child that moves is asked for its state: see {@link move/3}.</li>
%% <li>`handoff_tag' (`holt'): `holt', `swarm', `distable' or a module; selects the messages.</li>
%% <li>`handoff_ms' (5,000): how long a child may take to answer.</li>
%% <li>`debug' (the application's `debug', or `false'): log each start, move and stop.</li>
%% <li>`restart_temporary_on_node_down' (`false'): start temporary children of a lost node again,
%%     too.</li>
%% <li>`takeover_ms' (1,000): when a member is gone and the first in line for a child does not start
%%     it, the next one does so after this. More than four times what a message takes, or two may
%%     start a child at the same time, until they hear of each other.</li>
%% <li>`spec_bytes_max' (1,048,576): of a child, as `term_to_binary/1' has it.</li>
%% <li>`settle_ms', `orphan_ms', `replica_restart_ms', `probe_ms', `vouch_ms', `flap_ms_max',
%%     `forget_after_ms', `clock_bound_ms', `vector_interval_ms', `window_bytes',
%%     `message_bytes_max', `key_bytes_max': as of a registry, {@link
%%     holt_registry:start_link/1}.</li>
%% </ul>
%%
%% The pid is that of the root process, registered as `name'.  When it ends with `normal',
%% `shutdown' or `{shutdown, _}' the children move to other members, each as soon as it has ended
%% here.  When it crashes they end, and are started again here if it is by `orphan_ms', or elsewhere
%% once this member is missed.
-spec start_link(options()) ->
    {ok, pid()} | {error, {already_started, pid()} | {not_started, holt} | term()}.
start_link(Options) ->
    case holt_child_options:parse(Options) of
        {ok, Config} -> holt_instance:start_link(Config);
        {error, Cause} -> ?BADARG(Cause, [Options])
    end.

%% @doc Start the supervisor that a module describes: its `init(Argument)' returns `{ok, Options}',
%% which come before those given here, or `ignore'.
-spec start_link(module(), Argument :: term(), options()) -> {ok, pid()} | ignore | {error, term()}.
start_link(Module, Argument, Options) ->
    Parse = fun holt_child_options:parse/2,
    ?ANSWER(
        holt_instance:start_link(Module, Argument, Options, Parse), [Module, Argument, Options]
    ).

%% @doc How a supervisor starts this one.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) ->
    holt_instance:child_spec(?MODULE, Options).

%%% @equiv stop(Sup, normal, infinity)
-spec stop(supervisor()) -> ok.
stop(Sup) ->
    ?ANSWER(on(Sup, stop, [], fun(Name) -> do_stop(Name, normal, infinity) end), [Sup]).

%% @equiv stop(Sup, Reason, infinity)
-spec stop(supervisor(), Reason :: term()) -> ok.
stop(Sup, Reason) ->
    Stop = fun(Name) -> do_stop(Name, Reason, infinity) end,
    ?ANSWER(on(Sup, stop, [Reason], Stop), [Sup, Reason]).

%% @doc Stop the supervisor on its node.  Its children go on elsewhere.
-spec stop(supervisor(), Reason :: term(), timeout()) -> ok.
stop(Sup, Reason, Timeout) ->
    Stop = fun(Name) -> do_stop(Name, Reason, Timeout) end,
    ?ANSWER(on(Sup, stop, [Reason, Timeout], Stop), [Sup, Reason, Timeout]).

%%--------------------------------------------------------------------
%% Children

%% @doc Start a child, on the member that it belongs to.
%%
%% It returns what the function that starts the child does, after that, and when one more member
%% knows of it, if there is one: so the child is not forgotten when its node dies a moment later.
%% By then the caller's node sees what the child wrote to any holt instance during its start.
%% There is no timeout: a child may take as long as it likes, and nobody else waits for it.
%%
%% <ul>
%% <li>`{error, {already_started, Pid}}': there is a child with this id, on whatever node;
%%     `already_present': it does not run, for it has crashed.</li>
%% <li>`no_node_available', `no_quorum': no member may run it.</li>
%% <li>`max_children': its member has as many as it may.</li>
%% <li>`{too_large, Bytes, Max}': the specification is, or what it has for arguments.</li>
%% <li>`{no_instance, Node}', `{unreachable, Node}': the member went, again and again.</li>
%% <li>What a supervisor of OTP says of a wrong specification: `missing_start',
%%     `{invalid_mfa, Start}' and so on.</li>
%% <li>What the child says; for what its start function raises, as Elixir's DynamicSupervisor has
%%     it: `{Reason, Stack}', `{{nocatch, Thrown}, Stack}'.</li>
%% </ul>
%%
%% Right after its own start a supervisor waits for `settle_ms' whether there are others: one that
%% does not know them yet would start what runs there.  It does not wait once all members of a
%% `members' list are present.
-spec start_child(supervisor(), child_spec()) -> started() | ignore | {error, term()}.
start_child(Sup, Spec) ->
    ?ANSWER(on(Sup, start_child, [Spec], fun(Name) -> do_start(Name, Spec) end), [Sup, Spec]).

%% @doc Stop a child for good, wherever it runs.  Its id may be started again.
%%
%% It is told `shutdown', and has the time of its specification to end.  When this returns, its
%% names are gone on the caller's node.  A child that is restarting is found by its last pid.
-spec terminate_child(supervisor(), pid() | Id :: term()) -> ok | {error, not_found}.
terminate_child(Sup, Child) ->
    Terminate = fun(Name) -> give(Name, terminate_child, Child, stop) end,
    ?ANSWER(on(Sup, terminate_child, [Child], Terminate), [Sup, Child]).

%% @doc The same for a child that does not run.
-spec delete_child(supervisor(), Id :: term()) -> ok | {error, running | not_found}.
delete_child(Sup, Id) ->
    Delete = fun(Name) -> give(Name, delete_child, Id, delete) end,
    ?ANSWER(on(Sup, delete_child, [Id], Delete), [Sup, Id]).

%% @doc Start a child again that has crashed: at once, and also if it had crashed too often.
-spec restart_child(supervisor(), Id :: term()) ->
    started() | {error, running | not_found | term()}.
restart_child(Sup, Id) ->
    Restart = fun(Name) -> give(Name, restart_child, Id, restart) end,
    ?ANSWER(on(Sup, restart_child, [Id], Restart), [Sup, Id]).

%% @doc All children of all members, in no order.
%%
%% `restarting': it is about to be started again, here or elsewhere. `undefined': it has crashed too
%% often.
-spec which_children(supervisor()) -> [child()].
which_children(Sup) ->
    ?ANSWER(on(Sup, which_children, [], with_old(which_children, fun children/1)), [Sup]).

%% @doc The same, with the nodes whose children are about to be started elsewhere.
%%
%% It waits for nobody; the timeout, in milliseconds, is for a supervisor of another node.
-spec which_children(supervisor(), timeout()) -> {[child()], Missing :: [node()]}.
which_children(Sup, Timeout) ->
    List = with_old(which_children, fun with_missing/1),
    Children =
        case holt_deadline:timeout_ms(Timeout) of
            error -> {invalid, not_a_timeout};
            _ -> on(Sup, which_children, [Timeout], List, Timeout)
        end,
    ?ANSWER(Children, [Sup, Timeout]).

%% @doc How many children there are: `specs', all; `active', those that run; `supervisors' and
%% `workers'.
-spec count_children(supervisor()) -> #{
    specs := non_neg_integer(),
    active := non_neg_integer(),
    supervisors := non_neg_integer(),
    workers := non_neg_integer()
}.
count_children(Sup) ->
    ?ANSWER(on(Sup, count_children, [], with_old(count_children, fun count/1)), [Sup]).

%% @doc Where is this child, and why?  See docs/guides/supervisor.md.
-spec explain(supervisor(), pid() | Id :: term()) -> explanation() | {error, not_found}.
explain(Sup, Child) ->
    Explain = fun(Name) ->
        Local = fun() -> by_id(Name, Child, fun(Id) -> do_explain(Name, Id) end) end,
        holt_upgrade:forward(Name, explain, Child, Local)
    end,
    ?ANSWER(on(Sup, explain, [Child], Explain), [Sup, Child]).

%%--------------------------------------------------------------------
%% Moving children

%% @doc Moves a child to a node, and returns its new process.
%%
%% With the option `handoff', a child that moves for any reason gets these messages:
%%
%% <ol>
%% <li>The call `{Tag, begin_handoff}'. It replies `{resume, State}', `restart' to move without
%%     state, or `ignore' to stay. A process that crashes on the call moves without state.</li>
%% <li>`{Tag, die}', and the exit signal a second later if it still runs.</li>
%% <li>Its successor gets the cast `{Tag, end_handoff, State}' (a call for `distable') before any
%%     request by name.</li>
%% </ol>
%%
%% When a netsplit heals, the copy that loses gets the first two, and the other copy gets the cast
%% `{Tag, resolve_conflict, State}'.
%%
%% If `handoff_tag' is a module, the child gets `{Module, begin_handoff, From, Ref}' and sends
%% `{Ref, handoff_state, State}' or, to move without state, `{Ref, ignore}' to `From'.  Its
%% successor gets `{Module, end_handoff, State}'.  There is no `die' and no `resolve_conflict'.
%%
%% After these errors the child still runs where it was: `ignored', `handoff_timeout',
%% `{bad_handoff_reply, Reply}', `{too_large, Bytes, Max}' (state and specification share
%% `spec_bytes_max'), `{no_node_available, Node}', `{no_code, Node}' and `calling_self'.  A member
%% that stops or is drained moves such a child without its state.  After `{start_failed, Reason}'
%% the target keeps the state and tries again.  If the target is lost once the old process has
%% stopped, another member starts the child with the state.  The call gives up with `timeout' after
%% `handoff_ms' and 30 seconds.
%%
%% Active redistribution leaves a moved child in place until the members change.
-spec move(supervisor(), pid() | Id :: term(), node()) -> {ok, pid()} | {error, holt_moves:error()}.
move(Sup, Child, Node) ->
    Move = fun(Name) -> by_id(Name, Child, fun(Id) -> holt_moves:move(Name, Id, Node) end) end,
    ?ANSWER(on(Sup, move, [Child, Node], Move), [Sup, Child, Node]).

%% @equiv rebalance(Sup, Mode, #{})
-spec rebalance(supervisor(), plan | run) -> rebalanced().
rebalance(Sup, Mode) ->
    rebalance(Sup, Mode, #{}).

%% @doc Plans or runs the moves that bring all running children to where `distribution' puts them.
%%
%% `plan' returns `{ok, [{Id, FromNode, ToNode}]}'.  `run' waits for the moves, and returns
%% `{ok, #{moved => Steps, failed => [{Step, Reason}]}}'.  Options: `max_moves' (`infinity'), and
%% `rate', the moves begun per second (100, or `infinity').
-spec rebalance(supervisor(), plan | run, options()) -> rebalanced().
rebalance(Sup, Mode, Options) ->
    Rebalance = fun(Name) -> holt_moves:rebalance(Name, Mode, Options) end,
    ?ANSWER(on(Sup, rebalance, [Mode, Options], Rebalance), [Sup, Mode, Options]).

%%--------------------------------------------------------------------
%% This member

%% @doc Wait until enough members are present for children to be started: with a `distribution' that
%% asks for some; without one it is always so.
-spec wait_for_quorum(supervisor(), timeout()) -> ok | {error, timeout}.
wait_for_quorum(Sup, Timeout) ->
    Wait = fun(Name) -> await(Name, quorate, Timeout) end,
    ?ANSWER(on(Sup, wait_for_quorum, [Timeout], Wait), [Sup, Timeout]).

%% @doc Have all children of this member move to others, and take no new ones until the supervisor
%% is started again: before a node is stopped.
%%
%% The only option is `timeout', in milliseconds (60,000). `{left, Count}': so many were still here
%% by then, and are on their way.
-spec drain(supervisor(), #{timeout => timeout()} | [{timeout, timeout()}]) ->
    ok | {error, {left, pos_integer()}}.
drain(Sup, Options) ->
    ?ANSWER(on(Sup, drain, [Options], fun(Name) -> do_drain(Name, Options) end), [Sup, Options]).

%%--------------------------------------------------------------------
%% Internal

%% Do it here, or have this function do it on the node that is asked for.
-spec on(term(), Function :: atom(), [term()], fun((Name :: atom()) -> Result)) ->
    Result | holt_nif:invalid().
on(Sup, Function, Arguments, Do) ->
    on(Sup, Function, Arguments, Do, infinity).

-spec on(term(), atom(), [term()], fun((atom()) -> Result), timeout()) ->
    Result | holt_nif:invalid().
on(Name, _Function, _Arguments, Do, _Timeout) when is_atom(Name) ->
    Do(Name);
on({Name, Node}, _Function, _Arguments, Do, _Timeout) when is_atom(Name), Node =:= node() ->
    Do(Name);
on({Name, Node}, Function, Arguments, _Do, Timeout) when is_atom(Name), is_atom(Node) ->
    All = [Name | Arguments],
    try
        erpc:call(Node, ?MODULE, Function, All, Timeout)
    catch
        %% As if it had been called here.
        error:{exception, badarg, [{?MODULE, Function, _, Info} | _]} ->
            {error_info, #{cause := Cause}} = lists:keyfind(error_info, 1, Info),
            {invalid, Cause};
        error:{erpc, timeout} ->
            exit({timeout, {?MODULE, Function, All}});
        error:{erpc, _} ->
            exit({{nodedown, Node}, {?MODULE, Function, All}})
    end;
on(Root, Function, Arguments, Do, Timeout) when is_pid(Root) ->
    case holt_instance:member(Root, ?NAME_MS) of
        {ok, Member} -> on(Member, Function, Arguments, Do, Timeout);
        {error, _} -> {invalid, no_instance}
    end;
on(_Other, _Function, _Arguments, _Do, _Timeout) ->
    {invalid, no_instance}.

%% Nothing but a supervisor: the name may be that of a registry.
-spec do_stop(atom(), term(), timeout()) -> ok | holt_nif:invalid() | {invalid, not_a_timeout}.
do_stop(Name, Reason, Timeout) ->
    case holt_nif:children_count(Name) of
        {invalid, Cause} -> {invalid, Cause};
        _ -> holt_instance:stop(Name, Reason, Timeout)
    end.

-spec do_start(atom(), term()) -> started() | ignore | {error, term()} | holt_nif:invalid().
do_start(Name, Spec) ->
    case holt_children:find_config(Name) of
        {ok, Config} ->
            case holt_child:new(Spec, Config) of
                {ok, Id, Child} ->
                    Local = fun() -> start_here(Name, Id, Child, Config) end,
                    holt_upgrade:start_child(Name, Id, Child, Local);
                {error, Reason} ->
                    {error, Reason}
            end;
        error ->
            {invalid, no_instance}
    end.

-spec start_here(atom(), term(), holt_child:child(), holt_children:config()) ->
    started() | ignore | {error, term()} | holt_nif:invalid().
start_here(Name, Id, Child, #{ids := unique}) -> holt_orders:start(Name, Id, Child);
start_here(Name, _Id, Child, Config) -> holt_generated:start(Name, Child, Config).

-spec give(atom(), Function :: atom(), pid() | term(), holt_orders:order()) -> term().
give(Name, Function, Child, Order) ->
    holt_upgrade:forward(Name, Function, Child, fun() -> give(Name, Child, Order) end).

%% Only the node of a process knows which child it is.
-spec give(atom(), pid() | term(), holt_orders:order()) -> term().
give(Name, Pid, Order) when is_pid(Pid) ->
    holt_orders:give_pid(Name, Pid, Order);
give(Name, Id, Order) ->
    holt_orders:give(Name, Id, Order).

%%--------------------------------------------------------------------
%% Reading

-spec with_old(which_children | count_children, Read) -> Read when Read :: fun((atom()) -> term()).
with_old(Function, Read) ->
    fun(Name) -> holt_upgrade:gather(Name, Function, Read) end.

-spec children(atom()) -> [child()] | holt_nif:invalid().
children(Name) ->
    Add = fun(Id, State, Value, List) -> [child(Name, Id, State, Value) | List] end,
    holt_child:fold(Name, Add, []).

-spec with_missing(atom()) -> {[child()], [node()]} | holt_nif:invalid().
with_missing(Name) ->
    Add = fun(Id, State, Value, {Children, Missing}) ->
        More =
            case State =:= absent andalso holt_nif:child_get(Name, Id) of
                {absent, _, {_, Node}, _, _, _, _} -> Missing#{Node => true};
                _ -> Missing
            end,
        {[child(Name, Id, State, Value) | Children], More}
    end,
    case holt_child:fold(Name, Add, {[], #{}}) of
        {invalid, Cause} -> {invalid, Cause};
        {Children, Missing} -> {Children, maps:keys(Missing)}
    end.

-spec count(atom()) -> map() | holt_nif:invalid().
count(Name) ->
    Add = fun(Id, State, Value, #{specs := Specs, active := Active} = Counts) ->
        {_, Pid, Type, _} = child(Name, Id, State, Value),
        Kind =
            case Type of
                worker -> workers;
                supervisor -> supervisors
            end,
        #{Kind := Count} = Counts,
        Counts#{
            specs := Specs + 1, active := Active + length([Pid || is_pid(Pid)]), Kind := Count + 1
        }
    end,
    holt_child:fold(Name, Add, #{specs => 0, active => 0, supervisors => 0, workers => 0}).

-spec child(atom(), term(), holt_nif:child_state(), binary()) -> child().
child(Name, Id, State, Value) ->
    {Said, #{type := Type, modules := Modules}} = holt_child:decode(Value),
    Shown =
        case {State, Said} of
            {_, quarantined} -> undefined;
            {absent, _} -> restarting;
            {_, Pid} when is_pid(Pid) -> Pid;
            _ -> restarting
        end,
    case {holt_children:config(Name), Shown} of
        %% By what else should it be known?
        {_, undefined} -> {Id, Shown, Type, Modules};
        {#{ids := unique}, _} -> {Id, Shown, Type, Modules};
        {#{ids := generated}, _} -> {undefined, Shown, Type, Modules}
    end.

-spec by_id(atom(), pid() | term(), fun((Id :: term()) -> term())) -> term().
by_id(Name, Pid, Do) when is_pid(Pid) ->
    case give(Name, Pid, id) of
        {ok, Id} -> Do(Id);
        Error -> Error
    end;
by_id(_Name, Id, Do) ->
    Do(Id).

-spec do_explain(atom(), term()) -> explanation() | {error, not_found} | holt_nif:invalid().
do_explain(Name, Id) ->
    case holt_nif:child_get(Name, Id) of
        {invalid, Cause} ->
            {invalid, Cause};
        none ->
            {error, not_found};
        {Known, Value, Member, _Actor, Generation, Epoch, IsConfirmed} ->
            State = holt_child:seen(Known, holt_nif:children_quorate(Name)),
            {Said, _} = holt_child:decode(Value),
            Explanation = #{
                supervisor => Name,
                id => Id,
                state => state(State, Said),
                pid => hd([Pid || Pid <- [Said], is_pid(Pid), State =/= absent] ++ [undefined]),
                member => Member,
                next => lists:delete(Member, holt_nif:child_line(Name, Id, ?NEXT_MAX)),
                generation => Generation,
                epoch => Epoch,
                confirmed => IsConfirmed
            },
            maps:merge(Explanation, told(State, Name, Id))
    end.

-spec state(holt_nif:child_state(), holt_child:state()) ->
    running | restarting | quarantined | waiting.
state(absent, _) -> waiting;
state(_, {moving, _}) -> waiting;
state(_, Pid) when is_pid(Pid) -> running;
state(_, Said) -> Said.

%% What its keeper knows.
-spec told(holt_nif:child_state(), atom(), term()) -> map().
told(State, Name, Id) when State =:= here; State =:= present ->
    case holt_orders:give(Name, Id, info) of
        #{restarts := Restarts, reason := Reason} -> #{restarts => Restarts, reason => Reason};
        _ -> #{}
    end;
told(_State, _Name, _Id) ->
    #{}.

%%--------------------------------------------------------------------
%% This member

-spec await(atom(), quorate | drained, term()) ->
    ok | {error, timeout} | holt_nif:invalid() | {invalid, not_a_timeout}.
await(Name, Condition, Timeout) ->
    case {holt_nif:children_count(Name), holt_deadline:timeout_ms(Timeout)} of
        {{invalid, Cause}, _} ->
            {invalid, Cause};
        {_, error} ->
            {invalid, not_a_timeout};
        {_, Ms} ->
            case holt_replica:wait(Name, {kind, Condition}, Ms) of
                {error, no_instance} -> {invalid, no_instance};
                Answer -> Answer
            end
    end.

-spec do_drain(atom(), term()) ->
    ok | {error, {left, pos_integer()}} | {invalid, holt_error:cause()}.
do_drain(Name, Options) ->
    case holt_options:merge(Options, #{timeout => ?DRAIN_MS}) of
        {ok, #{timeout := Timeout} = All} when map_size(All) =:= 1 ->
            case holt_nif:children_tune(Name, weight, 0) of
                ok -> drained(await(Name, drained, Timeout), Name);
                Invalid -> Invalid
            end;
        {ok, All} ->
            {invalid, {unknown_option, hd(maps:keys(maps:remove(timeout, All)))}};
        {error, Cause} ->
            {invalid, Cause}
    end.

%% Those who have got them know that.
-spec drained(Answer, atom()) -> Answer | {error, {left, pos_integer()}}.
drained(ok, Name) ->
    _ = holt_replica:barrier(Name, ?NAME_MS),
    ok;
drained({error, timeout}, Name) ->
    case holt_nif:children_count(Name) of
        {_, 0} -> ok;
        {_, Left} when is_integer(Left) -> {error, {left, Left}};
        Invalid -> Invalid
    end;
drained(Invalid, _Name) ->
    Invalid.
