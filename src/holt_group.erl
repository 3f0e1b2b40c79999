%% SPDX-License-Identifier: Apache-2.0
%% @doc Groups of processes, the same on every node of a cluster.
%%
%% A scope of groups is started on each node that takes part, under the same name.  A process is
%% in as many groups as it likes, in each of them once, with metadata that all nodes see:
%%
%% ```
%%   {ok, _} = holt_group:start_link(#{name => chat}),
%%   ok = holt_group:join(chat, "room 7", self(), #{nick => "ann"}),
%%   [{Pid, #{nick := "ann"}}] = holt_group:members(chat, "room 7"),
%%   {ok, 1} = holt_group:publish(chat, "room 7", hello).
%% '''
%%
%% A group is there as long as somebody is in it: nobody makes one or takes it away.  Who ends
%% has left all of its groups, and whoever was on a node that is lost has, too.
%%
%% Reading, and joining with a process of this node, work on this node's copy, in the calling
%% process: no call waits for another node.  `ok' means that every later look on this node sees
%% it; the other nodes see it a moment later.  What a call costs does not depend on how large the
%% group is, but for what it returns or sends.
%%
%% Groups are any terms without funs, compared as by `=:='.  A scope is an instance like a
%% registry with duplicate keys: `holt_cluster' and the reading functions of `holt_registry', as
%% `select/2', take it, too.  Wrong use raises `badarg', and the shell says what was wrong.
-module(holt_group).

-include("holt_badarg.hrl").

-compile({no_auto_import, [monitor/2, demonitor/2]}).

%% Scopes
-export([start_link/1, start_link/3, child_spec/1, stop/1, stop/2, stop/3]).
%% Joining and leaving
-export([join/3, join/4, leave/3, update_member/4]).
%% Who is there?
-export([members/2, members/3, member/3, is_member/3, count/1, count/2, count/3, groups/1]).
%% Messages
-export([publish/3, publish_local/3, multi_call/3, multi_call/4]).
%% Watching
-export([monitor/2, monitor_scope/1, demonitor/2, subscribe/2, subscribe/3, unsubscribe/2]).

-export_type([scope/0, group/0, meta/0, options/0, refusal/0]).

-type scope() :: atom().
%% Any term without funs.
-type group() :: term().
-type meta() :: term().
%% Those of a registry, but for `keys' and what is about conflicts.
-type options() :: holt_options:options().
-type refusal() ::
    not_alive
    | not_owner
    | no_quorum
    | {too_large, Bytes :: non_neg_integer(), Max :: pos_integer()}
    | holt_write:failure().

%% How long members have for the answer to a call, in milliseconds.
-define(CALL_MS, 5000).

%% What the expression says, if this is a scope; what is no answer is a wrong argument.  Once in a
%% function.
-define(IN(Scope, Expression, Arguments),
    case holt_nif:is_scope(Scope) of
        true ->
            case Expression of
                {invalid, Wrong} -> ?BADARG(Wrong, Arguments);
                Answer -> Answer
            end;
        false ->
            ?BADARG(not_a_scope, Arguments);
        {invalid, Missing} ->
            ?BADARG(Missing, Arguments)
    end
).

%%--------------------------------------------------------------------
%% Scopes

%% @doc Start a scope of groups on this node and link to it.
%%
%% Options are those of {@link holt_registry:start_link/1}, of which `name' is needed; there are
%% no `keys', and nothing to be in conflict about.  The pid is that of the root process,
%% registered as `name'; what its end means is told there, too.
-spec start_link(options()) ->
    {ok, pid()} | {error, {already_started, pid()} | {not_started, holt} | term()}.
start_link(Options) ->
    case holt_options:parse_scope(Options) of
        {ok, Config} -> holt_instance:start_link(Config);
        {error, Cause} -> ?BADARG(Cause, [Options])
    end.

