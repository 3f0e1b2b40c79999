%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the public modules do while members of release 0.1.0 are present.
%%
%% The old cluster cannot see the new one's children.  To keep ids unique, it therefore runs all the
%% children that it can until its last member stops, and new members forward their calls to it.
-module(holt_upgrade).

-export([await/1, start_child/4, forward/4, gather/3]).

-define(WAIT_MS, 15000).

%% @doc Implements {@link holt_cluster:await_import/1}.
-spec await(Ms :: non_neg_integer()) -> ok | {error, timeout | {refused, atom(), [term()]}}.
await(Ms) ->
    Deadline = holt_deadline:new(Ms),
    Await = fun
        ({Name, _}, ok) -> await(Name, Deadline);
        (_, Error) -> Error
    end,
    case holt_deadline:within(fun() -> lists:foldl(Await, ok, holt_nif:instances()) end, Ms) of
        {ok, Result} -> Result;
        timeout -> {error, timeout}
    end.

-spec await(atom(), holt_deadline:deadline()) ->
    ok | {error, timeout | {refused, atom(), [term()]}}.
await(Instance, Deadline) ->
    Name = holt_deadline:poll(fun() -> find(Instance) end, Deadline, []),
    case is_atom(Name) andalso holt_import:sync(Name, Deadline) of
        {ok, []} -> ok;
        {ok, Keys} -> {error, {refused, Name, Keys}};
        _ -> {error, timeout}
    end.

%% Starts the import from every old member, however recently it connected.  Returns the instance
%% that imports: for a registry, the map with its metadata.
-spec find(atom()) -> atom().
find(Instance) ->
    Importer =
        case is_integer(holt_nif:count(Instance)) of
            true -> fun holt_meta:name/1;
            false -> fun(Same) -> Same end
        end,
    Name = Importer(Instance),
    Members = [
        {Importer(Peer), Node}
     || {ok, All} <- [holt_members:load(Instance)],
        Node <- nodes(),
        {Peer, _} <- holt_members:on_node(Node, All)
    ],
    Start = fun(Member) ->
        _ = Name =:= Instance orelse holt_meta:start_meta(Instance),
        ok = holt_import_source:call(Member, holt_replica, barrier, [?WAIT_MS]),
        ok = holt_legacy:found(Name, Member),
        %% The root answers after it has handled that.
        gen_server:call(Name, member)
    end,
    try
        lists:foreach(Start, lists:filter(fun holt_legacy:is_old/1, Members)),
        Name
    catch
        _:_ -> again
    end.

%% @doc Starts a child on the old cluster if there is one that can run it, or else calls `Local'.
-spec start_child(atom(), Id :: term(), holt_child:child(), Local :: fun(() -> term())) -> term().
start_child(Name, Id, Child, Local) ->
    ok = holt_orders:await_ready(Name),
    IsForOld =
        is_upgrading(Name) andalso holt_child:read(Name, Id) =:= none andalso
            not holt_child:is_packed(holt_child:pack(Child)),
    case IsForOld andalso change(Name, start_child, [Child#{id => Id}]) of
        {ok, {error, {undef, _}}} -> Local();
        {ok, {error, {Gone, _}}} when Gone =:= no_instance; Gone =:= unreachable -> Local();
        {ok, {error, Why}} when
            Why =:= no_node_available; Why =:= no_quorum; Why =:= no_instance; Why =:= max_children
        ->
            Local();
        {ok, Result} -> Result;
        timeout -> {error, no_quorum};
        false -> Local()
    end.

%% @doc Calls a function of {@link holt_supervisor} in the cluster that has the child.
-spec forward(atom(), Function :: atom(), Child :: term(), Local :: fun(() -> term())) -> term().
forward(Name, Function, Child, Local) ->
    _ = is_pid(Child) orelse Function =:= explain orelse holt_orders:await_ready(Name),
    case is_upgrading(Name) andalso change(Name, Function, [Child]) of
        {ok, ok} ->
            %% The child may have been taken over in the meantime.
            _ = Local(),
            ok;
        {ok, Result} when Result =/= {error, not_found} ->
            Result;
        _ ->
            Local()
    end.

%% @doc Adds the old cluster's children to the list or the counts that `Local' returns.
-spec gather(atom(), which_children | count_children, Local :: fun((atom()) -> term())) -> term().
gather(Name, Function, Local) ->
    Theirs = is_upgrading(Name) andalso ask(Name, Function, []),
    case {Theirs, Local(Name)} of
        {{ok, Old}, #{} = Counts} -> maps:merge_with(fun(_, A, B) -> A + B end, Old, Counts);
        {{ok, Old}, Children} when is_list(Children) -> Old ++ Children;
        {{ok, Old}, {Children, Missing}} when is_list(Children) -> {Old ++ Children, Missing};
        {_, Ours} -> Ours
    end.

-spec is_upgrading(atom()) -> boolean().
is_upgrading(Name) ->
    element(1, holt_legacy_status:read(Name)) =/= [] andalso
        is_boolean(holt_nif:children_quorate(Name)).

%% Once this returns, the change survives the loss of the last old member.
-spec change(atom(), atom(), [term()]) -> {ok, term()} | false | timeout.
change(Name, Function, Arguments) ->
    Result = ask(Name, Function, Arguments),
    _ = is_tuple(Result) andalso holt_import:sync(Name, holt_deadline:new(?WAIT_MS)),
    Result.

%% Returns false once the old members have gone and their children have been taken over.
-spec ask(atom(), atom(), [term()]) -> {ok, term()} | false | timeout.
ask(Name, Function, Arguments) ->
    Try = fun() ->
        case holt_legacy_status:read(Name) of
            {[], _} ->
                false;
            {[{Old, Node} | _], _} ->
                try
                    true = holt_remote:is_linked(Node),
                    {ok, erpc:call(Node, holt_supervisor, Function, [Old | Arguments])}
                catch
                    error:{exception, badarg, [{_, _, _, Info} | _]} -> retry_badarg(Info);
                    _:_ -> again
                end
        end
    end,
    holt_deadline:poll(Try, holt_deadline:new(?WAIT_MS), timeout).

%% Any other bad argument is raised by the local call.
-spec retry_badarg([tuple()]) -> again | false.
retry_badarg(Info) ->
    case lists:keyfind(error_info, 1, Info) of
        {_, #{cause := Cause}} when Cause =/= no_instance -> false;
        _ -> again
    end.
