%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What {@link holt_writer} keeps for one entity process: its token, the job that the store is
%% working on, and one more job, into which all later ones are merged.
%%
%% A failure is final.  Later jobs rest on a state that was never stored, so they fail too.
%%
%% A write that is in doubt may be repeated with the same token, also merged with later changes,
%% because the store accepts a token once.  Only a success ends the doubt.
-module(holt_writer_copy).

-export([new/3, store/1, key/1, lane/1, bytes/1]).
-export([submit/2, cancel/1, start/2, finish/3, pause/1, resume/1, refuse/2]).

-export_type([copy/0, waiter/0, result/0]).

-include("holt_writer.hrl").

-define(PAUSE_MS_MAX, 200).

%% The role says what a failure means to the caller.  `change': its change is in this job.  `read':
%% it has changed nothing.  `earlier': its change was in an earlier job.  `plain': it knows no
%% errors, and learns of a failure by the entity's exit.
-type waiter() :: {from(), Reply :: term(), change | read | earlier | plain}.
%% A process that has made no call gets `{Tag, Reply}'.
-type from() :: gen_server:from() | {pid(), Tag :: atom()}.
-type failure() :: holt_entity:failure().
-type result() ::
    ok
    | {loaded, binary() | none}
    | {saved, Measurements :: map()}
    | {read, list()}
    | cancelled
    | {error, failure()}.

-record(copy, {
    entity :: pid(),
    store :: holt_entity_store:store(),
    key :: binary(),
    token = none :: holt_store:token() | none,
    running = none :: #job{} | none,
    waiting = none :: #job{} | none,
    is_paused = false :: boolean(),
    failure = none :: failure() | none
}).

-opaque copy() :: #copy{}.

-spec new(Entity :: pid(), holt_entity_store:store(), Key :: binary()) -> copy().
new(Entity, Store, Key) ->
    #copy{entity = Entity, store = Store, key = Key}.

-spec store(copy()) -> holt_entity_store:store().
store(#copy{store = Store}) -> Store.

-spec key(copy()) -> binary().
key(#copy{key = Key}) -> Key.

%% @doc Returns the lane for the waiting job, if that can start.
-spec lane(copy()) -> holt_writer_lanes:name() | none.
lane(#copy{running = none, waiting = #job{} = Job, is_paused = false, store = Store}) ->
    {holt_entity_store:id(Store), work(Job), Job#job.class};
lane(_Copy) ->
    none.

-spec work(#job{}) -> holt_writer_lanes:work().
work(#job{operation = {save, Data, _}}) -> holt_writer_lanes:save(Data);
work(#job{operation = {read, _}}) -> read;
work(#job{operation = Operation}) -> Operation.

-spec bytes(copy()) -> non_neg_integer().
bytes(#copy{waiting = #job{operation = {save, Data, _}}}) -> byte_size(Data);
bytes(_Copy) -> 0.

-spec submit(#job{}, copy()) -> copy().
submit(Job, #copy{failure = Why} = Copy) when Why =/= none ->
    ok = acknowledge(Job, {error, not_stored(Why)}, Copy),
    Copy;
submit(Job, #copy{waiting = #job{} = Waiting} = Copy) ->
    Copy#copy{waiting = merge(Waiting, Job)};
submit(#job{operation = none} = Job, #copy{running = #job{} = Running} = Copy) ->
    Copy#copy{running = merge(Running, Job)};
submit(#job{operation = none} = Job, Copy) ->
    ok = acknowledge(Job, ok, Copy),
    Copy;
submit(Job, Copy) ->
    Copy#copy{waiting = Job}.

-spec merge(Earlier :: #job{}, Later :: #job{} | none) -> #job{}.
merge(Earlier, none) ->
    Earlier;
merge(Earlier, Later) ->
    Earlier#job{
        operation = covering(Earlier#job.operation, Later#job.operation),
        class = urgent(Earlier#job.class, Later#job.class),
        waiters = Later#job.waiters ++ Earlier#job.waiters,
        until = max(Earlier#job.until, Later#job.until),
        number = max(Earlier#job.number, Later#job.number),
        changes = Earlier#job.changes + Later#job.changes
    }.

%% A save or a delete replaces the whole row, and checks the token too.
-spec covering(Earlier :: Operation, Later :: Operation) -> Operation when Operation :: term().
covering(Earlier, Later) when Later =:= none; Later =:= renew -> Earlier;
covering(_Earlier, Later) -> Later.

-spec urgent(Class, Class) -> Class when Class :: holt_writer_lanes:class().
urgent(background, background) -> background;
urgent(_, _) -> call.

%% @doc Drops a load that has not started.  One that is running is not repeated.
-spec cancel(copy()) -> copy().
cancel(#copy{waiting = #job{operation = acquire} = Job} = Copy) ->
    ok = acknowledge(Job, cancelled, Copy),
    Copy#copy{waiting = none};
cancel(#copy{running = #job{operation = acquire} = Job} = Copy) ->
    Copy#copy{running = Job#job{until = holt_deadline:new(0)}};
cancel(Copy) ->
    Copy.

%% @doc Returns the arguments of the store's callback for the waiting job.  A late save still
%% starts, since the entity would otherwise have to stop and load its state again.
-spec start(NowMs :: integer(), copy()) -> {[term()] | expired, copy()}.
start(Now, #copy{waiting = #job{operation = acquire, until = Until}} = Copy) when Until < Now ->
    {expired, cancel(Copy)};
start(_Now, #copy{waiting = Job, key = Key, token = Token} = Copy) ->
    Arguments =
        case Job#job.operation of
            acquire -> [Key, none];
            {save, Data, Due} -> [Key, Token, Data, Due];
            renew -> [Key, Token, none];
            delete -> [Key, Token];
            {read, Read} -> [Read]
        end,
    {Arguments, Copy#copy{running = Job, waiting = none}}.

%% @doc Applies the store's result.  Also returns the milliseconds after which to {@link resume/1}.
-spec finish(holt_entity_store:result(), Duration :: integer(), copy()) ->
    {ok, copy()} | {pause, pos_integer(), copy()}.
finish(ok, _Duration, Copy) ->
    {ok, succeed(ok, Copy)};
finish({ok, Token, Data}, _Duration, Copy) ->
    {ok, succeed({loaded, Data}, Copy#copy{token = Token})};
finish({ok, Token}, Duration, #copy{running = #job{operation = {save, Data, _}} = Job} = Copy) ->
    Measurements = #{duration => Duration, bytes => byte_size(Data), changes => Job#job.changes},
    {ok, succeed({saved, Measurements}, Copy#copy{token = Token})};
finish({ok, Rows}, _Duration, #copy{running = #job{operation = {read, _}}} = Copy) ->
    {ok, succeed({read, Rows}, Copy)};
%% A first save has got a token on its way.  Repeating it with that of a missing row could store it
%% twice, if another copy has deleted the row meanwhile.
finish({in_doubt, Token, Failure}, Duration, #copy{running = Job} = Copy) ->
    finish(Failure, Duration, Copy#copy{token = Token, running = doubt(Failure, Job)});
finish(fenced, _Duration, Copy) ->
    {ok, fail(fenced, Copy)};
finish({transient, Reason}, _Duration, #copy{running = Running, waiting = Waiting} = Copy) ->
    #job{attempts = Attempts, until = Until} = Job = merge(Running, Waiting),
    Ms = min(1 bsl min(Attempts, 8), ?PAUSE_MS_MAX),
    Again = Copy#copy{running = none, waiting = Job#job{attempts = Attempts + 1}},
    %% The callers are to learn of the failure, and not to time out.
    case holt_deadline:left(Until) > 2 * Ms of
        true -> {pause, Ms, pause(Again)};
        false -> {ok, refuse(Reason, Again)}
    end;
finish({Class, Reason} = Failure, _Duration, #copy{running = Job} = Copy) ->
    case Class =:= unknown andalso not lists:member(work(Job), [acquire, renew, read]) of
        true -> {ok, fail({store_error, Reason}, Copy#copy{running = doubt(Failure, Job)})};
        false -> {ok, fail({store_error, Reason}, Copy)}
    end.

-spec doubt(fenced | {holt_store:error_class(), Reason :: term()}, #job{}) -> #job{}.
doubt(fenced, #job{doubt = none} = Job) -> Job#job{doubt = fenced};
doubt({_Class, Reason}, #job{doubt = none} = Job) -> Job#job{doubt = {store_error, Reason}};
doubt(_Failure, Job) -> Job.

-spec pause(copy()) -> copy().
pause(Copy) ->
    Copy#copy{is_paused = true}.

-spec resume(copy()) -> copy().
resume(Copy) ->
    Copy#copy{is_paused = false}.

%% @doc Fails the waiting job without another attempt.
-spec refuse(Reason :: term(), copy()) -> copy().
refuse(Reason, #copy{waiting = Job} = Copy) ->
    fail({store_error, Reason}, Copy#copy{running = Job, waiting = none}).

-spec succeed(result(), copy()) -> copy().
succeed(Result, #copy{running = Job} = Copy) ->
    ok = acknowledge(Job, Result, Copy),
    Copy#copy{running = none}.

-spec fail(failure(), copy()) -> copy().
fail(Latest, #copy{running = Running, waiting = Waiting} = Copy) ->
    Why =
        case Running#job.doubt of
            none -> Latest;
            First -> {outcome_unknown, First}
        end,
    ok = acknowledge(Running, {error, Why}, Copy),
    Failed = Copy#copy{running = none, waiting = none, failure = Why},
    case Waiting of
        none -> Failed;
        _ -> submit(Waiting, Failed)
    end.

-spec not_stored(failure()) -> failure().
not_stored({outcome_unknown, Why}) -> Why;
not_stored(Why) -> Why.

%% The replies leave first, because a caller takes the entity's exit for a sign that its request was
%% never handled.  A busy connection must not block the writer, so the entity sends those replies.
-spec acknowledge(#job{}, result(), copy()) -> ok.
acknowledge(#job{waiters = Waiters, number = Number}, Result, #copy{entity = Entity}) ->
    Replies = lists:flatmap(fun(Waiter) -> replies(Waiter, Result) end, lists:reverse(Waiters)),
    Unsent = [Reply || Reply <- Replies, try_reply(Reply) =:= nosuspend],
    Entity ! {holt_writer, Number, Result, Unsent},
    ok.

-spec replies(waiter(), result()) -> [{from(), term()}].
replies({From, _, change}, {error, Why}) -> [{From, {error, Why}}];
replies({From, _, read}, {error, Why}) -> [{From, {error, not_stored(Why)}}];
replies({From, _, earlier}, {error, Why}) -> [{From, {error, {outcome_unknown, not_stored(Why)}}}];
replies({_From, _, plain}, {error, _}) -> [];
replies({From, Reply, _Role}, _Success) -> [{From, Reply}].

-dialyzer({no_improper_lists, try_reply/1}).
-spec try_reply({from(), term()}) -> ok | noconnect | nosuspend.
try_reply({{_, [alias | Alias] = Tag}, Reply}) when is_reference(Alias) ->
    erlang:send(Alias, {Tag, Reply}, [noconnect, nosuspend]);
try_reply({{_, [[alias | Alias] | _] = Tag}, Reply}) when is_reference(Alias) ->
    erlang:send(Alias, {Tag, Reply}, [noconnect, nosuspend]);
try_reply({{Pid, Tag}, Reply}) when is_pid(Pid) ->
    erlang:send(Pid, {Tag, Reply}, [noconnect, nosuspend]);
try_reply(_Unusual) ->
    nosuspend.
