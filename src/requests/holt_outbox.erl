%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Holds this node's casts to children that have no process, or whose gate is closed.
%%
%% While a name has a queue, all requests of the processes that have added to it wait behind that
%% queue.  So the requests of one sender keep their order.
-module(holt_outbox).

-behaviour(gen_server).

-include("../child/holt_if.hrl").

-export([send/2, is_clear/1, flush/1]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2, code_change/3]).

%% Beyond this size a sender waits for room, as long as the child may be in a move.
-define(BYTES_MAX, 67108864).
-define(ROOM_MS, 5000).
%% The messages for a child that stays down are dropped after this time.
-define(KEEP_MS, 60000).
-define(PAUSE_MS, 2).

%% In the dictionary of a process that has ever queued a message.
-define(QUEUED, '$holt_queued').

%% A message, its size, and its sender if that waits for room.
-type entry() :: {term(), pos_integer(), [gen_server:from()]}.

-record(data, {
    queues = #{} :: #{holt_call:target() => {SinceMs :: integer(), NewestFirst :: [entry()]}},
    bytes = 0 :: non_neg_integer()
}).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Sends a message now or later.  It is dropped if the name is unknown.
-spec send(holt_call:target(), term()) -> ok.
send(Target, Message) ->
    case is_clear(Target) andalso deliver(Target, [{Message, 1, []}], []) of
        [] ->
            ok;
        _ ->
            _ = put(?QUEUED, true),
            Bytes = erlang:external_size(Message) + 100,
            %% A message that finds no room in time stays in the queue.
            _ = gen_server:receive_response(
                gen_server:send_request(?MODULE, {Target, Message, Bytes}), ?ROOM_MS
            ),
            ok
    end.

%% @doc Returns whether no message of the calling process can be waiting for this child.
-spec is_clear(holt_call:target()) -> boolean().
is_clear(Target) ->
    get(?QUEUED) =:= undefined orelse ets:whereis(?MODULE) =:= undefined orelse
        not ets:member(?MODULE, Target).

