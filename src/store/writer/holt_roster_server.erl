%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Owns the {@link holt_roster} of one table, and publishes its summaries in an ETS table of
%% the same name, as `{Kind, Member, Readiness, Tasks, Wakes, UpkeepAt}'.
%% {@link holt_store_roster} is its interface.
%%
%% The server never blocks.  Its statements run in processes of their own: one at a time for the
%% upkeep, and one for the claims, so that neither delays the other.  A takeover that cannot wait
%% for them sends its own.
-module(holt_roster_server).

-behaviour(gen_server).

-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([host/0]).

%% The pause after a failure of the upkeep.  That needs no report, since the next takeover meets it.
-define(RETRY_MS, 500).
%% While a readiness check waits.
-define(AWAITED_MS, 100).

-type kind() :: binary().
-type store() :: holt_entity_store:store().
%% The functions take the type's name.  They must be external, so that they outlast a reload.
-type host() :: #{
    store := store(),
    wakers := holt_roster_wakers:wakers(),
    answer := fun((holt_roster:question(), module()) -> term()),
    warn := fun((module()) -> ok)
}.

-record(data, {
    name :: atom(),
    roster = none :: holt_roster:roster() | none,
    hosts = #{} :: #{kind() => {pid(), Type :: module(), host()}},
    %% The most patient store of the hosts, or of the last that has left.
    store = none :: store() | none,
    published = #{} :: #{kind() => holt_roster:summary()},
    upkeep = none :: pid() | none,
    paused_until :: holt_deadline:deadline(),
    claims = none :: {BeganMs :: integer(), [kind()], Claimers :: [gen_server:from()]} | none,
    %% The callers that wait for the answer to the next claims.
    claimers = [] :: [gen_server:from()],
    %% The callers that wait until the types that have left have had their last word.
    leavers = [] :: [gen_server:from()],
    timer = none :: {reference(), At :: integer()} | none
}).

-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, Name, []).

%% @private
-spec init(Name :: atom()) -> {ok, #data{}}.
init(Name) ->
    Name = ets:new(Name, [named_table, {read_concurrency, true}]),
    {ok, #data{name = Name, paused_until = holt_deadline:new(0)}}.

%% @private
-spec handle_call(term(), gen_server:from(), #data{}) ->
    {reply, term(), #data{}} | {noreply, #data{}}.
handle_call(_Request, _From, #data{roster = none} = Data) ->
    {reply, none, Data};
handle_call(entries, _From, #data{roster = Roster} = Data) ->
    {reply, holt_roster:entries(holt_deadline:now_ms(), Roster), Data};
handle_call({show, Entries}, _From, Before) ->
    #data{upkeep = Pid} = Data = start_upkeep({write, Entries}, Before),
    {reply, Pid, Data};
handle_call({claim, Kind}, From, #data{claimers = Claimers} = Data) ->
    {noreply, settle(event({want_to_wake, Kind}, Data#data{claimers = [From | Claimers]}))};
handle_call(flush, From, #data{leavers = Leavers} = Data) ->
    {noreply, settle(Data#data{leavers = [From | Leavers]})};
handle_call(Event, _From, Data) ->
    {reply, ok, settle(event(Event, Data))}.

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}}.
handle_cast({subscribe, Pid, #{store := Store} = Host}, #data{roster = none} = Data) ->
    Roster = holt_roster:new(holt_entity_store:has(one_machine, Store), holt_deadline:now_ms()),
    handle_cast({subscribe, Pid, Host}, Data#data{roster = Roster});
handle_cast({subscribe, Pid, #{store := Store} = Host}, Data) ->
    #{kind := Kind, type := Type, fields := Fields} = holt_entity_store:identity(Store),
    _ = monitor(process, Pid, [{tag, {host, Kind}}]),
    Hosts = maps:put(Kind, {Pid, Type, Host}, Data#data.hosts),
    Stores = [Its || {_Pid, _Type, #{store := Its}} <- maps:values(Hosts)],
    Patient = holt_entity_store:most_patient(Stores),
    Roster = holt_roster:join(Kind, Fields, map_get(wakers, Host), Data#data.roster),
    {noreply, settle(Data#data{hosts = Hosts, store = Patient, roster = Roster})};
handle_cast(_Event, #data{roster = none} = Data) ->
    {noreply, Data};
handle_cast(Event, Data) ->
    {noreply, settle(event(Event, Data))}.

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}}.
handle_info({{host, Kind}, _Monitor, process, Pid, _Reason}, #data{hosts = Hosts} = Data) ->
    case Hosts of
        #{Kind := {Pid, _, _}} ->
            {noreply, settle(remove(Kind, holt_roster:forget(Kind, Data#data.roster), Data))};
        #{} ->
            {noreply, Data}
    end;
handle_info({upkeep, _Monitor, process, _Pid, {done, {write, _Entries}}}, Data) ->
    {noreply, settle(keep_up(say_farewells(Data#data{upkeep = none})))};
handle_info({upkeep, _Monitor, process, _Pid, {done, look}}, Data) ->
    {noreply, settle(Data#data{upkeep = none})};
handle_info({upkeep, _Monitor, process, _Pid, _Failure}, #data{roster = Roster} = Data) ->
    Paused = Data#data{upkeep = none, paused_until = holt_deadline:new(?RETRY_MS)},
    {noreply, settle(Paused#data{roster = holt_roster:failed(holt_deadline:now_ms(), Roster)})};
handle_info({claims, _Monitor, process, _Pid, Reason}, #data{claims = Claims} = Before) ->
    {Began, Kinds, Claimers} = Claims,
    Events =
        case Reason of
            {done, Answers} -> Answers;
            _Crash -> [failed || _ <- Kinds]
        end,
    Note = fun({Kind, Event}, Next) -> claimed(Kind, Event, Began, Next) end,
    Data = settle(lists:foldl(Note, Before#data{claims = none}, lists:zip(Kinds, Events))),
    ok = reply_all(Claimers),
    {noreply, Data};
handle_info({timeout, Timer, due}, #data{timer = {Timer, _At}, roster = Roster} = Data) ->
    case holt_roster:due_at(Roster) of
        #{is_awaited := true} -> {noreply, settle(keep_up(Data#data{timer = none}))};
        #{} -> {noreply, settle(Data#data{timer = none})}
    end;
handle_info(_Message, Data) ->
    {noreply, Data}.

-spec event(tuple() | atom(), #data{}) -> #data{}.
event({looked, Seen, Began}, #data{roster = Roster} = Data) ->
    Data#data{roster = holt_roster:looked(Seen, Began, holt_deadline:now_ms(), ask(Data), Roster)};
event({polled, Seen, Began}, Data) ->
    keep_up(event({looked, Seen, Began}, Data));
event({written, Entries, Outcome, Began, Answered}, #data{roster = Roster} = Data) ->
    Data#data{roster = holt_roster:written(Entries, Outcome, Began, Answered, Roster)};
event(keep_up, Data) ->
    keep_up(Data);
event(doubt, #data{roster = Roster} = Data) ->
    Data#data{roster = holt_roster:doubt(holt_deadline:now_ms(), Roster)};
event(Event, #data{hosts = Hosts} = Data) when is_map_key(element(2, Event), Hosts) ->
    of_type(Event, holt_deadline:now_ms(), Data);
event(_OfTypeThatHasLeft, Data) ->
    Data.

-spec of_type(tuple(), NowMs :: integer(), #data{}) -> #data{}.
of_type({members, Kind, Actor}, _Now, #data{roster = Roster} = Data) ->
    Data#data{roster = holt_roster:set_actor(Kind, Actor, ask(Data), Roster)};
of_type({gate, Kind, pending}, Now, #data{roster = Roster} = Data) ->
    Data#data{roster = holt_roster:set_views(Kind, shut, Now, Roster)};
of_type({gate, Kind, Views}, Now, #data{roster = Roster} = Data) ->
    Set = holt_roster:set_views(Kind, Views, Now, Roster),
    keep_up(Data#data{roster = holt_roster:review_wakers(Kind, Now, ask(Data), Set)});
of_type({prepare, Kind}, Now, #data{roster = Roster} = Data) ->
    keep_up(Data#data{roster = holt_roster:prepare(Kind, Now, Roster)});
of_type({task, Kind}, Now, #data{roster = Roster} = Data) ->
    Data#data{roster = holt_roster:note_task(Kind, Now, Roster)};
of_type({want_to_wake, Kind}, Now, #data{roster = Roster} = Data) ->
    Data#data{roster = holt_roster:want_to_wake(Kind, Now, Roster)};
of_type({leave, Kind, How, Circumstances}, Now, #data{roster = Roster} = Data) ->
    remove(Kind, holt_roster:leave(Kind, How, Circumstances, Now, Roster), Data).

-spec remove(kind(), Without :: holt_roster:roster(), #data{}) -> #data{}.
remove(Kind, Roster, #data{name = Name, hosts = Hosts} = Data) ->
    true = ets:delete(Name, Kind),
    Published = maps:remove(Kind, Data#data.published),
    Data#data{roster = Roster, hosts = maps:remove(Kind, Hosts), published = Published}.

-spec ask(#data{}) -> holt_roster:ask().
ask(#data{hosts = Hosts}) ->
    fun(Question, Kind) ->
        {_Pid, Type, #{answer := Answer}} = map_get(Kind, Hosts),
        Answer(Question, Type)
    end.

%%--------------------------------------------------------------------
%% After each event

-spec settle(#data{}) -> #data{}.
settle(Data) ->
    set_timer(answer(say_farewells(publish(send_claims(send_marks(Data)))))).

-spec keep_up(#data{}) -> #data{}.
keep_up(#data{upkeep = none, roster = Before} = Data) ->
    case holt_deadline:left(Data#data.paused_until) of
        0 ->
            {Statement, Roster} = holt_roster:upkeep(holt_deadline:now_ms(), ask(Data), Before),
            start_upkeep(Statement, Data#data{roster = Roster});
        _Paused ->
            Data
    end;
keep_up(Busy) ->
    Busy.

-spec start_upkeep({write, [holt_roster_entry:entry()]} | look | none, #data{}) -> #data{}.
start_upkeep(Statement, #data{upkeep = none, store = Store} = Data) when Statement =/= none ->
    Data#data{upkeep = start(upkeep, keep_up, [Statement, Store])};
start_upkeep(_Statement, Data) ->
    Data.

%% A renewal that hangs must not delay the next.  Each ends within `store_ms'.
-spec send_marks(#data{}) -> #data{}.
send_marks(#data{roster = Before, store = Store} = Data) ->
    {Marks, Roster} = holt_roster:marks(holt_deadline:now_ms(), ask(Data), Before),
    _ = Marks =:= [] orelse spawn(holt_roster_statements, keep_up, [{write, Marks}, Store]),
    Data#data{roster = Roster}.

-spec send_claims(#data{}) -> #data{}.
send_claims(#data{claims = none, roster = Before, store = Store} = Data) ->
    Now = holt_deadline:now_ms(),
    case holt_roster:claims(Now, ask(Data), Before) of
        {[], Roster} ->
            Data#data{roster = Roster};
        {Claims, Roster} ->
            _Pid = start(claims, claim, [Claims, Store]),
            Sent = {Now, [Kind || {Kind, _} <- Claims], Data#data.claimers},
            Data#data{roster = Roster, claims = Sent, claimers = []}
    end;
send_claims(Busy) ->
    Busy.

-spec claimed(kind(), holt_roster_wakers:event(), BeganMs :: integer(), #data{}) -> #data{}.
claimed(Kind, Event, Began, #data{roster = Before, hosts = Hosts} = Data) ->
    {Warning, Roster} = holt_roster:claimed(Kind, Event, Began, holt_deadline:now_ms(), Before),
    case {Warning, Hosts} of
        {warn, #{Kind := {_Pid, Type, #{warn := Warn}}}} -> ok = Warn(Type);
        {quiet, _} -> ok
    end,
    Data#data{roster = Roster}.

%% They follow the upkeep that is under way, which could otherwise outlast them.
-spec say_farewells(#data{}) -> #data{}.
say_farewells(#data{leavers = [_ | _], upkeep = none, roster = Before} = Data) ->
    case holt_roster:take_farewells(Before) of
        {[], _Roster} -> Data;
        {Farewells, Roster} -> start_upkeep({write, Farewells}, Data#data{roster = Roster})
    end;
say_farewells(Data) ->
    Data.

-spec start(Tag :: upkeep | claims, Function :: atom(), Arguments :: [term()]) -> pid().
start(Tag, Function, Arguments) ->
    Options = [{monitor, [{tag, Tag}]}],
    {Pid, _Monitor} = spawn_opt(holt_roster_statements, Function, Arguments, Options),
    Pid.

-spec publish(#data{}) -> #data{}.
publish(#data{name = Name, roster = Roster, published = Published} = Data) ->
    Summaries = holt_roster:summaries(Roster),
    true = ets:insert(Name, [
        {Kind, Member, Readiness, Tasks, Wakes, holt_roster_member:upkeep_at(Member)}
     || {Kind, Summary} <- maps:to_list(Summaries),
        Summary =/= maps:get(Kind, Published, none),
        #{member := Member, readiness := Readiness, tasks := Tasks, wakes := Wakes} <- [Summary]
    ]),
    Data#data{published = Summaries}.

-spec answer(#data{}) -> #data{}.
answer(#data{claims = none, claimers = [_ | _] = Claimers} = Data) ->
    ok = reply_all(Claimers),
    answer(Data#data{claimers = []});
answer(#data{claims = none, upkeep = none, leavers = Leavers} = Data) ->
    ok = reply_all(Leavers),
    Data#data{leavers = []};
answer(Data) ->
    Data.

-spec reply_all([gen_server:from()]) -> ok.
reply_all(Callers) ->
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Callers).

%% A timer that comes too early only sets the next.
-spec set_timer(#data{}) -> #data{}.
set_timer(#data{roster = Roster, timer = Timer} = Data) ->
    #{marks := Marks, claims := Claims, is_awaited := IsAwaited} = holt_roster:due_at(Roster),
    Others = [Claims || Data#data.claims =:= none] ++ [holt_deadline:new(?AWAITED_MS) || IsAwaited],
    case {lists:min([Marks | Others]), Timer} of
        {none, _} ->
            Data;
        {At, {_Running, Earlier}} when Earlier =< At ->
            Data;
        {At, _NoneOrLater} ->
            Data#data{timer = {erlang:start_timer(holt_deadline:left(At), self(), due), At}}
    end.
