%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds out whether this node can write to a store, for all entity types that share it.  It
%% carries out what {@link holt_store_health} decides, and stops with its last subscriber.
%%
%% A check bypasses the writer and is not repeated, so that neither a queue nor a retry hides an
%% outage.  A store's options, and so the name of its monitor, may differ between nodes.  So a
%% monitor reaches a peer's through the host of a type that both nodes run.
-module(holt_store_monitor).

-behaviour(gen_server).

-export([is_needed/1, subscribe/1, ask/2]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
%% For spawn
-export([check/3]).

-type config() :: holt_entity_config:config().
-type ask() :: {ask, Monitor :: pid(), holt_store_health:doubt_id()}.

-record(data, {
    name :: atom(),
    health :: holt_store_health:health(),
    finding = none :: holt_store_evidence:finding(),
    hosts = #{} :: #{pid() => config()},
    timer = none :: reference() | none
}).

%% @doc The map cannot be out of reach, and a check would have no test's connection.
-spec is_needed(config()) -> boolean().
is_needed(#{sandbox := IsSandbox, store := Store}) ->
    not IsSandbox andalso holt_entity_store:map(Store) =:= none.

%% @doc Subscribes the calling host, which gets the casts `{has_database, boolean()}'.  It has to
%% subscribe again after `{holt_store_monitor, _, process, _, _}'.
-spec subscribe(config()) -> ok.
subscribe(#{store := Store} = Config) ->
    holt_writer_sup:subscribe(?MODULE, holt_entity_store:monitor(Store), Config).

%% @doc Passes on what a host has got from a peer's monitor.
-spec ask(ask(), config()) -> ok.
ask(Ask, #{store := Store}) ->
    gen_server:cast(holt_entity_store:monitor(Store), Ask).

-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, Name, []).

%% @private
-spec init(Name :: atom()) -> {ok, #data{}}.
init(Name) ->
    {ok, #data{name = Name, health = holt_store_health:new(holt_deadline:new(0))}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast({subscribe, Host, Config}, #data{hosts = Hosts, health = Health} = Data) ->
    _ = monitor(process, Host),
    ok = notify(Host, holt_store_health:verdict(Health)),
    {noreply, step(timeout, Data#data{hosts = Hosts#{Host => Config}})};
handle_cast(_Event, #data{hosts = Hosts} = Data) when map_size(Hosts) =:= 0 ->
    {noreply, Data};
handle_cast({observed, _} = Event, Data) ->
    {noreply, step(Event, Data)};
handle_cast({ask, Peer, _DoubtId} = Event, Data) when is_pid(Peer) ->
    {noreply, step(Event, Data)};
handle_cast({report, _Peer, _DoubtId, {Failed, Passed}} = Event, Data) when
    is_integer(Failed), is_integer(Passed)
->
    {noreply, step(Event, Data)};
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}} | {stop, normal, #data{}}.
handle_info({timeout, Timer, ?MODULE}, #data{timer = Timer} = Data) ->
    {noreply, step(timeout, Data)};
handle_info({{check, Id}, _Monitor, process, _Pid, ok}, Data) ->
    {noreply, step({checked, Id, ok}, Data)};
handle_info({{check, Id}, _Monitor, process, _Pid, readable}, Data) ->
    {noreply, step({checked, Id, readable}, Data#data{finding = ok})};
handle_info({{check, Id}, _Monitor, process, _Pid, {error, _} = Error}, Data) ->
    {noreply, step({checked, Id, error}, Data#data{finding = Error})};
handle_info({{check, Id}, _Monitor, process, _Pid, Reason}, Data) ->
    {noreply, step({checked, Id, error}, Data#data{finding = {error, Reason}})};
handle_info({'DOWN', _Monitor, process, Host, _Reason}, #data{hosts = Hosts} = Data) ->
    case maps:remove(Host, Hosts) of
        Others when map_size(Others) =:= 0 -> {stop, normal, Data};
        Others -> {noreply, Data#data{hosts = Others}}
    end;
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec terminate(term(), #data{}) -> ok.
terminate(_Reason, #data{name = Name}) ->
    holt_store_evidence:withdraw(Name).

%% The finding is published first, since a host that gives up reports it.
-spec step(holt_store_health:event(), #data{}) -> #data{}.
step(Event, #data{health = Before, hosts = Hosts} = Data) ->
    Now = holt_deadline:new(0),
    {Health, Effects} = holt_store_health:step(Event, Now, Before),
    Verdict = holt_store_health:verdict(Health),
    Question = holt_store_health:question(Health),
    Finding = finding(Health, Data#data.finding),
    ok = holt_store_evidence:publish(Data#data.name, Health, Finding),
    [#{store := Store} | _] = maps:values(Hosts),
    ok = holt_store_outage:checked(Store, Data#data.name, Finding),
    _ = Verdict =:= holt_store_health:verdict(Before) orelse
        maps:foreach(fun(Host, _Config) -> notify(Host, Verdict) end, Hosts),
    lists:foreach(fun(Effect) -> perform(Effect, Question, maps:values(Hosts)) end, Effects),
    Timer = set_timer(holt_store_health:timeout(Now, Health), Data#data.timer),
    Data#data{health = Health, finding = Finding, timer = Timer}.

%% A node can be lost although its checks can read, or before any of them has ended.
-spec finding(holt_store_health:health(), Finding) -> Finding when
    Finding :: holt_store_evidence:finding().
finding(Health, Last) ->
    IsInDoubt = holt_store_health:is_in_doubt(Health),
    case {holt_store_health:verdict(Health), holt_store_health:question(Health), Last} of
        {able, _, _} when not IsInDoubt -> ok;
        {lost, read, ok} -> {error, writes_failed};
        {lost, _, ok} -> {error, timeout};
        _ -> Last
    end.

-spec notify(Host :: pid(), holt_store_health:verdict()) -> ok.
notify(_Host, unproven) -> ok;
notify(Host, Verdict) -> gen_server:cast(Host, {has_database, Verdict =:= able}).

-spec set_timer(timeout(), Timer) -> Timer when Timer :: reference() | none.
set_timer(Ms, Timer) when Timer =/= none ->
    _ = erlang:cancel_timer(Timer),
    set_timer(Ms, none);
set_timer(infinity, none) ->
    none;
set_timer(Ms, none) ->
    erlang:start_timer(Ms, self(), ?MODULE).

-spec perform(holt_store_health:effect(), holt_store_health:question(), [config(), ...]) -> ok.
perform({check, Id, LimitMs}, Question, Configs) ->
    Store = holt_entity_store:most_patient([Store || #{store := Store} <- Configs]),
    _ = spawn_opt(?MODULE, check, [Store, Question, LimitMs], [{monitor, [{tag, {check, Id}}]}]),
    ok;
perform({ask, DoubtId}, _Question, Configs) ->
    Peers = maps:from_list([
        {Node, Host}
     || #{supervisor := Sup, host := Host} <- Configs, Node <- able_takers(Sup)
    ]),
    Ask = {ask_store_monitor, {ask, self(), DoubtId}},
    maps:foreach(fun(Node, Host) -> send({Host, Node}, Ask) end, maps:remove(node(), Peers));
perform({report, Peer, DoubtId, Counts}, _Question, _Configs) ->
    send(Peer, {report, self(), DoubtId, Counts}).

%% @private
-spec check(holt_entity_store:store(), holt_store_health:question(), LimitMs :: timeout()) ->
    no_return().
check(Store, Question, LimitMs) ->
    exit(holt_entity_store:check(Store, Question, LimitMs)).

-spec able_takers(Supervisor :: atom()) -> [node()].
able_takers(Sup) ->
    Members = holt_nif:children_members(Sup),
    [
        Node
     || is_list(Members),
        {{_, Node}, _Actor, Weight, Said} <- Members,
        Weight > 0,
        holt_attributes:status(Said) =:= able
    ].

%% A busy link must not block the monitor.  The asker asks again after its next check.
-spec send(pid() | {atom(), node()}, Cast :: term()) -> ok.
send(To, Cast) ->
    _ = holt_send:offer(To, {'$gen_cast', Cast}),
    ok.
