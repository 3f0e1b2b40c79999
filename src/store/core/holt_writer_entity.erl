%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What the writer keeps for one entity process: its token, the job that the store is working
%% on, and one more job, into which all later ones are merged.
%%
%% A failure is final.  Later jobs rest on a state that was never stored, so they fail too.  The
%% exception is a check of the token that gets no answer, since no job rests on it.
%%
%% A write that is in doubt may be repeated with the same token, also merged with later changes,
%% because the store accepts a token once.  Only a success ends the doubt.
%%
%% A patient write that has timed out is in doubt too, and may yet run.  A custom store need not
%% change the token at a save, and the late write could then undo a later one.  So it is repeated
%% only in a store that is known to use up its tokens.
%%
%% If the store rejects the data of a merged write, its parts are written one by one.  The changes
%% before the rejected one are thus stored, and those after it fail with `rolled_back'.
%%
%% An error that seems to be of the row may be of the whole table.  So the job waits for a trial
%% ({@link holt_store_trial}), and fails with `rolled_back' unless that passes.  The table may have
%% recovered just before the trial, so the row is blamed only if it is then refused again.
-module(holt_writer_entity).

-export([new/2, profile/1, key/1, lane/1, bytes/1, deadline/1, is_waiting/2, is_patient/2]).
-export([submit/2, cancel/1, start/2, finish/4, pause/1, resume/1, refuse/2, shed/1]).
-export([fence/1, announce/2, killed/1]).

-export_type([copy/0, waiter/0, result/0, ack/0]).

-import(holt_writer_job, [merge/2]).

-include("holt_writer.hrl").

%% The token of a missing row, in a store that uses up its tokens.
-define(NO_ROW, 0).
-define(BACKOFF, {1, 2, 200}).
%% A store that answers so many trials with another error takes none, and the code has to decide.
-define(TRIAL_ERRORS_MAX, 5).

