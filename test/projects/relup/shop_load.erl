%% SPDX-License-Identifier: Apache-2.0
%% Clients on both nodes, each of which keeps adding to one balance.  A client crashes if a call
%% fails, a balance is wrong, or a process has been replaced.
-module(shop_load).

-export([start/1, check/1, client/3]).

-define(MS, 60000).
-define(IDS, lists:seq(1, 20)).

start(Peer) ->
    true = net_kernel:connect_node(Peer),
    Nodes = [node(), Peer],
    [
        ok = erpc:call(Node, holt_cluster, await_ready, [Name, #{members => 2, timeout => ?MS}])
     || Node <- Nodes, Name <- [shop_tills, shop_names, shop_purse, 'main_till.singleton']
    ],
    %% Each node may have started the singleton while it was alone.
    HasOneCopy = fun() ->
        case erpc:multicall(Nodes, holt_singleton, whereis, [main_till]) of
            [{ok, Pid}, {ok, Pid}] when is_pid(Pid) -> true;
            Copies -> Copies
        end
    end,
    ok = holt_test:wait_until(HasOneCopy, erlang:monotonic_time(millisecond) + ?MS),
    [{ok, _} = holt_supervisor:start_child(shop_tills, shop_till:child_spec(Id)) || Id <- ?IDS],
    [{ok, _} = holt_names:register_name(shop_names, Id, shop_till, start_link, []) || Id <- ?IDS],
    Targets = [{Kind, Id} || Kind <- [child, named, entity, fleeting], Id <- ?IDS],
    Clients = [
        proc_lib:spawn(lists:nth(1 + Id rem 2, Nodes), ?MODULE, client, [Target, 0, any])
     || {_, Id} = Target <- [{singleton, 1} | Targets]
    ],
    [ok = erpc:call(Node, persistent_term, put, [?MODULE, Clients]) || Node <- Nodes],
    check(1).

%% This node runs the release, and each client completes a call that begins after this one.
check(Release) ->
    {Release, Release} = {shop_till:release(), shop_purse:release()},
    Clients = persistent_term:get(?MODULE),
    Hosts = [gen_server:call(Client, host, ?MS) || Client <- Clients ++ Clients],
    [_, _] = lists:usort(Hosts),
    ok.

client(Target, Cents, Former) ->
    Expected = Cents + 100,
    ok = passivate(Target, Cents),
    case add_euro(Target) of
        {Expected, Pid} when Former =:= Pid; Former =:= any; element(1, Target) =:= fleeting ->
            receive
                {'$gen_call', From, host} -> gen_server:reply(From, node(Pid))
            after 20 -> ok
            end,
            client(Target, Expected, Pid);
        Wrong ->
            error({Target, {expected, Expected, Former}, Wrong})
    end.

passivate({fleeting, _} = Id, Cents) when Cents rem 200 =:= 0 -> holt_entity:stop(shop_purse, Id);
passivate(_Target, _Cents) -> ok.

add_euro({child, Id}) ->
    holt_supervisor:call(shop_tills, Id, add_euro, ?MS);
add_euro({named, Id}) ->
    holt_names:call(shop_names, Id, add_euro, ?MS);
add_euro({singleton, _}) ->
    holt_singleton:call(main_till, add_euro, ?MS);
%% Fleeting entities are activated all the time, so the release handler misses some.
add_euro({Kind, _} = Id) when Kind =:= entity; Kind =:= fleeting ->
    holt_entity:call(shop_purse, Id, add_euro, ?MS).
