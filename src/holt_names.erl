%% SPDX-License-Identifier: Apache-2.0
%% @doc A registry, process groups and a distributed supervisor behind one API.
%%
%% One call names a process and starts it on one of the nodes that run the instance.  The process is
%% started again elsewhere when its node is lost or stops, and keeps its name and its groups.  With
%% the option `handoff' it takes its state along: see {@link holt_supervisor:move/3}.
%%
%% {@link holt} is the default instance.  `{via, holt_names, {Instance, Name}}' is a name for OTP's
%% behaviours.  Only {@link call/4} is safe during a move.  Requests by pid or via tuple, casts and
%% messages may find no process, or reach the old one after it has handed over its state.
-module(holt_names).

-include("holt_badarg.hrl").
-include("supervisor/holt_lineage.hrl").

-export([start_link/1, child_spec/1, stop/1]).
-export([register_name/5, register_name/6, register_name/3, register/4, register/5]).
-export([whereis_or_register_name/5, whereis_or_register_name/6]).
-export([unregister_name/2, unregister_name/3, whereis_name/2, registered/1]).
-export([send/3, cast/3, call/3, call/4]).
-export([join/3, leave/3, members/2, publish/3, multi_call/3, multi_call/4]).
-export([handoff/3, move/3, rebalance/2, rebalance/3, drain/1, supervisor/1]).
%% Via tuples
-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).

-export_type([instance/0, name/0, group/0, options/0, started/0]).

-type instance() :: atom().
-type name() :: term().
-type group() :: term().
-type options() :: holt_options:options().
-type started() :: {ok, pid()} | {error, term()}.
-type invalid() :: {invalid, holt_error:cause()}.

-define(CALL_MS, 5000).

%% Evaluates an expression with `Parts' bound to the settings of `Instance'.
-define(WITH_PARTS(Expression, Arguments),
    case with_parts(Instance, fun(Parts) -> Expression end) of
        {invalid, Cause} -> ?BADARG(Cause, Arguments);
        {exit, Reason} -> exit({Reason, {?MODULE, ?FUNCTION_NAME, Arguments}});
        {reply, Reply} -> Reply;
        Answer -> Answer
    end
).

