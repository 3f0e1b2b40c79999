%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a keeper does for a child of a {@link holt_names} instance.
%%
%% The child's id is its name.  Only its keeper registers that name, with its own pid as the value,
%% after each start; so the name cannot disagree with the record.  The record lists the child's
%% groups, and the keeper joins them before the name becomes visible.
-module(holt_named).

-export([start/3, attach/4, detach/3, apply_change/3, with_group/2, is_booting/3]).
%% For other nodes
-export([has_started/1]).

-export_type([settings/0, change/0]).

-type settings() :: #{
    registry := atom(),
    groups := atom(),
    supervisor := atom(),
    restart := holt_child:restart(),
    start_ms := timeout()
}.
-type change() :: {join | leave, Group :: term()}.

-define(ASK_MS, 1000).

%% @doc Returns whether a node has yet to start the application of a named child.  The default
%% instance is a member before the user's application runs.
-spec is_booting(node(), holt_child:child(), holt_children:config()) -> boolean().
is_booting(_Node, _Child, #{names := none}) ->
    false;
is_booting(Node, #{start := {Module, _, _}}, _Config) ->
    try
        Needed = [App || {ok, App} <- [application:get_application(Module)], has_started([App])],
        holt_remote:is_linked(Node) andalso
            not erpc:call(Node, ?MODULE, has_started, [Needed], ?ASK_MS)
    catch
        _:_ -> true
    end.

%% @doc Returns whether this node has run its boot script and runs these applications.
-spec has_started([atom()]) -> boolean().
has_started(Applications) ->
    IsRunning = fun(App) -> lists:keymember(App, 1, application:which_applications(?ASK_MS)) end,
    element(2, init:get_status()) =:= started andalso lists:all(IsRunning, Applications).

%% @doc Runs the start function of any child.  That of a named child runs only if the name is free,
%% is interrupted after `start_ms', and may return a bare pid.
-spec start(Id :: term(), holt_child:child(), holt_children:config()) ->
    {pid(), holt_child_process:started()} | ignore | {error, term()}.
start(_Id, Child, #{names := none} = Config) ->
    holt_child_process:start(Child, Config);
start(Id, Child, Config) ->
    #{names := #{registry := Registry, start_ms := Ms}, process := Process} = Config,
    case holt_nif:whereis(Registry, Id) of
        Holder when is_pid(Holder) ->
            refused(Registry, Id, {already_registered, Holder});
        _ ->
            Timer = [erlang:send_after(Ms, Process, {expired, Id, self()}) || Ms =/= infinity],
            Result = holt_child_process:start(Child, Config),
            _ = [erlang:cancel_timer(Ref, [{async, true}, {info, false}]) || Ref <- Timer],
            case Result of
                {error, {bad_return, {_, _, Pid}}} when is_pid(Pid), Pid =/= self() ->
                    true = link(Pid),
                    {Pid, {ok, Pid}};
                {error, {already_started, _} = Reason} ->
                    %% About some other name than the child's.
                    {error, {start_function, Reason}};
                _ ->
                    Result
            end
    end.

%% @doc Gives a process that has just started its groups and its name.  Returns the child with the
%% groups that the process joined during its start.
-spec attach(Id :: term(), pid(), holt_child:child(), holt_children:config()) ->
    {ok, holt_child:child()} | {error, term()}.
attach(_Id, _Pid, Child, #{names := none}) ->
    {ok, Child};
attach(Id, Pid, Child, #{names := #{registry := Registry, groups := Scope}}) ->
    Joined = [{join, Group} || Group <- groups(Scope, Pid)],
    _ = [apply_change(Scope, {join, Group}, Pid) || Group <- maps:get(groups, Child, [])],
    case holt_nif:claim(Registry, Id, term_to_binary(self()), Pid, new) of
        %% The keeper is about to get the exit signal of a process that is dead already.
        {_, Reason} when Reason =/= not_alive -> refused(Registry, Id, Reason);
        _ -> {ok, lists:foldl(fun with_group/2, Child, Joined)}
    end.

-spec refused(atom(), term(), Reason :: term()) -> {error, term()}.
refused(Registry, Id, Reason) ->
    ok = holt_lineage:refused(Registry, Id, Reason),
    case Reason of
        {already_registered, Holder} -> {error, {already_started, Holder}};
        _ -> {error, Reason}
    end.

%% @doc Takes name and groups from a process that lives on.
-spec detach(Id :: term(), pid(), holt_children:config()) -> ok.
detach(_Id, _Pid, #{names := none}) ->
    ok;
detach(Id, Pid, #{names := #{registry := Registry, groups := Scope}}) ->
    Entries = holt_nif:entries(Registry, Id, Pid),
    _ = [holt_nif:drop(Registry, Birth) || is_list(Entries), {_, Birth, _} <- Entries],
    _ = [holt_nif:unregister(Scope, Group, Pid) || Group <- groups(Scope, Pid)],
    ok.

-spec groups(atom(), pid()) -> [term()].
groups(Scope, Pid) ->
    [Group || Groups <- [holt_nif:keys(Scope, Pid)], is_list(Groups), Group <- Groups].

%% @doc Has the child's process join or leave a group.
-spec apply_change(Scope :: atom(), change(), pid()) -> term().
apply_change(Scope, {join, Group}, Pid) -> holt_nif:claim(Scope, Group, <<>>, Pid, new);
apply_change(Scope, {leave, Group}, Pid) -> holt_nif:unregister(Scope, Group, Pid).

%% @doc Applies a change to the groups in a child's record.
-spec with_group(change(), holt_child:child()) -> holt_child:child().
with_group({Action, Group}, Child) ->
    Others = lists:delete(Group, maps:get(groups, Child, [])),
    Child#{groups => [Group || Action =:= join] ++ Others}.
