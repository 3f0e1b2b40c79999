%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what this node and the store know of one entity, except for its state.  It sends the
%% entity nothing, so it activates none and does not wait for one that hangs.
-module(holt_entity_facts).

%% For holt_dashboard, on any node
-export([local/2, stored/2]).

-export_type([local/0, stored/0]).

%% A limit that no list reaches.
-define(ALL, (1 bsl 59)).

-type address() :: holt_stored_casts:address().
-type first(Item) :: {[Item], Total :: non_neg_integer()}.
%% The stored casts from or to another entity, with the first one's message.
-type stream() :: #{
    entity := address(), casts := pos_integer(), message := term(), failures => pos_integer()
}.
-type alarm() :: #{message := term(), at := UnixMs :: integer(), failures := non_neg_integer()}.
-type task() :: #{message := term(), status := atom(), failures := non_neg_integer()}.
-type local() :: #{
    process := {pid(), Mailbox :: non_neg_integer()} | none,
    handles := {Callback :: atom(), Messages :: [term()], Senders :: [address()]} | none,
    %% All stored casts of the senders on this node.
    stored := non_neg_integer(),
    %% The ordinary casts of this node's processes.
    queued := non_neg_integer(),
    senders := first(stream()),
    failure := {UnixMs :: integer(), Why :: term()} | none
}.
-type stored() ::
    {ok, #{
        has_state := boolean(),
        alarms := first(alarm()),
        tasks := first(task()),
        receivers := first(stream())
    }}
    | {error, Why :: term()}.

