%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Looks up the process of an address in this node's replicas.
-module(holt_lookup).

-export([find/1, is_id/3, owners/1, is_claimed/3, registry_key/2]).

-export_type([address/0, found/0]).

%% The name of a process that no supervisor runs has its registry in place of the supervisor.
-type address() ::
    {named, Supervisor :: atom(), Registry :: atom(), Name :: term()}
    | {child, Supervisor :: atom(), Id :: term()}
    | {via, Supervisor :: atom(), module(), Name :: term()}.

%% `again': the target has no process now.  `none': it is unknown.  `inside': the name is free, but
%% it belongs to these children, which seem to run.
-type found() :: pid() | again | none | {inside, Ids :: [term(), ...]} | holt_nif:invalid().

-spec find(address()) -> found().
find({named, Sup, Registry, Name}) ->
    case holt_nif:whereis(Registry, Name) of
        undefined when Sup =:= Registry ->
            none;
        undefined ->
            %% The name is free between two processes, but the record stays.
            case is_id(Sup, Registry, Name) of
                true -> again;
                false -> inside(Sup, expected(Sup, Registry, Name))
            end;
        PidOrInvalid ->
            PidOrInvalid
    end;
find({child, Sup, Id}) ->
    holt_arrival:process(Sup, Id);
find({via, _Sup, Module, Name}) ->
    %% A request waits at the gate, where its timeout applies.
    try holt_holder:without_waiting(fun() -> Module:whereis_name(Name) end) of
        Pid when is_pid(Pid) -> Pid;
        _ -> again
    catch
        error:badarg:Stack ->
            case proplists:get_value(error_info, element(4, hd(Stack))) of
                #{module := holt_error, cause := no_instance} -> {invalid, no_instance};
                _ -> erlang:raise(error, badarg, Stack)
            end
    end.

%% @doc Returns whether a name is the id of a child.  That is so only in a names instance.
-spec is_id(Supervisor :: atom(), Registry :: atom(), Name :: term()) -> boolean().
is_id(Sup, Registry, Name) ->
    case holt_nif:child_get(Sup, Name) of
        {_, _, _, _, _, _, _} -> holt_parts:supervisor(Registry) =:= Sup;
        _ -> false
    end.

%% @doc Returns the ids of the children that an address may belong to.
-spec owners(address()) -> [Id :: term()].
owners({child, _Sup, Id}) ->
    [Id];
owners({named, Sup, Registry, Name}) ->
    case is_id(Sup, Registry, Name) of
        true -> [Name];
        false -> holt_succession:claimants(Sup, Registry, Name)
    end;
owners({via, Sup, Module, Name}) ->
    case registry_key(Module, Name) of
        {Registry, Key} -> holt_succession:claimants(Sup, Registry, Key);
        none -> []
    end.

-spec inside(Supervisor :: atom(), Ids :: [term()]) -> found().
inside(_Sup, []) ->
    none;
inside(Sup, Ids) ->
    IsBetweenProcesses = fun(Id) ->
        case holt_arrival:process(Sup, Id) of
            Pid when is_pid(Pid) -> holt_gate:is_closed(Pid);
            Found -> Found =:= again
        end
    end,
    case lists:any(IsBetweenProcesses, Ids) of
        true -> again;
        false -> {inside, Ids}
    end.

%% @doc Returns whether the caller can expect a child to take a name again.
-spec is_claimed(Supervisor :: atom(), Registry :: atom(), Key :: term()) -> boolean().
is_claimed(Sup, Registry, Key) ->
    claimants(Sup, Registry, Key) =/= [].

%% A request by via tuple waits for a quarantined child, as one by its id does.  But a caller that
%% is being stopped has its state to save.
-spec expected(Supervisor :: atom(), Registry :: atom(), Key :: term()) -> [Id :: term()].
expected(Sup, Registry, Key) ->
    case holt_parts:supervisor(Registry) =:= Sup orelse holt_marks:is_condemned(self()) of
        true -> claimants(Sup, Registry, Key);
        false -> [Id || {Id, _State} <- states(Sup, Registry, Key)]
    end.

-spec claimants(Supervisor :: atom(), Registry :: atom(), Key :: term()) -> [Id :: term()].
claimants(Sup, Registry, Key) ->
    [Id || {Id, State} <- states(Sup, Registry, Key), State =/= quarantined].

%% The caller's own tree has to stop before it can have a successor.
-spec states(Supervisor :: atom(), atom(), Key :: term()) -> [{Id :: term(), holt_child:state()}].
states(Sup, Registry, Key) ->
    [
        {Id, State}
     || Id <- holt_succession:claimants(Sup, Registry, Key),
        not is_own_tree(Sup, Id),
        {_, State, _} <- [holt_child:read(Sup, Id)]
    ].

-spec is_own_tree(Supervisor :: atom(), Id :: term()) -> boolean().
is_own_tree(Sup, Id) ->
    case holt_lineage:child_of(self()) of
        #{supervisor := Sup, id := Id} -> true;
        _ -> false
    end.

%% @doc Returns the registry and key of a via name, or `none' if it is not one of a holt registry.
-spec registry_key(module(), Name :: term()) -> {Registry :: atom(), Key :: term()} | none.
registry_key(Module, Name) when Module =:= holt; Module =:= 'Elixir.Holt' ->
    {holt_default, Name};
registry_key(Module, Name) ->
    case holt_parts:supervisor(Module) of
        Module -> registry_key(Name);
        %% A module with `use Holt' is both the via module and the instance.
        _ -> {Module, Name}
    end.

-spec registry_key(Name :: term()) -> {Registry :: atom(), Key :: term()} | none.
registry_key(Name) when tuple_size(Name) >= 2, is_atom(element(1, Name)) ->
    case holt_nif:is_open(element(1, Name)) of
        true -> {element(1, Name), element(2, Name)};
        false -> none
    end;
registry_key(_Name) ->
    none.