%% @doc Passes the messages to the children of a supervisor that stops to another member's outbox.
-spec flush(Supervisor :: atom()) -> ok.
flush(Name) ->
    Peers = [
        Node
     || {Of, Node} <- holt_placement:takers(Name),
        Of =:= Name,
        Node =/= node(),
        holt_gate:has_gate(Node)
    ],
    _ = Peers =:= [] andalso await_delivery(Name),
    Taken = gen_server:receive_response(gen_server:send_request(?MODULE, {take, Name}), ?ROOM_MS),
    Requests = [
        {Id, [
            gen_server:send_request({?MODULE, Node}, {Target, Message, Bytes})
         || Node <- lists:sublist(Peers, 1)
        ]}
     || {reply, Queues} <- [Taken],
        {{_, _, _, Id} = Target, {_, Entries}} <- maps:to_list(Queues),
        {Message, Bytes, _} <- lists:reverse(Entries)
    ],
    Deadline = holt_deadline:new(?ROOM_MS),
    Reply = fun(Request) -> gen_server:receive_response(Request, holt_deadline:left(Deadline)) end,
    Lost = [Id || {Id, Sent} <- Requests, lists:map(Reply, Sent) =/= [{reply, ok}]],
    maps:foreach(
        fun(Id, All) -> holt_reports:child(Name, Id, {dropped, length(All)}, #{}) end,
        maps:groups_from_list(fun(Id) -> Id end, Lost)
    ).

-spec await_delivery(Supervisor :: atom()) -> ok.
await_delivery(Name) ->
    IsQueued = fun() ->
        ets:whereis(?MODULE) =/= undefined andalso
            ets:match(?MODULE, {{named, Name, '_', '_'}}) =/= []
    end,
    holt_deadline:poll(fun() -> ?IF(IsQueued(), again, ok) end, holt_deadline:new(?ROOM_MS), ok).

%% Returns the entries that were not sent.
-spec deliver(holt_call:target(), [entry()], [nosuspend]) -> [entry()].
deliver(Target, Entries, Options) ->
    case holt_call:resolve(Target) of
        Pid when is_pid(Pid) ->
            IsOpen = holt_gate:enter(Pid),
            Send = fun({Message, _, _}) ->
                IsOpen andalso erlang:send(Pid, Message, Options) =:= ok
            end,
            Left = lists:dropwhile(Send, Entries),
            ok = holt_gate:leave(),
            Left;
        again ->
            Entries;
        _Unknown ->
            []
    end.

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    ?MODULE = ets:new(?MODULE, [named_table, {read_concurrency, true}]),
    {ok, #data{}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) ->
    {reply, term(), #data{}} | {noreply, #data{}}.
handle_call({take, Name}, _From, #data{queues = Queues, bytes = Total}) ->
    Taken = maps:filter(fun(Target, _) -> element(2, Target) =:= Name end, Queues),
    Entries = lists:append([Of || {_, Of} <- maps:values(Taken)]),
    _ = [ets:delete(?MODULE, Target) || Target <- maps:keys(Taken)],
    _ = [gen_server:reply(From, ok) || {_, _, [From]} <- Entries],
    Freed = lists:sum([Bytes || {_, Bytes, _} <- Entries]),
    {reply, Taken, #data{queues = maps:without(maps:keys(Taken), Queues), bytes = Total - Freed}};
handle_call({Target, Message, Bytes}, From, #data{queues = Queues, bytes = Total} = Data) ->
    {Since, Entries} = maps:get(Target, Queues, {holt_deadline:new(0), []}),
    IsFull = Total > ?BYTES_MAX,
    case IsFull andalso holt_deadline:left(Since + ?ROOM_MS) =:= 0 of
        true ->
            {reply, holt_reports:child(element(2, Target), element(4, Target), {dropped, 1}, #{}),
                Data};
        false ->
            _ = Queues =:= #{} andalso erlang:send_after(?PAUSE_MS, self(), deliver),
            true = ets:insert(?MODULE, {Target}),
            _ = IsFull orelse gen_server:reply(From, ok),
            Queue = {Since, [{Message, Bytes, [From || IsFull]} | Entries]},
            {noreply, #data{queues = Queues#{Target => Queue}, bytes = Total + Bytes}}
    end.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast(_Message, Data) ->
    {noreply, Data}.

%% @private
%% One timer serves all queues, and the pause grows with their number and age.
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info(deliver, #data{queues = Before} = Data) ->
    #data{queues = Queues} = Next = maps:fold(fun retry/3, Data, Before),
    Age =
        holt_deadline:new(0) -
            maps:fold(fun(_, {At, _}, Newest) -> max(At, Newest) end, -1 bsl 59, Queues),
    Ms = ?PAUSE_MS + map_size(Queues) div 50 + min(Age div 20, 200),
    _ = Queues =:= #{} orelse erlang:send_after(Ms, self(), deliver),
    {noreply, Next};
handle_info(_Message, Data) ->
    {noreply, Data}.

%% @private
-spec code_change(term(), #data{}, term()) -> {ok, #data{}}.
code_change(_OldVersion, Data, _Extra) ->
    {ok, Data}.

-spec retry(holt_call:target(), {integer(), [entry()]}, #data{}) -> #data{}.
retry({named, Sup, _, Name} = Target, {Since, Entries}, #data{queues = Queues, bytes = Total}) ->
    IsDown = holt_call:resolve(Target) =:= again,
    Unsent = ?IF(
        IsDown, Entries, lists:reverse(deliver(Target, lists:reverse(Entries), [nosuspend]))
    ),
    IsExpired = Unsent =/= [] andalso holt_deadline:left(Since + ?KEEP_MS) =:= 0,
    _ = IsExpired andalso holt_reports:child(Sup, Name, {dropped, length(Unsent)}, #{}),
    Left = ?IF(IsExpired, [], Unsent),
    Gone = ?IF(Left =:= Entries, [], lists:nthtail(length(Left), Entries)),
    _ = Left =:= [] andalso ets:delete(?MODULE, Target),
    _ = [gen_server:reply(From, ok) || {_, _, [From]} <- Gone],
    #data{
        queues = ?IF(Left =:= [], maps:remove(Target, Queues), Queues#{Target := {Since, Left}}),
        bytes = Total - lists:sum([Bytes || {_, Bytes, _} <- Gone])
    }.
