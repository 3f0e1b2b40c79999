%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc An entity's side of {@link holt_writer}.  Runs in the entity.
%%
%% An entity hands over each change with its replies, and goes on to the next call.  The writer
%% replies once the state that a call has seen is stored, so no reply waits for a later handler.
-module(holt_entity_saves).

-export([new/2, writer/1, load/2, delete/3, remove_and_load/2, check/2, save/6, answer/3]).
-export([acknowledged/2, poll/1, flush/1, exit_without_writer/0]).
-export([is_overloaded/3, lead/1, is_current/2, stored_value/2, has_failed/1]).

-export_type([saves/0]).

-include("holt_entity_request.hrl").
-include("../store/holt_writer.hrl").

%% An entity waits for the store when it has handed over so many jobs.
-define(AHEAD_MAX, 128).
%% The copies on the two sides of a netsplit may take the token from each other until their nodes
%% have exchanged their names.  So a copy checks once more, this long after a change of members.
-define(SETTLE_MS, 4000).

-record(saves, {
    config :: holt_entity_config:config(),
    store :: holt_entity_store:store(),
    id :: term(),
    key :: binary(),
    writer :: pid(),
    %% The numbers of the last job, and of the last one that the writer has finished.
    sent = 0 :: non_neg_integer(),
    done = 0 :: non_neg_integer(),
    %% The saves that are under way, the latest first, each with the value from before its change.
    unsaved = [] :: [{pos_integer(), Value :: term()}],
    failure = none :: holt_entity:failure() | none,
    %% When the last job that proves the token was handed over.
    checked_ms = 0 :: integer()
}).

-opaque saves() :: #saves{}.
-type loaded() :: holt_writer_copy:result() | {interrupted, ExitReason :: term()}.
-type outcome() :: {ok | {error, holt_entity:failure()}, saves()}.

