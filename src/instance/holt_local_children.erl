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
    Add = fun(Id, Owner, Value, Children) -> describe(Id, Owner, Value, Config) ++ Children end,
    case holt_child:fold(Name, Add, holt_children_and_entities:list_local(Name)) of
        {invalid, _Stopped} -> [];
        Children -> Children
    end.

%% The pid comes from the keeper, since a record keeps the old one during a restart or a failover.
-spec describe(Id :: term(), holt_nif:child_state(), binary(), holt_children:config()) -> [child()].
describe(Id, Owner, Value, #{name := Name} = Config) ->
    case holt_keepers:process(Name, Id) of
        [Pid] when node(Pid) =:= node() ->
            {_State, Spec} = holt_child:decode(Value),
            Running = with_modules(Pid, Spec, Config),
            [holt_child:describe(Id, Pid, Running, Config) || not has_local_supervisor(Pid)];
        [] when Owner =:= here ->
            case holt_child:decode(Value) of
                {quarantined, Spec} -> [holt_child:describe(Id, undefined, Spec, Config)];
                {_State, Spec} -> [holt_child:describe(Id, restarting, Spec, Config)]
            end;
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
-spec with_modules(pid(), holt_child:child(), holt_children:config()) -> holt_child:child().
with_modules(Pid, #{type := worker, start := {M, _, _}, modules := [M]} = Spec, #{names := #{}}) ->
    case proc_lib:translate_initial_call(Pid) of
        {supervisor, Callback, _} -> Spec#{type := supervisor, modules := [Callback]};
        {gen_event, _, _} -> Spec#{modules := dynamic};
        {Callback, init, 1} -> Spec#{modules := [Callback]};
        _ -> Spec
    end;
with_modules(_Pid, Spec, _Config) ->
    Spec.