%% The role says what a failure means to the caller.  `change': its change is in this job.  `read':
%% it has changed nothing.  `earlier': its change was in an earlier job.  `plain': it knows no
%% errors, and learns of a failure by the entity's exit.  `courier': it gets `unconfirmed'.
-type waiter() :: {from(), Reply :: term(), change | read | earlier | plain | courier}.
%% A process that has made no call gets `{Tag, Reply}'.
-type from() :: gen_server:from() | {pid(), Tag :: atom()}.
-type failure() :: holt_entity:failure().
%% `Ms' is when the statement began.  The token was good at some later moment.
-type result() ::
    ok
    | {loaded, binary() | none, Ms :: integer()}
    | {saved, Measurements :: map(), Ms :: integer()}
    | {confirmed, Ms :: integer()}
    | unconfirmed
    | {read, term()}
    | holt_writer_rejections:rejection()
    | cancelled
    | overloaded
    | {error, failure()}.
%% The replies must leave before the entity gets the result, because a caller takes the entity's
%% exit for a sign that its request was never handled.
-type ack() :: {Number :: non_neg_integer(), result(), Replies :: [{from(), term()}]}.

-record(copy, {
    profile :: #profile{},
    key :: binary(),
    token = none :: holt_entity_store:token() | none,
    running = none :: #job{} | none,
    began_ms = 0 :: integer(),
    waiting = none :: #job{} | none,
    %% The jobs that follow while a part of a rejected write is running or waiting.
    behind = [] :: [#job{}],
    is_paused = false :: boolean(),
    trial = none ::
        none | {due, Refusal :: term(), Errors :: non_neg_integer()} | {passed, term()} | failed,
    failure = none :: failure() | none,
    %% The source of the alarm whose handler the entity is running.
    alarm = none :: term()
}).

-opaque copy() :: #copy{}.

-spec new(#profile{}, Key :: binary()) -> copy().
new(Profile, Key) ->
    #copy{profile = Profile, key = Key}.

-spec profile(copy()) -> #profile{}.
profile(#copy{profile = Profile}) -> Profile.

-spec key(copy()) -> binary().
key(#copy{key = Key}) -> Key.

%% @doc Returns the lane for the waiting job, if that can start.
-spec lane(copy()) -> holt_writer_lanes:name() | none.
lane(#copy{running = none, waiting = #job{} = Job, is_paused = false, profile = Profile} = Copy) ->
    case Copy#copy.trial of
        {due, _, _} -> {Profile#profile.id, trial, Job#job.class};
        _NoneOrPassed -> {Profile#profile.id, work(Job), Job#job.class}
    end;
lane(_Copy) ->
    none.

%% @doc Returns whether an entity of this store has a job that waits for a place or in a pause.  A
%% poll serves other stores too.
-spec is_waiting(holt_entity_store:id(), copy()) -> boolean().
is_waiting(Store, #copy{running = none, waiting = #job{} = Job, profile = #profile{id = Store}}) ->
    work(Job) =/= read;
is_waiting(_Store, _Copy) ->
    false.

%% @doc Returns whether the copy has a job that is to outlast a store which does not answer.
-spec is_patient(NowMs :: integer(), copy()) -> boolean().
is_patient(Now, #copy{running = Running} = Copy) ->
    Jobs = [Running | later_jobs(Copy)],
    [Job || #job{is_patient = true, until = Until} = Job <- Jobs, Until > Now] =/= [].

-spec work(#job{}) -> holt_writer_lanes:work().
work(#job{operation = {save, Data, _}}) -> holt_writer_lanes:save(Data);
work(#job{operation = {read, _}}) -> read;
work(#job{operation = Operation}) -> Operation.

-spec bytes(copy()) -> non_neg_integer().
bytes(#copy{waiting = none}) -> 0;
bytes(#copy{waiting = Job}) -> holt_writer_job:bytes(Job).

%% @doc Returns when the callers of the waiting job give up, if {@link shed/1} may refuse it.  A job
%% that is being repeated waits for the end of a failure, and may have been stored.
-spec deadline(copy()) -> integer() | none.
deadline(#copy{waiting = #job{deadline = Deadline, attempts = 0}}) -> Deadline;
deadline(_Copy) -> none.

-spec submit(#job{}, copy()) -> {[ack()], copy()}.
submit(Job, #copy{failure = Why} = Copy) when Why =/= none ->
    {[{Job#job.number, for_entity(Why, Copy), replies(Job, {error, not_stored(Why)})}], Copy};
submit(Job, #copy{behind = [_ | _] = Behind} = Copy) ->
    {[], Copy#copy{behind = lists:droplast(Behind) ++ [merge(lists:last(Behind), Job)]}};
submit(Job, #copy{waiting = #job{} = Waiting} = Copy) ->
    {[], Copy#copy{waiting = merge(Waiting, Job)}};
submit(#job{operation = none} = Job, #copy{running = #job{} = Running} = Copy) ->
    {[], Copy#copy{running = merge(Running, Job)}};
submit(#job{operation = none} = Job, Copy) ->
    {[ack(Job, ok)], Copy};
submit(Job, Copy) ->
    {[], Copy#copy{waiting = Job}}.

%% @doc Notes the alarm whose handler begins.  Its result or its failure leads to a job, which
%% replaces it with `none'.
-spec announce(Source :: term() | none, copy()) -> copy().
announce(Source, Copy) ->
    Copy#copy{alarm = Source}.

