%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Records the stored casts and alarms that keep failing.
%%
%% Each node has a table of the failures that it has seen.  An entry outlasts its courier, because a
%% failing cast to the sender itself stops both.  It is removed when this node sees the work
%% succeed.  If that happens on another node, it expires some time after its next attempt.
-module(holt_entity_stuck).

%% For the metrics
-export([count/2]).
%% For entities, couriers and pollers
-export([new_table/0, note/3, failure/1, forget/1, forget_stream/1, forget_alarm/2]).
-export([clear/1, purge/0]).
%% For holt_entity_stuck_cluster, on any node
-export([local/3, key/1]).

-export_type([ref/0]).

%% The poller may leave a passive sender alone for a minute.
-define(KEEP_MS, 70000).
%% A larger reason is kept without its data.
-define(REASON_BYTES_MAX, 4096).

-type address() :: holt_entity_outbox:address().
-type ref() :: {Sender :: address(), holt_entity_repair:item()}.
-type key() ::
    {cast, holt_entity_outbox:stream()} | {alarm, {address(), holt_entity_schedule:key()}}.
-type failure() :: #{
    receiver := address(),
    %% As an external term.
    cast => binary(),
    waiting := non_neg_integer(),
    why := term(),
    next_attempt := UnixMs :: integer()
}.

-record(entry, {
    key :: key() | '_' | '$1' | {atom(), '_'},
    ref :: ref() | '_',
    %% The types of the sender and the receiver, and their test.
    scope :: {module(), module(), Owner :: pid() | none | '_'} | '_',
    attempts :: pos_integer() | '_' | '$2',
    expires_ms :: integer() | '_' | '$3',
    failure :: failure() | '_'
}).

