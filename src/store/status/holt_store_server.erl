%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Owns the status of one table on this node, and the verdicts of its subjects; see
%% {@link holt_store_status}.  It carries out what {@link holt_store_health} and
%% {@link holt_store_identity} decide, and stops with its last subscriber.
%%
%% The server never blocks.  A health check is a process that bypasses the writer and is not
%% repeated, so that neither a queue nor a retry hides an outage.  The lineages have one task at a
%% time ({@link holt_store_check}).  Their other events wait for its result, so a peer's
%% announcement is applied after any answer that it outdates.
-module(holt_store_server).

-behaviour(gen_server).

-export([subscribe/2, is_monitored/1, table/1, find/1, store/1, last_verdict/1, inform/2]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).
%% For spawn
-export([run/1]).

-export_type([subscriber/0]).

-type store() :: holt_entity_store:store().
-type subject() :: holt_store_status:subject().
-type verdict() :: holt_store_identity:verdict().
-type event() :: {Subscriber :: pid(), holt_store_identity:event()}.
%% `name' is the instance whose members are compared.  Only an entity type has `supervisor' and
%% `index'.  A store is large, so the published copy has none.  Other nodes read `side', `index' and
%% `fields' from that ({@link holt_store_fields}).
-type subscriber() :: #{
    subject := subject(),
    server := atom(),
    name := atom(),
    side := holt_store_mix:side(),
    store_check := boolean(),
    is_monitored := boolean(),
    state := holt_store_identity:state(),
    supervisor => atom(),
    index => boolean(),
    fields := [holt_entity_index:name()],
    store => store()
}.

-record(data, {
    name :: atom(),
    subscribers = #{} :: #{pid() => subscriber()},
    %% There are no health checks for singletons alone.
    health = none :: holt_store_health:health() | none,
    status = none :: holt_store_status:status(),
    %% The subjects found one lineage, so the same group of nodes is the older for all of them.
    first :: holt_store_identity:lineage(),
    is_called = false :: boolean(),
    task = none :: {running, Deferred :: [event()]} | none,
    %% One for the health, and one for all subjects that retry after the same time.
    timers = #{} :: #{health | pos_integer() => reference()}
}).

%% @doc Subscribes the calling process.  It gets `{holt_store_server, unproven | able | lost}' when
%% that or its verdict changes, and subscribes again after `{holt_store_server, _, process, _, _}'.
-spec subscribe(subject(), Config :: map()) -> ok.
subscribe(Subject, #{sandbox := true}) ->
    keep(Subject, none, passed);
subscribe(Subject, #{store := Store, store_check := IsChecked} = Config) ->
    Server = holt_entity_store:monitor(Store),
    case persistent_term:get({?MODULE, Subject}, none) of
        {Server, _Refusal} when IsChecked -> ok;
        _NoneOrOutdated -> ok = keep(Subject, Server, passed)
    end,
    Side =
        case holt_entity_store:has(replica, Store) of
            true -> map;
            false -> database
        end,
    Subscriber = (maps:with([name, supervisor, index], Config))#{
        subject => Subject,
        server => Server,
        side => Side,
        fields => map_get(fields, holt_entity_store:identity(Store)),
        store_check => IsChecked andalso (Side =:= map orelse holt_store_probe:is_offered(Store)),
        is_monitored => is_monitored(Config),
        state => holt_store_identity:new(Side, {0, node()}, last_verdict(Subject))
    },
    ok = holt_node_facts:put({?MODULE, self()}, Subscriber),
    ok = holt_node_facts:put({?MODULE, store, self()}, Store),
    holt_writer_sup:subscribe(?MODULE, Server, Subscriber#{store => Store}).

%% @doc Returns whether a subject needs health checks.  A replica cannot be out of reach, and a
%% check would have no test's connection.
-spec is_monitored(Config :: map()) -> boolean().
is_monitored(#{host := _, sandbox := false, store := Store}) ->
    not holt_entity_store:has(replica, Store);
is_monitored(_SingletonOrSandbox) ->
    false.

%% @doc Returns a table's status, and the casts that would change anything.
-spec table(store()) -> #{status := holt_store_status:status(), awaits := [term()]}.
table(Store) ->
    case holt_node_facts:get({?MODULE, table, holt_entity_store:monitor(Store)}) of
        none -> #{status => none, awaits => [called]};
        Table -> Table
    end.

-spec find(subject()) -> subscriber() | none.
find(Subject) ->
    holt_node_facts:get({?MODULE, whereis(Subject)}).

-spec store(subject()) -> store() | none.
store(Subject) ->
    holt_node_facts:get({?MODULE, store, whereis(Subject)}).

%% @doc Passes an event to a subject's lineage.
-spec inform(subject(), holt_store_identity:event()) -> ok.
inform(Subject, Event) ->
    case find(Subject) of
        #{server := Server} -> gen_server:cast(Server, {event, whereis(Subject), Event});
        none -> ok
    end.

%% @doc Returns a refusal, which outlasts a restart of the subscriber or of holt, or else `passed'.
-spec last_verdict(subject()) -> verdict().
last_verdict(Subject) ->
    element(2, persistent_term:get({?MODULE, Subject}, {none, passed})).