%% @doc Start a scope with the options that the `init/1' of a module has the last word on.
%%
%% `Module:init(Argument)' returns `{ok, Options}', which are put over those given here, or
%% `ignore'.
-spec start_link(module(), Argument :: term(), options()) ->
    {ok, pid()} | ignore | {error, {already_started, pid()} | {not_started, holt} | term()}.
start_link(Module, Argument, Options) ->
    Parse = fun holt_options:parse_scope/2,
    case holt_instance:start_link(Module, Argument, Options, Parse) of
        {invalid, Cause} -> ?BADARG(Cause, [Module, Argument, Options]);
        Started -> Started
    end.

%% @doc How a supervisor starts this scope.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Options) ->
    (holt_registry:child_spec(Options))#{start => {?MODULE, start_link, [Options]}}.

%% @equiv stop(Scope, normal, infinity)
-spec stop(scope()) -> ok.
stop(Scope) ->
    ?IN(Scope, holt_instance:stop(Scope, normal, infinity), [Scope]).

%% @equiv stop(Scope, Reason, infinity)
-spec stop(scope(), Reason :: term()) -> ok.
stop(Scope, Reason) ->
    ?IN(Scope, holt_instance:stop(Scope, Reason, infinity), [Scope, Reason]).

%% @doc Stop the scope on this node.  Its processes here are in no group any more, on all nodes;
%% they live on.
-spec stop(scope(), Reason :: term(), timeout()) -> ok.
stop(Scope, Reason, Timeout) ->
    ?IN(Scope, holt_instance:stop(Scope, Reason, Timeout), [Scope, Reason, Timeout]).

%%--------------------------------------------------------------------
%% Joining and leaving

%% @equiv join(Scope, Group, PidOrPids, undefined)
-spec join(scope(), group(), pid() | [pid()]) ->
    ok | {error, refusal() | [{pid(), refusal()}]}.
join(Scope, Group, PidOrPids) ->
    ?IN(Scope, join_all(Scope, Group, PidOrPids, undefined), [Scope, Group, PidOrPids]).

%% @doc Put a process of any node, or several, into a group, with metadata.
%%
%% One that is in the group already has these metadata from now on.  Of several each is looked at
%% by itself: those that could join have, and the others are listed with the reason.
%%
%% A process of another node joins there, and is seen here when this returns.  `no_instance': that
%% node does not run this scope.  `unreachable': it, or the way back, did not answer in time; the
%% process may have joined.
-spec join(scope(), group(), pid() | [pid()], meta()) ->
    ok | {error, refusal() | [{pid(), refusal()}]}.
join(Scope, Group, PidOrPids, Meta) ->
    ?IN(Scope, join_all(Scope, Group, PidOrPids, Meta), [Scope, Group, PidOrPids, Meta]).

-spec join_all(scope(), group(), pid() | [pid()] | term(), meta()) ->
    ok | {error, refusal() | [{pid(), refusal()}]} | {invalid, holt_error:cause()}.
join_all(Scope, Group, PidOrPids, Meta) ->
    Value = holt_value:encode(Meta),
    each(PidOrPids, fun(Pid) -> holt_write:join(Scope, Group, Value, Pid) end).

%% @doc Take a process of any node, or several, out of a group.
%%
%% Of several each is looked at by itself, and those that could not leave are listed with the
%% reason.
-spec leave(scope(), group(), pid() | [pid()]) ->
    ok | {error, Reason | [{pid(), Reason}]}
when
    Reason :: not_in_group | not_owner | holt_write:failure().
leave(Scope, Group, PidOrPids) ->
    Leave = fun(Pid) -> in_group(holt_write:leave(Scope, Group, Pid)) end,
    ?IN(Scope, each(PidOrPids, Leave), [Scope, Group, PidOrPids]).

%% @doc Change the metadata of a process of any node.
%%
%% The fun gets those it has and runs on the node of the process, and again if somebody changed
%% them meanwhile.  What it raises is raised here, and nothing changes.
-spec update_member(scope(), group(), pid(), fun((meta()) -> meta())) ->
    {ok, {pid(), meta()}} | {error, not_in_group | refusal()}.
update_member(Scope, Group, Pid, Fun) when is_pid(Pid), is_function(Fun, 1) ->
    ?IN(Scope, update(Scope, Group, Pid, Fun), [Scope, Group, Pid, Fun]);
update_member(Scope, Group, Pid, Fun) when is_pid(Pid) ->
    ?BADARG(not_a_fun, [Scope, Group, Pid, Fun]);
update_member(Scope, Group, Pid, Fun) ->
    ?BADARG(not_a_pid, [Scope, Group, Pid, Fun]).

-spec update(scope(), group(), pid(), fun((meta()) -> meta())) ->
    {ok, {pid(), meta()}}
    | {error, not_in_group | refusal()}
    | {invalid, holt_error:cause()}.
update(Scope, Group, Pid, Fun) ->
    case in_group(holt_write:update_member(Scope, Group, Pid, Fun)) of
        {ok, New, _Old} -> {ok, {Pid, New}};
        {invalid, {too_large, _, _} = Cause} -> {error, Cause};
        Refused -> Refused
    end.

%%--------------------------------------------------------------------
%% Who is there?

%% @doc Who is in this group, and with which metadata?  In no order.
-spec members(scope(), group()) -> [{pid(), meta()}].
members(Scope, Group) ->
    ?IN(Scope, holt_read:lookup(Scope, Group), [Scope, Group]).

%% @doc Some of those who are in this group.
%%
%% <ul>
%% <li>`limit': so many at most; `infinity', the default.  Which ones is not said.</li>
%% <li>`local' (false): only processes of this node.</li>
%% </ul>
%% That costs what is returned, however large the group is.
-spec members(scope(), group(), #{limit => non_neg_integer() | infinity, local => boolean()}) ->
    [{pid(), meta()}].
members(Scope, Group, Options) ->
    ?IN(Scope, some_members(Scope, Group, Options), [Scope, Group, Options]).

-spec some_members(scope(), group(), term()) ->
    [{pid(), meta()}] | {invalid, holt_error:cause()}.
some_members(Scope, Group, Options) ->
    case holt_options:merge(Options, #{}) of
        {ok, Map} ->
            Wrong = [{Key, Value} || {Key, Value} <- maps:to_list(Map), not is_option(Key, Value)],
            case {Wrong, Map} of
                {[{Key, Value} | _], _} -> {invalid, {bad_members_option, Key, Value}};
                {[], #{local := true}} -> holt_read:some(Scope, Group, own, limit(Map));
                {[], _} -> holt_read:some(Scope, Group, all, limit(Map))
            end;
        {error, Cause} ->
            {invalid, {bad_members_option, Cause}}
    end.

-spec is_option(term(), term()) -> boolean().
is_option(limit, Limit) -> Limit =:= infinity orelse (is_integer(Limit) andalso Limit >= 0);
is_option(local, Flag) -> is_boolean(Flag);
is_option(_, _) -> false.

%% No group is as large as what native code takes for a number.
-spec limit(map()) -> non_neg_integer().
limit(#{limit := Limit}) when is_integer(Limit) -> min(Limit, 16#ffffffff);
limit(_) -> 16#ffffffff.

%% @doc Is this process, of any node, in this group, and with which metadata?
-spec member(scope(), group(), pid()) -> {pid(), meta()} | undefined.
member(Scope, Group, Pid) when is_pid(Pid) ->
    case ?IN(Scope, holt_read:one(Scope, Group, Pid), [Scope, Group, Pid]) of
        [Member] -> Member;
        [] -> undefined
    end;
member(Scope, Group, Pid) ->
    ?BADARG(not_a_pid, [Scope, Group, Pid]).

%% @doc Is this process, of any node, in this group?
-spec is_member(scope(), group(), pid()) -> boolean().
is_member(Scope, Group, Pid) when is_pid(Pid) ->
    ?IN(Scope, holt_nif:has(Scope, Group, Pid), [Scope, Group, Pid]);
is_member(Scope, Group, Pid) ->
    ?BADARG(not_a_pid, [Scope, Group, Pid]).

%% @doc How many groups are there?
-spec count(scope()) -> non_neg_integer().
count(Scope) ->
    ?IN(Scope, holt_nif:count_keys(Scope), [Scope]).

%% @doc How many processes are in this group?
-spec count(scope(), group()) -> non_neg_integer().
count(Scope, Group) ->
    ?IN(Scope, holt_nif:count_key(Scope, Group), [Scope, Group]).

%% @doc How many processes of this node are in this group?
-spec count(scope(), group(), node()) -> non_neg_integer().
count(Scope, Group, Node) when is_atom(Node) ->
    ?IN(Scope, holt_nif:count_key(Scope, Group, Node), [Scope, Group, Node]);
count(Scope, Group, Node) ->
    ?BADARG(not_a_node, [Scope, Group, Node]).

%% @doc All groups, in no order.  Those that come or go meanwhile may be there or not.
-spec groups(scope()) -> [group()].
groups(Scope) ->
    ?IN(Scope, holt_read:list(Scope, keys), [Scope]).

%%--------------------------------------------------------------------
%% Messages

%% @doc Send a message to all members, the caller included if it is one; how many there are.
%%
%% One message goes to each node, and is handed out there.  What one process publishes reaches
%% each member in the order in which it was published; a message that it sends to a member of
%% another node itself may overtake that.  As with `!', nobody says whether it has arrived.
-spec publish(scope(), group(), Message :: term()) -> {ok, non_neg_integer()}.
publish(Scope, Group, Message) ->
    ?IN(Scope, holt_publisher:publish(Scope, Group, Message), [Scope, Group, Message]).

