%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives an order to a child that is known by its pid.
%%
%% An order goes by id, so that it follows a child that moves or fails over meanwhile.  For a
%% process on another node that takes two requests, since only its node knows the id.  A stop
%% therefore goes straight to that node, and needs the id only if that fails.
%%
%% If the node is lost, a failover soon replaces the pid in the record, and the id can no longer be
%% found.  So while a stop takes its time, a second process finds the id.
-module(holt_pid_order).

-export([give/3]).
%% For spawn
-export([find_id/3]).

%% A stop that has no answer by then may be waiting for a slow child or a frozen node.
-define(SLOW_MS, 10).

-spec give(Name :: atom(), pid(), holt_orders:order()) -> term().
give(Name, Pid, Order) ->
    case Order =:= stop andalso may_go_straight(node(Pid)) of
        true -> stop_straight(Name, Pid);
        false -> by_id(holt_child_id:id_of(Name, Pid), Name, Pid, Order)
    end.

%% holt_stop_cycle needs the id.
-spec may_go_straight(node()) -> boolean().
may_go_straight(Node) ->
    Node =/= node() andalso holt_heartbeat:state(Node) =:= alive andalso
        not holt_stop_cycle:is_trapping_child().

-spec stop_straight(atom(), pid()) -> term().
stop_straight(Name, Pid) ->
    Finder = spawn(?MODULE, find_id, [self(), Name, Pid]),
    case holt_orders:give_pid(Name, Pid, stop) of
        ok ->
            true = exit(Finder, kill),
            ok;
        Failure ->
            Found = take_id(Finder),
            case {by_id(Found, Name, Pid, stop), Found, Failure} of
                %% A member that was lost during a termination may have carried it out.
                {{error, not_found}, {ok, _Id}, {error, {_Lost, _Node}}} -> ok;
                {Answer, _, _} -> Answer
            end
    end.

-spec take_id(Finder :: pid()) -> holt_child_id:found().
take_id(Finder) ->
    Monitor = monitor(process, Finder),
    Finder ! wanted,
    receive
        {'DOWN', Monitor, process, _, {found, Found}} -> Found;
        {'DOWN', Monitor, process, _, Reason} -> exit(Reason)
    end.

%% @private
-spec find_id(Caller :: pid(), Name :: atom(), pid()) -> no_return().
find_id(Caller, Name, Pid) ->
    _ = monitor(process, Caller),
    IsWanted = is_wanted(?SLOW_MS),
    Found = holt_child_id:id_of(Name, Pid),
    true = IsWanted orelse is_wanted(infinity),
    exit({found, Found}).

-spec is_wanted(timeout()) -> boolean().
is_wanted(Timeout) ->
    receive
        wanted -> true;
        {'DOWN', _, process, _, _} -> exit(normal)
    after Timeout -> false
    end.

-spec by_id(holt_child_id:found(), atom(), pid(), holt_orders:order()) -> term().
by_id({ok, Id}, Name, Pid, Order) ->
    IsStopping = Order =:= stop andalso holt_conflict_exit:is_loser(Name, Id, Pid),
    case IsStopping orelse holt_orders:give(Name, Id, Order) of
        true -> ok;
        %% A child has no record until its first start has returned.
        {error, not_found} -> or_not_found(holt_orders:give_pid(Name, Pid, Order));
        Answer -> Answer
    end;
by_id(Unknown, _Name, _Pid, _Order) ->
    Unknown.

-spec or_not_found(Answer) -> Answer | {error, not_found}.
or_not_found({error, {Lost, _Node}}) when Lost =:= unreachable; Lost =:= no_instance ->
    {error, not_found};
or_not_found(Answer) ->
    Answer.
