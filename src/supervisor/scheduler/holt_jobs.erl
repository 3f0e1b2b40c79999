%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the jobs of {@link holt_lanes} to the processes that do them.  Runs in the scheduler.
%%
%% Every active job has an owner, which the scheduler monitors: the child's keeper, the keeper on
%% another member whose offer was accepted, or the process of a merge.  The slot is freed when the
%% owner says so, or exits for any reason.
-module(holt_jobs).

-export([new/1, add/4, look/2, exited/2, left/2, handle/2, admit/3, tick/1, notify_movers/2]).
-export([may_admit/2, has/2, is_busy/2, counts/1, sizes/1, due/1]).

-export_type([jobs/0, mode/0]).

%% An accepted offer whose child has not arrived so long after its keeper left is void.
-define(ARRIVAL_MS, 2000).
%% The head start of the move of a child that has hung, over its next start here.
-define(RESCUE_MS, 500).

%% Why this member gives all its children away.
-type mode() :: none | drain | sigterm | evacuate | stop | rush | abandon.
%% The list has the verdicts that the source accepts, and remarks on the move.
-type offer() :: {
    holt_readiness:need(),
    [holt_readiness:verdict() | urgent | relaxed | {started, holt_pace:hint()}],
    {Source :: holt_nif:member(), Keeper :: pid(), reference()}
}.

%% With more messages in its mailbox, the scheduler itself is short of CPU time.
-define(UNREAD_MAX, 16).

-record(jobs, {
    name :: atom(),
    lanes :: holt_lanes:lanes(),
    turns :: holt_start_slots:turns(),
    %% When to look again for starts that wait for a pool.
    pools_due :: integer(),
    owners = #{} :: #{holt_lanes:key() => {pid(), Monitor :: reference()}},
    %% The accepted offers whose keepers have left, and until when their children are expected.
    arriving = #{} :: #{Id :: term() => holt_deadline:deadline()},
    %% The children whose starts are being interrupted.
    hung = #{} :: #{Id :: term() => []},
    %% This member's last verdict on itself.  It serves the offers of the same millisecond.
    verdict = none :: {holt_readiness:need(), Ms :: integer(), holt_readiness:verdict()} | none
}).

-opaque jobs() :: #jobs{}.

-spec new(Name :: atom()) -> jobs().
new(Name) ->
    #{max_starts := Max} = holt_children:config(Name),
    #jobs{
        name = Name,
        lanes = holt_lanes:new(Max),
        turns = holt_start_slots:new(Max),
        pools_due = holt_deadline:now_ms()
    }.

%%--------------------------------------------------------------------
%% The jobs of this member's children