%% Even a write that changes nothing waits for the other writers of persistent terms.
-spec keep(subject(), Server :: atom(), verdict()) -> ok.
keep(Subject, Server, Verdict) ->
    case last_verdict(Subject) of
        Verdict -> ok;
        _Other -> persistent_term:put({?MODULE, Subject}, {Server, Verdict})
    end.

-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, Name, []).

%% @private
-spec init(Name :: atom()) -> {ok, #data{}}.
init(Name) ->
    ok = net_kernel:monitor_nodes(true),
    {ok, publish(#data{name = Name, first = {os:system_time(millisecond), make_ref()}})}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}, 0}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data, 0}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}, 0}.
handle_cast(Message, Data) ->
    {noreply, handle(Message, Data), 0}.

%% @private
%% The timeout comes only when the mailbox is empty, so the subscribers share their work.
-spec handle_info(term(), #data{}) -> {noreply, #data{}, timeout()} | {stop, normal, #data{}}.
handle_info(timeout, Data) ->
    {noreply, work(Data), infinity};
handle_info({'DOWN', _Monitor, process, Pid, _Reason}, #data{subscribers = Subscribers} = Data) ->
    {#{store := Store} = Subscriber, Others} = maps:take(Pid, Subscribers),
    _ = [holt_node_facts:take(Key, none) || Key <- [{?MODULE, Pid}, {?MODULE, store, Pid}]],
    ok = report(passed, Pid, Subscriber),
    Next = Data#data{subscribers = Others},
    case monitored(Next) of
        _ when map_size(Others) =:= 0 -> {stop, normal, Next};
        [] -> {noreply, set_status(none, Store, Next#data{health = none}), 0};
        [_ | _] -> {noreply, Next, 0}
    end;
handle_info(Message, Data) ->
    handle_cast(Message, Data).

%% @private
-spec terminate(term(), #data{}) -> ok.
terminate(_Reason, #data{name = Name}) ->
    holt_node_facts:put({?MODULE, table, Name}, none).

-spec handle(Message :: term(), #data{}) -> #data{}.
handle({subscribe, _Pid, #{is_monitored := true}} = Message, #data{health = none} = Data) ->
    handle(Message, Data#data{health = holt_store_health:new(holt_deadline:new(0))});
handle({subscribe, Pid, #{subject := Subject} = New}, #data{subscribers = All} = Data) ->
    _ = monitor(process, Pid),
    ok = notify(Pid, Data),
    State = holt_store_identity:new(map_get(side, New), Data#data.first, last_verdict(Subject)),
    Added = Data#data{subscribers = All#{Pid => New#{state := State}}},
    step_health(timeout, step([{Pid, called} || Data#data.is_called], Added));
handle(called, #data{is_called = false} = Data) ->
    step_all(called, publish(Data#data{is_called = true}));
handle(doubt, Data) ->
    step_all(doubt, Data);
handle({Change, Node}, Data) when Change =:= nodeup; Change =:= nodedown ->
    step_all({connection, Node}, Data);
handle({event, Pid, Event}, Data) ->
    step([{Pid, Event}], Data);
handle({{task, Pids}, _Monitor, process, _, Events}, #data{task = {running, Deferred}} = Data) ->
    step(lists:zip(Pids, Events) ++ Deferred, Data#data{task = none});
handle({timeout, Timer, health}, #data{timers = #{health := Timer}} = Data) ->
    step_health(timeout, Data);
handle({timeout, _Timer, Ms}, #data{subscribers = All, timers = Timers} = Data) when
    is_integer(Ms)
->
    Due = [{Pid, retry} || {Pid, Subscriber} <- maps:to_list(All), retry_ms(Subscriber) =:= Ms],
    step(Due, Data#data{timers = maps:remove(Ms, Timers)});
handle({{check, Id}, _Monitor, process, _, Result}, Data) when Data#data.health =/= none ->
    case Result of
        ok -> step_health({checked, Id, ok}, Data);
        readable -> step_health({checked, Id, readable}, Data#data{status = ok});
        {error, _} -> step_health({checked, Id, error}, Data#data{status = Result});
        Crash -> step_health({checked, Id, error}, Data#data{status = {error, Crash}})
    end;
handle({observed, _Result} = Event, Data) ->
    step_health(Event, Data);
handle({ask, Peer, _DoubtId} = Event, Data) when is_pid(Peer) ->
    step_health(Event, Data);
handle({report, _, _, {Failed, Passed}} = Event, Data) when is_integer(Failed + Passed) ->
    step_health(Event, Data);
handle(_Look, Data) ->
    Data.

-spec notify(Subscriber :: pid(), #data{}) -> ok.
notify(Pid, #data{health = none}) ->
    Pid ! {?MODULE, unproven},
    ok;
notify(Pid, #data{health = Health}) ->
    Pid ! {?MODULE, holt_store_health:verdict(Health)},
    ok.

-spec start(Tag :: tuple(), fun(() -> term())) -> ok.
start(Tag, Task) ->
    _ = spawn_opt(?MODULE, run, [Task], [{monitor, [{tag, Tag}]}]),
    ok.

%% @private
-spec run(fun(() -> term())) -> no_return().
run(Task) ->
    exit(Task()).

%%--------------------------------------------------------------------
%% The table's health

%% The status is published first, since a host that gives up reports it.
-spec step_health(holt_store_health:event(), #data{}) -> #data{}.
step_health(_Event, #data{health = none} = Data) ->
    Data;
step_health(Event, #data{health = Before, timers = Timers} = Data) ->
    Now = holt_deadline:new(0),
    {Health, Effects} = holt_store_health:step(Event, Now, Before),
    Store = holt_store_check:most_patient(monitored(Data)),
    Status = holt_store_health:status(Data#data.status, Health),
    Next = set_status(Status, Store, Data#data{health = Health}),
    case holt_store_health:verdict(Health) =:= holt_store_health:verdict(Before) of
        true -> ok;
        false -> maps:foreach(fun(Pid, _) -> notify(Pid, Next) end, Next#data.subscribers)
    end,
    lists:foreach(fun(Effect) -> perform(Effect, Store, Next) end, Effects),
    Ms = holt_store_health:timeout(Now, Health),
    set_timer(health, Ms, Next#data{timers = maps:remove(health, Timers)}).

-spec set_timer(health | timeout(), timeout(), #data{}) -> #data{}.
set_timer(Key, Ms, #data{timers = Timers} = Data) when Ms =:= infinity; is_map_key(Key, Timers) ->
    Data;
set_timer(Key, Ms, #data{timers = Timers} = Data) ->
    Data#data{timers = Timers#{Key => erlang:start_timer(Ms, self(), Key)}}.

-spec monitored(#data{}) -> [subscriber()].
monitored(#data{subscribers = Subscribers}) ->
    [Subscriber || #{is_monitored := true} = Subscriber <- maps:values(Subscribers)].

-spec set_status(holt_store_status:status(), store(), #data{}) -> #data{}.
set_status(Status, Store, #data{name = Name} = Data) ->
    ok = report_outage(Status, Name, Store),
    publish(Data#data{status = Status}).

-spec publish(#data{}) -> #data{}.
publish(#data{name = Name, health = Health, status = Status, is_called = IsCalled} = Data) ->
    Results = [
        {observed, Result}
     || Health =/= none,
        Result <- [ok, error],
        lists:member(holt_store_health:awaits(Health), [Result, any])
    ],
    Table = #{status => Status, awaits => [called || not IsCalled] ++ Results},
    ok = holt_node_facts:put({?MODULE, table, Name}, Table),
    Data.

%% A store's options, and so the name of its server, may differ between nodes.  So a question goes
%% through the host of a type that both nodes run.
-spec perform(holt_store_health:effect(), store(), #data{}) -> ok.
perform({check, Id, LimitMs}, Store, #data{health = Health}) ->
    Question = holt_store_health:question(Health),
    start({check, Id}, fun() -> holt_entity_store:check(Store, Question, LimitMs) end);
perform({ask, DoubtId}, _Store, Data) ->
    Peers = maps:from_list([
        {Node, Host}
     || #{supervisor := Sup, subject := Host} <- monitored(Data),
        [_ | _] = Members <- [holt_nif:children_members(Sup)],
        {{_, Node}, _Actor, Weight, Said} <- Members,
        Weight > 0,
        holt_attributes:status(Said) =:= able
    ]),
    Ask = {ask_store_monitor, {ask, self(), DoubtId}},
    maps:foreach(fun(Node, Host) -> send({Host, Node}, Ask) end, maps:remove(node(), Peers));
perform({report, Peer, DoubtId, Counts}, _Store, _Data) ->
    send(Peer, {report, self(), DoubtId, Counts}).

%% A busy connection may drop this.  The asker asks again after its next check.
-spec send(pid() | {atom(), node()}, Cast :: term()) -> ok.
send(To, Cast) ->
    _ = holt_send:offer(To, {'$gen_cast', Cast}),
    ok.

%% A check that passes again also ends the failures of the work.
-spec report_outage(holt_store_status:status() | verdict(), Check :: term(), store()) -> ok.
report_outage(Result, Check, Store) ->
    Group = holt_entity_store:group(Store),
    Key = {store, Group, {check, Check}},
    case {Result, holt_conditions:find(Key)} of
        {{Failure, Reason}, _} when Failure =:= error; Failure =:= failed ->
            holt_conditions:hold(Key, Reason);
        {_Passed, {ok, _Reason}} ->
            OfWork = [{store, Group, Work} || Work <- [entity, poll, lease]],
            lists:foreach(fun holt_conditions:release/1, [Key | OfWork]);
        {_Passed, error} ->
            ok
    end.

%%--------------------------------------------------------------------
%% The subjects' verdicts

%% `survey' and `ask' sort before `compare', so a subscriber that comes late catches up.
-spec work(#data{}) -> #data{}.
work(#data{task = none, subscribers = Subscribers} = Data) ->
    Next = fun({_Pid, #{state := State} = Subscriber}) ->
        holt_store_identity:next(holt_store_check:peers(Subscriber), State)
    end,
    Groups = maps:remove(idle, maps:groups_from_list(Next, maps:to_list(Subscribers))),
    case lists:keysort(1, maps:to_list(Groups)) of
        [{Work, Group} | _] ->
            {Pids, Served} = lists:unzip(Group),
            ok = start({task, Pids}, fun() -> holt_store_check:perform(Work, Served) end),
            Data#data{task = {running, []}};
        [] ->
            Waits = lists:map(fun retry_ms/1, maps:values(Subscribers)),
            lists:foldl(fun(Ms, Timed) -> set_timer(Ms, Ms, Timed) end, Data, Waits)
    end;
work(Busy) ->
    Busy.

-spec retry_ms(subscriber()) -> timeout().
retry_ms(#{state := State}) ->
    holt_store_identity:retry_ms(State).

-spec step_all(holt_store_identity:event(), #data{}) -> #data{}.
step_all(Event, #data{subscribers = Subscribers} = Data) ->
    step([{Pid, Event} || Pid <- maps:keys(Subscribers)], Data).

-spec step([event()], #data{}) -> #data{}.
step(Events, #data{task = {running, Deferred}} = Data) ->
    Data#data{task = {running, lists:uniq(Deferred ++ Events)}};
step(Events, #data{subscribers = Before} = Data) ->
    Next = lists:foldl(fun step_one/2, Data, Events),
    Changes = [{map_get(Pid, Before), New} || {Pid, New} <- maps:to_list(Next#data.subscribers)],
    ok = holt_store_check:announce(Changes),
    Next.

-spec step_one(event(), #data{}) -> #data{}.
step_one({Pid, Event}, #data{subscribers = All} = Data) when is_map_key(Pid, All) ->
    #{subject := Subject, state := Before} = Subscriber = map_get(Pid, All),
    State = holt_store_identity:step(Event, Before),
    Verdict = holt_store_identity:verdict(State),
    Next = Subscriber#{state := State},
    ok = keep(Subject, Data#data.name, holt_store_identity:lasting_verdict(State)),
    ok = report(Verdict, Pid, Next),
    ok = holt_node_facts:put({?MODULE, Pid}, maps:remove(store, Next)),
    ok = holt_wait:wake(holt_store_status, Subject),
    case holt_store_identity:verdict(Before) of
        Verdict -> ok;
        _Other -> ok = notify(Pid, Data)
    end,
    Data#data{subscribers = All#{Pid := Next}};
step_one(_OfFormerSubscriber, Data) ->
    Data.

%% A copy is planned, and so no problem of a node that has served until then.
-spec report(verdict(), pid(), subscriber()) -> ok.
report(Verdict, Pid, #{store := Store, name := Instance, state := State} = Subscriber) ->
    IsPaused = holt_store_identity:is_paused(State),
    Key = {store_check, holt_entity_store:group(Store), {Pid, hint(Subscriber)}},
    case Verdict of
        {refused, Why} when Why =:= not_checked; IsPaused -> ok = holt_conditions:release(Key);
        {Fault, Reason} when Fault =/= failed -> ok = holt_conditions:hold(Key, {Instance, Reason});
        _NoFault -> ok = holt_conditions:release(Key)
    end,
    report_outage(Verdict, Pid, Store).

-spec hint(subscriber()) -> binary() | singleton | none.
hint(#{supervisor := _, store := Store}) ->
    maps:get(other_rows_hint, holt_entity_store:features(Store), none);
hint(_Singleton) ->
    singleton.
