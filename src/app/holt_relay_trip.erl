%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Serves a trip: the requests of one C program to one target, while they go through this node.
%%
%% The daemon numbers the requests, and keeps each one until this process has taken it.  They are
%% made in their order.  A call holds up the next request only until it is in its target's mailbox.
%%
%% ```
%%   {Number, Program, Request}    see holt_relay_request; a call gets {Tag, Result}
%%   {cancel, Tag}                 ends a call
%%   hurry                         asks for a report as soon as the earlier requests are taken
%%   finish                        no further request will come
%% '''
%%
%% A report is `{holt_trip, Trip, Taken, Delivered, Refused}'.  No request by another way can
%% overtake those up to `Delivered'.  Unless `Refused' is 0, no process has got that request or a
%% later one, and none will from this trip.  So the daemon may repeat them.
%%
%% `{holt_trip_waits, Trip}' follows a `hurry' that is stuck behind a request.  Its target is not
%% running, and may need a reply or the exit of the program to get on.
-module(holt_relay_trip).

-export([start_link/2, sync/2]).
%% For spawn and hibernation
-export([loop/1]).

%% One report covers the requests of this time.  Until then the daemon goes on using the trip.
-define(REPORT_MS, 20).
%% A request counts as stuck after this time.  One to a running process may need a short lookup.
-define(STUCK_MS, 200).
%% A stop waits so long for the casts that are still queued for an entity.
-define(CLOSE_MS, 3000).
-define(HIBERNATE_MS, 1000).
%% With this heap, an ordinary call needs no garbage collection.
-define(WORKER_WORDS, 610).

-type item() :: {pos_integer(), pid(), holt_relay_request:request(), ReceivedMs :: integer()}.

-record(trip, {
    daemon :: pid(),
    id :: pos_integer(),
    queue = queue:new() :: queue:queue(item() | hurry),
    %% The process that holds up the queue, and the number of its request.
    worker = none :: {pid(), pos_integer()} | none,
    %% The `init' to which the worker has lent its message, and the last request that has followed.
    loan = none :: {open | stopped, Borrower :: pid(), Last :: pos_integer()} | none,
    calls = #{} :: #{Tag :: term() => queued | {pid(), item()}},
    taken = 0 :: non_neg_integer(),
    delivered = 0 :: non_neg_integer(),
    refused = 0 :: non_neg_integer(),
    %% The targets of the messages that are taken, and that no confirmer waits for.
    unconfirmed = #{} :: #{holt_target:target() => Program :: pid()},
    %% The process that waits for their delivery.
    confirmer = none :: pid() | none,
    is_report_due = false :: boolean(),
    %% `finishing': the daemon needs no more reports.  `closing': this node stops.
    phase = open :: open | finishing | closing
}).