%% @doc Send a message to the members on this node; how many there are.
-spec publish_local(scope(), group(), Message :: term()) -> {ok, non_neg_integer()}.
publish_local(Scope, Group, Message) ->
    ?IN(Scope, holt_publisher:publish_here(Scope, Group, Message), [Scope, Group, Message]).

%% @equiv multi_call(Scope, Group, Request, 5000)
-spec multi_call(scope(), group(), Request :: term()) ->
    {Replies :: [{pid(), Reply :: term()}], BadPids :: [pid()]}.
multi_call(Scope, Group, Request) ->
    Call = fun() -> holt_multi_call:call(Scope, Group, Request, ?CALL_MS) end,
    ?IN(Scope, Call(), [Scope, Group, Request]).

%% @doc Ask all members, as `gen_server:call/3' does, and wait for their answers together.
%%
%% Members that have ended or do not answer in so many milliseconds are in `BadPids', as are
%% those of a node that does not answer for half a second more, and the caller, if it is a
%% member.  No answer that is late or comes twice gets into the caller's mailbox.
-spec multi_call(scope(), group(), Request :: term(), timeout()) ->
    {Replies :: [{pid(), Reply :: term()}], BadPids :: [pid()]}.
multi_call(Scope, Group, Request, Timeout) ->
    Call = fun() ->
        case holt_deadline:timeout_ms(Timeout) of
            error -> {invalid, not_a_timeout};
            Ms -> holt_multi_call:call(Scope, Group, Request, Ms)
        end
    end,
    ?IN(Scope, Call(), [Scope, Group, Request, Timeout]).

