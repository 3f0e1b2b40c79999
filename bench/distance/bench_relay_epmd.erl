%% SPDX-License-Identifier: Apache-2.0
%% @doc An `epmd_module' with which a node connects to its peers through {@link bench_relay}.
-module(bench_relay_epmd).

-export([arguments/1]).
-export([start_link/0, register_node/3, port_please/2]).

%% @doc Returns the arguments for such a node.
-spec arguments(TripMs :: pos_integer()) -> [string()].
arguments(TripMs) ->
    ["-epmd_module", ?MODULE_STRING, "-bench_trip_ms", integer_to_list(TripMs)].

-spec start_link() -> gen_server:start_ret().
start_link() ->
    erl_epmd:start_link().

-spec register_node(string(), inet:port_number(), atom()) -> {ok, integer()} | {error, term()}.
register_node(Name, Port, Driver) ->
    erl_epmd:register_node(Name, Port, Driver).

%% The caller goes on to own the connection, so the relay lasts as long as that.
-spec port_please(string(), inet:ip_address()) -> {port, inet:port_number(), integer()} | noport.
port_please(Name, Host) ->
    {ok, [[TripMs]]} = init:get_argument(bench_trip_ms),
    case erl_epmd:port_please(Name, Host) of
        {port, Near, Version} ->
            {_Relay, Far} = bench_relay:start(Near, list_to_integer(TripMs)),
            {port, Far, Version};
        _Gone ->
            noport
    end.