%% @doc Returns what is in this node's memory.  It does not use the store.
-spec local(address(), Limit :: pos_integer()) -> local().
local({Type, _Id} = Entity, Limit) ->
    Queues = holt_outbox:longest(holt_target_entity, ?ALL),
    Senders = maps:values(maps:merge_with(fun join/3, failing(Entity), under_way(Entity))),
    Process = process(Entity),
    #{
        process => Process,
        handles => handles(Process, Type),
        stored => lists:sum([Casts || #{casts := Casts} <- Senders]),
        queued => lists:sum([Casts || {Receiver, Casts} <- Queues, Receiver =:= Entity]),
        senders => {[redact(Stream, Type) || Stream <- longest(Senders, Limit)], length(Senders)},
        failure => holt_entity_failures:last(Entity)
    }.

-spec process(address()) -> {pid(), Mailbox :: non_neg_integer()} | none.
process({Type, Id}) ->
    Pid = holt_nif:whereis(Type, Id),
    case is_pid(Pid) andalso node(Pid) =:= node() andalso process_info(Pid, message_queue_len) of
        {message_queue_len, Length} -> {Pid, Length};
        _ElsewhereOrGone -> none
    end.

-spec handles({pid(), Mailbox :: non_neg_integer()} | none, module()) -> tuple() | none.
handles(none, _Type) ->
    none;
handles({Pid, _Mailbox}, Type) ->
    case holt_entity_context:running(Pid) of
        {Callback, Messages, Senders} ->
            {Callback, [holt_entity_redaction:message(One, Type) || One <- Messages], Senders};
        none ->
            none
    end.

%% The sender of a failing cast may be passive, and then has no courier.
-spec failing(address()) -> #{address() => stream()}.
failing({Type, _Id} = Entity) ->
    maps:from_list([
        {Sender, #{entity => Sender, casts => Behind + 1, message => Message, failures => Count}}
     || #{kind := cast, receiver := Receiver} = Stuck <- holt_entity_stuck:local(Type, none, ?ALL),
        Receiver =:= Entity,
        #{sender := Sender, waiting := Behind, message := Message, attempts := Count} <- [Stuck]
    ]).

-spec under_way(address()) -> #{address() => stream()}.
under_way(Entity) ->
    maps:from_list([
        {Sender, #{entity => Sender, casts => Count, message => binary_to_term(First)}}
     || {Sender, Count, First} <- holt_entity_delivery:waiting_for(Entity)
    ]).

-spec join(address(), Failing :: stream(), UnderWay :: stream()) -> stream().
join(_Sender, Failing, UnderWay) ->
    maps:merge(Failing, UnderWay).

%% @doc Returns what the entity's row has, on a node that hosts its type.
-spec stored(address(), Limit :: pos_integer()) -> stored().
stored({Type, Id}, Limit) ->
    case read(holt_entity_config:current(Type), holt_entity_key:encode(Id)) of
        {ok, none} ->
            describe(holt_entity_row:blank(0), Type, Limit);
        {ok, Data} ->
            case holt_entity_row:decode(Data) of
                {ok, Row} -> describe(Row, Type, Limit);
                {error, Why} -> {error, {undecodable_state, Why}}
            end;
        {_ExitOrInvalid, Why} ->
            {error, Why}
    end.

%% holt_entity_pages:row/2 would leave out a row without a state, which may still have casts.
-spec read(holt_entity_config:config(), holt_store:key()) -> holt_target:result().
read(Config, Key) ->
    Peek = fun(#{store := Store}) ->
        {ok, holt_entity_pages:answer(holt_entity_store:call_repeatedly(Store, peek, [Key]))}
    end,
    case holt_entity_store:offers([{peek, 2}], map_get(store, Config)) of
        ok -> holt_entity_pages:run(Config, Peek);
        Invalid -> Invalid
    end.

-spec describe(holt_entity_row:row(), module(), Limit :: pos_integer()) -> stored().
describe(#{marks := Marks, outbox := Outbox} = Row, Type, Limit) ->
    Streams = lists:map(fun stream/1, holt_stored_casts:parcels(Outbox)),
    Longest = [redact(Stream, To) || #{entity := {To, _}} = Stream <- longest(Streams, Limit)],
    {ok, #{
        has_state => not is_map_key(blank, Marks),
        alarms => first(alarms(Row), Type, Limit),
        tasks => first(tasks(Row), Type, Limit),
        receivers => {Longest, length(Streams)}
    }}.

-spec first([Item], module(), Limit :: pos_integer()) -> first(Item) when Item :: alarm() | task().
first(Items, Type, Limit) ->
    {[redact(Item, Type) || Item <- lists:sublist(Items, Limit)], length(Items)}.

-spec tasks(holt_entity_row:row()) -> [task()].
tasks(#{schedule := Schedule}) ->
    Tasks = maps:to_list(holt_entity_tasks:describe(none, Schedule)),
    [Task#{message => {task, Name}} || {Name, Task} <- lists:sort(Tasks)].

-spec alarms(holt_entity_row:row()) -> [alarm()].
alarms(#{alarm := Unnamed, schedule := Schedule} = Row) ->
    Named = [
        {At, {named, Name}, {alarm, Name}}
     || {Name, At} <- maps:to_list(holt_entity_schedule:named(none, Schedule))
    ],
    [
        #{message => Message, at => At, failures => holt_entity_schedule:failures(Key, Row)}
     || {At, Key, Message} <- lists:sort([{Unnamed, unnamed, alarm} | Named]), At =/= none
    ].

-spec stream(holt_stored_casts:parcel()) -> stream().
stream(#{receiver := {Type, Id}, kind := Kind, casts := [First | _] = Casts}) ->
    Receiver = {holt_entity_config:renamed(Type, Kind), Id},
    #{entity => Receiver, casts => length(Casts), message => binary_to_term(First)}.

-spec longest([stream()], Limit :: pos_integer()) -> [stream()].
longest(Streams, Limit) ->
    Ranked = lists:sort([{-Casts, Stream} || #{casts := Casts} = Stream <- Streams]),
    [Stream || {_, Stream} <- lists:sublist(Ranked, Limit)].

-spec redact(Item, Receiver :: module()) -> Item when Item :: stream() | alarm() | task().
redact(#{message := Message} = Item, Type) ->
    Item#{message := holt_entity_redaction:message(Message, Type)}.