%% @doc Returns what the successor of a killed entity has to know.
-spec killed(copy()) -> holt_writer_rejections:rejection().
killed(#copy{alarm = Source}) -> {rejected, Source, {outcome_unknown, killed}}.

%% @doc Drops a load that has not started.  One that is running is not repeated.
-spec cancel(copy()) -> {[ack()], copy()}.
cancel(#copy{waiting = #job{operation = acquire} = Job} = Copy) ->
    {[ack(Job, cancelled)], Copy#copy{waiting = none}};
cancel(#copy{running = #job{operation = acquire} = Job, began_ms = BeganMs} = Copy) ->
    {[], Copy#copy{running = Job#job{until = BeganMs}}};
cancel(Copy) ->
    {[], Copy}.

%% @doc Returns the arguments of the store's callback for the waiting job.  A late save still
%% starts, since the entity would otherwise have to stop and load its state again.
-spec start(NowMs :: integer(), copy()) -> {[term()], copy()} | expired | too_late.
start(Now, #copy{waiting = #job{operation = acquire, until = Until}}) when Until < Now ->
    expired;
start(Now, #copy{waiting = #job{operation = {save, _, _}} = Job, token = ?NO_ROW} = Copy) when
    Job#job.first_save_until < Now, (Copy#copy.profile)#profile.uses_up_tokens
->
    too_late;
start(Now, #copy{waiting = Job, key = Key, token = Token, trial = {due, Refusal, _}} = Copy) ->
    {[work(Job), Refusal, Key, Token], Copy#copy{running = Job, began_ms = Now, waiting = none}};
start(Now, #copy{waiting = Job, key = Key, token = Token} = Copy) ->
    Arguments =
        case Job#job.operation of
            acquire -> [Key, none];
            {save, Data, Due} -> [Key, Token, Data, Due];
            renew -> [Key, Token, none];
            delete -> [Key, Token];
            {read, Read} -> [Read]
        end,
    {Arguments, Copy#copy{running = Job, began_ms = Now, waiting = none}}.

%% @doc Applies the store's result.  The job may have to be repeated: `again' at once, or after a
%% pause and {@link resume/1}.  A rejection is for the entity's successor.
-spec finish(holt_entity_store:result(), Duration :: integer(), NowMs :: integer(), copy()) ->
    {[ack()], copy()}
    | {pause, Ms :: pos_integer(), copy()}
    | {again, copy()}
    | {remember, holt_writer_rejections:rejection(), {[ack()], copy()}}.
finish(Result, _Duration, Now, #copy{trial = {due, _, _}, token = {_, _}} = Copy) ->
    end_rewrite(Result, Now, Copy);
finish(Result, _Duration, Now, #copy{trial = {due, Refusal, _}} = Copy) ->
    end_trial(holt_store_error:judge_trial(Refusal, Result), Now, Copy);
finish(ok, _Duration, _Now, #copy{began_ms = Ms} = Copy) ->
    succeed({confirmed, Ms}, Copy);
finish({ok, Token, Data}, _Duration, _Now, #copy{running = #job{operation = acquire}} = Copy) ->
    succeed({loaded, Data, Copy#copy.began_ms}, Copy#copy{token = Token});
finish({ok, Token, Bytes}, Duration, _, #copy{running = #job{operation = {save, _, _}}} = Copy) ->
    #copy{running = #job{changes = Changes}, began_ms = Ms} = Copy,
    Measurements = #{duration => Duration, bytes => Bytes, changes => Changes},
    succeed({saved, Measurements, Ms}, Copy#copy{token = Token});
finish({ok, Rows}, _Duration, _Now, #copy{running = #job{operation = {read, _}}} = Copy) ->
    succeed({read, Rows}, Copy);
%% A first save has got a token on its way.  Repeating it with that of a missing row could store it
%% twice, if another copy has deleted the row meanwhile.
finish({in_doubt, Token, Failure}, Duration, Now, #copy{running = Job} = Copy) ->
    finish(Failure, Duration, Now, Copy#copy{token = Token, running = doubt(Failure, Job)});
%% The cause may be the row of another type, so even a late job gets a statement of its own type.
finish({unshared, _Reason}, _Duration, _Now, Copy) ->
    {again, repeat(Copy)};
finish(fenced, _Duration, _Now, Copy) ->
    fail(fenced, Copy);
finish({transient, Reason}, _Duration, Now, Copy) ->
    case back_off(Now, Copy) of
        late -> refuse(Reason, repeat(Copy));
        Paused -> Paused
    end;
%% The statement may still run.  In a store that keeps its token at a save,
%% it could undo a later one.
finish({unknown, timeout} = Failure, Duration, Now, #copy{running = Job} = Copy) ->
    #profile{uses_up_tokens = MayRepeat} = Copy#copy.profile,
    case MayRepeat andalso holt_writer_job:is_write(Job) andalso is_patient(Now, Copy) of
        true ->
            InDoubt = Copy#copy{running = doubt(Failure, Job)},
            finish({transient, timeout}, Duration, Now, InDoubt);
        false ->
            judge(Failure, Copy)
    end;
finish(Failure, _Duration, _Now, Copy) ->
    judge(Failure, Copy).

-spec judge({Class :: atom(), Reason :: term()}, copy()) ->
    Failed | {again, copy()} | {remember, holt_writer_rejections:rejection(), Failed}
when
    Failed :: {[ack()], copy()}.
judge({Class, Reason} = Failure, #copy{running = Job} = Copy) ->
    IsWrite = holt_writer_job:is_write(Job),
    Noted =
        case IsWrite andalso Class =:= unknown of
            true -> Copy#copy{running = doubt(Failure, Job)};
            false -> Copy
        end,
    case {needs_trial(Reason, Copy), holt_store_error:cause(Failure)} of
        {true, _} -> {again, repeat(Noted#copy{trial = {due, Reason, 0}})};
        {false, row} when IsWrite -> rejected(Reason, Noted);
        {false, _} -> fail({store_error, Reason}, Noted)
    end.

%% The callers are to learn of the failure, and not to time out.  A patient job behind this one
%% would fail with it.
-spec back_off(NowMs :: integer(), copy()) -> {pause, Ms :: pos_integer(), copy()} | late.
back_off(Now, #copy{running = #job{attempts = Attempts}} = Copy) ->
    #copy{waiting = #job{until = Own}, behind = Behind} = Again = repeat(Copy),
    Until = lists:max([Own | [Its || #job{is_patient = true, until = Its} <- Behind]]),
    Ms = holt_backoff:pause(Attempts, ?BACKOFF),
    case Until - Now > 2 * Ms of
        true -> {pause, Ms, pause(Again)};
        false -> late
    end.

-spec needs_trial(Reason :: term(), copy()) -> boolean().
needs_trial(Reason, #copy{trial = {passed, Refusal}} = Copy) ->
    IsSame = holt_store_error:has_same_code(Reason, Refusal),
    not IsSame andalso needs_trial(Reason, Copy#copy{trial = none});
needs_trial(Reason, #copy{running = #job{parts = []} = Job}) ->
    not lists:member(work(Job), [read, renew]) andalso holt_store_error:needs_trial(Reason);
needs_trial(_Reason, _Merged) ->
    false.

%% A rewrite without a clear answer may yet run, and undo a later save if the store keeps its token.
-spec end_rewrite(holt_entity_store:result(), NowMs :: integer(), copy()) ->
    {[ack()], copy()} | {pause, Ms :: pos_integer(), copy()} | {again, copy()}.
end_rewrite({ok, Token, _Bytes}, Now, Copy) ->
    end_trial(passed, Now, Copy#copy{token = Token});
end_rewrite(ok, Now, Copy) ->
    end_trial(passed, Now, Copy);
end_rewrite({transient, _Reason}, Now, Copy) ->
    end_trial(undecided, Now, Copy);
end_rewrite(Failure, Now, #copy{trial = {due, Refusal, _}} = Copy) ->
    case holt_store_error:cause(Failure) of
        row -> end_trial(holt_store_error:judge_trial(Refusal, Failure), Now, Copy);
        _ -> end_trial(refused, Now, Copy)
    end.

-spec end_trial(passed | refused | undecided | other_error, NowMs :: integer(), copy()) ->
    {[ack()], copy()} | {pause, Ms :: pos_integer(), copy()} | {again, copy()}.
end_trial(refused, _Now, #copy{trial = {due, Refusal, _}} = Copy) ->
    roll_back(Refusal, Copy#copy{trial = failed});
end_trial(undecided, Now, Copy) ->
    case back_off(Now, Copy) of
        late -> end_trial(refused, Now, Copy);
        Paused -> Paused
    end;
end_trial(other_error, Now, #copy{trial = {due, Refusal, Errors}} = Copy) when
    Errors + 1 < ?TRIAL_ERRORS_MAX
->
    end_trial(undecided, Now, Copy#copy{trial = {due, Refusal, Errors + 1}});
end_trial(_PassedOrImpossible, _Now, #copy{trial = {due, Refusal, _}} = Copy) ->
    {again, repeat(Copy#copy{trial = {passed, Refusal}})}.

-spec rejected(Reason :: term(), copy()) ->
    Failed | {again, copy()} | {remember, holt_writer_rejections:rejection(), Failed}
when
    Failed :: {[ack()], copy()}.
rejected(_Reason, #copy{running = #job{parts = [_ | _]} = Job} = Copy) ->
    [First | Others] = holt_writer_job:split(Job),
    {again, Copy#copy{running = none, waiting = First, behind = Others ++ later_jobs(Copy)}};
rejected(Reason, #copy{running = #job{author = entity}} = Copy) ->
    fail({store_error, Reason}, Copy);
rejected(Reason, #copy{running = #job{author = several}} = Copy) ->
    roll_back(Reason, Copy);
rejected(Reason, #copy{running = #job{author = {request, Source}}} = Copy) ->
    {remember, {rejected, Source, {store_error, Reason}}, fail_author(Reason, Copy)}.

%% Only the entity and the caller that has made the change get the store's reason as their own.
-spec fail_author(Reason :: term(), copy()) -> {[ack()], copy()}.
fail_author(Reason, #copy{running = #job{waiters = Waiters} = Job} = Copy) ->
    {Own, Others} = lists:partition(fun({_, _, Role}) -> Role =:= change end, Waiters),
    {[{Number, Error, Replies} | Later], Failed} =
        roll_back(Reason, Copy#copy{running = Job#job{waiters = Others}}),
    {[{Number, Error, [{From, Error} || {From, _, _} <- Own] ++ Replies} | Later], Failed}.

-spec roll_back(Reason :: term(), copy()) -> {[ack()], copy()}.
roll_back(Reason, Copy) ->
    fail_all({store_error, {rolled_back, Reason}}, Copy).

-spec repeat(copy()) -> copy().
repeat(#copy{running = Running, waiting = Waiting} = Copy) ->
    #job{attempts = Attempts} = Job = merge(Running, Waiting),
    Copy#copy{running = none, waiting = Job#job{attempts = Attempts + 1}}.

-spec doubt(holt_entity_store:failure(), #job{}) -> #job{}.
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
-spec refuse(Reason :: term(), copy()) -> {[ack()], copy()}.
refuse(Reason, #copy{waiting = Job} = Copy) ->
    fail({store_error, Reason}, Copy#copy{running = Job, waiting = none}).

%% @doc Fails a first save that is too late: another copy may have made a row and removed it since.
%% The callers that still wait are answered as if that copy had taken over.
-spec fence(copy()) -> {[ack()], copy()}.
fence(#copy{waiting = Job} = Copy) ->
    {Acks, Failed} = fail(fenced, Copy#copy{running = Job, waiting = none}),
    {[{Number, {error, timeout}, Replies} || {Number, _Fenced, Replies} <- Acks], Failed}.

%% @doc Refuses the waiting job as overloaded.  Only an entity that was to be loaded can go on.
-spec shed(copy()) -> {[ack()], copy()}.
shed(#copy{waiting = #job{operation = acquire} = Job} = Copy) ->
    {[ack(Job, overloaded)], Copy#copy{waiting = none}};
shed(#copy{waiting = Job} = Copy) ->
    fail(overloaded, Copy#copy{running = Job, waiting = none}).

-spec succeed(result(), copy()) -> {[ack()], copy()}.
succeed(Result, #copy{running = Job, behind = []} = Copy) ->
    {[ack(Job, Result)], Copy#copy{running = none, trial = none}};
%% This part has used up the token, so the merged write can no longer be stored.
succeed(Result, #copy{running = Job, behind = Behind} = Copy) ->
    [Next | Later] = [Part#job{doubt = none} || Part <- Behind],
    {[ack(Job, Result)], Copy#copy{running = none, waiting = Next, behind = Later, trial = none}}.

-spec fail(failure(), copy()) -> {[ack()], copy()}.
fail({store_error, _} = Why, #copy{running = #job{operation = renew} = Job} = Copy) ->
    Replies = replies(Job#job{checkers = []}, ok) ++ replies(Job#job{waiters = []}, {error, Why}),
    {[{Job#job.number, unconfirmed, Replies}], Copy#copy{running = none}};
fail(Latest, #copy{running = #job{doubt = none}} = Copy) ->
    fail_all(Latest, Copy);
%% The rejection of a write that was in doubt may have been for another change or row.
fail(Latest, #copy{running = #job{doubt = First}} = Copy) ->
    case holt_store_error:is_rejection(First) of
        true -> fail_all(Latest, Copy);
        false -> fail_all(First, Copy)
    end.

%% A flush may show the entity a later job's result first, so each has that of the running one.
-spec fail_all(failure(), copy()) -> {[ack()], copy()}.
fail_all(Why, #copy{running = Running} = Copy) ->
    Failure = outcome(Why, Running),
    Result = for_entity(Failure, Copy),
    Acks = [
        {Job#job.number, Result, replies(Job, {error, outcome(Why, Job)})}
     || Job <- [Running | later_jobs(Copy)]
    ],
    {Acks, Copy#copy{running = none, waiting = none, behind = [], failure = Failure}}.

%% An entity that is starting passes its failure on to the waiting requests, which are to outlast an
%% outage.
-spec for_entity(failure(), copy()) -> {error, failure()}.
for_entity(Why, #copy{trial = failed}) -> {error, Why};
for_entity(Why, _Copy) -> {error, holt_store_error:original(Why)}.

-spec later_jobs(copy()) -> [#job{}].
later_jobs(#copy{waiting = none, behind = Behind}) -> Behind;
later_jobs(#copy{waiting = Job, behind = Behind}) -> [Job | Behind].

-spec outcome(failure(), #job{}) -> failure().
outcome(Why, #job{doubt = none}) -> Why;
outcome(Why, _InDoubt) -> {outcome_unknown, Why}.

-spec not_stored(failure()) -> failure().
not_stored({outcome_unknown, Why}) -> Why;
not_stored(Why) -> Why.

-spec ack(#job{}, result()) -> ack().
ack(#job{number = Number} = Job, Result) ->
    {Number, Result, replies(Job, Result)}.

-spec replies(#job{}, result()) -> [{from(), term()}].
replies(#job{waiters = Waiters, checkers = Checkers}, Result) ->
    lists:flatmap(fun(Waiter) -> reply(Waiter, Result) end, lists:reverse(Checkers ++ Waiters)).

-spec reply(waiter(), result()) -> [{from(), term()}].
reply({From, _, change}, {error, Why}) -> [{From, {error, Why}}];
reply({From, _, read}, {error, Why}) -> [{From, {error, not_stored(Why)}}];
reply({From, _, earlier}, {error, Why}) -> [{From, {error, {outcome_unknown, not_stored(Why)}}}];
reply({From, _, courier}, {error, _}) -> [{From, unconfirmed}];
reply({_From, _, plain}, {error, _}) -> [];
reply({From, Reply, _Role}, _Success) -> [{From, Reply}].