%%--------------------------------------------------------------------
%% Watching

%% @doc Be told who joins and leaves a group, as `pg' does; who is in it now.
%%
%% The messages are `{Ref, join, Group, [Pid]}' and `{Ref, leave, Group, [Pid]}', for each process
%% once, also when a node is lost with many of them.  {@link subscribe/3} tells more, and of a lost
%% node in one message.
-spec monitor(scope(), group()) -> {reference(), [pid()]}.
monitor(Scope, Group) ->
    {Ref, Groups} = ?IN(Scope, holt_group_monitor:start(Scope, {key, Group}), [Scope, Group]),
    {Ref, maps:get(Group, Groups, [])}.

%% @doc The same of all groups.
-spec monitor_scope(scope()) -> {reference(), #{group() => [pid()]}}.
monitor_scope(Scope) ->
    ?IN(Scope, holt_group_monitor:start(Scope, all), [Scope]).

%% @doc No longer.  Messages that are on their way are taken out of the mailbox.  `false': there
%% is no such monitor, any more.
-spec demonitor(scope(), reference()) -> ok | false.
demonitor(Scope, Ref) when is_atom(Scope), is_reference(Ref) ->
    holt_group_monitor:stop(Scope, Ref);
demonitor(Scope, Ref) ->
    ?BADARG(not_a_monitor, [Scope, Ref]).

%% @equiv subscribe(Scope, What, #{})
-spec subscribe(scope(), all | {group, group()} | {prefix, binary()}) -> reference().
subscribe(Scope, What) ->
    ?IN(Scope, holt_events:subscribe(Scope, groups, filter(What), #{}), [Scope, What]).

%% @doc Be told of changes: of all groups, of one, or of those that are binaries and begin so.
%%
%% The messages are those of {@link holt_registry:subscribe/3}, `{holt, Ref, Token, Events}', but
%% an event of a process is
%% ```
%%   #{type := joined | updated | left, group, pid, meta, previous, reason}
%% '''
-spec subscribe(scope(), all | {group, group()} | {prefix, binary()}, map() | list()) ->
    reference().
subscribe(Scope, What, Options) ->
    Subscribe = fun() -> holt_events:subscribe(Scope, groups, filter(What), Options) end,
    ?IN(Scope, Subscribe(), [Scope, What, Options]).

%% @doc No longer.  Messages that are on their way are taken out of the mailbox.
-spec unsubscribe(scope(), reference()) -> ok.
unsubscribe(Scope, Ref) ->
    case holt_events:unsubscribe(Scope, Ref) of
        ok -> ok;
        {invalid, Cause} -> ?BADARG(Cause, [Scope, Ref])
    end.

%% A group is a key.
-spec filter(term()) -> term().
filter({group, Group}) -> {key, Group};
filter(What) -> What.

%%--------------------------------------------------------------------
%% Internal

-spec in_group(error | Answer) -> {error, not_in_group} | Answer.
in_group(error) -> {error, not_in_group};
in_group(Answer) -> Answer.

%% Do something with a process, or with each of several: those that were refused, and why.
-spec each(term(), fun((pid()) -> ok | {error, Reason} | {invalid, Cause})) ->
    ok | {error, Reason | [{pid(), Reason}]} | {invalid, Cause | not_pids}.
each(Pid, Do) when is_pid(Pid) ->
    Do(Pid);
each(Pids, Do) ->
    case are_pids(Pids) of
        true -> each(Pids, Do, []);
        false -> {invalid, not_pids}
    end.

-spec are_pids(term()) -> boolean().
are_pids([Pid | Rest]) when is_pid(Pid) -> are_pids(Rest);
are_pids(Rest) -> Rest =:= [].

-spec each([pid()], fun((pid()) -> ok | {error, Reason} | {invalid, Cause}), [{pid(), Reason}]) ->
    ok | {error, [{pid(), Reason}]} | {invalid, Cause}.
each([], _Do, []) ->
    ok;
each([], _Do, Refused) ->
    {error, lists:reverse(Refused)};
each([Pid | Pids], Do, Refused) ->
    case Do(Pid) of
        ok -> each(Pids, Do, Refused);
        {error, Reason} -> each(Pids, Do, [{Pid, Reason} | Refused]);
        {invalid, Cause} -> {invalid, Cause}
    end.
