%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out for a host whether this node reaches the type's store, and if not, whether another
%% node does.  The probe is the renewal of the {@link holt_entity_lease}, or else a search.
-module(holt_entity_probe).

-export([is_needed/1, child_specs/1, start_link/1, last/1]).
%% For spawn and for other nodes
-export([init/1, read/1]).

-define(INTERVAL_MS, 1500).
-define(SOON_MS, 500).
-define(PEERS_MAX, 3).

-type config() :: holt_entity_config:config().
-type result() :: ok | {error, Reason :: term()}.

%% @doc The map cannot be out of reach, and a probe would have no test's connection.
-spec is_needed(config()) -> boolean().
is_needed(#{sandbox := IsSandbox, store := Store}) ->
    not IsSandbox andalso holt_entity_store:map(Store) =:= none.

-spec child_specs(config()) -> [supervisor:child_spec()].
child_specs(Config) ->
    [#{id => probe, start => {?MODULE, start_link, [Config]}} || is_needed(Config)].

-spec start_link(config()) -> {ok, pid()}.
start_link(Config) ->
    {ok, proc_lib:spawn_link(?MODULE, init, [Config])}.

%% @doc Returns the result of the last probe.
-spec last(config()) -> result() | none.
last(#{host := Table}) ->
    try
        ets:lookup_element(Table, probe, 2)
    catch
        error:badarg -> none
    end.

%% @private
-spec init(config()) -> no_return().
init(Config) ->
    loop(at_once, holt_entity_leasing:new(), Config).

-spec loop(holt_poller:time(), holt_entity_leasing:lease(), config()) -> no_return().
loop(When, Lease, #{host := Table} = Config) ->
    Saves = holt_entity_metrics:get(Config, entity_saves),
    {Result, Next} = probe(When, Lease, Config),
    true = ets:insert(Table, {probe, Result}),
    ok = holt_entity_host:note_probe(judge(Result, Saves, Config), Config),
    case Result =:= ok andalso not holt_entity_leasing:is_sought(Next) of
        true -> loop({holt_deadline:new(0), ?INTERVAL_MS}, Next, Config);
        false -> loop({holt_deadline:new(0), ?SOON_MS}, Next, Config)
    end.

-spec probe(holt_poller:time(), Lease, config()) -> {result(), Lease} when
    Lease :: holt_entity_leasing:lease().
probe(When, Lease, Config) ->
    case holt_entity_lease:renew(When, Lease, Config) of
        {ok, Next} -> {ok, Next};
        {skipped, Next} -> read_instead(skipped, When, Next, Config);
        {{error, Reason}, Next} -> failed(Reason, Next, Config)
    end.

-spec failed(Reason :: term(), Lease, config()) -> {result(), Lease} when
    Lease :: holt_entity_leasing:lease().
failed(Reason, Lease, #{store := Store} = Config) ->
    case holt_entity_store:is_of_row(Reason, Store) of
        true -> read_instead(refused, at_once, Lease, Config);
        false -> {{error, Reason}, Lease}
    end.

-spec read_instead(skipped | refused, holt_poller:time(), Lease, config()) -> {result(), Lease} when
    Lease :: holt_entity_leasing:lease().
read_instead(Renewal, When, Lease, Config) ->
    Result = read(When, Config),
    {Result, holt_entity_lease:after_read({Renewal, Result}, Lease, Config)}.

%% Under overload a probe can time out while saves go through.
-spec judge(result(), SavesBefore :: integer(), config()) -> holt_entity_hosting:probe().
judge(ok, _Saves, _Config) ->
    ok;
judge({error, _}, Saves, Config) ->
    HasSaved = holt_entity_metrics:get(Config, entity_saves) > Saves,
    case not HasSaved andalso is_reached_by_peer(Config) of
        true -> alone;
        false -> failed
    end.

%% Asks a few peers at random, so that the cost of an outage does not grow with the cluster.
-spec is_reached_by_peer(config()) -> boolean().
is_reached_by_peer(#{name := Type, supervisor := Sup, store_ms := Ms}) ->
    Able = [Node || {Node, able} <- maps:to_list(holt_attributes:statuses(Sup))],
    Linked = lists:filter(fun holt_remote:is_linked/1, Able -- [node()]),
    Ask = fun(Node) -> erpc:call(Node, ?MODULE, read, [Type]) end,
    Shuffled = [Node || {_, Node} <- lists:sort([{rand:uniform(), Node} || Node <- Linked])],
    lists:keymember(ok, 2, holt_parallel:map(Ask, lists:sublist(Shuffled, ?PEERS_MAX), Ms)).

%% @private
-spec read(module()) -> result().
read(Type) ->
    read(at_once, holt_entity_config:find(Type)).

%% The page is empty, since it begins after the time of the search.
-spec read(holt_poller:time(), config()) -> result().
read(When, #{store := Store}) ->
    Later = os:system_time(millisecond) + timer:hours(1),
    case holt_poller:probe(Store, {due, {Later, <<>>}}, When) of
        #{result := {ok, _}} -> ok;
        #{result := {error, Reason}} -> {error, Reason}
    end.