%% @doc Adds a job of a keeper.  A start is added if this member owns the child, or has its keeper.
-spec add(holt_lanes:key(), holt_lifecycle:why() | retry, Due :: now | integer(), jobs()) -> jobs().
add({start, Id} = Key, _Why, _Due, #jobs{hung = Hung} = Jobs) when is_map_key(Id, Hung) ->
    %% The move is added only now, because the interruption may have killed the keeper.
    Moving = add({move, Id}, rescue, now, Jobs#jobs{hung = maps:remove(Id, Hung)}),
    add(Key, retry, holt_deadline:now_ms() + ?RESCUE_MS, Moving);
add({start, Id} = Key, Why, Due, #jobs{name = Name} = Jobs) ->
    case holt_nif:child_get(Name, Id) of
        {here, Value, _, _, _, _, _} ->
            {State, Child} = holt_child:decode(Value),
            Lane = {start_lane(Why, State), function_name(Name, Child)},
            queue(Key, {Lane, start, start}, Due, Jobs);
        _NotOurs ->
            %% A keeper asks only once, and the child may be back before it reads the record.
            case holt_keepers:find(Name, Id) of
                {ok, _} -> queue(Key, {{retry, function_of(Name, Id)}, start, start}, Due, Jobs);
                error -> Jobs
            end
    end;
add({Kind, Id} = Key, Why, Due, #jobs{name = Name} = Jobs) ->
    Class =
        case holt_keepers:is_drained(Name) of
            true ->
                ok = interrupt_relaxed_move(Key, Jobs),
                urgent;
            false when Why =:= balance ->
                relaxed;
            false ->
                urgent
        end,
    queue(Key, {{Kind, function_of(Name, Id)}, Class, Why}, Due, Jobs).

-spec function_of(Name :: atom(), Id :: term()) -> holt_readiness:function_name() | none.
function_of(Name, Id) ->
    Running = holt_keepers:function(holt_children:config(Name), Id),
    case Running =:= none andalso holt_child:read(Name, Id) of
        {_, _, Child} -> function_name(Name, Child);
        _ -> Running
    end.

-spec start_lane(start | retry, holt_child:state()) -> start | retry.
start_lane(retry, _State) -> retry;
start_lane(start, quarantined) -> retry;
start_lane(start, {moving, #{tried := _}}) -> retry;
start_lane(start, _State) -> start.

-spec function_name(Name :: atom(), holt_child:child()) -> holt_readiness:function_name().
function_name(Name, Child) ->
    holt_readiness:function_name(Child, holt_children:config(Name)).

%% A move that began before this member was drained may be waiting for a quiet moment.
-spec interrupt_relaxed_move(holt_lanes:key(), jobs()) -> ok.
interrupt_relaxed_move({move, _} = Key, #jobs{owners = Owners}) when is_map_key(Key, Owners) ->
    {Keeper, _Monitor} = map_get(Key, Owners),
    holt_keeper:notify(Keeper, drained);
interrupt_relaxed_move(_Key, _Jobs) ->
    ok.

%% @doc Sees to it that a child runs here, if it is to.  If it was offered, it has now arrived.
-spec look(Id :: term(), jobs()) -> jobs().
look(Id, #jobs{name = Name} = Jobs) ->
    case review(Name, Id) of
        true -> release(Id, Jobs);
        false -> arrive(Id, Jobs)
    end.

%% Has the child's keeper compare itself with the record, and returns whether there is one.  A
%% keeper that is still in the table afterwards finds the message, even if it is about to exit.
-spec review(Name :: atom(), Id :: term()) -> boolean().
review(Name, Id) ->
    case holt_keepers:find(Name, Id) of
        {ok, Keeper} ->
            ok = holt_keeper:notify(Keeper, {review, run}),
            holt_keepers:find(Name, Id) =:= {ok, Keeper} orelse review(Name, Id);
        error ->
            false
    end.

%% A child that was offered has been running, so it starts in the lane of its offer.
-spec arrive(Id :: term(), jobs()) -> jobs().
arrive(Id, #jobs{lanes = Lanes, hung = Hung} = Jobs) ->
    case holt_lanes:find({offer, Id}, Lanes) of
        none ->
            add({start, Id}, start, now, Jobs);
        {active, {{Function, _}, _, _}} when not is_map_key(Id, Hung) ->
            Job = {{start, Function}, start, {offered, Function}},
            queue({start, Id}, Job, now, release(Id, Jobs));
        _ ->
            add({start, Id}, start, now, release(Id, Jobs))
    end.

%% @doc Notes that a keeper has exited.  The child may still, or again, have to run here.
-spec exited(Id :: term(), jobs()) -> jobs().
exited(Id, #jobs{name = Name, lanes = Lanes} = Jobs) ->
    case review(Name, Id) of
        true -> Jobs;
        false -> add({start, Id}, start, now, Jobs#jobs{lanes = holt_lanes:left(Id, Lanes)})
    end.

%% @doc Notes that a keeper has given its child away and exited.  If the child comes back, that
%% leads to {@link look/2}.
-spec left(Id :: term(), jobs()) -> jobs().
left(Id, #jobs{lanes = Lanes} = Jobs) ->
    case holt_lanes:has_pending(Id, Lanes) of
        true -> exited(Id, Jobs);
        false -> Jobs
    end.

%% @doc Handles a message about a job, and ignores any other.
-spec handle(term(), jobs()) -> jobs().
handle({enqueue, Key, Why, 0}, Jobs) ->
    add(Key, Why, now, Jobs);
handle({enqueue, Key, Why, Ms}, Jobs) ->
    add(Key, Why, holt_deadline:now_ms() + Ms, Jobs);
handle({done, Key, Outcome}, Jobs) ->
    done(Key, Outcome, Jobs);
handle({start_waits, Id}, #jobs{lanes = Lanes, turns = Turns} = Jobs) ->
    Aside = holt_lanes:set_aside({start, Id}, Lanes),
    Jobs#jobs{lanes = Aside, turns = holt_start_slots:handle({waits, Id}, Turns)};
handle({start_wanted, Id}, #jobs{lanes = Lanes} = Jobs) ->
    Jobs#jobs{lanes = holt_lanes:expedite({start, Id}, Lanes)};
handle({turn, {wanted, Id} = Wanted}, #jobs{turns = Turns} = Jobs) ->
    handle({start_wanted, Id}, Jobs#jobs{turns = holt_start_slots:handle(Wanted, Turns)});
handle({turn, Message}, #jobs{turns = Turns} = Jobs) ->
    Jobs#jobs{turns = holt_start_slots:handle(Message, Turns)};
handle({turn, Ticket, process, _Keeper, _Reason}, Jobs) ->
    handle({turn, {leave, Ticket}}, Jobs);
handle({hung, Id}, #jobs{hung = Hung} = Jobs) ->
    Jobs#jobs{hung = Hung#{Id => []}};
handle({evicted, Id}, Jobs) ->
    %% The keeper lives on, but only to stop the process that it is still waiting for.
    Done = fun(Kind, Acc) -> done({Kind, Id}, ok, Acc) end,
    lists:foldl(Done, Jobs, [start, move, conflict]);
handle({{slot, Key}, Monitor, process, _, Reason}, #jobs{owners = Owners} = Jobs) ->
    case Owners of
        #{Key := {_, Monitor}} -> owner_exited(Key, Reason, Jobs);
        #{} -> Jobs
    end;
handle({merge, {_Id, _Token} = Held}, Jobs) ->
    queue({merge, Held}, {{merge, none}, urgent, 0}, now, Jobs);
handle(wake, #jobs{lanes = Lanes} = Jobs) ->
    Jobs#jobs{lanes = holt_lanes:wake(Lanes), verdict = none};
handle({offer, Id, {{{_, _, _}, Apps}, Terms}, {{_, _}, Keeper, _}} = Offer, Jobs) when
    length(Apps) >= 0, length(Terms) >= 0, is_pid(Keeper)
->
    {offer, Id, {Need, Terms}, From} = Offer,
    offered(Id, {Need, Terms, From}, Jobs);
handle({withdraw, Id, Ref}, #jobs{lanes = Lanes} = Jobs) ->
    case holt_lanes:find({offer, Id}, Lanes) of
        {_, {_, _, {_, _, Ref}}} -> release(Id, Jobs);
        _ -> Jobs
    end;
handle({weigh, Id, Bytes}, #jobs{lanes = Lanes} = Jobs) ->
    Jobs#jobs{lanes = holt_lanes:weigh(Id, Bytes, Lanes)};
handle(_Message, Jobs) ->
    Jobs.

%% The record of a child that was given away arrives after the exit of its keeper.  It may never
%% arrive, if the child is terminated or taken over in between.
-spec owner_exited(holt_lanes:key(), Reason :: term(), jobs()) -> jobs().
owner_exited({offer, Id}, {shutdown, {left, Id}}, #jobs{arriving = Arriving} = Jobs) ->
    Jobs#jobs{arriving = Arriving#{Id => holt_deadline:new(?ARRIVAL_MS)}};
owner_exited({merge, _} = Key, {later, Ms}, Jobs) ->
    queue(Key, {{merge, none}, urgent, Ms}, holt_deadline:now_ms() + Ms, done(Key, ok, Jobs));
owner_exited(Key, _Reason, Jobs) ->
    done(Key, ok, Jobs).

-spec queue(holt_lanes:key(), holt_lanes:job(), Due :: now | integer(), jobs()) -> jobs().
queue({Kind, Id} = Key, Job, Due, #jobs{lanes = Lanes, turns = Turns} = Jobs) ->
    Added = holt_lanes:add(Key, Job, Due, Lanes),
    case Kind =:= start andalso holt_start_slots:is_exempt(Id, Turns) of
        true -> Jobs#jobs{lanes = holt_lanes:expedite(Key, Added)};
        false -> Jobs#jobs{lanes = Added}
    end.

-spec own(holt_lanes:key(), Owner :: pid(), jobs()) -> jobs().
own(Key, Pid, #jobs{owners = Owners} = Jobs) ->
    Jobs#jobs{owners = Owners#{Key => {Pid, monitor(process, Pid, [{tag, {slot, Key}}])}}}.

%% A `DOWN' message that has already arrived is ignored later, so the mailbox is not searched.
-spec done(holt_lanes:key(), holt_lanes:outcome(), jobs()) -> jobs().
done(Key, Outcome, #jobs{lanes = Lanes, owners = Owners} = Jobs) ->
    case Owners of
        #{Key := {_, Monitor}} -> true = demonitor(Monitor);
        #{} -> true
    end,
    Freed = holt_lanes:done(Key, Outcome, holt_deadline:now_ms(), Lanes),
    Jobs#jobs{lanes = Freed, owners = maps:remove(Key, Owners)}.

%%--------------------------------------------------------------------
%% Admission

%% @doc Returns false if {@link admit/3} need not follow this message.  A member that stops sends
%% these for each child: an offer that joins a queue, and the exit of a keeper whose slot is kept.
-spec may_admit(Message :: term(), jobs()) -> boolean().
may_admit({offer, Id, {{Function, _}, [Class | _]}, _}, #jobs{lanes = Lanes, owners = Owners}) ->
    ReplacesAccepted = is_map_key({offer, Id}, Owners),
    ReplacesAccepted orelse not holt_lanes:has_queue({start, Function}, Class, Lanes);
may_admit({{slot, {offer, Id}}, _, process, _, {shutdown, {left, Id}}}, _Jobs) ->
    false;
may_admit(_Message, _Jobs) ->
    true.

%% @doc Admits all jobs that have room, unless their kind of lane is paused.
-spec admit(mode(), IsPaused :: fun((Lane :: atom()) -> boolean()), jobs()) -> jobs().
admit(Mode, IsPaused, #jobs{name = Name, lanes = Lanes, turns = Turns} = Jobs) ->
    Now = holt_deadline:now_ms(),
    {Due, Relieved} = holt_pools:relieve(Name, Now, Jobs#jobs.pools_due, Lanes),
    Excused = holt_lanes:excuse(Now, fun(Key) -> lacks_cpu(Key, Jobs) end, Relieved),
    Paced = Jobs#jobs{lanes = Excused, turns = holt_start_slots:admit(Turns), pools_due = Due},
    admit(Mode, IsPaused, Now, Paced).

%% The message about a job's end may be waiting for this process.
-spec lacks_cpu(holt_lanes:key(), jobs()) -> boolean().
lacks_cpu({_Kind, Id} = Key, #jobs{name = Name, owners = Owners}) ->
    {message_queue_len, Unread} = process_info(self(), message_queue_len),
    Pids = [Owner || #{Key := {Owner, _}} <- [Owners]] ++ holt_keepers:process(Name, Id),
    Unread > ?UNREAD_MAX orelse lists:any(fun is_runnable/1, Pids).

-spec is_runnable(pid()) -> boolean().
is_runnable(Pid) ->
    node(Pid) =:= node() andalso process_info(Pid, status) =:= {status, runnable}.

%% The time stands still meanwhile.  Beginning many jobs can outlast a beat of holt_pace, and they
%% would count as slow only because the messages about their ends have not been read.
-spec admit(mode(), fun((atom()) -> boolean()), Now :: integer(), jobs()) -> jobs().
admit(Mode, IsPaused, Now, #jobs{name = Name, lanes = Lanes} = Jobs) ->
    Condition = fun({Kind, Function}) ->
        case IsPaused(Kind) of
            true -> paused;
            false -> holt_health:condition(holt_children:config(Name), Function)
        end
    end,
    case holt_lanes:admit(Now, Condition, Lanes) of
        {[], Next} ->
            Jobs#jobs{lanes = Next};
        {Admitted, Next} ->
            Begin = fun({Key, Data}, Acc) -> begin_job(Key, Data, Mode, Acc) end,
            %% A job that had nothing left to do has made room again.
            admit(Mode, IsPaused, Now, lists:foldl(Begin, Jobs#jobs{lanes = Next}, Admitted))
    end.

-spec begin_job(holt_lanes:key(), Data :: term(), mode(), jobs()) -> jobs().
begin_job({offer, Id} = Key, {_, Terms, {_, Keeper, Ref}} = Offer, _Mode, Before) ->
    {Judgement, #jobs{name = Name} = Jobs} = judge(Offer, Before),
    HasCopy = lists:member(relaxed, Terms) andalso holt_keepers:process(Name, Id) =/= [],
    case Judgement of
        able when HasCopy ->
            %% If the winner of a netsplit stopped first, the loser would get its requests.
            done(Key, park, Jobs);
        able ->
            ok = post(Keeper, {Ref, accepted}),
            own(Key, Keeper, Jobs);
        refused ->
            release(Id, Jobs)
    end;
begin_job({merge, Held} = Key, PauseMs, _Mode, #jobs{name = Name} = Jobs) ->
    %% The process may exit at once, and a later monitor would miss its reason.
    Options = [{monitor, [{tag, {slot, Key}}]}],
    Owner = spawn_opt(holt_merge, run, [Name, Held, PauseMs], Options),
    Jobs#jobs{owners = (Jobs#jobs.owners)#{Key => Owner}};
begin_job({start, Id} = Key, {offered, Function}, none, #jobs{name = Name} = Before) ->
    %% The source has placed the child.  That holds while this member is ready for it.
    Need = holt_readiness:function_need(holt_children:config(Name), Function),
    case own_verdict(Need, Before) of
        {ready, Jobs} -> admit_keeper(Key, holt_keeper:appoint_offered(Name, Id), offered, Jobs);
        {_NotReady, Jobs} -> begin_job(Key, start, none, Jobs)
    end;
begin_job({start, _} = Key, {offered, _Function}, Mode, Jobs) ->
    begin_job(Key, start, Mode, Jobs);
begin_job({Kind, Id} = Key, Asked, Mode, #jobs{name = Name} = Jobs) ->
    Admitted = {admitted, Kind, why(Kind, Asked, Mode, Name)},
    admit_keeper(Key, keeper(Kind, Name, Id, Mode), Admitted, Jobs).

-spec admit_keeper(holt_lanes:key(), {ok, Keeper :: pid()} | error, term(), jobs()) -> jobs().
admit_keeper(Key, {ok, Keeper}, Message, Jobs) ->
    ok = holt_keeper:notify(Keeper, Message),
    own(Key, Keeper, Jobs);
admit_keeper(Key, error, _Message, Jobs) ->
    done(Key, ok, Jobs).

-spec keeper(holt_lanes:kind(), Name :: atom(), Id :: term(), mode()) -> {ok, pid()} | error.
keeper(_Kind, _Name, _Id, abandon) -> error;
keeper(conflict, Name, Id, _Mode) -> holt_keepers:find(Name, Id);
keeper(_Kind, Name, Id, _Mode) -> holt_keeper:find_or_appoint(Name, Id).

%% What has happened to this member since the job was queued decides how the child is treated.
-spec why(holt_lanes:kind(), Asked :: holt_lifecycle:why(), mode(), atom()) -> holt_lifecycle:why().
why(conflict, _Asked, _Mode, _Name) ->
    conflict;
why(_Kind, _Asked, Mode, _Name) when Mode =:= stop; Mode =:= rush ->
    Mode;
why(start, Asked, _Mode, _Name) ->
    Asked;
why(move, _Asked, evacuate, _Name) ->
    evacuate;
why(move, Asked, Mode, Name) ->
    case holt_keepers:is_drained(Name) of
        true when Mode =:= none -> drain;
        true -> Mode;
        false -> Asked
    end.

%%--------------------------------------------------------------------
%% Offers of other members

%% A source repeats its offer to learn whether this member still responds.
-spec offered(Id :: term(), offer(), jobs()) -> jobs().
offered(Id, {_, _, {_, Keeper, Ref}} = Offer, #jobs{lanes = Lanes} = Jobs) ->
    Known = holt_lanes:find({offer, Id}, Lanes),
    case Known of
        {_, {_, _, {_, Keeper, Ref}}} -> ok = post(Keeper, {Ref, queued});
        _ -> ok
    end,
    case Known of
        {queued, Offer} ->
            Jobs;
        {active, {_, _, {_, Keeper, Ref}}} ->
            Jobs;
        none ->
            consider(Id, Offer, Jobs);
        _Replaced ->
            consider(Id, Offer, release(Id, Jobs))
    end.

-spec consider(Id :: term(), offer(), jobs()) -> jobs().
consider(Id, Offer, Before) ->
    case judge(Offer, Before) of
        {able, Jobs} -> queue_offer(Id, Offer, Jobs);
        {refused, Jobs} -> Jobs
    end.

-spec queue_offer(Id :: term(), offer(), jobs()) -> jobs().
queue_offer(Id, {{Function, _}, Terms, _} = Offer, #jobs{name = Name, lanes = Lanes} = Jobs) ->
    Lane = {start, Function},
    Hinted =
        case lists:keyfind(started, 1, Terms) of
            {started, {Style, Ms} = Hint} when
                Style =:= serial orelse Style =:= parallel, is_integer(Ms), Ms >= 0
            ->
                ok = holt_hangs:note_duration(holt_children:config(Name), Function, Ms),
                Jobs#jobs{lanes = holt_lanes:hint(Lane, Hint, Lanes)};
            _ ->
                Jobs
        end,
    case lists:member(urgent, Terms) of
        true -> queue({offer, Id}, {Lane, urgent, Offer}, now, Hinted);
        false -> queue({offer, Id}, {Lane, relaxed, Offer}, now, Hinted)
    end.

%% Sends the source a refusal if this member cannot start the child.
-spec judge(offer(), jobs()) -> {able | refused, jobs()}.
judge({Need, Terms, {Source, _, _} = From}, #jobs{name = Name} = Before) ->
    {Verdict, Jobs} = own_verdict(Need, Before),
    case lists:member(Verdict, Terms) of
        true ->
            {able, Jobs};
        false ->
            ok = post(holt_children:at(Source), {refused, {Name, node()}, Need, Verdict, From}),
            {refused, Jobs}
    end.

-spec own_verdict(holt_readiness:need(), jobs()) -> {holt_readiness:verdict(), jobs()}.
own_verdict(Need, #jobs{name = Name} = Jobs) ->
    Now = holt_deadline:now_ms(),
    Verdict =
        case Jobs of
            #jobs{verdict = {Need, Now, Known}} -> Known;
            #jobs{} -> verdict(Name, Need)
        end,
    {Verdict, Jobs#jobs{verdict = {Need, Now, Verdict}}}.

-spec verdict(Name :: atom(), holt_readiness:need()) -> holt_readiness:verdict().
verdict(Name, Need) ->
    case holt_keepers:is_drained(Name) of
        true -> draining;
        false -> holt_readiness:own(holt_children:config(Name), Need)
    end.

%% Forgets the offer of a child, if there is one.
-spec release(Id :: term(), jobs()) -> jobs().
release(Id, #jobs{lanes = Lanes, arriving = Arriving} = Jobs) ->
    case holt_lanes:find({offer, Id}, Lanes) of
        {active, _} -> done({offer, Id}, ok, Jobs#jobs{arriving = maps:remove(Id, Arriving)});
        {queued, _} -> Jobs#jobs{lanes = holt_lanes:drop({offer, Id}, Lanes)};
        none -> Jobs
    end.

%% A busy connection must not hold the scheduler.
-spec post(pid() | {atom(), node()}, term()) -> ok.
post(To, Message) ->
    _ = holt_send:post(To, Message, [noconnect]),
    ok.

%%--------------------------------------------------------------------
%% Housekeeping and questions

%% @doc To be called once a second while there are jobs.
-spec tick(jobs()) -> jobs().
tick(#jobs{name = Name, arriving = Arriving} = Before) ->
    Now = holt_deadline:now_ms(),
    Void = [Id || {Id, Deadline} <- maps:to_list(Arriving), Deadline < Now],
    #jobs{lanes = Lanes} = Jobs = lists:foldl(fun release/2, Before, Void),
    Hanging = [Id || Id <- holt_lanes:overdue(Now, Lanes), is_starting(Name, Id)],
    lists:foreach(fun(Id) -> holt_reports:child(Name, Id, hangs, #{}) end, Hanging),
    Doubt = fun({Id, Function}) -> holt_health:doubt(holt_children:config(Name), Function, Id) end,
    Suspects = holt_lanes:suspects(Now, Lanes),
    lists:foreach(Doubt, [Suspect || {Id, _} = Suspect <- Suspects, is_starting(Name, Id)]),
    IsInCall = fun(Id) -> holt_keepers:start_phase(Name, Id) =:= in_call end,
    Jobs#jobs{lanes = holt_lanes:tick(Now, IsInCall, Lanes)}.

-spec is_starting(Name :: atom(), Id :: term()) -> boolean().
is_starting(Name, Id) ->
    holt_keepers:start_phase(Name, Id) =/= none.

%% @doc Sends a message to the keepers that are stopping their processes, or are about to.
-spec notify_movers(term(), jobs()) -> ok.
notify_movers(Message, #jobs{owners = Owners}) ->
    Notify = fun
        ({Kind, _}, {Keeper, _}) when Kind =:= move; Kind =:= conflict ->
            holt_keeper:notify(Keeper, Message);
        (_Key, _Owner) ->
            ok
    end,
    maps:foreach(Notify, Owners).

%% @doc Returns whether a job is queued or active.
-spec has(holt_lanes:key(), jobs()) -> boolean().
has(Key, #jobs{lanes = Lanes}) ->
    holt_lanes:find(Key, Lanes) =/= none.

%% @doc Returns whether a child is on its way or may yet leave, or with `all', a state is too.
-spec is_busy(children | all, jobs()) -> boolean().
is_busy(children, #jobs{lanes = Lanes}) ->
    holt_lanes:is_busy([start, retry, move, conflict], Lanes);
is_busy(all, #jobs{lanes = Lanes}) ->
    holt_lanes:is_busy([start, retry, move, conflict, merge], Lanes).

-spec counts(jobs()) -> #{lanes | queued | active | parked | delayed => non_neg_integer()}.
counts(#jobs{lanes = Lanes}) ->
    holt_lanes:counts(Lanes).

-spec sizes(jobs()) -> [{holt_lanes:lane(), non_neg_integer()}].
sizes(#jobs{lanes = Lanes}) ->
    holt_lanes:sizes(Lanes).

-spec due(jobs()) -> integer() | infinity.
due(#jobs{lanes = Lanes}) ->
    holt_lanes:due(Lanes).
