%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the supervised child that a local process belongs to, and reports to its keeper what
%% the registries did to it.
%%
%% A process belongs to a child if it is that child or was spawned, at any depth, by it.  The keeper
%% needs these reports to tell a child's own exit or `ignore' from one that a registry caused.
-module(holt_lineage).

-include("../child/holt_lineage.hrl").

-export([child_of/1, is_below/1, first_start/0, names/1]).
%% For keepers
-export([begin_start/3, end_start/0]).
%% For registries
-export([defer_conflicts/1, holder/3, found/3, refused/3, lost/4]).

-export_type([child/0, refusal/0]).

-type child() :: #{
    supervisor := atom(),
    id := term(),
    keeper := pid(),
    %% The process is the child, is below it, or is part of a start that is still under way.
    role := child | descendant | starting
}.
%% A name that a starting child could not have.  There is no holder if the registry has no quorum.
-type refusal() :: {Registry :: atom(), Key :: term(), Holder :: pid() | undefined}.

-define(FOUND, '$holt_found').
-define(DEPTH_MAX, 32).
-define(NAMES_MAX, 8).

%% @doc Returns the child that a process of this node belongs to.  It never waits for a keeper.
-spec child_of(pid()) -> child() | none.
child_of(Pid) ->
    case [Name || {Name, _} <- holt_nif:instances(), holt_keepers:has_any(Name)] of
        [] -> none;
        Supervisors -> climb(Pid, child, Supervisors, ?DEPTH_MAX)
    end.

-spec climb(pid() | undefined, child | descendant, [atom()], non_neg_integer()) -> child() | none.
climb(Pid, Role, Supervisors, Depth) when node(Pid) =:= node(), Depth > 0 ->
    case indexed(Pid, Role, Supervisors) of
        none ->
            case process_info(Pid, [initial_call, parent]) of
                [{_, {holt_keeper, init, 3}}, _] ->
                    starting(Pid);
                [_, {parent, Parent}] ->
                    case climb(Parent, descendant, Supervisors, Depth - 1) of
                        %% Its start may have finished in the meantime.
                        none -> indexed(Pid, Role, Supervisors);
                        Child -> Child
                    end;
                undefined ->
                    none
            end;
        Child ->
            Child
    end;
climb(_Pid, _Role, _Supervisors, _Depth) ->
    none.

-spec indexed(pid(), child | descendant, [atom()]) -> child() | none.
indexed(_Pid, _Role, []) ->
    none;
indexed(Pid, Role, [Name | Supervisors]) ->
    case holt_keepers:child_of(Name, Pid) of
        {ok, Id, Keeper} -> #{supervisor => Name, id => Id, keeper => Keeper, role => Role};
        error -> indexed(Pid, Role, Supervisors)
    end.

-spec starting(Keeper :: pid()) -> child() | none.
starting(Keeper) ->
    case start_of(Keeper) of
        {Name, Id, _} -> #{supervisor => Name, id => Id, keeper => Keeper, role => starting};
        undefined -> none
    end.

-spec start_of(Keeper :: pid()) -> {atom(), Id :: term(), Caller :: term()} | undefined.
start_of(Keeper) ->
    Dictionary = [Entries || {dictionary, Entries} <- [process_info(Keeper, dictionary)]],
    proplists:get_value(?STARTING, lists:append(Dictionary)).

%% @doc Returns the supervisor of the new child whose start the calling process is part of.
-spec first_start() -> [Supervisor :: atom()].
first_start() ->
    first_start(get('$ancestors')).

-spec first_start(Ancestors :: term()) -> [atom()].
first_start([Keeper, Name]) when node(Keeper) =:= node() ->
    IsNew =
        holt_children:find_config(Name) =/= error andalso
            holt_keepers:child_of(Name, self()) =:= error,
    [Name || IsNew, {_, _, {_, _} = _Caller} <- [start_of(Keeper)]];
first_start([_ | [_, _ | _] = Ancestors]) ->
    first_start(Ancestors);
first_start(_Ancestors) ->
    [].

%% @doc Returns whether this process has spawned the calling one, or is among its ancestors.
-spec is_below(pid()) -> boolean().
is_below(Pid) ->
    Lists = [List || List <- [get('$callers'), get('$ancestors')], is_list(List)],
    lists:member(Pid, [element(2, process_info(self(), parent)) | lists:append(Lists)]).

%% @doc Returns the first few unique names of a process in each registry.
-spec names(pid()) -> [{Registry :: atom(), Key :: term()}].
names(Pid) ->
    [
        {Registry, Key}
     || {Registry, _} <- holt_nif:instances(),
        [_ | _] = Keys <- [holt_nif:keys(Registry, Pid)],
        Key <- lists:sublist(Keys, ?NAMES_MAX),
        holt_nif:whereis(Registry, Key) =:= Pid
    ].