%% @doc Starts an instance on this node and links to it.
%%
%% It takes the options of {@link holt_registry:start_link/1} and {@link
%% holt_supervisor:start_link/1}, except `keys', `owner_only', `ids', `children' and
%% `restart_temporary_on_node_down', and:
%%
%% <ul>
%% <li>`restart' (`temporary'): the restart type of processes that are registered without one.</li>
%% <li>`start_ms' (30,000): how long a start function may take, or `infinity'.</li>
%% </ul>
%%
%% Remote shells and upgrade scripts are added to `node_deny'.
-spec start_link(options()) -> {ok, pid()} | {error, term()}.
start_link(Options) ->
    case holt_names_options:parse(Options) of
        {ok, Config} -> holt_instance:start_link(Config);
        {error, Cause} -> ?BADARG(Cause, [Options])
    end.

%% @doc Returns the child specification of an instance.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) ->
    holt_instance:child_spec(?MODULE, Options).

%% @doc Stops the instance on this node.  Its processes move to other nodes.
-spec stop(instance()) -> ok.
stop(Instance) ->
    ?WITH_PARTS(holt_instance:stop(map_get(registry, Parts), normal, infinity), [Instance]).

%% @doc Starts a process on the node that owns `Name', and registers it.
%%
%% The function returns `{ok, Pid}' or a pid, and may start the process under a local supervisor. It
%% runs again on another node when the process moves or its node is lost. When this call returns,
%% the name is visible on the caller's node and a second member has the start function.
%%
%% Errors: `{already_registered, Pid}'; `no_node_available', also below a quorum; `not_running' if
%% the name belongs to a process that stays down for ten seconds; `start_timeout' after `start_ms';
%% `{invalid_return, Value}'; or the function's own error.
-spec register_name(instance(), name(), module(), atom(), [term()]) -> started().
register_name(Instance, Name, M, F, A) ->
    ?WITH_PARTS(holt_names_write:start(Parts, Name, {M, F, A}, #{}), [Instance, Name, M, F, A]).

%% @doc Starts and registers a process, and exits with `{timeout, _}' after `Timeout'. The process
%% may still start later.
-spec register_name(instance(), name(), module(), atom(), [term()], timeout()) -> started().
register_name(Instance, Name, M, F, A, Timeout) ->
    ?WITH_PARTS(
        holt_names_write:start(Parts, Name, {M, F, A}, #{timeout => Timeout}),
        [Instance, Name, M, F, A, Timeout]
    ).

%% @doc Registers a running process. It is never moved or restarted.
-spec register_name(instance(), name(), pid()) -> yes | no.
register_name(Instance, Name, Pid) ->
    ?WITH_PARTS(holt_names_write:register(Parts, Name, Pid), [Instance, Name, Pid]).

%% @doc Starts and registers a process with the options `restart', `shutdown' and `timeout'.
%%
%% `restart' and `shutdown' are those of a child specification. A `temporary' process loses its name
%% when it exits. After the loss of its node, a process of any restart type starts elsewhere.
-spec register(instance(), name(), {module(), atom(), [term()]}, options()) -> started().
register(Instance, Name, Start, Options) ->
    ?WITH_PARTS(
        holt_names_write:start(Parts, Name, Start, Options),
        [Instance, Name, Start, Options]
    ).

%% @doc Starts and registers a process: Distable's spelling of `register_name'.
-spec register(instance(), name(), module(), atom(), [term()]) -> started().
register(Instance, Name, M, F, A) ->
    ?WITH_PARTS(holt_names_write:start(Parts, Name, {M, F, A}, #{}), [Instance, Name, M, F, A]).

%% @doc Returns the process of a name, and starts it first if there is none.
-spec whereis_or_register_name(instance(), name(), module(), atom(), [term()]) -> started().
whereis_or_register_name(Instance, Name, M, F, A) ->
    ?WITH_PARTS(find_or_start(Parts, Name, {M, F, A}, infinity), [Instance, Name, M, F, A]).

%% @doc Finds or starts a process, and exits with `{timeout, _}' after `Timeout'.
-spec whereis_or_register_name(instance(), name(), module(), atom(), [term()], timeout()) ->
    started().
whereis_or_register_name(Instance, Name, M, F, A, Timeout) ->
    ?WITH_PARTS(find_or_start(Parts, Name, {M, F, A}, Timeout), [Instance, Name, M, F, A, Timeout]).

%% @doc Removes a name. The process lives on; if holt started it, it leaves its groups and is no
%% longer moved or restarted.
-spec unregister_name(instance(), name()) -> ok | {error, term()}.
unregister_name(Instance, Name) ->
    ?WITH_PARTS(holt_names_write:unregister(Parts, Name, #{}), [Instance, Name]).

%% @doc Removes a name. With the option `stop' set to `true', a process that holt started is
%% stopped.
-spec unregister_name(instance(), name(), options()) -> ok | {error, term()}.
unregister_name(Instance, Name, Options) ->
    ?WITH_PARTS(holt_names_write:unregister(Parts, Name, Options), [Instance, Name, Options]).

%% @doc Returns the process of a name from the local replica. There is none for a moment during a
%% move.
-spec whereis_name(instance(), name()) -> pid() | undefined.
whereis_name(Instance, Name) ->
    Holder = ?ANSWER(holt_nif:whereis(Instance, Name), [Instance, Name]),
    _ = get(?STARTING) =:= undefined orelse holt_lineage:found(Instance, Name, Holder),
    Holder.

%% @doc Returns all names with their processes.
-spec registered(instance()) -> [{name(), pid()}].
registered(Instance) ->
    ?WITH_PARTS(list(Parts), [Instance]).

%% @doc Sends a message. It is dropped if the name has no process at this moment.
-spec send(instance(), name(), Message :: term()) -> ok.
send(Instance, Name, Message) ->
    _ = [Pid ! Message || Pid <- [holt_nif:whereis(Instance, Name)], is_pid(Pid)],
    ok.

%% @doc Sends a cast. It is dropped if the name has no process at this moment.
-spec cast(instance(), name(), Request :: term()) -> ok.
cast(Instance, Name, Request) ->
    send(Instance, Name, {'$gen_cast', Request}).

%% @doc Calls a process with a timeout of five seconds.
-spec call(instance(), name(), Request :: term()) -> term().
call(Instance, Name, Request) ->
    ?WITH_PARTS(do_call(Parts, Name, Request, ?CALL_MS), [Instance, Name, Request]).

%% @doc Calls a process, and waits for it while it moves or restarts.
%%
%% The request is handled at most once, and never by a process that has handed over its state. The
%% caller exits with `{noproc, _}' for an unknown name, and otherwise as from any call: on a
%% timeout, if the process exits without a reply, or if its node is lost.
-spec call(instance(), name(), Request :: term(), timeout()) -> term().
call(Instance, Name, Request, Timeout) ->
    ?WITH_PARTS(do_call(Parts, Name, Request, Timeout), [Instance, Name, Request, Timeout]).

%% @doc Adds a process to a group. If holt started the process, the membership follows it through
%% moves, restarts and failovers.
-spec join(instance(), group(), pid()) -> ok | {error, term()}.
join(Instance, Group, Pid) ->
    ?WITH_PARTS(holt_names_write:change_groups(Parts, join, Group, Pid), [Instance, Group, Pid]).

%% @doc Removes a process from a group.
-spec leave(instance(), group(), pid()) -> ok | {error, term()}.
leave(Instance, Group, Pid) ->
    ?WITH_PARTS(holt_names_write:change_groups(Parts, leave, Group, Pid), [Instance, Group, Pid]).

%% @doc Returns the processes in a group.
-spec members(instance(), group()) -> [pid()].
members(Instance, Group) ->
    ?WITH_PARTS(do_members(Parts, Group), [Instance, Group]).

%% @doc Sends a message to all processes in a group.
-spec publish(instance(), group(), Message :: term()) -> ok.
publish(Instance, Group, Message) ->
    ?WITH_PARTS(do_publish(Parts, Group, Message), [Instance, Group, Message]).

%% @doc Calls all processes in a group with a timeout of five seconds.
-spec multi_call(instance(), group(), Request :: term()) -> [term()].
multi_call(Instance, Group, Request) ->
    ?WITH_PARTS(do_multi_call(Parts, Group, Request, ?CALL_MS), [Instance, Group, Request]).

%% @doc Calls all processes in a group at once. Returns the replies, without failures and `nil'.
-spec multi_call(instance(), group(), Request :: term(), timeout()) -> [term()].
multi_call(Instance, Group, Request, Timeout) ->
    ?WITH_PARTS(do_multi_call(Parts, Group, Request, Timeout), [Instance, Group, Request, Timeout]).

%% @doc Moves a process to another node, where its successor gets `State'. The process may call this
%% itself, also while it terminates; then the call does not wait for the move.
%% `State' replaces the process's own state, and so the effect of any call that it still handles.
-spec handoff(instance(), name(), State :: term()) -> ok | {error, term()}.
handoff(Instance, Name, State) ->
    ?WITH_PARTS(
        holt_moves:hand_off(map_get(supervisor, Parts), Name, State),
        [Instance, Name, State]
    ).

%% @doc Moves a process to a node and returns its successor. See `holt_supervisor:move/3'.
-spec move(instance(), name(), node()) -> started().
move(Instance, Name, Node) ->
    ?WITH_PARTS(holt_moves:move(map_get(supervisor, Parts), Name, Node), [Instance, Name, Node]).

%% @doc Plans or runs the moves that bring all processes to the nodes that own their names.
-spec rebalance(instance(), plan | run) -> holt_supervisor:rebalanced().
rebalance(Instance, Mode) ->
    ?WITH_PARTS(holt_moves:rebalance(map_get(supervisor, Parts), Mode, #{}), [Instance, Mode]).

%% @doc Rebalances with the options `max_moves' and `rate'. See `holt_supervisor:rebalance/3'.
-spec rebalance(instance(), plan | run, options()) -> holt_supervisor:rebalanced().
rebalance(Instance, Mode, Options) ->
    ?WITH_PARTS(
        holt_moves:rebalance(map_get(supervisor, Parts), Mode, Options),
        [Instance, Mode, Options]
    ).

%% @doc Moves all processes off this node, if another node can take them, and takes no new ones.
%% Call it before stopping a local supervisor that such processes run under.
-spec drain(instance()) -> ok.
drain(Instance) ->
    ?WITH_PARTS(holt_children:hand_over(map_get(supervisor, Parts)), [Instance]).

%% @doc Returns the name of the supervisor whose children these processes are, with their names as
%% ids.
-spec supervisor(instance()) -> atom().
supervisor(Instance) ->
    ?WITH_PARTS(map_get(supervisor, Parts), [Instance]).

%%--------------------------------------------------------------------
%% Via tuples

%% @private
-spec register_name({instance(), name()}, pid()) -> yes | no.
register_name({Instance, Name}, Pid) -> register_name(Instance, Name, Pid);
register_name(Other, Pid) -> ?BADARG(not_a_via_name, [Other, Pid]).

%% @private
-spec unregister_name({instance(), name()}) -> ok | {error, term()}.
unregister_name({Instance, Name}) -> unregister_name(Instance, Name);
unregister_name(Other) -> ?BADARG(not_a_via_name, [Other]).

%% @private
-spec whereis_name({instance(), name()}) -> pid() | undefined.
whereis_name({Instance, Name}) -> whereis_name(Instance, Name);
whereis_name(Other) -> ?BADARG(not_a_via_name, [Other]).

%% @private
-spec send({instance(), name()}, Message :: term()) -> ok.
send({Instance, Name}, Message) -> send(Instance, Name, Message);
send(Other, Message) -> ?BADARG(not_a_via_name, [Other, Message]).

%%--------------------------------------------------------------------
%% Internal

-spec with_parts(term(), fun((holt_named:settings()) -> term())) -> term().
with_parts(Instance, Do) ->
    case holt_parts:settings(Instance) of
        {invalid, Cause} -> {invalid, Cause};
        Parts -> Do(Parts)
    end.

-spec find_or_start(holt_named:settings(), name(), Start :: term(), timeout()) ->
    started() | {exit, timeout} | invalid().
find_or_start(#{registry := Registry} = Parts, Name, Start, Timeout) ->
    Found = holt_nif:whereis(Registry, Name),
    case is_pid(Found) orelse holt_names_write:start(Parts, Name, Start, #{timeout => Timeout}) of
        true -> {ok, Found};
        {error, {already_registered, Pid}} -> {ok, Pid};
        Result -> Result
    end.

-spec list(holt_named:settings()) -> [{name(), pid()}] | invalid().
list(#{registry := Registry}) ->
    valid(holt_read:list(Registry, terms), fun(All) -> [{Name, Pid} || {Name, Pid, _} <- All] end).

-spec do_call(holt_named:settings(), name(), term(), term()) -> {reply | exit, term()} | invalid().
do_call(Parts, Name, Request, Timeout) ->
    case valid(timeout_ms(Timeout), fun(Ms) -> holt_call:call(Parts, Name, Request, Ms) end) of
        {ok, Reply} -> {reply, Reply};
        Failure -> Failure
    end.

-spec do_members(holt_named:settings(), group()) -> [pid()] | invalid().
do_members(#{groups := Scope}, Group) ->
    valid(holt_read:lookup(Scope, Group), fun(Members) -> [Pid || {Pid, _} <- Members] end).

-spec do_publish(holt_named:settings(), group(), term()) -> ok | invalid().
do_publish(#{groups := Scope}, Group, Message) ->
    valid(holt_publisher:publish(Scope, Group, Message), fun(_) -> ok end).

-spec do_multi_call(holt_named:settings(), group(), term(), term()) -> [term()] | invalid().
do_multi_call(#{groups := Scope}, Group, Request, Timeout) ->
    Call = fun(Ms) -> holt_multi_call:call(Scope, Group, Request, Ms) end,
    Replies = fun({All, _Failed}) -> [Reply || {_, Reply} <- All, Reply =/= nil] end,
    valid(valid(timeout_ms(Timeout), Call), Replies).

-spec timeout_ms(term()) -> non_neg_integer() | invalid().
timeout_ms(Timeout) ->
    case holt_deadline:timeout_ms(Timeout) of
        error -> {invalid, not_a_timeout};
        Ms -> Ms
    end.

-spec valid(term(), fun((term()) -> term())) -> term().
valid({invalid, Cause}, _Then) -> {invalid, Cause};
valid(Result, Then) -> Then(Result).
