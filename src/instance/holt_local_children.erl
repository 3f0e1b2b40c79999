%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lists the children that a supervisor has in this node's supervision tree.
%%
%% OTP's tools walk that tree with `supervisor:which_children/1'.  They take each pid for a local
%% one, and the release handler converts a process's state once for each time that it is listed.
-module(holt_local_children).

-export([list/1]).

-type child() :: holt_supervisor:child().

%% @doc Returns the local children and entities, including the children that are down.
-spec list(Supervisor :: atom()) -> [child()].
list(Name) ->
    Config = holt_children:config(Name),
    HasQuorum = holt_nif:children_quorate(Name) =:= true,
    Add = fun(Brief, Children) -> describe(Brief, HasQuorum, Config) ++ Children end,
    case holt_child_list:fold(Name, Add, holt_children_and_entities:list_local(Name)) of
        {invalid, _Stopped} -> [];
        Children -> Children
    end.

%% The pid comes from the keeper, since a record keeps the old one during a restart or a failover.
-spec describe(holt_nif:brief(), HasQuorum :: boolean(), holt_children:config()) -> [child()].
describe({Id, Owner, _Member, State, Type, Modules}, HasQuorum, #{name := Name} = Config) ->
    Given = #{type => Type, modules => Modules},
    case {holt_keepers:process(Name, Id), holt_child:seen(Owner, HasQuorum)} of
        {[Pid], _} when node(Pid) =:= node() ->
            Running = with_modules(Id, Pid, Given, Config),
            [holt_child:describe(Id, Pid, Running, Config) || not has_local_supervisor(Pid)];
        {[], here} when State =:= quarantined ->
            [holt_child:describe(Id, undefined, Given, Config)];
        {[], here} ->
            [holt_child:describe(Id, restarting, Given, Config)];
        _Elsewhere ->
            []
    end.

%% A start function may start its process under another supervisor, which then lists it.
-spec has_local_supervisor(pid()) -> boolean().
has_local_supervisor(Pid) ->
    case process_info(Pid, parent) of
        {parent, Parent} when node(Parent) =:= node() ->
            element(1, proc_lib:translate_initial_call(Parent)) =:= supervisor;
        _ ->
            false
    end.

%% A named process is registered with a start function alone, which may belong to any module.
-spec with_modules(Id :: term(), pid(), Kind, holt_children:config()) -> Kind when
    Kind :: #{type := worker | supervisor, modules := [module()] | dynamic}.
with_modules(Id, Pid, #{type := worker, modules := [M]} = Given, #{name := Name, names := #{}}) ->
    Actual =
        case proc_lib:translate_initial_call(Pid) of
            {supervisor, Callback, _} -> #{type => supervisor, modules => [Callback]};
            {gen_event, _, _} -> Given#{modules := dynamic};
            {Callback, init, 1} -> Given#{modules := [Callback]};
            _ -> Given
        end,
    case Actual =/= Given andalso holt_child:read(Name, Id) of
        {_, _, #{start := {M, _, _}}} -> Actual;
        _SameOrExplicit -> Given
    end;
with_modules(_Id, _Pid, Given, _Config) ->
    Given.
