%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a keeper does for a child of a {@link holt_names} instance.
%%
%% The child's id is its name.  Only its keeper registers that name, with its own pid as the value,
%% after each start; so the name cannot disagree with the record.  The record lists the child's
%% first groups and {@link holt_memberships} the rest.  The keeper joins them before the name
%% becomes visible.
-module(holt_named).

-include("../child/holt_if.hrl").

-export([start/3, attach/4, detach/3]).
-export([change_groups/6, repair_groups/4, for_target/4, end_record/2]).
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

-define(GROUPS_IN_RECORD, 32).

%% @doc Answers a member that asks by this module's name, as release 0.2.0 does.
-spec has_started([atom()]) -> boolean().
has_started(Applications) ->
    holt_readiness:has_started(Applications).

%% @doc Runs the start function of any child, and links to the process.  That of a named child runs
%% only if the name is free, is interrupted after `start_ms', and may return a bare pid.
-spec start(Id :: term(), holt_child:child(), holt_children:config()) ->
    {pid(), holt_keeper:started()} | ignore | {error, term()}.
start(_Id, Child, #{names := none} = Config) ->
    run(Child, Config);
start(Id, Child, Config) ->
    #{names := #{registry := Registry, start_ms := Ms}, process := Process} = Config,
    case holt_nif:whereis(Registry, Id) of
        Holder when is_pid(Holder) ->
            refused(Registry, Id, {already_registered, Holder});
        _ ->
            Timer = [erlang:send_after(Ms, Process, {expired, Id, self()}) || Ms =/= infinity],
            Result = run(Child, Config),
            _ = [erlang:cancel_timer(Ref, [{async, true}, {info, false}]) || Ref <- Timer],
            case Result of
                {error, {bad_return, {_, _, Pid}}} when is_pid(Pid), Pid =/= self() ->
                    link(Pid) andalso {Pid, {ok, Pid}};
                {error, {already_started, _} = Reason} ->
                    %% About some other name than the child's.
                    {error, {start_function, Reason}};
                _ ->
                    Result
            end
    end.

%% Errors have the forms of Elixir's DynamicSupervisor.
-spec run(holt_child:child(), holt_children:config()) ->
    {pid(), holt_keeper:started()} | ignore | {error, term()}.
run(#{start := {Module, Function, Arguments}}, #{extra_arguments := Extra}) ->
    try apply(Module, Function, Extra ++ Arguments) of
        {ok, Pid} = Started when is_pid(Pid), Pid =/= self() -> link(Pid) andalso {Pid, Started};
        {ok, Pid, _} = Started when is_pid(Pid), Pid =/= self() -> link(Pid) andalso {Pid, Started};
        ignore -> ignore;
        {error, Reason} -> {error, Reason};
        Other -> {error, {bad_return, {Module, Function, Other}}}
    catch
        exit:Reason -> {error, Reason};
        error:Reason:Stack -> {error, {Reason, Stack}};
        throw:Thrown:Stack -> {error, {{nocatch, Thrown}, Stack}}
    end.

%% @doc Gives a process that has just started its groups and its name.  Returns the child with the
%% groups that the process joined during its start.
-spec attach(Id :: term(), pid(), holt_child:child(), holt_children:config()) ->
    {ok, holt_child:child()} | {error, term()}.
attach(_Id, _Pid, Child, #{names := none}) ->
    {ok, Child};
attach(Id, Pid, Child, #{names := #{registry := Registry, groups := Scope}}) ->
    Joined = [{join, Group} || Group <- groups(Scope, Pid)],
    _ = [apply_change(Scope, {join, Group}, Pid) || Group <- all_groups(Registry, Id, Child)],
    case holt_nif:claim(Registry, Id, term_to_binary(self()), Pid, new) of
        %% The keeper is about to get the exit signal of a process that is dead already.
        {_, Reason} when Reason =/= not_alive -> refused(Registry, Id, Reason);
        _ ->
            {ok,
                lists:foldl(
                    fun(Join, Acc) -> with_group(Registry, Id, Join, Acc) end, Child, Joined
                )}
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

-spec apply_change(Scope :: atom(), change(), pid()) -> term().
apply_change(Scope, {join, Group}, Pid) -> holt_nif:claim(Scope, Group, <<>>, Pid, new);
apply_change(Scope, {leave, Group}, Pid) -> holt_nif:unregister(Scope, Group, Pid).

%% @doc Has a child join or leave a group.  `Save' writes its record, if that changes.
-spec change_groups(term(), change(), pid() | none, Child, Save, holt_children:config()) ->
    {ok, holt_nif:seq() | 0} | {error, term()}
