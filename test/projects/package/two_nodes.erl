%% SPDX-License-Identifier: Apache-2.0
%% @doc Runs inside a release: a registry, a supervisor and a map with default options.
-module(two_nodes).

-behaviour(gen_server).

-export([children/0, check/0, start_link/1]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(PEER, 'b@127.0.0.1').

children() ->
    [
        holt_registry:child_spec(#{name => names}),
        holt_crdt:child_spec(#{name => flags}),
        holt_supervisor:child_spec(#{name => workers})
    ].

%% Named children spread over both nodes, and all run here after the peer stops.
check() ->
    await(true, fun() -> net_kernel:connect_node(?PEER) end),
    [await(2, fun() -> length(holt_cluster:members(Name)) end) || Name <- [names, flags, workers]],
    ok = erpc:call(?PEER, holt_crdt, put, [flags, colour, blue]),
    await([{colour, blue}], fun() -> holt_crdt:to_list(flags) end),
    Ids = lists:seq(1, 40),
    Specs = [#{id => Id, start => {?MODULE, start_link, [Id]}} || Id <- Ids],
    [{ok, _} = holt_supervisor:start_child(workers, Spec) || Spec <- Specs],
    Hosts = fun() -> lists:usort([gen_server:call(via(Id), node) || Id <- Ids]) end,
    await([node(), ?PEER], Hosts),
    ok = erpc:cast(?PEER, init, stop, []),
    await([node()], Hosts),
    two_nodes_work.

await(Expected, Fun) ->
    Check = fun() ->
        try Fun() of
            Value -> Value =:= Expected orelse {Value, expected, Expected}
        catch
            Class:Reason -> {Class, Reason}
        end
    end,
    holt_test:wait_until(Check, erlang:monotonic_time(millisecond) + 50000).

via(Id) -> {via, holt_registry, {names, Id}}.

start_link(Id) -> gen_server:start_link(via(Id), ?MODULE, Id, []).

init(Id) -> {ok, Id}.

handle_call(node, _From, Id) -> {reply, node(), Id}.

handle_cast(_Message, Id) -> {noreply, Id}.
