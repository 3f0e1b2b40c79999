%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends the claims that {@link holt_entity_leasing} decides on, for all entity types of one
%% PostgreSQL table, and notes for each whether this node wakes its entities.
%%
%% A type without alarms and expiry has due rows only for stored casts.  So a node claims its lease
%% only from when it has written such a row, or has found one.
%%
%% The same process renews the marks of the types that run tasks ({@link holt_task_hosts}).
-module(holt_entity_lease).

-behaviour(gen_server).

-export([may_wake/1, note_due_row/1, note_task/1, review/1, join/1, release/1]).
-export([start_link/1, init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(RELEASE_MS, 500).
%% The size of the largest statement.
-define(CLAIMS_MAX, 128).

-type config() :: holt_entity_config:config().
%% After `release' and `forget' the server no longer knows the type.
-type plan() :: claim | yield | release | forget.

-record(type, {
    config :: config(),
    %% Tells one run of the type from the next.
    host :: pid() | undefined,
    lease = holt_entity_leasing:new() :: holt_entity_leasing:lease(),
    %% The time of its next claim, and the callers that wait for that.
    at :: integer(),
    callers = [] :: [gen_server:from()],
    is_stopping = false :: boolean(),
    %% The release of a type that has stopped without waiting for it.
    last_claim = none :: holt_store_features:claim() | none
}).

-record(data, {
    started :: integer(),
    types = #{} :: #{module() => #type{}},
    marks = holt_task_hosts:new() :: holt_task_hosts:renewals()
}).

%% @doc Returns whether this node is to wake the entities whose rows it has found due.  Without the
%% lease it claims that first, since its next claim could come after the next poll.
-spec may_wake(config()) -> boolean().
may_wake(#{features := Features}) when not is_map_key(claim, Features) ->
    true;
may_wake(Config) ->
    _ = is_held(Config) orelse claim_now(Config),
    is_held(Config).

-spec claim_now(config()) -> ok.
claim_now(#{host := Table} = Config) ->
    true = ets:insert(Table, {wanted}),
    call(claim, Config, infinity).

%% @doc Notes that the type has a row which is, or will be, due.
-spec note_due_row(config()) -> ok.
note_due_row(#{host := Table} = Config) ->
    case is_wanted(Config) orelse not ets:insert_new(Table, {wanted}) of
        true -> ok;
        false -> review(Config)
    end.

%% @doc Notes that the type is about to run a task.
-spec note_task(config()) -> ok.
note_task(Config) ->
    case holt_task_hosts:is_news(Config) of
        true -> cast({task, Config}, Config);
        false -> ok
    end.

%% @doc Begins or ends the claims, if this member has begun or ceased to take entities.
-spec review(config()) -> ok.
review(#{features := #{claim := _}, sandbox := false} = Config) ->
    cast({review, Config}, Config);
review(_Config) ->
    ok.

%% @doc Notes that the calling host will call {@link release/1}.
-spec join(config()) -> ok.
join(#{features := #{claim := _}, sandbox := false, store := Store}) ->
    holt_leave:share({?MODULE, holt_entity_store:leases(Store)});
join(_Config) ->
    ok.

%% @doc Leaves the lease to the other members, or ends it if this is the last.
%%
%% When the node stops, only the last type of the table waits.  The server answers it after the
%% earlier releases, which keeps the pool running for those too.
-spec release(config()) -> ok.
release(#{features := #{claim := _}, sandbox := false, name := Type, store := Store} = Config) ->
    Own = [Type || is_held(Config)],
    case {holt_leave:settle({?MODULE, holt_entity_store:leases(Store)}, Own), Own} of
        {[_ | _], _} -> call(release, Config, ?RELEASE_MS);
        {[], [_]} -> release_later(Config);
        {[], []} -> ok
    end;
release(_Config) ->
    ok.

%% The members are read here, since the type may be gone when the server has its turn.  As in
%% plan/2, a member without a quorum leaves the row alone.
-spec release_later(config()) -> ok.
release_later(#{supervisor := Sup, poll_ms := PollMs} = Config) ->
    case holt_nif:children_quorate(Sup) of
        true -> cast({release, Config, holt_entity_leasing:release(actors(Sup), PollMs)}, Config);
        _ -> ok
    end.

-spec cast(Message :: tuple(), config()) -> ok.
cast(Message, Config) ->
    try
        gen_server:cast(server(Config), Message)
    catch
        exit:_HoltNotRunning -> ok
    end.

-spec call(claim | release, config(), timeout()) -> ok.
call(Request, Config, Ms) ->
    try
        gen_server:call(server(Config), {Request, Config}, Ms)
    catch
        exit:_LateOrHoltNotRunning -> ok
    end.

-spec server(config()) -> pid().
server(#{store := Store}) ->
    holt_writer_sup:find(?MODULE, holt_entity_store:leases(Store)).

-spec is_held(config()) -> boolean().
is_held(Config) ->
    has_row(lease, Config).

-spec is_wanted(config()) -> boolean().
is_wanted(Config) ->
    holt_entity_config:has_deadlines(Config) orelse has_row(wanted, Config).

%% The table goes with the type's supervisor, which may be killed at any time.
-spec has_row(lease | wanted, config()) -> boolean().
has_row(Key, #{host := Table}) ->
    try
        ets:member(Table, Key)
    catch
        error:badarg -> false
    end.

-spec set_held(boolean(), config()) -> ok.
set_held(IsHeld, #{host := Table}) ->
    try
        case IsHeld of
            true -> true = ets:insert(Table, {lease});
            false -> true = ets:delete(Table, lease)
        end,
        ok
    catch
        error:badarg -> ok
    end.

%%--------------------------------------------------------------------
%% The server

-spec start_link(Name :: atom()) -> gen_server:start_ret().
start_link(Name) ->
    gen_server:start_link({local, Name}, ?MODULE, [], []).

%% @private
-spec init([]) -> {ok, #data{}}.
init([]) ->
    {ok, #data{started = holt_deadline:new(0)}}.

%% @private
-spec handle_call({claim | release, config()}, gen_server:from(), #data{}) ->
    {noreply, #data{}, timeout()}.
handle_call({Request, Config}, From, Data) ->
    #type{callers = Callers} = Type = find(Config, Data),
    IsStopping = Type#type.is_stopping orelse Request =:= release,
    Now = holt_deadline:new(0),
    wait(store(Type#type{at = Now, callers = [From | Callers], is_stopping = IsStopping}, Data)).

%% @private
-spec handle_cast(term(), #data{}) -> {noreply, #data{}, timeout()}.
handle_cast({review, Config}, Data) ->
    Type = find(Config, Data),
    Now = holt_deadline:new(0),
    case plan(Now, Type) of
        Plan when Plan =:= claim; Plan =:= yield -> wait(store(Type, Data));
        _Ends -> wait(store(Type#type{at = Now}, Data))
    end;
handle_cast({release, Config, Claim}, Data) ->
    Type = find(Config, Data),
    wait(store(Type#type{at = holt_deadline:new(0), last_claim = Claim}, Data));
handle_cast({task, Config}, #data{marks = Marks} = Data) ->
    wait(Data#data{marks = holt_task_hosts:add(Config, Marks)});
handle_cast(_Message, Data) ->
    wait(Data).

%% @private
-spec handle_info(term(), #data{}) -> {noreply, #data{}, timeout()}.
handle_info(timeout, #data{types = Types, marks = Marks} = Before) ->
    Data = Before#data{marks = holt_task_hosts:renew(Marks)},
    Now = holt_deadline:new(0),
    Due = [Type || #type{at = At} = Type <- maps:values(Types), At =< Now],
    Planned = [{plan(Now, Type), Type} || Type <- lists:sublist(Due, ?CLAIMS_MAX)],
    Finish = fun({Plan, Type, Event}, Next) -> finish(Plan, Event, Type, Now, Next) end,
    wait(lists:foldl(Finish, Data, send(Planned)));
handle_info(_Message, Data) ->
    wait(Data).

%% The timeout comes only when the mailbox is empty, so a statement takes every claim that is due.
-spec wait(#data{}) -> {noreply, #data{}, timeout()}.
wait(#data{types = Types, marks = Marks} = Data) ->
    Times = holt_task_hosts:due(Marks) ++ [At || #type{at = At} <- maps:values(Types)],
    {noreply, Data, lists:min([infinity | lists:map(fun holt_deadline:left/1, Times)])}.

-spec find(config(), #data{}) -> #type{}.
find(#{name := Name, host := HostName} = Config, #data{types = Types}) ->
    Host = whereis(HostName),
    case Types of
        #{Name := #type{host = Host} = Type} -> Type;
        #{Name := #type{callers = Callers}} -> (new(Config, Host))#type{callers = Callers};
        #{} -> new(Config, Host)
    end.

-spec new(config(), Host :: pid() | undefined) -> #type{}.
new(Config, Host) ->
    #type{config = Config, host = Host, at = holt_deadline:new(0)}.

-spec store(#type{}, #data{}) -> #data{}.
store(#type{config = #{name := Name}} = Type, #data{types = Types} = Data) ->
    Data#data{types = Types#{Name => Type}}.

%% A member that can wake no entity must not keep another cluster from that.  Without a quorum it
%% leaves the row alone, since the other side of a netsplit may be renewing it.
-spec plan(NowMs :: integer(), #type{}) -> plan().
plan(_Now, #type{last_claim = Claim}) when Claim =/= none ->
    release;
plan(Now, #type{config = #{supervisor := Sup, host := HostName} = Config, host = Host} = Type) ->
    IsRunning = is_pid(Host) andalso whereis(HostName) =:= Host,
    IsMember = IsRunning andalso is_wanted(Config) andalso holt_nif:children_quorate(Sup) =:= true,
    IsLeaving = Type#type.is_stopping orelse not holt_attributes:takes_children(Sup),
    MayClaim = holt_entity_leasing:may_claim(Now, Type#type.lease),
    case {IsMember, IsLeaving, is_held(Config)} of
        {true, false, _} when MayClaim -> claim;
        {true, false, _} -> yield;
        {true, true, true} -> release;
        _NoMemberOrNothingToRelease -> forget
    end.

-spec send([{plan(), #type{}}]) -> [{plan(), #type{}, holt_entity_leasing:event() | none}].
send(Planned) ->
    IsSent = fun({Plan, _Type}) -> Plan =:= claim orelse Plan =:= release end,
    {Sent, Unsent} = lists:partition(IsSent, Planned),
    Events = events([claim(Plan, Type) || {Plan, Type} <- Sent]),
    [{Plan, Type, Event} || {{Plan, Type}, Event} <- lists:zip(Sent, Events)] ++
        [{Plan, Type, none} || {Plan, Type} <- Unsent].

-spec claim(claim | release, #type{}) -> {holt_entity_store:store(), holt_store_features:claim()}.
claim(claim, #type{config = #{store := Store, supervisor := Sup, poll_ms := PollMs}}) ->
    {Store, holt_entity_leasing:claim(actors(Sup), PollMs)};
claim(release, #type{config = #{store := Store}, last_claim = Claim}) when Claim =/= none ->
    {Store, Claim};
claim(release, #type{config = #{store := Store, supervisor := Sup, poll_ms := PollMs}}) ->
    {Store, holt_entity_leasing:release(actors(Sup), PollMs)}.

-spec events([{holt_entity_store:store(), holt_store_features:claim()}]) ->
    [holt_entity_leasing:event()].
events([]) ->
    [];
events([{Store, _Claim} | _] = Claims) ->
    case holt_entity_store:claim(Claims) of
        {ok, Grants} -> lists:map(fun event/1, Grants);
        {error, Reason} -> lists:duplicate(length(Claims), failure(Reason, Store))
    end.

-spec event(IsGranted :: boolean()) -> granted | denied.
event(true) -> granted;
event(false) -> denied.

-spec failure(Reason :: term(), holt_entity_store:store()) -> unsupported | failed.
failure(Reason, Store) ->
    case holt_store_error:is_of_row(Reason) of
        true ->
            unsupported;
        false ->
            ok = holt_store_status:note(Store, {statement, renew, [{unknown, Reason}]}),
            failed
    end.

-spec finish(plan(), holt_entity_leasing:event() | none, #type{}, Began :: integer(), #data{}) ->
    #data{}.
finish(claim, Event, #type{config = #{poll_ms := PollMs} = Config} = Type, Began, Data) ->
    Now = holt_deadline:new(0),
    {Lease, Effects} = holt_entity_leasing:step(Event, Now, PollMs, Type#type.lease),
    lists:foreach(fun(Effect) -> perform(Effect, Config) end, Effects),
    claim_later(reply(Type#type{lease = Lease}), Began, Data);
finish(yield, none, Type, Began, Data) ->
    claim_later(reply(Type), Began, Data);
finish(_Ends, _Event, #type{config = #{name := Name} = Config} = Type, _Began, Data) ->
    ok = set_held(false, Config),
    _ = reply(Type),
    Data#data{types = maps:remove(Name, Data#data.types)}.

-spec claim_later(#type{}, Began :: integer(), #data{}) -> #data{}.
claim_later(#type{config = #{poll_ms := PollMs}, lease = Lease} = Type, Began, Data) ->
    At = holt_poller:tick(Data#data.started, Began, holt_entity_leasing:interval_ms(PollMs, Lease)),
    store(Type#type{at = At}, Data).

-spec reply(#type{}) -> #type{}.
reply(#type{callers = Callers} = Type) ->
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Callers),
    Type#type{callers = []}.

-spec perform(holt_entity_leasing:effect(), config()) -> ok.
perform(wake_entities, #{supervisor := Sup} = Config) ->
    ok = set_held(true, Config),
    holt_node_facts:put({?MODULE, Sup}, element(1, holt_nif:version(Sup)));
perform(wake_none, Config) ->
    set_held(false, Config);
perform(warn, #{name := Type}) ->
    holt_entity_log:shared_table(Type).

%% A type that has crashed on this node has not released its lease, and goes on with it.
-spec actors(Supervisor :: atom()) -> holt_entity_leasing:actors().
actors(Sup) ->
    case {holt_nif:info(Sup), holt_nif:children_members(Sup)} of
        {#{actor := Own} = Info, Members} when is_list(Members) ->
            IsPeer = fun(Actor) -> Actor =/= Own andalso holt_actor:can_host(Actor) end,
            Takers = [Actor || {_, Actor, Weight, _} <- Members, Weight > 0, IsPeer(Actor)],
            Former = [A || A <- [holt_node_facts:get({?MODULE, Sup})], is_integer(A)],
            Peers = [Actor || #{actor := Actor} <- holt_view:all(Info), IsPeer(Actor)],
            {Own, Takers, Former ++ Peers};
        _Stopped ->
            {0, [], []}
    end.