when
    Child :: holt_child:child(),
    Save :: fun((Child) -> {ok, holt_nif:seq()} | exists | {error, term()}).
change_groups(Id, Change, Pid, Child, Save, #{names := #{registry := Registry, groups := Scope}}) ->
    Changed = with_group(Registry, Id, Change, Child),
    case Changed =:= Child orelse Save(Changed) of
        exists ->
            {error, not_found};
        {error, Reason} ->
            {error, Reason};
        Saved ->
            _ = is_pid(Pid) andalso apply_change(Scope, Change, Pid),
            hd([Saved, {ok, 0}] -- [true])
    end.

-spec with_group(Registry :: atom(), Id :: term(), change(), Child) -> Child when
    Child :: holt_child:child().
with_group(Registry, Id, {Action, Group} = Change, Child) ->
    Groups = maps:get(groups, Child, []),
    HasMore = is_map_key(more_groups, Child),
    case lists:member(Group, Groups) of
        true when Action =:= leave ->
            Child#{groups => lists:delete(Group, Groups)};
        false when Action =:= join, not HasMore, length(Groups) < ?GROUPS_IN_RECORD ->
            Child#{groups => [Group | Groups]};
        false when Action =:= join; HasMore ->
            %% An earlier child of this name may have left entries.
            _ = HasMore orelse holt_memberships:clear(Registry, Id),
            _ = holt_memberships:change(Registry, Id, Change),
            Child#{more_groups => true};
        _ ->
            Child
    end.

-spec all_groups(Registry :: atom(), Id :: term(), holt_child:child()) -> [term()].
all_groups(Registry, Id, Child) ->
    More = [Group || is_map_key(more_groups, Child), Group <- holt_memberships:list(Registry, Id)],
    maps:get(groups, Child, []) ++ More.

%% @doc Undoes what a copy on the other side of a netsplit has done to the stored groups.
-spec repair_groups(Id :: term(), pid() | none, holt_child:child(), holt_children:config()) -> ok.
repair_groups(Id, Pid, #{more_groups := _} = Child, #{names := Names}) when is_pid(Pid) ->
    #{registry := Registry, groups := Scope} = Names,
    {Stored, Joined} = {all_groups(Registry, Id, Child), groups(Scope, Pid)},
    Changes = [{leave, G} || G <- Stored -- Joined] ++ [{join, G} || G <- Joined -- Stored],
    _ = [holt_memberships:change(Registry, Id, Change) || is_process_alive(Pid), Change <- Changes],
    ok;
repair_groups(_Id, _Pid, _Child, _Config) ->
    ok.

%% @doc Puts all groups into the record of a child that moves to a member of release 0.2.0.
-spec for_target(Id :: term(), To :: term(), Child, holt_children:config()) -> Child when
    Child :: holt_child:child().
for_target(Id, {_, _} = To, #{more_groups := _} = Child, #{name := Name, names := Names}) ->
    Whole = (maps:remove(more_groups, Child))#{
        groups => all_groups(map_get(registry, Names), Id, Child)
    },
    ?IF(holt_readiness:is_current(Name, To), Child, Whole);
for_target(_Id, _To, Child, _Config) ->
    Child.

%% @doc Ends the record of any child, with the groups that it stores elsewhere.
-spec end_record(Name :: atom(), Id :: term()) -> {ok, holt_nif:seq()} | {error | invalid, term()}.
end_record(Name, Id) ->
    Ended = holt_nif:child_end(Name, Id),
    _ = [
        holt_memberships:clear(Registry, Id)
     || {ok, _} <- [Ended], #{names := #{registry := Registry}} <- [holt_children:config(Name)]
    ],
    Ended.