%% @doc Starts the process, which exits with `{finished, {Daemon, Id}}'.  Besides the daemon's
%% messages, it takes `stop' when the daemon has gone, and `close' when this node stops.
-spec start_link(Daemon :: pid(), Id :: pos_integer()) -> pid().
start_link(Daemon, Id) ->
    spawn_link(?MODULE, loop, [#trip{daemon = Daemon, id = Id}]).

%% @doc Waits until the process has sent the messages that it has got so far, except those that wait
%% for their target or behind a call.
-spec sync(Trip :: pid(), Ms :: pos_integer()) -> ok.
sync(Pid, Ms) ->
    Alias = monitor(process, Pid, [{alias, demonitor}]),
    Pid ! {sync, Alias},
    receive
        {Alias, synced} -> ok;
        {'DOWN', Alias, process, _, _} -> ok
    after Ms -> ok
    end,
    true = demonitor(Alias, [flush]),
    ok.

%% @private
-spec loop(#trip{}) -> no_return().
loop(Trip) ->
    receive
        Message ->
            Next = advance(handle(Message, Trip)),
            case is_over(Next) of
                true -> exit({finished, {Next#trip.daemon, Next#trip.id}});
                false -> loop(Next)
            end
    after ?HIBERNATE_MS -> erlang:hibernate(?MODULE, loop, [Trip])
    end.

-spec is_over(#trip{}) -> boolean().
is_over(#trip{phase = Phase, worker = none, calls = Calls} = Trip) when map_size(Calls) =:= 0 ->
    Phase =:= finishing orelse (Phase =:= closing andalso Trip#trip.delivered =:= Trip#trip.taken);
is_over(_Trip) ->
    false.

-spec handle(Message :: term(), #trip{}) -> #trip{}.
handle({Number, Program, Request}, #trip{refused = 0} = Trip) when is_integer(Number) ->
    Item = {Number, Program, Request, holt_deadline:now_ms()},
    Queued = Trip#trip{queue = queue:in(Item, Trip#trip.queue), loan = lend(Item, Trip#trip.loan)},
    case tag(Request) of
        none -> Queued;
        Tag -> look_out(Item, Queued#trip{calls = (Trip#trip.calls)#{Tag => queued}})
    end;
handle({{lookout, {Program, Tag}}, _, process, _, {result, down}}, #trip{calls = Calls} = Trip) when
    map_get(Tag, Calls) =:= queued
->
    ok = holt_relay_target:answer({Program, Tag}, not_found),
    cancel(Tag, Trip);
handle({lent, Worker, Borrower}, #trip{worker = {Worker, Number}, queue = Queue} = Trip) ->
    Trip#trip{loan = queue:fold(fun lend/2, {open, Borrower, Number}, Queue)};
handle(hurry, #trip{queue = Queue} = Trip) ->
    watch_worker(Trip#trip{queue = queue:in(hurry, Queue)});
handle({stuck, Worker}, #trip{worker = Worker, daemon = Daemon, id = Id} = Trip) ->
    _ = erlang:send(Daemon, {holt_trip_waits, Id}, [noconnect]),
    Trip;
handle({stuck, _Earlier}, Trip) ->
    watch_worker(Trip);
handle({sync, Alias}, Trip) ->
    Alias ! {Alias, synced},
    Trip;
handle({cancel, Tag}, Trip) ->
    cancel(Tag, Trip);
handle(report, Trip) ->
    report(Trip#trip{is_report_due = false});
handle({queued, Pid}, #trip{worker = {Pid, Number}} = Trip) ->
    take(Number, Trip#trip{worker = none});
handle({sender, _, process, Pid, Reason}, #trip{worker = {Pid, _}} = Trip) ->
    sender_exited(Reason, Trip);
handle({{caller, Tag}, _, process, Pid, Reason}, Trip) ->
    caller_exited(Tag, Pid, Reason, Trip);
handle({{confirmer, Number}, _, process, _, _}, Trip) ->
    report(Trip#trip{confirmer = none, delivered = Number});
handle(finish, Trip) ->
    Trip#trip{phase = finishing};
handle(stop, #trip{calls = Calls} = Trip) ->
    lists:foldl(fun cancel/2, Trip#trip{phase = finishing}, maps:keys(Calls));
handle(close, #trip{phase = open} = Trip) ->
    _ = erlang:send_after(close_ms(), self(), give_up),
    {Lent, _Others} = split_lent(Trip),
    Refusing = refuse(first_unstarted(Trip), Trip#trip{phase = closing}),
    Refusing#trip{queue = Lent};
handle(give_up, #trip{confirmer = Confirmer} = Trip) when is_pid(Confirmer) ->
    true = exit(Confirmer, kill),
    Trip#trip{unconfirmed = #{}};
handle(_Late, Trip) ->
    Trip.

-spec close_ms() -> non_neg_integer().
close_ms() ->
    case holt_relay_target:can_deliver_casts() of
        true -> ?CLOSE_MS;
        false -> 0
    end.

-spec watch_worker(#trip{}) -> #trip{}.
watch_worker(#trip{worker = none} = Trip) ->
    Trip;
watch_worker(#trip{worker = Worker} = Trip) ->
    _ = erlang:send_after(?STUCK_MS, self(), {stuck, Worker}),
    Trip.

-spec tag(holt_relay_request:request()) -> none | term().
tag(Request) ->
    element(2, Request).

%%--------------------------------------------------------------------
%% Making requests

-spec advance(#trip{}) -> #trip{}.
advance(#trip{worker = none, queue = Queue} = Trip) ->
    case queue:out(Queue) of
        {{value, Item}, Rest} -> advance(start(Item, Trip#trip{queue = Rest}));
        {empty, _} -> Trip
    end;
advance(Trip) ->
    Trip.

%% A program is not to wait for a child in backoff, also if its earlier requests do.
-spec look_out(item(), #trip{}) -> #trip{}.
look_out({_, Program, {call, Tag, _, _, _, _} = Call, ReceivedMs}, #trip{worker = {_, _}} = Trip) ->
    Await = fun() -> holt_relay_request:await_start(Call, ReceivedMs) end,
    _ = spawn_worker({lookout, {Program, Tag}}, Await),
    Trip;
look_out(_Item, Trip) ->
    Trip.

-spec start(item() | hurry, #trip{}) -> #trip{}.
start(hurry, Trip) ->
    report(Trip);
start({Number, _, Request, _} = Item, #trip{calls = Calls} = Trip) ->
    case tag(Request) of
        none -> start_message(Item, Trip);
        Tag when is_map_key(Tag, Calls) -> start_call(Tag, Item, Trip);
        _Cancelled -> take(Number, Trip)
    end.

-spec start_message(item(), #trip{}) -> #trip{}.
start_message({Number, Program, Request, ReceivedMs}, Trip) ->
    case holt_relay_request:try_send(Request, Program) of
        wait ->
            Self = self(),
            Send = fun() ->
                ok = holt_loan:on_lent(fun(Borrower) -> Self ! {lent, self(), Borrower} end),
                {Program, holt_relay_request:send(Request, Program, ReceivedMs)}
            end,
            Trip#trip{worker = {spawn_worker(sender, Send), Number}};
        Sent ->
            after_message(Sent, Number, Program, Trip)
    end.

-spec sender_exited(Reason :: term(), #trip{}) -> #trip{}.
sender_exited({result, {Program, {kept, Pid, Target}}}, #trip{loan = {_, Pid, Last}} = Trip) ->
    {_Lent, Others} = split_lent(Trip),
    Next = Trip#trip{worker = none, loan = none, queue = Others},
    after_message({sent, Target}, Last, Program, Next);
sender_exited({result, {Program, Sent}}, #trip{worker = {_, Number}} = Trip) ->
    after_message(Sent, Number, Program, Trip#trip{worker = none, loan = none});
%% Sending is the last step, so a crash has come before it.
sender_exited(_Crash, #trip{worker = {_, Number}} = Trip) ->
    refuse(Number, Trip#trip{worker = none, loan = none}).

%% An `init' may be waiting for a later message than the worker's.
-spec lend(item() | hurry, Loan) -> Loan when Loan :: {open | stopped, pid(), pos_integer()} | none.
lend({Number, _, Request, _}, {open, Borrower, Last}) ->
    case element(1, Request) =:= send andalso holt_loan:pass(Borrower, element(5, Request)) of
        true -> {open, Borrower, Number};
        false -> {stopped, Borrower, Last}
    end;
lend(_Item, Loan) ->
    Loan.

%% Returns the queued requests that are lent, and the rest of the queue.
-spec split_lent(#trip{}) -> {Queue, Queue} when Queue :: queue:queue(item() | hurry).
split_lent(#trip{loan = none, queue = Queue}) ->
    {queue:new(), Queue};
split_lent(#trip{loan = {_, _, Last}, queue = Queue}) ->
    IsLent = fun(Item) -> Item =/= hurry andalso element(1, Item) =< Last end,
    {Lent, Others} = lists:partition(IsLent, queue:to_list(Queue)),
    {queue:from_list(Lent), queue:from_list(Others)}.

-spec after_message(holt_relay_request:sent(), pos_integer(), Program :: pid(), #trip{}) -> #trip{}.
after_message({sent, Target}, Number, Program, #trip{unconfirmed = Targets} = Trip) ->
    take(Number, Trip#trip{unconfirmed = Targets#{Target => Program}});
after_message(Done, Number, _Program, Trip) when Done =:= delivered; Done =:= dropped ->
    take(Number, Trip);
after_message(not_ready, Number, _Program, Trip) ->
    refuse(Number, Trip).

%% The caller answers the program itself, which saves a step.
-spec start_call(Tag :: term(), item(), #trip{}) -> #trip{}.
start_call(Tag, {Number, Program, Request, ReceivedMs} = Item, #trip{calls = Calls} = Trip) ->
    Self = self(),
    OnQueued = fun() -> Self ! {queued, self()} end,
    Pid = spawn_worker({caller, Tag}, fun() ->
        case holt_relay_request:call(Request, Program, ReceivedMs, OnQueued) of
            not_ready -> not_ready;
            Result -> holt_relay_target:answer({Program, Tag}, Result)
        end
    end),
    Trip#trip{worker = {Pid, Number}, calls = Calls#{Tag := {Pid, Item}}}.

-spec caller_exited(Tag :: term(), pid(), Reason :: term(), #trip{}) -> #trip{}.
caller_exited(Tag, Pid, Reason, #trip{calls = Calls, worker = Worker} = Before) ->
    Trip = Before#trip{calls = maps:remove(Tag, Calls)},
    case {maps:get(Tag, Calls, cancelled), Reason, Worker} of
        {{_, {_, _, Request, _}}, {result, not_ready}, {Pid, Number}} when
            element(1, Request) =:= async
        ->
            refuse(Number, Trip#trip{worker = none});
        {Call, _, {Pid, Number}} ->
            ok = answer_for(Call, Reason),
            take(Number, Trip#trip{worker = none});
        {Call, _, _Other} ->
            ok = answer_for(Call, Reason),
            Trip
    end.

%% A program that waits for a call has no request behind it, and repeats the call itself.
-spec answer_for({pid(), item()} | cancelled, Reason :: term()) -> ok.
answer_for(Call, Reason) when Call =:= cancelled; Reason =:= {result, ok} ->
    ok;
answer_for({_, {_, Program, Request, _}}, {result, not_ready}) ->
    holt_relay_target:answer({Program, tag(Request)}, not_ready);
answer_for({_, {_, Program, Request, _}}, Crash) ->
    holt_relay_target:answer({Program, tag(Request)}, holt_relay_request:crashed(Request, Crash)).

-spec cancel(Tag :: term(), #trip{}) -> #trip{}.
cancel(Tag, #trip{calls = Calls} = Trip) ->
    case Calls of
        #{Tag := {Pid, {_, _, Request, _}}} ->
            true = exit(Pid, kill),
            ok = holt_relay_request:abandon(Request, Pid);
        #{} ->
            ok
    end,
    Trip#trip{calls = maps:remove(Tag, Calls)}.

-spec spawn_worker(Tag :: term(), fun(() -> term())) -> pid().
spawn_worker(Tag, Work) ->
    Options = [{monitor, [{tag, Tag}]}, {min_heap_size, ?WORKER_WORDS}],
    {Pid, _} = spawn_opt(erlang, apply, [fun exit_with/1, [Work]], Options),
    Pid.

-spec exit_with(fun(() -> term())) -> no_return().
exit_with(Work) ->
    exit({result, Work()}).

%%--------------------------------------------------------------------
%% Reports

-spec take(Number :: pos_integer(), #trip{}) -> #trip{}.
take(Number, #trip{refused = Refused} = Trip) when Refused > 0 ->
    report(Trip#trip{taken = Number});
take(Number, #trip{is_report_due = true} = Trip) ->
    Trip#trip{taken = Number};
take(Number, Trip) ->
    _ = erlang:send_after(?REPORT_MS, self(), report),
    Trip#trip{taken = Number, is_report_due = true}.

-spec first_unstarted(#trip{}) -> pos_integer().
first_unstarted(#trip{loan = {_, _, Last}}) -> Last + 1;
first_unstarted(#trip{worker = {_, Number}}) -> Number + 1;
first_unstarted(#trip{taken = Taken}) -> Taken + 1.

-spec refuse(Number :: pos_integer(), #trip{}) -> #trip{}.
refuse(Number, #trip{calls = Calls} = Trip) ->
    Started = maps:filter(fun(_Tag, Call) -> Call =/= queued end, Calls),
    report(Trip#trip{refused = Number, queue = queue:new(), calls = Started}).

-spec report(#trip{}) -> #trip{}.
report(#trip{phase = finishing} = Trip) ->
    Trip;
report(Before) ->
    #trip{daemon = Daemon, id = Id, taken = Taken} = Trip = confirm(Before),
    Report = {holt_trip, Id, Taken, Trip#trip.delivered, Trip#trip.refused},
    _ = erlang:send(Daemon, Report, [noconnect]),
    Trip.

-spec confirm(#trip{}) -> #trip{}.
confirm(#trip{confirmer = none, unconfirmed = Targets, taken = Taken} = Trip) ->
    case lists:filter(fun is_on_its_way/1, maps:to_list(Targets)) of
        [] ->
            Trip#trip{unconfirmed = #{}, delivered = Taken};
        Open ->
            Await = fun() -> lists:foreach(fun await_delivery/1, Open) end,
            Trip#trip{unconfirmed = #{}, confirmer = spawn_worker({confirmer, Taken}, Await)}
    end;
confirm(Trip) ->
    Trip.

-spec is_on_its_way({holt_target:target(), Program :: pid()}) -> boolean().
is_on_its_way({Target, Program}) ->
    holt_backlog:standing(Target, Program) =:= behind orelse other_homes(Target) =/= [].

-spec await_delivery({holt_target:target(), Program :: pid()}) -> ok.
await_delivery({Target, Program}) ->
    ok = holt_relay_request:await_queue(Target, Program),
    holt_goodbye:await_sent(other_homes(Target)).

%% Returns the nodes to which messages may still be travelling.  An entity confirms its casts, and a
%% process moves only when all messages to it have arrived.
-spec other_homes(holt_target:target()) -> [node()].
other_homes({holt_target_entity, _}) ->
    [];
other_homes({Kind, Address}) ->
    case Kind:resolve(Address, Kind:cast_request([none], direct)) of
        Pid when is_pid(Pid) -> [node(Pid)] -- [node()];
        elsewhere -> nodes();
        _NoProcess -> []
    end.
