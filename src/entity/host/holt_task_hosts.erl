%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Writes and reads the marks of {@link holt_task_marks}.
%%
%% The {@link holt_entity_lease} of a table renews those of all its types together.  That runs
%% beside its claims, which do not wait for it.
-module(holt_task_hosts).

%% For holt_entity_lease
-export([is_news/1, new/0, add/2, due/1, renew/1]).
%% For the poller
-export([look/2, duty/1, wakes/2]).

-export_type([renewals/0]).

%% A type announces its new tasks at most this often.
-define(NEWS_MS, 1000).
%% The size of the largest statement.
-define(MARKS_MAX, 128).

-type config() :: holt_entity_config:config().
-type host() :: holt_entity_tasks:host().
-type duty() :: holt_task_marks:duty().

-record(renewals, {
    %% A type stays while it runs tasks, and for one renewal after it has announced one.
    types = #{} :: #{module() => {config(), announced | renewed}},
    at = none :: holt_deadline:deadline() | none
}).

-opaque renewals() :: #renewals{}.

%% @doc Returns whether a type that is about to run a task has to announce that.
-spec is_news(config()) -> boolean().
is_news(#{features := #{mark_hosts := _}, sandbox := false, name := Type} = Config) ->
    Key = {?MODULE, announced, Type},
    Now = holt_deadline:now_ms(),
    #{incarnation := Incarnation} = Config,
    case holt_node_facts:get(Key) of
        {Incarnation, Ms} when Now - Ms < ?NEWS_MS ->
            false;
        _NeverOrLongAgo ->
            ok = holt_node_facts:put(Key, {Incarnation, Now}),
            true
    end;
is_news(_Config) ->
    false.

-spec new() -> renewals().
new() ->
    #renewals{}.

-spec add(config(), renewals()) -> renewals().
add(#{name := Type} = Config, #renewals{types = Types} = Renewals) ->
    Added = Renewals#renewals{types = Types#{Type => {Config, announced}}},
    case Types of
        #{Type := {Config, _}} -> Added;
        #{} -> Added#renewals{at = holt_deadline:new(0)}
    end.

-spec due(renewals()) -> [holt_deadline:deadline()].
due(#renewals{at = none}) -> [];
due(#renewals{at = At}) -> [At].

%% @doc Starts a renewal if one is due.  It ends within `store_ms', and the next makes up for a
%% failure.
-spec renew(renewals()) -> renewals().
renew(#renewals{at = At, types = Types} = Renewals) ->
    case At =/= none andalso holt_deadline:left(At) =:= 0 of
        true -> write([Config || {Config, State} <- maps:values(Types), is_needed(State, Config)]);
        false -> Renewals
    end.

-spec is_needed(announced | renewed, config()) -> boolean().
is_needed(announced, _Config) -> true;
is_needed(renewed, #{name := Type}) -> holt_running_tasks:longest(Type, 1) =/= [].

-spec write([config()]) -> renewals().
write([]) ->
    #renewals{};
write([#{store := Store} | _] = Configs) ->
    Marks = [
        {Kind, Actor}
     || #{kind := Kind, supervisor := Sup} <- Configs,
        #{actor := Actor} <- [holt_nif:info(Sup)]
    ],
    ok = start_statements(Marks, Store),
    #renewals{
        types = maps:from_list([{Type, {Config, renewed}} || #{name := Type} = Config <- Configs]),
        at = holt_deadline:new(holt_task_marks:renew_ms())
    }.

-spec start_statements([{Kind :: binary(), host()}], holt_entity_store:store()) -> ok.
start_statements([], _Store) ->
    ok;
start_statements(Marks, Store) ->
    {First, Others} = lists:split(min(length(Marks), ?MARKS_MAX), Marks),
    _ = spawn(holt_entity_store, use, [Store, mark_hosts, [First]]),
    start_statements(Others, Store).

%% @doc Notes and returns which rows this node wakes, after a poll that has found some.
-spec look(HasLease :: boolean(), config()) -> duty().
look(HasLease, #{name := Type} = Config) ->
    Marked = marked(Config),
    Duty = duty(HasLease, Marked, Config),
    ok = holt_node_facts:put({?MODULE, Type}, {Duty, Marked}),
    Duty.

-spec marked(config()) -> [host()].
marked(#{features := #{marked_hosts := _}, name := Type, store := Store}) ->
    case holt_entity_store:use(Store, marked_hosts, [holt_task_marks:valid_ms()]) of
        {ok, Marked} -> Marked;
        {error, _AsBefore} -> element(2, last_look(Type))
    end;
marked(_WithoutMarks) ->
    [].

-spec duty(HasLease :: boolean(), Marked :: [host()], config()) -> duty().
duty(HasLease, [], _Config) ->
    holt_task_marks:duty(HasLease, [], [], []);
duty(HasLease, Marked, #{supervisor := Sup}) ->
    Actors = holt_view:all(Sup),
    Present = [Actor || #{actor := Actor, sight := Sight} <- Actors, Sight =/= absent],
    Known = [Actor || #{actor := Actor} <- Actors] ++ holt_entity_signers:departed(Sup),
    holt_task_marks:duty(HasLease, Marked, Present, Known).

%% @doc Returns the result of the last {@link look/2}.
-spec duty(Type :: module()) -> duty().
duty(Type) ->
    element(1, last_look(Type)).

-spec last_look(Type :: module()) -> {duty(), Marked :: [host()]}.
last_look(Type) ->
    case holt_node_facts:get({?MODULE, Type}) of
        none -> {{all_but, []}, []};
        Look -> Look
    end.

%% @doc Returns whether this node is to wake a due row, which is read only if a mark may matter.
-spec wakes(config(), holt_store:key()) -> boolean() | unknown.
wakes(#{name := Type, store := Store}, Key) ->
    case duty(Type) of
        {Which, []} -> Which =:= all_but;
        Duty -> judge(holt_poller:read(Store, {peek, Key}), Duty)
    end.

%% The holder of the lease also wakes a row that it cannot decode, which reports that.
-spec judge({ok, binary() | none} | {error, term()}, duty()) -> boolean() | unknown.
judge({ok, none}, {Which, _Hosts}) ->
    Which =:= all_but;
judge({ok, Data}, {Which, _Hosts} = Duty) ->
    case holt_entity_row:decode(Data) of
        {ok, Row} -> holt_task_marks:wakes(Duty, Row, os:system_time(millisecond));
        {error, _Reason} -> Which =:= all_but
    end;
judge({error, _Reason}, _Duty) ->
    unknown.
