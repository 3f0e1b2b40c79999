%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Shows the active entities of a type as the children of its supervisor, for the functions of
%% {@link holt_supervisor}, {@link holt_names} and {@link holt_cluster}.  To stop or to move an
%% entity is to passivate it.
%%
%% Each function takes any supervisor, and finds no entities in one that is not a type's.
-module(holt_children_and_entities).

-export([find/2, id_of/2, list/1, list_specs/1, list_local/1, count/1, is_confirmed/4, call/4]).
-export([passivate/3, release/3, move/3, rebalance/3]).
-export([drain/2, count_local/1, hand_over/2, set_attributes/2]).

%% A hand-over returns after this time, as one of children does when none leaves.
-define(HAND_OVER_MS, 60000).
-define(PASSIVATE_MS, 60000).
-define(NOTE_MS, 1000).
-define(BARRIER_MS, 5000).

-spec config(Supervisor :: term()) -> holt_entity_config:config() | none.
config(Sup) ->
    case holt_children:find_config(Sup) of
        {ok, #{names := #{registry := Type}}} ->
            case holt_entity_config:find(Type) of
                {invalid, _} -> none;
                Config -> Config
            end;
        _ ->
            none
    end.

%% @doc Finds an active entity by its id or its pid.
-spec find(Supervisor :: atom(), pid() | Id :: term()) -> {ok, Id :: term(), pid()} | error.
find(Sup, Child) ->
    case config(Sup) of
        none -> error;
        Config -> holt_entity_names:find(Config, Child)
    end.

%% @doc Returns the id of an entity or of a child.
-spec id_of(Supervisor :: atom(), pid()) ->
    {ok, Id :: term()} | {error, not_found} | holt_nif:invalid().
id_of(Sup, Pid) ->
    case find(Sup, Pid) of
        {ok, Id, _Pid} -> {ok, Id};
        error -> holt_child_id:id_of(Sup, Pid)
    end.

-spec count(Supervisor :: atom()) -> non_neg_integer().
count(Sup) ->
    case config(Sup) of
        none -> 0;
        Config -> holt_entity_names:count(Config)
    end.

-spec list(Supervisor :: atom()) -> [holt_supervisor:child()].
list(Sup) ->
    Add = fun(Id, Pid, Children) -> [{Id, Pid, worker, [holt_entity_server]} | Children] end,
    case config(Sup) of
        none -> [];
        Config -> holt_entity_names:fold(Config, Add, [])
    end.

%% @doc Lists the entities with the specification that a placement strategy sees.
-spec list_specs(Supervisor :: atom()) -> [{Id :: term(), pid(), holt_child:child()}].
list_specs(Sup) ->
    [
        {Id, Pid, holt_entity_activation:child(Type, Id)}
     || #{name := Type} <- [config(Sup)], {Id, Pid, _, _} <- list(Sup)
    ].

%% @doc Lists this node's entities under their own module, for the release handler.
-spec list_local(Supervisor :: atom()) -> [holt_supervisor:child()].
list_local(Sup) ->
    case config(Sup) of
        none ->
            [];
        #{name := Module} ->
            [{Id, Pid, worker, [Module]} || {Id, Pid, _, _} <- list(Sup), node(Pid) =:= node()]
    end.

%% @doc Returns whether a majority has the name of an entity.  Only its node knows that.
-spec is_confirmed(Supervisor :: atom(), Id :: term(), pid(), Ms :: pos_integer()) -> boolean().
is_confirmed(Sup, Id, Pid, Ms) ->
    #{name := Type} = config(Sup),
    case holt_nif:locate(Type, Id) of
        {Pid, _Value, _Actor, _Birth, Seq} ->
            try
                holt_remote:rpc(node(Pid), holt_nif, majority_acked, [Type, Seq], Ms) =:= true
            catch
                exit:_NoAnswer -> false
            end;
        _JustExited ->
            false
    end.

%% @doc Calls an active entity as any gen_server.
-spec call(Supervisor :: atom(), Id :: term(), Request :: term(), non_neg_integer()) ->
    holt_target:result().
call(Sup, Id, Request, Ms) ->
    holt_target_process:call({named, Sup, map_get(name, config(Sup)), Id}, Request, Ms).

%% @doc Passivates an entity, and returns when this node no longer shows it.  One that asks for
%% that itself stops after its callback.
-spec passivate(Supervisor :: atom(), Id :: term(), pid()) -> ok | {error, timeout}.
passivate(Sup, Id, Pid) ->
    #{name := Type} = Config = config(Sup),
    ok = holt_entity_host:passivate(Config, Pid),
    case Pid =:= self() orelse holt_target_entity:await_exit(Type, Id, Pid, ?PASSIVATE_MS) of
        {exit, timeout} -> {error, timeout};
        _SelfOrGone -> ok
    end.

%% @doc Takes its name and its groups from an entity.  The process runs until it is idle, and the
%% store fences it once a request has activated its successor.
-spec release(holt_named:settings(), Id :: term(), pid()) ->
    ok | {error, term()} | {invalid, holt_error:cause()}.
release(#{registry := Type, groups := Scope}, Id, Pid) ->
    Groups = holt_named:groups(Scope, Pid),
    lists:foreach(fun(Group) -> holt_write:leave(Scope, Group, Pid) end, Groups),
    holt_write:unregister(Type, Id).

%% @doc Moves a child.  An entity is passivated instead, and so is not found on the target.
-spec move(Supervisor :: atom(), Id :: term(), node() | term()) -> holt_moves:result().
move(Sup, Child, Node) ->
    case is_atom(Node) andalso find(Sup, Child) of
        {ok, _Id, Pid} when Pid =:= self() -> {error, calling_self};
        {ok, _Id, Pid} when node(Pid) =:= Node -> {ok, Pid};
        {ok, Id, Pid} -> move_entity(Sup, Id, Pid, Node);
        _ -> holt_moves:move(Sup, Child, Node)
    end.

-spec move_entity(Supervisor :: atom(), Id :: term(), pid(), node()) -> holt_moves:result().
move_entity(Sup, Id, Pid, Node) ->
    case lists:keymember(Node, 2, holt_placement:takers(Sup)) andalso displace(Sup, Id, Pid) of
        ok -> {error, not_found};
        {error, timeout} -> {error, timeout};
        false -> {error, {no_node_available, Node}}
    end.

-spec displace(Supervisor :: atom(), Id :: term(), pid()) -> ok | {error, timeout}.
displace(Sup, Id, Pid) ->
    ok = holt_entity_eviction:announce_move(config(Sup), Pid),
    passivate(Sup, Id, Pid).

%% @doc Plans or runs the moves of the children and the entities that belong elsewhere.
-spec rebalance(Supervisor :: atom(), Mode :: term(), Options :: term()) ->
    holt_supervisor:rebalanced() | {invalid, holt_error:cause()}.
rebalance(Sup, Mode, Options) ->
    Plan = fun() ->
        [
            {Id, node(Pid), Home}
         || #{} = Config <- [config(Sup)],
            {Id, Pid, Home} <- holt_entity_balance:misplaced(Config, all)
        ]
    end,
    Move = fun(Id, To) ->
        case find(Sup, Id) of
            {ok, Id, Pid} -> moved(displace(Sup, Id, Pid), Pid);
            error -> holt_moves:move(Sup, Id, To)
        end
    end,
    holt_moves:rebalance(Sup, Mode, Options, {Plan, Move}).

-spec moved(ok | {error, timeout}, pid()) -> holt_moves:result().
moved(ok, Pid) -> {ok, Pid};
moved({error, timeout}, _Pid) -> {error, timeout}.

%% @doc Waits until this member, whose weight the caller has set to 0, runs no entity.
-spec drain(Supervisor :: atom(), holt_deadline:deadline()) -> ok | {error, timeout}.
drain(Sup, Deadline) ->
    await_none(config(Sup), fun() -> true end, Deadline).

-spec count_local(Supervisor :: atom()) -> non_neg_integer().
count_local(Sup) ->
    case config(Sup) of
        none -> 0;
        Config -> holt_entity_names:count(Config, node())
    end.

%% @doc Gives the children of this member to the others and passivates its entities, if another
%% member takes any.  Returns when no more can go.
-spec hand_over(Supervisor :: atom(), drain | evacuate) -> ok.
hand_over(Sup, Why) ->
    case holt_scheduler:hand_over(Sup, Why) of
        ok -> await_handed_over(Sup);
        no_takers -> ok
    end.

-spec await_handed_over(Supervisor :: atom()) -> ok.
await_handed_over(Sup) ->
    CanGo = fun() ->
        Takers = holt_placement:takers(Sup),
        Takers =/= [] andalso not lists:member({Sup, node()}, Takers)
    end,
    _ = await_none(config(Sup), CanGo, holt_deadline:new(?HAND_OVER_MS)),
    ok.

-spec await_none(holt_entity_config:config() | none, fun(() -> boolean()), integer()) ->
    ok | {error, timeout}.
await_none(none, _CanGo, _Deadline) ->
    ok;
await_none(#{name := Type} = Config, CanGo, Deadline) ->
    ok = holt_entity_host:note_drain(Config, ?NOTE_MS),
    Try = fun() ->
        case holt_entity_names:count(Config, node()) > 0 andalso CanGo() of
            true -> again;
            false -> ok
        end
    end,
    Result = holt_deadline:poll(Try, Deadline, {error, timeout}),
    _ = holt_replica:barrier(Type, min(?BARRIER_MS, holt_deadline:left(Deadline))),
    Result.

-spec set_attributes(Supervisor :: atom(), Attributes :: term()) ->
    ok | {invalid, holt_error:cause()}.
set_attributes(Sup, Attributes) ->
    case config(Sup) of
        none -> holt_attributes:set(Sup, Attributes);
        Config -> holt_entity_host:set_attributes(Config, Attributes)
    end.
