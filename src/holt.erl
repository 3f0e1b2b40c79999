%% SPDX-License-Identifier: Apache-2.0
%% @doc Named processes that the cluster starts, moves and fails over: the default instance.
%%
%% ```
%%   1> {ok, Pid} = holt:register_name(alarms, gen_event, start_link, []).
%%   2> ok = holt:join(managers, Pid).
%%   3> gen_event:which_handlers({via, holt, alarms}).
%%   []
%%   4> holt:unregister_name(alarms, #{stop => true}).
%%   ok
%% '''
%%
%% The application starts this instance of {@link holt_names}, named `holt_default', with `handoff'
%% on and active redistribution.  The application setting `default' holds further options, or is
%% `false' for no default instance.  `{via, holt, Name}' is a name for OTP's behaviours.
-module(holt).

-compile({parse_transform, holt_doc}).
-compile({no_auto_import, [registered/0]}).

-export([register_name/4, register_name/5, register_name/2, register/3, register/4]).
-export([whereis_or_register_name/4, whereis_or_register_name/5]).
-export([unregister_name/1, unregister_name/2, whereis_name/1, registered/0]).
-export([send/2, cast/2, call/2, call/3]).
-export([join/2, leave/2, members/1, publish/2, multi_call/2, multi_call/3]).
-export([handoff/2, move/2, rebalance/1, rebalance/2, drain/0, supervisor/0]).
-export([is_duplicate/0]).

-type name() :: holt_names:name().
-type group() :: holt_names:group().
-type options() :: holt_names:options().
-type started() :: holt_names:started().

-define(INSTANCE, holt_default).

%% @doc Starts a process on the node that owns `Name', and registers it.
%% @see holt_names:register_name/5
-spec register_name(name(), module(), atom(), [term()]) -> started().
register_name(Name, M, F, A) ->
    holt_names:register_name(?INSTANCE, Name, M, F, A).

%% @doc Starts and registers a process, and exits with `{timeout, _}' after `Timeout'.
%% @see holt_names:register_name/6
-spec register_name(name(), module(), atom(), [term()], timeout()) -> started().
register_name(Name, M, F, A, Timeout) ->
    holt_names:register_name(?INSTANCE, Name, M, F, A, Timeout).

%% @doc Registers a running process.
%% @see holt_names:register_name/3
-spec register_name(name(), pid()) -> yes | no.
register_name(Name, Pid) ->
    holt_names:register_name(?INSTANCE, Name, Pid).

%% @doc Starts and registers a process with the options `restart', `shutdown', `handoff' and
%% `timeout'.
%% @see holt_names:register/4
-spec register(name(), {module(), atom(), [term()]}, options()) -> started().
register(Name, Start, Options) ->
    holt_names:register(?INSTANCE, Name, Start, Options).

%% @doc Starts and registers a process: Distable's spelling of `register_name'.
%% @see holt_names:register/5
-spec register(name(), module(), atom(), [term()]) -> started().
register(Name, M, F, A) ->
    holt_names:register(?INSTANCE, Name, M, F, A).

%% @doc Returns the process of a name, and starts it first if there is none.
%% @see holt_names:whereis_or_register_name/5
-spec whereis_or_register_name(name(), module(), atom(), [term()]) -> started().
whereis_or_register_name(Name, M, F, A) ->
    holt_names:whereis_or_register_name(?INSTANCE, Name, M, F, A).

%% @doc Finds or starts a process, and exits with `{timeout, _}' after `Timeout'.
%% @see holt_names:whereis_or_register_name/6
-spec whereis_or_register_name(name(), module(), atom(), [term()], timeout()) -> started().
whereis_or_register_name(Name, M, F, A, Timeout) ->
    holt_names:whereis_or_register_name(?INSTANCE, Name, M, F, A, Timeout).

%% @doc Removes a name and leaves its process running.
%% @see holt_names:unregister_name/2
-spec unregister_name(name()) -> ok | {error, term()}.
unregister_name(Name) ->
    holt_names:unregister_name(?INSTANCE, Name).

