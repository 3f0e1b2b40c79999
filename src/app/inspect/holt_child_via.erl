%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the child of a supervisor that a via name belongs to, whether it runs or not.
-module(holt_child_via).

-export([whereis/2, id/4, claimant/3, give/4]).

%% How long the node of a name's holder has to answer.
-define(ASK_MS, 1000).

-type found() :: {ok, Id :: term()} | {error, not_found}.
-type give() :: fun((PidOrId :: term()) -> Answer :: term()).

%% @doc Returns the holder of a via name.
-spec whereis(module() | term(), Via :: term()) ->
    pid() | undefined | {invalid, holt_explain_error:cause()}.
whereis(Module, _Via) when not is_atom(Module) ->
    {invalid, {bad_via, not_a_module}};
whereis(Module, Via) ->
    try Module:whereis_name(Via) of
        Pid when is_pid(Pid) -> Pid;
        _ -> undefined
    catch
        error:undef -> {invalid, {bad_via, not_a_module}};
        error:_:Stack -> {invalid, {bad_via, holt_cause(Stack)}}
    end.

-spec holt_cause(erlang:stacktrace()) -> holt_error:cause() | unknown.
holt_cause([{_Module, _Function, _Arguments, Info} | _]) ->
    case lists:keyfind(error_info, 1, Info) of
        {_, #{module := holt_error, cause := Cause}} -> Cause;
        _ -> unknown
    end;
holt_cause(_Stack) ->
    unknown.

%% @doc Returns the child for a name whose holder is not itself a child: the child that the holder
%% runs below, or else the one that wants the name.
-spec id(Name :: atom(), Holder :: pid(), module(), Via :: term()) -> found().
id(Name, Holder, Module, Via) ->
    case above(Name, Holder) of
        {ok, Id} -> {ok, Id};
        {error, not_found} -> claimant(Name, Module, Via)
    end.

-spec above(atom(), pid()) -> found().
above(Name, Pid) ->
    Node = node(Pid),
    case holt_remote:multicall([Node], holt_lineage, child_of, [Pid], ?ASK_MS) of
        [{_, {ok, #{supervisor := Sup, id := Id}}}] ->
            case lists:member({Sup, Node}, holt_nif:members(Name)) of
                true -> {ok, Id};
                false -> {error, not_found}
            end;
        _ ->
            {error, not_found}
    end.

%% @doc Returns the child whose record lists the name, or that had it when its move began.
-spec claimant(Name :: atom(), module(), Via :: term()) -> found().
claimant(Name, Module, Via) ->
    Ids = claimants(Name, holt_lookup:registry_key(Module, Via)),
    case [Id || Id <- Ids, holt_child:read(Name, Id) =/= none] of
        [Id | _] -> {ok, Id};
        [] -> {error, not_found}
    end.

%% @doc Gives an order to the child that has a name, or that will take it when it starts again.
-spec give(Name :: atom(), module(), Via :: term(), give()) -> Answer :: term().
give(Name, Module, Via, Give) ->
    case {whereis(Module, Via), holt_children:config(Name)} of
        {{invalid, Cause}, #{ids := generated}} ->
            {invalid, Cause};
        {{invalid, _}, #{ids := unique}} ->
            %% The tuple may be the id of a child that has ended.
            {error, not_found};
        {undefined, _} ->
            give_claimant(Name, undefined, holt_lookup:registry_key(Module, Via), Give);
        {Holder, _} ->
            case Give(Holder) of
                {error, not_found} ->
                    give_claimant(Name, Holder, holt_lookup:registry_key(Module, Via), Give);
                Answer ->
                    Answer
            end
    end.

%% A record still lists a name that its child has given up.  That child must not get the order.
-spec give_claimant(atom(), pid() | undefined, {atom(), term()} | none, give()) -> term().
give_claimant(Name, Holder, Key, Give) ->
    IsOwner = fun(Id) ->
        is_own_name(Name, Id, Key) andalso holt_succession:is_expected(Name, Id, Key) andalso
            not runs_beside(Holder, Name, Id)
    end,
    case lists:search(IsOwner, claimants(Name, Key)) of
        {value, Id} -> Give(Id);
        false -> {error, not_found}
    end.

%% The name of a worker below a child does not stand for that child, and neither does its pid.
-spec is_own_name(atom(), Id :: term(), {Registry :: atom(), Key :: term()}) -> boolean().
is_own_name(Name, Id, {Registry, Key}) ->
    Hash = holt_child:name_hash(Registry, Key),
    case {holt_parts:supervisor(Registry), holt_child:read(Name, Id)} of
        {Name, _} when Id =:= Key -> true;
        {_, {_Owner, _State, Child}} -> lists:member(Hash, holt_child:own_names(Child));
        {_, none} -> false
    end.

%% Returns whether a child runs while another process has the name.  A holder that has exited
%% since the lookup may have been the child's own, before a restart.
-spec runs_beside(Holder :: pid() | undefined, atom(), Id :: term()) -> boolean().
runs_beside(undefined, _Name, _Id) ->
    false;
runs_beside(Holder, Name, Id) ->
    is_pid(holt_arrival:process(Name, Id)) andalso not has_exited(Holder).

-spec has_exited(pid()) -> boolean().
has_exited(Pid) ->
    Node = node(Pid),
    Answers = holt_remote:multicall([Node], erlang, is_process_alive, [Pid], ?ASK_MS),
    Answers =:= [{Node, {ok, false}}].

%% In a names instance, the id of a child is its name.
-spec claimants(atom(), {Registry :: atom(), Key :: term()} | none) -> [Id :: term()].
claimants(_Name, none) ->
    [];
claimants(Name, {Registry, Key}) ->
    case holt_parts:supervisor(Registry) of
        Name -> [Key | holt_succession:claimants(Name, Registry, Key)];
        _ -> holt_succession:claimants(Name, Registry, Key)
    end.
