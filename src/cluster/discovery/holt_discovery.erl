%% SPDX-License-Identifier: Apache-2.0
%% @doc Finds nodes and keeps this node connected to them.
%%
%% Discovery is off by default. The application setting `discovery' lists its sources:
%%
%% ```
%%   {holt, [{discovery, [{holt_discovery_dns, #{query => "app.prod.svc.cluster.local"}}]}]}
%% '''
%%
%% holt has {@link holt_gossip}, {@link holt_discovery_static} and {@link holt_discovery_dns}.
%% It connects to every node that a source lists and that passes {@link holt_node_filter}, retries
%% with backoff, and never disconnects a node. {@link holt_cluster:info/0} shows the state.
%%
%% To add a source, implement this behaviour. Each source runs in its own process and may block.
%%
%% <ul>
%% <li>`init(Options)' returns the state. The options are always a map.</li>
%% <li>`poll(State)' returns a {@link result()}, the milliseconds until the next poll, and the
%%     new state.</li>
%% <li>`handle_info(Message, State)', optional, receives the process's other messages.</li>
%% <li>`validate(Options)', optional, checks and completes the options. An error keeps the
%%     application from starting.</li>
%% <li>`packets(State)', optional, returns counters for the metric `discovery_packets'.</li>
%% </ul>
%%
%% An exception in a callback is logged. A failed `init' or `poll' is repeated after a second.
-module(holt_discovery).

-compile({parse_transform, holt_doc}).

-export([await_peers/0, is_booted/0, info/0]).

-export_type([result/0, invalid/0, packets/0, info/0, source_info/0, node_info/0]).

-type result() :: {ok, [node()]} | {error, Reason :: term()} | unchanged.
%% `{ok, Nodes}' replaces the source's list of nodes; `unchanged' and an error keep it.

-type invalid() :: {Option :: term(), Value :: term(), Expected :: string()}.
-type packets() :: #{Result :: atom() => non_neg_integer()}.

-type info() :: #{
    sources := [source_info()],
    nodes := #{node() => node_info()},
    connect_failures := #{holt_discovery_attempt:reason() => pos_integer()}
}.
-type source_info() :: #{
    module := module(), status := starting | ok | {error, term()}, packets := packets()
}.
-type node_info() :: #{
    found_by := [module()],
    status := connecting | connected | excluded | {error, holt_discovery_attempt:reason()}
}.

-callback validate(Options :: map()) -> {ok, map()} | {error, invalid()}.
-callback init(Options :: map()) -> {ok, State :: term()}.
-callback poll(State :: term()) -> {result(), NextMs :: timeout(), NewState :: term()}.
-callback handle_info(Message :: term(), State :: term()) -> {result(), NewState :: term()}.
-callback packets(State :: term()) -> packets().

-optional_callbacks([validate/1, handle_info/2, packets/1]).

%% @doc Waits until every source has answered and every node found has been tried once.
%%
%% If a source fails, the wait continues until some discovered node is connected. Supervisors call
%% this before they start their first child. It returns at most 10 seconds after the application has
%% started, and at once if discovery is off.
-spec await_peers() -> ok.
await_peers() ->
    call(await_peers, ok).

%% @private
%% @doc Returns whether {@link await_peers/0} would return at once.
-spec is_booted() -> boolean().
is_booted() ->
    call(is_booted, true).

%% @private
%% @doc Returns the `discovery' part of {@link holt_cluster:info/0}.
-spec info() -> info().
info() ->
    call(info, #{sources => [], nodes => #{}, connect_failures => #{}}).

-spec call(await_peers | is_booted | info, Reply) -> Reply.
call(Request, WhenOff) ->
    try
        gen_server:call(holt_discovery_connector, Request, infinity)
    catch
        exit:_ -> WhenOff
    end.