-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {keypos, #entry.key}]),
    ok.

%% @doc Records a failed attempt, which has had at least so many predecessors on this node.
-spec note(ref(), Attempts :: pos_integer(), failure()) -> ok.
note({{Type, Id}, _} = Ref, Attempts, #{receiver := {To, _}, why := Why} = Failure) ->
    Earlier = [Count || #entry{ref = Its, attempts = Count} <- lookup(key(Ref)), Its =:= Ref],
    Entry = #entry{
        key = key(Ref),
        ref = Ref,
        scope = {Type, To, holt_entity_sandbox:owner(Id)},
        attempts = max(Attempts, 1 + lists:sum(Earlier)),
        expires_ms = map_get(next_attempt, Failure) + ?KEEP_MS,
        failure = Failure#{why := bounded(Why)}
    },
    true = if_running(fun() -> ets:insert(?MODULE, Entry) end, true),
    ok.

%% @doc Returns how the first cast of a stream has last failed on this node.
-spec failure(holt_entity_outbox:stream()) -> {ok, holt_entity_courier:failure()} | none.
failure(Stream) ->
    case lookup({cast, Stream}) of
        [#entry{ref = {_, {cast, _, Number}}, attempts = Attempts, failure = Failure}] ->
            #{why := Why, next_attempt := At} = Failure,
            {ok, {Number, Attempts, Why, At - os:system_time(millisecond)}};
        [] ->
            none
    end.

-spec bounded(Why :: term()) -> term().
bounded(Why) ->
    case erlang:external_size(Why) > ?REASON_BYTES_MAX of
        true -> holt_entity_redaction:without_data(Why);
        false -> Why
    end.

%% @doc Removes the entry of a cast or of one before it, or that of an alarm.
-spec forget(ref()) -> ok.
forget(Ref) ->
    Delete = fun(Entry) -> if_running(fun() -> ets:delete_object(?MODULE, Entry) end, true) end,
    lists:foreach(Delete, [Entry || Entry <- lookup(key(Ref)), covers(Ref, Entry#entry.ref)]).

-spec forget_stream(holt_entity_outbox:stream()) -> ok.
forget_stream(Stream) ->
    delete({cast, Stream}).

%% @doc Removes the entry of an alarm, whatever its time.
-spec forget_alarm(address(), holt_entity_schedule:key()) -> ok.
forget_alarm(Entity, Key) ->
    delete({alarm, {Entity, Key}}).

-spec delete(key()) -> ok.
delete(Key) ->
    true = if_running(fun() -> ets:delete(?MODULE, Key) end, true),
    ok.

-spec covers(ref(), ref()) -> boolean().
covers({_, {cast, _, Last}}, {_, {cast, _, Number}}) -> Number =< Last;
covers(Alarm, Its) -> Alarm =:= Its.

%% @doc Returns what an entry is stored under: a stream, or an alarm of an entity.
-spec key(ref()) -> key().
key({_Sender, {cast, Stream, _Number}}) -> {cast, Stream};
key({Entity, {alarm, {_Due, Name}}}) -> {alarm, {Entity, {named, Name}}};
key({Entity, {alarm, _Due}}) -> {alarm, {Entity, unnamed}}.

%% @doc Removes the entries of a type that starts anew.
-spec clear(module()) -> ok.
clear(Type) ->
    Own = #entry{scope = {Type, '_', '_'}, _ = '_'},
    true = if_running(fun() -> ets:match_delete(?MODULE, Own) end, true),
    ok.

-spec purge() -> ok.
purge() ->
    IsExpired = {'<', '$3', os:system_time(millisecond)},
    Expired = [{#entry{expires_ms = '$3', _ = '_'}, [IsExpired], [true]}],
    _ = if_running(fun() -> ets:select_delete(?MODULE, Expired) end, 0),
    ok.

%% @doc Counts the failing alarms of a type, or the streams whose senders are of that type.
-spec count(module(), cast | alarm) -> non_neg_integer().
count(Type, Kind) ->
    Head = #entry{key = {Kind, '_'}, scope = {Type, '_', '_'}, expires_ms = '$3', _ = '_'},
    IsCurrent = {'>=', '$3', os:system_time(millisecond)},
    if_running(fun() -> ets:select_count(?MODULE, [{Head, [IsCurrent], [true]}]) end, 0).

%% @private
-spec local(module(), Owner :: pid() | none, Limit :: pos_integer()) -> [holt_entity:stuck()].
local(Type, Owner, Limit) ->
    ok = purge(),
    Heads = [
        #entry{key = '$1', scope = Scope, attempts = '$2', _ = '_'}
     || Scope <- [{Type, '_', Owner}, {'_', Type, Owner}]
    ],
    Ranked = lists:sort(ets:select(?MODULE, [{H, [], [{{{'-', '$2'}, '$1'}}]} || H <- Heads])),
    [describe(Entry) || {_, Key} <- lists:sublist(Ranked, Limit), Entry <- lookup(Key)].

-spec describe(#entry{}) -> holt_entity:stuck().
describe(#entry{key = {Kind, _}, ref = {Sender, _} = Ref, failure = Failure} = Entry) ->
    #{
        kind => Kind,
        sender => shown(Sender),
        receiver => shown(map_get(receiver, Failure)),
        message => message(Ref, Failure),
        waiting => map_get(waiting, Failure),
        attempts => Entry#entry.attempts,
        last_error => map_get(why, Failure),
        next_attempt => map_get(next_attempt, Failure),
        ref => Ref
    }.

-spec message(ref(), failure()) -> term().
message(_Ref, #{cast := Cast}) -> binary_to_term(Cast);
message({_, {alarm, {_Due, Name}}}, _Failure) -> {alarm, Name};
message(_Unnamed, _Failure) -> alarm.

-spec shown(address()) -> address().
shown({Type, Id}) ->
    {Type, holt_entity_sandbox:id(Id)}.

-spec lookup(key()) -> [#entry{}].
lookup(Key) ->
    if_running(fun() -> ets:lookup(?MODULE, Key) end, []).

%% A courier may outlive the application.
-spec if_running(fun(() -> Result), Default :: Result) -> Result.
if_running(Use, Default) ->
    try
        Use()
    catch
        error:badarg -> Default
    end.
