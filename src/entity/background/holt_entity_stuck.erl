%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Records the stored casts and alarms that keep failing.  A task counts as an alarm.
%%
%% Each node has a table of the failures that it has seen.  An entry outlasts its courier, because a
%% failing cast to the sender itself stops both.  It is removed when this node sees the work
%% succeed.  If that happens on another node, it expires some time after its next attempt.
%% That attempt may wait long for a turn, and the entry is renewed meanwhile.
-module(holt_entity_stuck).

%% For the metrics
-export([count/2, heads/0]).
%% For entities, couriers and pollers
-export([new_table/0, note/3, failure/1, forget/1, forget_stream/1, forget_alarm/2]).
-export([alarm_failed/3, alarm_waits/2, wake_failed/3, woken/3, clear/1, purge/0]).
%% For holt_entity_stuck_cluster, on any node
-export([local/3, key/1]).

-export_type([ref/0]).

%% The poller may leave a passive sender alone for a minute.
-define(KEEP_MS, 70000).
%% A larger reason is kept without its data.
-define(REASON_BYTES_MAX, 4096).

-type address() :: holt_stored_casts:address().
-type ref() :: {Sender :: address(), holt_entity_repair:item()}.
-type key() ::
    {cast, holt_stored_casts:stream()} | {alarm, {address(), holt_entity_schedule:key()}}.
-type failure() :: #{
    receiver := address(),
    %% As an external term.
    cast => binary(),
    waiting := non_neg_integer(),
    why := term(),
    next_attempt := UnixMs :: integer()
}.
-type witness() :: entity | poller | (Courier :: pid()).
-type figures() :: #{failures := pos_integer(), backoff_ms := pos_integer(), count := 1}.

-record(entry, {
    key :: key() | '_' | '$1' | {atom(), '_'},
    ref :: ref() | '_',
    %% The types of the sender and the receiver, and their test.
    scope :: {module(), module(), Owner :: pid() | none | '_'} | '_',
    attempts :: pos_integer() | '_' | '$2',
    %% When the alarm was due, or this node first saw the cast fail.
    head :: holt_oldest:head() | '_' | '$1',
    expires_ms :: integer() | '_' | '$3',
    witness :: witness() | '_' | '$2',
    failure :: failure() | '_'
}).