-spec new(holt_entity_config:config(), Id :: term()) -> saves().
new(#{store := Shared} = Config, Id) ->
    Store = holt_entity_sandbox:store(Id, Shared),
    Writer = holt_writer_sup:find(Store),
    _ = monitor(process, Writer, [{tag, holt_writer}]),
    Key = holt_entity_key:encode(Id),
    #saves{config = Config, store = Store, id = Id, key = Key, writer = Writer}.

-spec writer(saves()) -> pid().
writer(#saves{writer = Writer}) ->
    Writer.

%%--------------------------------------------------------------------
%% Jobs

%% @doc Takes the row over from any other copy.  `cancelled' means that the request's time has run
%% out first.
-spec load(#request{}, saves()) -> {loaded(), saves()}.
load(Request, Saves) ->
    await_load(submit(acquire, [], Request, Saves)).

%% A load that has started is waited for, because it would otherwise fence the entity's successor.
-spec await_load(saves()) -> {loaded(), saves()}.
await_load(#saves{writer = Writer} = Saves) ->
    receive
        {holt_writer, _, Result, _} = Message ->
            {Result, note(Message, Saves)};
        {holt_writer, _, process, _, _} ->
            exit_without_writer();
        {'EXIT', _, Reason} when Reason =/= normal ->
            ok = holt_writer:cancel(Writer),
            {_Result, Finished} = await(Saves),
            {{interrupted, Reason}, Finished}
    end.

%% @doc Hands over the removal of the row, and the replies that wait for it.
-spec delete([holt_writer_copy:waiter()], #request{}, saves()) -> saves().
delete(Waiters, Request, Saves) ->
    submit(delete, Waiters, Request, Saves).

%% @doc Removes the row, and takes the token of a missing one.
-spec remove_and_load(#request{}, saves()) -> {loaded(), saves()}.
remove_and_load(Request, Saves) ->
    case outcome(await(delete([], Request, Saves))) of
        {ok, Removed} -> load(Request, Removed);
        {{error, Why}, Failed} -> {{error, Why}, Failed}
    end.

%% @doc Waits for the earlier jobs, and checks that no other copy has taken the row over.
-spec check(#request{}, saves()) -> outcome().
check(Request, Saves) ->
    outcome(await(submit(renew, [], Request, Saves))).

%% @doc Hands over a new row, and the replies that wait for it.
-spec save(binary(), holt_store:due(), Before :: term(), Waiters, #request{}, saves()) ->
    saves()
when
    Waiters :: [holt_writer_copy:waiter()].
save(Data, Due, Before, Waiters, Request, #saves{unsaved = Unsaved} = Saves) ->
    #saves{sent = Number} = Sent = submit({save, Data, Due}, Waiters, Request, Saves),
    Sent#saves{unsaved = [{Number, Before} | Unsaved]}.

%% @doc Sends replies that have changed nothing, once the state that they have seen is stored.
-spec answer([holt_writer_copy:waiter()], #request{}, saves()) -> saves().
answer([], _Request, Saves) ->
    Saves;
answer(Waiters, #request{confirm = true} = Request, Saves) ->
    submit(renew, Waiters, Request, Saves);
answer(Waiters, _Request, #saves{sent = Last, done = Last} = Saves) ->
    lists:foreach(fun({From, Reply, _Role}) -> gen_server:reply(From, Reply) end, Waiters),
    Saves;
answer(Waiters, Request, Saves) ->
    submit(none, Waiters, Request, Saves).

-spec submit(Operation :: term(), [holt_writer_copy:waiter()], #request{}, saves()) -> saves().
submit(Operation, Waiters, Request, #saves{store = Store, sent = Last} = Saves) ->
    Job = #job{
        operation = Operation,
        class = Request#request.class,
        waiters = Waiters,
        until = holt_entity_request:until(Request),
        number = Last + 1,
        changes = changes(Operation)
    },
    ok = holt_writer:submit(Saves#saves.writer, Store, Saves#saves.key, Job),
    case Operation of
        none -> Saves#saves{sent = Last + 1};
        _ -> Saves#saves{sent = Last + 1, checked_ms = holt_deadline:new(0)}
    end.

-spec changes(Operation :: term()) -> 0..1.
changes({save, _, _}) -> 1;
changes(_Operation) -> 0.

%%--------------------------------------------------------------------
%% Acknowledgements

%% @doc Takes a message from the writer.
-spec acknowledged(Message :: tuple(), saves()) -> outcome().
acknowledged(Message, Saves) ->
    outcome({ok, note(Message, Saves)}).

%% @doc Takes the acknowledgements that are in the mailbox.
-spec poll(saves()) -> outcome().
poll(#saves{sent = Last, done = Last} = Saves) ->
    outcome({ok, Saves});
poll(Saves) ->
    receive
        {holt_writer, _, _, _} = Message -> poll(note(Message, Saves))
    after 0 -> outcome({ok, Saves})
    end.

%% @doc Waits until every job is finished.  It asks the writer anew, which also moves background
%% work ahead, and holds if a handler has taken an acknowledgement out of the mailbox.
-spec flush(saves()) -> outcome().
flush(#saves{sent = Last, done = Last} = Saves) ->
    outcome({ok, Saves});
flush(Saves) ->
    outcome(await(submit(none, [], #request{class = call, ms = 0}, Saves))).

%% Returns the result of the last job.
-spec await(saves()) -> {holt_writer_copy:result(), saves()}.
await(#saves{sent = Last} = Saves) ->
    receive
        {holt_writer, Last, Result, _} = Message -> {Result, note(Message, Saves)};
        {holt_writer, _, _, _} = Message -> await(note(Message, Saves));
        {holt_writer, _, process, _, _} -> exit_without_writer()
    end.

-spec outcome({holt_writer_copy:result(), saves()}) -> outcome().
outcome({_Result, #saves{failure = none} = Saves}) -> {ok, Saves};
outcome({_Result, #saves{failure = Why} = Saves}) -> {{error, Why}, Saves}.

%% @doc Kills the entity.  Without the writer nobody knows which calls are stored.  An exit that is
%% not a shutdown tells their callers so, and a kill skips `terminate/2', which would wait for it.
-spec exit_without_writer() -> no_return().
exit_without_writer() ->
    true = exit(self(), kill),
    exit(killed).

-spec note(Acknowledgement :: tuple(), saves()) -> saves().
note({holt_writer, Number, Result, Unsent}, Saves) ->
    lists:foreach(fun({From, Reply}) -> gen_server:reply(From, Reply) end, Unsent),
    %% The job of a courier has no number.
    finished(Result, Saves#saves{done = max(Number, Saves#saves.done)}).

-spec finished(holt_writer_copy:result(), saves()) -> saves().
finished({saved, Measurements}, #saves{config = #{name := Name} = Config, done = Done} = Saves) ->
    ok = holt_entity_metrics:add(Config, entity_saves, 1),
    ok = holt_entity_log:event(Name, Saves#saves.id, save, Measurements, #{}),
    Saves#saves{unsaved = lists:takewhile(fun({N, _}) -> N > Done end, Saves#saves.unsaved)};
finished({error, Why}, #saves{failure = none} = Saves) ->
    Saves#saves{failure = Why};
finished(_Result, Saves) ->
    Saves.

%%--------------------------------------------------------------------
%% Questions

%% @doc Returns whether a call is to be refused: too many others wait for such work, or it
%% would wait for over a quarter of its time.  The rest is for a second wait, after a load.
-spec is_overloaded(holt_writer_lanes:work(), #request{}, saves()) -> boolean().
is_overloaded(Work, #request{ms = Ms} = Request, #saves{config = Config, store = Store}) ->
    #{store_queue_max := Max} = Config,
    case holt_entity_request:is_refusable(Request) of
        true ->
            {Length, WaitMs} = holt_entity_store:load(Work, call, Store),
            Length >= Max orelse 4 * WaitMs > Ms;
        false ->
            false
    end.

%% @doc Returns how far the entity is ahead of the store.
-spec lead(saves()) -> none | some | full.
lead(#saves{sent = Last, done = Last}) -> none;
lead(#saves{sent = Sent, done = Done}) when Sent - Done < ?AHEAD_MAX -> some;
lead(_Saves) -> full.

%% @doc Returns whether the token is known to be good since the last change of members.
-spec is_current(NowMs :: integer(), saves()) -> boolean().
is_current(Now, #saves{config = #{name := Name}, checked_ms = CheckedMs}) ->
    case holt_news:changed_ms(Name) of
        none -> true;
        ChangedMs when Now > ChangedMs + ?SETTLE_MS -> CheckedMs > ChangedMs + ?SETTLE_MS;
        ChangedMs -> CheckedMs > ChangedMs
    end.

%% @doc Returns the last value that is known to be stored, given the entity's latest.
-spec stored_value(Latest :: term(), saves()) -> term().
stored_value(Latest, #saves{unsaved = []}) -> Latest;
stored_value(_Latest, #saves{unsaved = Unsaved}) -> element(2, lists:last(Unsaved)).

-spec has_failed(saves()) -> boolean().
has_failed(#saves{failure = Failure}) ->
    Failure =/= none.