%% @doc Removes a name, and with `stop => true' stops its process.
%% @see holt_names:unregister_name/3
-spec unregister_name(name(), options()) -> ok | {error, term()}.
unregister_name(Name, Options) ->
    holt_names:unregister_name(?INSTANCE, Name, Options).

%% @doc Returns the process of a name from the local replica.
%% @see holt_names:whereis_name/2
-spec whereis_name(name()) -> pid() | undefined.
whereis_name(Name) ->
    holt_names:whereis_name(?INSTANCE, Name).

%% @doc Returns all names with their processes.
%% @see holt_names:registered/1
-spec registered() -> [{name(), pid()}].
registered() ->
    holt_names:registered(?INSTANCE).

%% @doc Sends a message.
%% @see holt_names:send/3
-spec send(name(), Message :: term()) -> ok.
send(Name, Message) ->
    holt_names:send(?INSTANCE, Name, Message).

%% @doc Sends a cast.
%% @see holt_names:cast/3
-spec cast(name(), Request :: term()) -> ok.
cast(Name, Request) ->
    holt_names:cast(?INSTANCE, Name, Request).

%% @doc Calls a process with a timeout of five seconds.
%% @see holt_names:call/3
-spec call(name(), Request :: term()) -> term().
call(Name, Request) ->
    holt_names:call(?INSTANCE, Name, Request).

%% @doc Calls a process, and waits for it while it moves or restarts.
%% @see holt_names:call/4
-spec call(name(), Request :: term(), timeout()) -> term().
call(Name, Request, Timeout) ->
    holt_names:call(?INSTANCE, Name, Request, Timeout).

%% @doc Adds a process to a group.
%% @see holt_names:join/3
-spec join(group(), pid()) -> ok | {error, term()}.
join(Group, Pid) ->
    holt_names:join(?INSTANCE, Group, Pid).

%% @doc Removes a process from a group.
%% @see holt_names:leave/3
-spec leave(group(), pid()) -> ok | {error, term()}.
leave(Group, Pid) ->
    holt_names:leave(?INSTANCE, Group, Pid).

%% @doc Returns the processes in a group.
%% @see holt_names:members/2
-spec members(group()) -> [pid()].
members(Group) ->
    holt_names:members(?INSTANCE, Group).

%% @doc Sends a message to all processes in a group.
%% @see holt_names:publish/3
-spec publish(group(), Message :: term()) -> ok.
publish(Group, Message) ->
    holt_names:publish(?INSTANCE, Group, Message).

%% @doc Calls all processes in a group with a timeout of five seconds.
%% @see holt_names:multi_call/3
-spec multi_call(group(), Request :: term()) -> [term()].
multi_call(Group, Request) ->
    holt_names:multi_call(?INSTANCE, Group, Request).

%% @doc Calls all processes in a group at once.
%% @see holt_names:multi_call/4
-spec multi_call(group(), Request :: term(), timeout()) -> [term()].
multi_call(Group, Request, Timeout) ->
    holt_names:multi_call(?INSTANCE, Group, Request, Timeout).

%% @doc Moves a process to another node, where its successor gets `State'.
%% @see holt_names:handoff/3
-spec handoff(name(), State :: term()) -> ok | {error, term()}.
handoff(Name, State) ->
    holt_names:handoff(?INSTANCE, Name, State).

%% @doc Moves a process to a node and returns its successor.
%% @see holt_names:move/3
-spec move(name(), node()) -> started().
move(Name, Node) ->
    holt_names:move(?INSTANCE, Name, Node).

%% @doc Plans or runs the moves that bring all processes to the nodes that own their names.
%% @see holt_names:rebalance/2
-spec rebalance(plan | run) -> holt_supervisor:rebalanced().
rebalance(Mode) ->
    holt_names:rebalance(?INSTANCE, Mode).

%% @doc Rebalances with the options `max_moves' and `rate'.
%% @see holt_names:rebalance/3
-spec rebalance(plan | run, options()) -> holt_supervisor:rebalanced().
rebalance(Mode, Options) ->
    holt_names:rebalance(?INSTANCE, Mode, Options).

%% @doc Moves all processes off this node, if another node can take them, and takes no new ones.
%% @see holt_names:drain/1
-spec drain() -> ok.
drain() ->
    holt_names:drain(?INSTANCE).

%% @doc Returns the name of the supervisor whose children these processes are, with their names as
%% ids.
%% @see holt_names:supervisor/1
-spec supervisor() -> atom().
supervisor() ->
    holt_names:supervisor(?INSTANCE).

%% @doc Returns whether holt stops the calling process because another copy of it has won, or has
%% saved a newer state, as after a netsplit.  Call it in `terminate/2', and save no state if it is
%% true.
%%
%% It works in a child of any holt supervisor, in a process below one, and in any process that has
%% lost its name in a registry.  Elsewhere it returns false.
-spec is_duplicate() -> boolean().
is_duplicate() ->
    holt_duplicate:is_duplicate().