-spec new_table() -> ok.
new_table() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, {keypos, #entry.key}]),
    ok.

%% @doc Records a failed attempt of the calling courier, which is at least the one of this number.
-spec note(ref(), Attempts :: pos_integer(), failure()) -> ok.
note(Ref, Attempts, Failure) ->
    note(self(), Ref, Attempts, Failure).

-spec note(witness(), ref(), Attempts :: pos_integer(), failure()) -> ok.
note(Witness, {{Type, Id}, _} = Ref, Attempts, #{receiver := {To, _}, why := Why} = Failure) ->
    Key = key(Witness, Ref),
    Earlier = [Same || #entry{ref = Its} = Same <- lookup(Key), Its =:= Ref],
    Entry = #entry{
        key = Key,
        ref = Ref,
        scope = {Type, To, holt_entity_sandbox:owner(Id)},
        attempts = max(Attempts, 1 + lists:sum([Count || #entry{attempts = Count} <- Earlier])),
        head = head(Ref, map_get(receiver, Failure), Earlier),
        expires_ms = map_get(next_attempt, Failure) + ?KEEP_MS,
        witness = Witness,
        failure = Failure#{why := bounded(Why)}
    },
    true = if_running(fun() -> ets:insert(?MODULE, Entry) end, true),
    ok.

-spec head(ref(), Receiver :: address(), Earlier :: [#entry{}]) -> holt_oldest:head().
head(_Ref, _Receiver, [#entry{head = {_, _, _} = Head}]) -> Head;
head({_, {cast, _, _}}, {Type, Id}, []) -> {{cast, Type}, os:system_time(millisecond), Id};
head({_, {alarm, {Due, _Name}}}, {Type, Id}, []) -> {{alarm, Type}, Due, Id};
head({_, {alarm, Due}}, {Type, Id}, []) -> {{alarm, Type}, Due, Id}.

%% @doc Records that the handler of an alarm has failed.
-spec alarm_failed(ref(), Why :: term(), figures()) -> ok.
alarm_failed(Ref, Why, #{failures := Failures, backoff_ms := Ms}) ->
    note(entity, Ref, Failures, of_alarm(Ref, Why, Ms)).

%% @doc Keeps an alarm that has failed listed until the poller asks about it again.  Its row does
%% not say why it has failed on another node.
-spec alarm_waits(ref(), Failures :: pos_integer()) -> ok.
alarm_waits(Ref, Failures) ->
    case lookup(key(Ref)) of
        [#entry{ref = Ref, witness = entity}] -> ok;
        _ -> ok = note(entity, Ref, Failures, of_alarm(Ref, unknown, 0))
    end,
    renew(key(Ref), holt_alarm_memory:recheck_ms() + ?KEEP_MS).

%% @doc Records that the poller could not wake an entity, unless that has listed its own alarm.
-spec wake_failed(ref(), Why :: term(), figures()) -> ok.
wake_failed(Ref, Why, #{failures := Failures, backoff_ms := Ms}) ->
    case lookup(key(poller, Ref)) of
        [#entry{key = Key, witness = entity}] -> renew(Key, Ms + ?KEEP_MS);
        _ -> note(poller, Ref, Failures, of_alarm(Ref, Why, Ms))
    end.

%% @doc Removes what an entity's answer to the poller has shown to be over.
-spec woken(address(), Due :: integer(), holt_alarm_memory:answer()) -> ok.
woken(Entity, Due, done) ->
    ok = forget({Entity, {alarm, Due}}),
    forget_wake(Entity);
woken(Entity, _Due, {later, infinity}) ->
    forget_alarm(Entity, unnamed);
%% The entity has not been restored, which may be what fails.
woken(_Entity, _Due, {queued, _}) ->
    ok;
woken(Entity, _Due, _Answer) ->
    forget_wake(Entity).

-spec forget_wake(address()) -> ok.
forget_wake(Entity) ->
    Entries = lookup({alarm, {Entity, unnamed}}),
    lists:foreach(fun remove/1, [Entry || #entry{witness = poller} = Entry <- Entries]).

-spec of_alarm(ref(), Why :: term(), PauseMs :: non_neg_integer()) -> failure().
of_alarm({Entity, _}, Why, Ms) ->
    At = os:system_time(millisecond) + Ms,
    #{receiver => Entity, waiting => 0, why => Why, next_attempt => At}.

-spec renew(key(), Ms :: pos_integer()) -> ok.
renew(Key, Ms) ->
    Expiry = {#entry.expires_ms, os:system_time(millisecond) + Ms},
    _ = if_running(fun() -> ets:update_element(?MODULE, Key, Expiry) end, false),
    ok.

%% @doc Returns how the first cast of a stream has last failed on this node.
-spec failure(holt_stored_casts:stream()) -> {ok, holt_stored_cast_sender:failure()} | none.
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
    Keys = lists:usort([key(Ref), key(poller, Ref)]),
    Covered = [Entry || Key <- Keys, Entry <- lookup(Key), covers(Ref, Entry#entry.ref)],
    lists:foreach(fun remove/1, Covered).

%% A later failure may have replaced the entry.
-spec remove(#entry{}) -> ok.
remove(Entry) ->
    true = if_running(fun() -> ets:delete_object(?MODULE, Entry) end, true),
    ok.

-spec forget_stream(holt_stored_casts:stream()) -> ok.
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
key({Entity, Alarm}) -> {alarm, {Entity, holt_entity_repair:key(Alarm)}}.

%% The poller has one entry per entity, which the next wake that succeeds can find without a name.
-spec key(witness(), ref()) -> key().
key(poller, {Entity, {alarm, _}}) -> {alarm, {Entity, unnamed}};
key(_Witness, Ref) -> key(Ref).

%% @doc Removes the entries of a type that starts anew.
-spec clear(module()) -> ok.
clear(Type) ->
    Own = #entry{scope = {Type, '_', '_'}, _ = '_'},
    true = if_running(fun() -> ets:match_delete(?MODULE, Own) end, true),
    ok.

-spec purge() -> ok.
purge() ->
    IsExpired = {'<', '$3', os:system_time(millisecond)},
    Expired = [{#entry{expires_ms = '$3', _ = '_'}, [IsExpired], ['$_']}],
    lists:foreach(fun expire/1, if_running(fun() -> ets:select(?MODULE, Expired) end, [])).

%% A courier that lives is still waiting for the result of its attempt.
-spec expire(#entry{}) -> ok.
expire(#entry{key = Key, witness = Witness} = Entry) ->
    case is_pid(Witness) andalso is_process_alive(Witness) of
        true -> renew(Key, ?KEEP_MS);
        false -> remove(Entry)
    end.

%% @doc Counts the failing alarms of a type, or the streams whose senders are of that type.
-spec count(module(), cast | alarm) -> non_neg_integer().
count(Type, Kind) ->
    ok = purge(),
    Head = #entry{key = {Kind, '_'}, scope = {Type, '_', '_'}, _ = '_'},
    if_running(fun() -> ets:select_count(?MODULE, [{Head, [], [true]}]) end, 0).

%% @doc Returns since when each entry has waited.  Between two attempts no process may have it.  The
%% poller knows that itself of the rows that it has failed to wake.
-spec heads() -> [holt_oldest:head()].
heads() ->
    IsCurrent = {'>=', '$3', os:system_time(millisecond)},
    Entry = #entry{head = '$1', witness = '$2', expires_ms = '$3', _ = '_'},
    Heads = [{Entry, [IsCurrent, {'=/=', '$2', poller}], ['$1']}],
    if_running(fun() -> ets:select(?MODULE, Heads) end, []).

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
describe(#entry{ref = {Sender, _} = Ref, failure = Failure} = Entry) ->
    Key = key(Ref),
    #{
        kind => kind(Key),
        sender => shown(Sender),
        receiver => shown(map_get(receiver, Failure)),
        message => message(Key, Failure),
        waiting => map_get(waiting, Failure),
        attempts => Entry#entry.attempts,
        last_error => map_get(why, Failure),
        next_attempt => map_get(next_attempt, Failure),
        ref => Ref
    }.

-spec kind(key()) -> cast | alarm | task.
kind({alarm, {_Entity, {task, _}}}) -> task;
kind({Kind, _}) -> Kind.

-spec message(key(), failure()) -> term().
message(_Key, #{cast := Cast}) -> binary_to_term(Cast);
message({alarm, {_, {named, Name}}}, _Failure) -> {alarm, Name};
message({alarm, {_, {task, Name}}}, _Failure) -> {task, Name};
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
