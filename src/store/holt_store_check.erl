%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks that a table can serve the entity types and singletons of this node, and has the rows
%% of their cluster.  It carries out what {@link holt_store_lineage} decides, for all of them at
%% once, and stops with its last subscriber.
%%
%% The server blocks while it works, so a peer's announcement is handled after any answer that it
%% outdates.  Each piece of its work has a time limit.  Its results are in {@link holt_node_facts}.
%% A refusal is also a persistent term, to outlast a restart of the subscriber or of holt.
-module(holt_store_check).

-behaviour(gen_server).

-export([subscribe/2, verdict/1, await_first/1, await/2, note_request/1]).
%% For holt_store_probe, and for other nodes
-export([lineage/2, store/1, announced/2]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([subject/0, config/0]).

-define(ASK_MS, 1000).
-define(FIRST_ASK_MS, 5000).
-define(FIRST_CHECK_MS, 10000).

%% The registered name of a type's host or of a singleton's lease process, the same on every node.
-type subject() :: atom().
%% `name' is the instance whose members are compared.
-type config() :: #{
    name := atom(),
    store := holt_entity_store:store(),
    store_check := boolean(),
    index => boolean(),
    sandbox => boolean(),
    atom() => term()
}.

-record(subscriber, {
    subject :: subject(),
    server :: atom(),
    %% A store is large, so the published copy of this record has none.
    store = none :: holt_entity_store:store() | none,
    config :: #{name := atom(), store_check := boolean(), index => boolean()},
    state :: holt_store_lineage:state(),
    retry_at = infinity :: integer() | infinity
}).

-record(data, {
    %% The subjects found one lineage, so the same group of nodes is the older for all of them.
    first :: holt_store_lineage:lineage(),
    is_called = false :: boolean(),
    subscribers = #{} :: #{pid() => #subscriber{}}
}).

%% @doc Subscribes the calling process, which gets the message `holt_store_check' for each new
%% verdict.  It has to subscribe again after `{holt_store_check, _, process, _, _}'.
-spec subscribe(subject(), config()) -> ok.
subscribe(Subject, #{sandbox := true}) ->
    forget_refusal(Subject);
subscribe(Subject, #{store := Store} = Config) ->
    ok = review_refusal(Subject, Config),
    case holt_entity_store:offers([{put_probe, 2}, {find_probe, 2}, {delete_probe, 2}], Store) of
        ok -> join(Subject, Config);
        {invalid, _} -> ok
    end.

-spec join(subject(), config()) -> ok.
join(Subject, #{store := Store} = Config) ->
    Server = holt_entity_store:checker(Store),
    Pending = #subscriber{
        subject = Subject,
        server = Server,
        config = maps:with([name, store_check, index], Config),
        state = holt_store_lineage:new({0, node()}, last_verdict(Subject))
    },
    ok = holt_node_facts:put({?MODULE, self()}, Pending),
    holt_writer_sup:subscribe(?MODULE, Server, Pending#subscriber{store = Store}).

-spec find(subject()) -> #subscriber{} | none.
find(Subject) ->
    holt_node_facts:get({?MODULE, whereis(Subject)}).

%% @doc A subject that is not checked has passed.
-spec verdict(subject()) -> holt_store_lineage:verdict().
verdict(Subject) ->
    case find(Subject) of
        #subscriber{state = State} -> holt_store_lineage:verdict(State);
        none -> last_verdict(Subject)
    end.

%% @doc Like {@link verdict/1}, but waits while the first check is under way.
-spec await_first(subject()) -> holt_store_lineage:verdict().
await_first(Subject) ->
    Try = fun() ->
        case verdict(Subject) of
            pending -> again;
            Verdict -> Verdict
        end
    end,
    holt_wait:until([{?MODULE, Subject}], Try, holt_deadline:new(?FIRST_CHECK_MS), pending).

%% @doc Like {@link verdict/1}, but a subject that has passed first waits until these nodes have had
%% their say.  It may have passed alone, before its node connected.
-spec await(subject(), [node()]) -> holt_store_lineage:verdict().
await(Subject, Nodes) ->
    case if_met(Subject, Nodes) of
        again ->
            Try = fun() -> if_met(Subject, Nodes) end,
            _ = holt_wait:await([{?MODULE, Subject}], Try, holt_deadline:timeout_ms(infinity)),
            await(Subject, Nodes);
        Verdict ->
            Verdict
    end.

-spec if_met(subject(), [node()]) -> holt_store_lineage:verdict() | again.
if_met(Subject, Nodes) ->
    case find(Subject) of
        #subscriber{state = State} = Found ->
            Unmet = Nodes -- holt_store_lineage:met(State),
            unless_peer(holt_store_lineage:verdict(State), Unmet, Found);
        none ->
            last_verdict(Subject)
    end.

-spec unless_peer(Verdict, Unmet :: [node()], #subscriber{}) -> Verdict | again when
    Verdict :: holt_store_lineage:verdict().
unless_peer(passed, [_ | _] = Unmet, #subscriber{server = Server} = Subscriber) ->
    case Unmet -- peers(Subscriber) of
        Unmet ->
            passed;
        _Fewer ->
            ok = wake(whereis(Server)),
            again
    end;
unless_peer(Verdict, _Unmet, _Subscriber) ->
    Verdict.

%% The server knows of each new connection, but not of a change of the member list.  Any message
%% has it look, so one is enough for all waiters.
-spec wake(Server :: pid() | undefined) -> ok.
wake(Server) ->
    case is_pid(Server) andalso process_info(Server, message_queue_len) of
        {message_queue_len, 0} -> gen_server:cast(Server, work);
        _WokenOrStopped -> ok
    end.

%% @doc Returns what to answer a peer.  One that is no member has to ask again, since the member
%% list may change.
-spec lineage(subject(), Asker :: node()) -> holt_store_lineage:lineage() | none | silent.
lineage(Subject, Asker) ->
    case find(Subject) of
        #subscriber{config = #{store_check := true}, state = State} = Found ->
            case lists:member(Asker, peers(Found)) of
                true -> holt_store_lineage:lineage(State);
                false -> silent
            end;
        _NotCompared ->
            none
    end.

-spec store(subject()) -> {ok, holt_entity_store:store()} | error.
store(Subject) ->
    case holt_node_facts:get({?MODULE, store, whereis(Subject)}) of
        none -> error;
        Store -> {ok, Store}
    end.

%% @doc Notes that an entity on this node serves the application.  Only the first note of a store
%% reaches the server.
-spec note_request(holt_entity_store:store()) -> ok.
note_request(Store) ->
    Name = holt_entity_store:checker(Store),
    Server = whereis(Name),
    case Server =:= undefined orelse holt_node_facts:get({?MODULE, called, Name}) =:= Server of
        true ->
            ok;
        false ->
            ok = gen_server:cast(Server, called),
            holt_node_facts:put({?MODULE, called, Name}, Server)
    end.

%% @doc Takes the new lineages of a peer.  One that it has taken over from this node changes
%% nothing here.
-spec announced(node(), [{subject(), holt_store_lineage:lineage() | none}]) -> ok.
announced(Node, Lineages) ->
    _ = [
        cast(Found, {forget, whereis(Subject), Node})
     || {Subject, Lineage} <- Lineages,
        #subscriber{state = State} = Found <- [find(Subject)],
        Lineage =/= holt_store_lineage:lineage(State)
    ],
    ok.

-spec cast(#subscriber{}, Message :: term()) -> ok.
cast(#subscriber{server = Server}, Message) ->
    gen_server:cast(Server, Message).

%% A new node must not pass before its instance has met the members, so this goes by connections.
-spec peers(#subscriber{}) -> [node()].
peers(#subscriber{config = #{store_check := false}}) ->
    [];
peers(#subscriber{config = #{name := Instance}}) ->
    [
        Node
     || {ok, Members} <- [holt_members:load(Instance)],
        not holt_members:is_out(Members),
        Node <- nodes(),
        holt_members:on_node(Node, Members) =/= []
    ].

%%--------------------------------------------------------------------
%% A refusal

-spec last_verdict(subject()) -> holt_store_lineage:verdict().
last_verdict(Subject) ->
    case persistent_term:get({?MODULE, Subject}, none) of
        {_Server, Refusal} -> Refusal;
        none -> passed
    end.

-spec keep_refusal(subject(), Server :: atom(), holt_store_lineage:verdict()) -> ok.
keep_refusal(Subject, Server, {refused, _} = Refusal) ->
    persistent_term:put({?MODULE, Subject}, {Server, Refusal});
keep_refusal(Subject, _Server, _NotRefused) ->
    forget_refusal(Subject).

%% A subject that starts with another store, or without the check, begins anew.
-spec review_refusal(subject(), config()) -> ok.
review_refusal(Subject, #{store := Store, store_check := IsChecked}) ->
    Server = holt_entity_store:checker(Store),
    case persistent_term:get({?MODULE, Subject}, none) of
        {Server, _Refusal} when IsChecked -> ok;
        _NoneOrOutdated -> forget_refusal(Subject)
    end.

%% Even the erasure of a missing term waits for the other writers.
-spec forget_refusal(subject()) -> ok.
forget_refusal(Subject) ->
    _ = last_verdict(Subject) =:= passed orelse persistent_term:erase({?MODULE, Subject}),
    ok.

%%--------------------------------------------------------------------
%% The server

-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    ok = net_kernel:monitor_nodes(true),
    {ok, #data{first = {os:system_time(millisecond), make_ref()}}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) -> {reply, {error, unsupported}, #data{}, 0}.
handle_call(_Request, _From, Data) ->
    {reply, {error, unsupported}, Data, 0}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}, 0}.
handle_cast({subscribe, Pid, Pending}, #data{first = First, subscribers = Subscribers} = Data) ->
    _ = monitor(process, Pid),
    State = holt_store_lineage:new(First, holt_store_lineage:verdict(Pending#subscriber.state)),
    New = Pending#subscriber{state = State},
    ok = holt_node_facts:put({?MODULE, store, Pid}, New#subscriber.store),
    Events = [{Pid, called} || Data#data.is_called],
    {noreply, step(Events, Data#data{subscribers = Subscribers#{Pid => New}}), 0};
handle_cast(called, #data{is_called = false} = Data) ->
    {noreply, step_all(called, Data#data{is_called = true}), 0};
handle_cast({forget, Pid, Node}, #data{subscribers = All} = Data) when is_map_key(Pid, All) ->
    {noreply, step([{Pid, {forget, Node}}], Data), 0};
handle_cast(doubt, Data) ->
    {noreply, step_all(doubt, Data), 0};
handle_cast(_Work, Data) ->
    {noreply, Data, 0}.

%% @private
%% The timeout comes only when the mailbox is empty, so the subscribers share their work.
-spec handle_info(term(), #data{}) -> {noreply, #data{}, timeout()} | {stop, normal, #data{}}.
handle_info(timeout, Data) ->
    work(Data);
handle_info({Change, Node}, Data) when Change =:= nodeup; Change =:= nodedown ->
    {noreply, step_all({connection, Node}, Data), 0};
handle_info({'DOWN', _Monitor, process, Pid, _Reason}, #data{subscribers = Subscribers} = Data) ->
    Forget = fun(Key) -> holt_node_facts:forget(Key, holt_node_facts:get(Key)) end,
    lists:foreach(Forget, [{?MODULE, Pid}, {?MODULE, store, Pid}]),
    _ = [report(passed, Pid, Subscriber) || #{Pid := Subscriber} <- [Subscribers]],
    case maps:remove(Pid, Subscribers) of
        Others when map_size(Others) =:= 0 -> {stop, normal, Data};
        Others -> {noreply, Data#data{subscribers = Others}, 0}
    end;
handle_info(_Message, Data) ->
    {noreply, Data, 0}.

%% `survey' sorts before `ask', and that before `compare'.  So a subscriber that comes late catches
%% up with the others.
-spec work(#data{}) -> {noreply, #data{}, timeout()}.
work(#data{subscribers = Subscribers} = Data) ->
    Next = fun({_Pid, #subscriber{state = State} = Subscriber}) ->
        holt_store_lineage:next(peers(Subscriber), State)
    end,
    Groups = maps:remove(idle, maps:groups_from_list(Next, maps:to_list(Subscribers))),
    case lists:keysort(1, maps:to_list(Groups)) of
        [{Work, Group} | _] ->
            {Pids, Served} = lists:unzip(Group),
            {noreply, step(lists:zip(Pids, perform(Work, Served)), Data), 0};
        [] ->
            retry(Data)
    end.

-spec retry(#data{}) -> {noreply, #data{}, timeout()}.
retry(#data{subscribers = Subscribers} = Data) ->
    Waits = [
        {holt_deadline:left(At), Pid}
     || {Pid, #subscriber{retry_at = At}} <- maps:to_list(Subscribers), At =/= infinity
    ],
    case [{Pid, retry} || {0, Pid} <- Waits] of
        [] -> {noreply, Data, lists:min([infinity | [Ms || {Ms, _Pid} <- Waits]])};
        Due -> {noreply, step(Due, Data), 0}
    end.

-spec perform(holt_store_lineage:work(), [#subscriber{}, ...]) -> [holt_store_lineage:event()].
perform(Work, Group) when Work =:= found; Work =:= promote ->
    [Work || _ <- Group];
perform(survey, Group) ->
    Survey = holt_entity_store:survey(most_patient(Group)),
    [{surveyed, fitness(Survey, Config, S)} || #subscriber{config = Config, store = S} <- Group];
perform({ask, Nodes}, Group) ->
    Ms = lists:max(lists:map(fun ask_ms/1, Group)),
    Answers = holt_store_probe:ask(Nodes, subjects(Group), Ms),
    [{asked, map_get(Subject, Answers)} || Subject <- subjects(Group)];
perform({compare, Nodes}, Group) ->
    case holt_store_probe:compare(most_patient(Group), Nodes, subjects(Group)) of
        {error, Reason} -> [{compared, {error, Reason}} || _ <- Group];
        Answers -> [{compared, map_get(Subject, Answers)} || Subject <- subjects(Group)]
    end.

%% A new node can wait for a busy peer.  One that has passed holds up its activations meanwhile.
-spec ask_ms(#subscriber{}) -> pos_integer().
ask_ms(Subscriber) ->
    case lineage(Subscriber) of
        none -> ?FIRST_ASK_MS;
        _Passed -> ?ASK_MS
    end.

-spec subjects([#subscriber{}]) -> [subject()].
subjects(Group) ->
    [Subject || #subscriber{subject = Subject} <- Group].

-spec most_patient([#subscriber{}, ...]) -> holt_entity_store:store().
most_patient(Group) ->
    holt_entity_store:most_patient([Store || #subscriber{store = Store} <- Group]).

-spec fitness(Survey, map(), holt_entity_store:store()) -> ok | {failed | unfit, term()} when
    Survey :: {ok, holt_store_features:survey()} | {error, term()}.
fitness({ok, #{version := 1, table := Table}}, #{index := true}, _Store) ->
    {unfit, {table_needs_version_2, Table}};
fitness({ok, #{has_row_security := true}}, #{store_check := true}, Store) ->
    case holt_entity_store:check_policy(Store) of
        ok -> ok;
        {error, {rows_hidden, _Table} = Reason} -> {unfit, Reason};
        {error, Reason} -> {failed, Reason}
    end;
fitness({ok, _Survey}, _Config, _Store) ->
    ok;
fitness({error, Reason}, _Config, _Store) ->
    {failed, Reason}.

-spec step_all(holt_store_lineage:event(), #data{}) -> #data{}.
step_all(Event, #data{subscribers = Subscribers} = Data) ->
    step([{Pid, Event} || Pid <- maps:keys(Subscribers)], Data).

-spec step([{pid(), holt_store_lineage:event()}], #data{}) -> #data{}.
step(Events, #data{subscribers = Before} = Data) ->
    Now = holt_deadline:new(0),
    Stepped = [{Pid, step(Event, Now, Pid, map_get(Pid, Before))} || {Pid, Event} <- Events],
    ok = announce([New || {Pid, New} <- Stepped, lineage(New) =/= lineage(map_get(Pid, Before))]),
    Data#data{subscribers = maps:merge(Before, maps:from_list(Stepped))}.

-spec step(holt_store_lineage:event(), NowMs :: integer(), pid(), #subscriber{}) -> #subscriber{}.
step(Event, Now, Pid, #subscriber{subject = Subject, state = Before} = Subscriber) ->
    State = holt_store_lineage:step(Event, Before),
    Next = Subscriber#subscriber{state = State, retry_at = retry_at(Now, State)},
    Verdict = holt_store_lineage:verdict(State),
    IsNew = Verdict =/= holt_store_lineage:verdict(Before),
    _ = IsNew andalso keep_refusal(Subject, Subscriber#subscriber.server, Verdict),
    ok = report(Verdict, Pid, Subscriber),
    ok = holt_node_facts:put({?MODULE, Pid}, Next#subscriber{store = none}),
    ok = holt_wait:wake(?MODULE, Subject),
    _ = IsNew andalso (Pid ! ?MODULE),
    Next.

-spec report(holt_store_lineage:verdict(), pid(), #subscriber{}) -> ok.
report(Verdict, Pid, #subscriber{store = Store, config = #{name := Instance}}) ->
    Key = {store_check, holt_store_outage:group(Store), Pid},
    case Verdict of
        {failed, Reason} ->
            ok = holt_conditions:release(Key),
            holt_store_outage:checked(Store, Pid, {error, Reason});
        {_UnfitOrRefused, Reason} ->
            ok = holt_conditions:hold(Key, {Instance, Reason}),
            holt_store_outage:checked(Store, Pid, ok);
        _PendingOrPassed ->
            ok = holt_conditions:release(Key),
            holt_store_outage:checked(Store, Pid, ok)
    end.

%% A whole multiple of the interval lets retries share a statement, and other events cannot keep
%% putting it off.
-spec retry_at(NowMs :: integer(), holt_store_lineage:state()) -> integer() | infinity.
retry_at(Now, State) ->
    case holt_store_lineage:retry_ms(State) of
        infinity -> infinity;
        Ms -> (floor(Now / Ms) + 1) * Ms
    end.

-spec lineage(#subscriber{}) -> holt_store_lineage:lineage() | none.
lineage(#subscriber{state = State}) ->
    holt_store_lineage:lineage(State).

%% A busy connection must not block the server.  A peer that disconnects asks anew.
-spec announce([#subscriber{}]) -> ok.
announce(Changed) ->
    Lineages = [{Subject, lineage(One)} || #subscriber{subject = Subject} = One <- Changed],
    Nodes = lists:usort(lists:flatmap(fun peers/1, Changed)),
    Ms = holt_deadline:timeout_ms(infinity),
    Send = fun() -> holt_remote:multicall(Nodes, ?MODULE, announced, [node(), Lineages], Ms) end,
    _ = Nodes =:= [] orelse spawn(Send),
    ok.