%%--------------------------------------------------------------------
%% For keepers

%% @doc Marks the calling keeper as running the start function of this child, maybe for a caller.
-spec begin_start(Supervisor :: atom(), Id :: term(), Caller :: gen_server:from() | term()) -> ok.
begin_start(Name, Id, Caller) ->
    ok = defer_everywhere(),
    _ = put('$ancestors', [Name]),
    _ = put(?STARTING, {Name, Id, Caller}),
    ok.

%% A registry that starts meanwhile sees the first fact, or is among the instances.
-spec defer_everywhere() -> ok.
defer_everywhere() ->
    case holt_node_facts:get(all_registries_defer) of
        true ->
            ok;
        none ->
            ok = holt_node_facts:put(has_had_child, true),
            lists:foreach(fun({Name, _}) -> defer_conflicts(Name) end, holt_nif:instances()),
            holt_node_facts:put(all_registries_defer, true)
    end.

%% @doc From this node's first child on, the registry asks {@link holt_dispute} before a process
%% loses its name.  Until then it loses the name in the step that shows the winner.
-spec defer_conflicts(Registry :: atom()) -> ok.
defer_conflicts(Registry) ->
    case holt_node_facts:get(has_had_child) of
        true ->
            _ = holt_nif:defer_conflicts(Registry),
            ok;
        none ->
            ok
    end.

%% @doc Returns the names that were taken during the start, the latest first, and clears the
%% keeper's process dictionary.
-spec end_start() -> [refusal()].
end_start() ->
    refusals([Refusal || {?FOUND, {_, _, Holder} = Refusal} <- erase(), is_pid(Holder)]).

-spec refusals([refusal()]) -> [refusal()].
refusals(Refusals) ->
    receive
        {name_refused, Refusal} -> refusals([Refusal | Refusals])
    after 0 -> Refusals
    end.

%%--------------------------------------------------------------------
%% For registries

%% @doc Returns what a start function finds under a via name, given the registry's answer.  Only a
%% new child waits for the successor of another one.
-spec holder(Registry :: atom(), Key :: term(), pid() | undefined) -> pid() | undefined.
holder(Registry, Key, Visible) ->
    Holder =
        case get(?STARTING) of
            {Name, _Id, {_, _} = _Caller} when Visible =:= undefined ->
                holt_succession:await_holder(Name, Registry, Key);
            _ ->
                Visible
        end,
    ok = found(Registry, Key, Holder),
    Holder.

%% @doc Notes a lookup made by a start function.  `gen_server:start_link/4' gives up on a taken name
%% after this lookup, without trying to register it.
-spec found(Registry :: atom(), Key :: term(), pid() | undefined) -> ok.
found(Registry, Key, Holder) ->
    _ = (is_pid(Holder) andalso is_sending()) orelse put(?FOUND, {Registry, Key, Holder}),
    ok.

%% A start function that calls a named server does not want that server's name.
-spec is_sending() -> boolean().
is_sending() ->
    {current_stacktrace, Stack} = process_info(self(), current_stacktrace),
    Callers = [{gen, do_for_proc}, {'Elixir.GenServer', call}],
    lists:any(fun({M, F, _, _}) -> lists:member({M, F}, Callers) end, Stack).

%% @doc Reports that a registry refused a name to the calling process.
-spec refused(Registry :: atom(), Key :: term(), Reason :: term()) -> ok.
refused(Registry, Key, {already_registered, Holder}) when Holder =/= self() ->
    refused({Registry, Key, Holder});
refused(Registry, Key, no_quorum) ->
    refused({Registry, Key, undefined});
refused(_Registry, _Key, _Reason) ->
    ok.

-spec refused(refusal()) -> ok.
refused(Refusal) ->
    _ = [
        Keeper ! {name_refused, Refusal}
     || #{role := starting, keeper := Keeper} <- [child_of(self())]
    ],
    ok.

%% @doc Reports that `Loser' has lost a name.  It is about to get the exit signal `Reason', and is
%% killed after `GraceMs'.
-spec lost(Loser :: pid(), refusal(), Reason :: term(), GraceMs :: pos_integer()) -> ok.
lost(Loser, Refusal, Reason, GraceMs) ->
    _ = [
        Keeper ! {name_lost, Loser, Refusal, Reason, GraceMs}
     || #{keeper := Keeper} <- [child_of(Loser)]
    ],
    ok.
