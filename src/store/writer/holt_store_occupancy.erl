%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Announces this node's entity types in their table, and finds the strangers there
%% ({@link holt_occupancy}).
%%
%% It has no process and no timer.  The looks come with the polls, and a poll or another statement
%% starts a renewal, so a node with a long `poll_ms' still lets its database sleep.  One statement
%% announces all types of a table.  Two processes may do that at once; the stay that either notes is
%% true by itself.
-module(holt_store_occupancy).

-export([enrol/3, is_enrolled/1, before_takeover/1, after_poll/1, after_work/1, trust/1]).

%% The size of the largest statement.
-define(TYPES_MAX, 128).
-define(RETRY_MS, 500).
%% The members may change twice within the millisecond that identifies a change.
-define(CLUSTER_MS, 250).

-type store() :: holt_entity_store:store().
-type actor() :: holt_nif:actor().
%% Returns the actors of a type that are no strangers.
-type cluster_of() :: fun((module()) -> [actor()]).

-record(member, {
    type :: module(),
    kind :: binary(),
    actor :: actor(),
    table :: Monitor :: atom(),
    cluster_of :: cluster_of()
}).

%% @doc Notes the actor by which a type announces itself, or with `none' that it does not.  The
%% function must be external.
-spec enrol(store(), actor() | none, cluster_of()) -> ok.
enrol(Store, Actor, ClusterOf) ->
    #{type := Type, kind := Kind} = holt_entity_store:identity(Store),
    case Actor =/= none andalso holt_entity_store:has(announce, Store) of
        true ->
            Table = holt_entity_store:monitor(Store),
            holt_node_facts:put({?MODULE, member, Type}, #member{
                type = Type, kind = Kind, actor = Actor, table = Table, cluster_of = ClusterOf
            });
        false ->
            holt_node_facts:put({?MODULE, member, Type}, none)
    end.

-spec is_enrolled(store()) -> boolean().
is_enrolled(Store) ->
    member(Store) =/= none.

%% @doc Returns `ok' if a statement that begins now may take rows of the store's type.  It sends its
%% own statements from the calling process.
-spec before_takeover(store()) -> ok | holt_entity_store:failure().
before_takeover(Store) ->
    before_takeover(member(Store), [announce, look], Store).

-spec before_takeover(#member{} | none, Untried :: [announce | look], store()) ->
    ok | holt_entity_store:failure().
before_takeover(none, _Untried, _Store) ->
    ok;
before_takeover(Member, Untried, Store) ->
    Look = last_look(Store),
    Now = holt_deadline:now_ms(),
    Step = holt_occupancy:before_takeover(stay(Member), Look, cluster(Member, Look), Now),
    case lists:member(Step, Untried) andalso run(Step, Store) of
        false when Step =:= go -> ok;
        false -> {transient, other_cluster};
        ok -> before_takeover(Member, lists:delete(Step, Untried), Store);
        Failure -> Failure
    end.

%% @doc Returns for how long the copies of a type may do without checks of their tokens.
-spec trust(store()) -> holt_occupancy:trust().
trust(Store) ->
    case member(Store) of
        none ->
            none;
        Member ->
            Look = last_look(Store),
            holt_occupancy:trust(stay(Member), Look, cluster(Member, Look))
    end.

%% @doc Renews the announcements of a table in the background, if one of these types needs that.
-spec after_poll([store(), ...]) -> ok.
after_poll(Stores) ->
    case lists:search(fun(Store) -> needs_renewal(member(Store), Store) end, Stores) of
        {value, Store} -> start([announce, look], Store);
        false -> ok
    end.

%% @doc Like {@link after_poll/1}, and also makes up for a look that no poll has brought.
-spec after_work(store()) -> ok.
after_work(Store) ->
    Member = member(Store),
    case needs_renewal(Member, Store) of
        true -> start([announce, look], Store);
        false when Member =:= none -> ok;
        false -> start([look || needs_look(Store)], Store)
    end.

%% A member without entities of its own stays announced, so that it need not wait at a failover.
-spec needs_renewal(#member{} | none, store()) -> boolean().
needs_renewal(none, _Store) ->
    false;
needs_renewal(#member{type = Type} = Member, Store) ->
    holt_occupancy:is_ending(stay(Member), holt_deadline:now_ms()) andalso
        is_positive(holt_nif:count(Type)) andalso
        not is_tuple(holt_store_status:status(Store)).

-spec is_positive(non_neg_integer() | holt_nif:invalid()) -> boolean().
is_positive(Count) ->
    is_integer(Count) andalso Count > 0.

-spec needs_look(store()) -> boolean().
needs_look(Store) ->
    holt_occupancy:needs_look(last_look(Store), holt_deadline:now_ms()).

%%--------------------------------------------------------------------
%% Statements

%% The name keeps this work to one connection of the pool, and is held through a pause after a
%% failure.  That needs no report, since the next takeover meets it too.
-spec start([announce | look], store()) -> ok.
start([], _Store) ->
    ok;
start(Steps, Store) ->
    Name = holt_atom:derive("", holt_entity_store:monitor(Store), ".occupancy"),
    _ = whereis(Name) =:= undefined andalso spawn(fun() -> run_alone(Name, Steps, Store) end),
    ok.

-spec run_alone(Name :: atom(), [announce | look], store()) -> ok.
run_alone(Name, Steps, Store) ->
    Run = fun() -> lists:all(fun(Step) -> run_if_needed(Step, Store) =:= ok end, Steps) end,
    try register(Name, self()) of
        true ->
            case holt_deadline:within(Run, holt_entity_store:timeout(Store)) of
                {ok, true} -> ok;
                _Failed -> timer:sleep(?RETRY_MS)
            end
    catch
        error:badarg -> ok
    end.

-spec run_if_needed(announce | look, store()) -> ok | holt_entity_store:failure().
run_if_needed(announce, Store) ->
    run(announce, Store);
run_if_needed(look, Store) ->
    case trust(Store) =:= none orelse needs_look(Store) of
        true -> run(look, Store);
        false -> ok
    end.

-spec run(announce | look, store()) -> ok | holt_entity_store:failure().
run(announce, Store) ->
    announce(members(Store), Store);
run(look, Store) ->
    holt_entity_store:use_here(Store, look, [[Kind || #member{kind = Kind} <- members(Store)]]).

-spec announce([#member{}], store()) -> ok | holt_entity_store:failure().
announce([], _Store) ->
    ok;
announce(Members, Store) ->
    {Some, Others} = lists:split(min(length(Members), ?TYPES_MAX), Members),
    Hosts = [{Kind, Actor} || #member{kind = Kind, actor = Actor} <- Some],
    Began = holt_deadline:now_ms(),
    case holt_entity_store:use_here(Store, announce, [Hosts]) of
        ok ->
            Answered = holt_deadline:now_ms(),
            %% Any process that sees the stay may look at once, and only a look that begins in a
            %% later millisecond counts.
            timer:sleep(1),
            lists:foreach(fun(Member) -> extend(Member, Began, Answered) end, Some),
            announce(Others, Store);
        Failure ->
            Failure
    end.

%%--------------------------------------------------------------------
%% What this node knows

-spec member(store()) -> #member{} | none.
member(Store) ->
    holt_node_facts:get({?MODULE, member, map_get(type, holt_entity_store:identity(Store))}).

-spec members(store()) -> [#member{}].
members(Store) ->
    Table = holt_entity_store:monitor(Store),
    [
        Member
     || {Type, _OrphanMs} <- holt_nif:instances(),
        #member{table = Its} = Member <- [holt_node_facts:get({?MODULE, member, Type})],
        Its =:= Table
    ].

%% A type that has started anew has another actor.
-spec stay(#member{}) -> holt_occupancy:stay().
stay(#member{type = Type, actor = Actor}) ->
    case holt_node_facts:get({?MODULE, stay, Type}) of
        {Actor, Stay} -> Stay;
        _NoneOrFormer -> none
    end.

-spec extend(#member{}, BeganMs :: integer(), AnsweredMs :: integer()) -> ok.
extend(#member{type = Type, actor = Actor} = Member, Began, Answered) ->
    Stay = holt_occupancy:extend(stay(Member), Began, Answered),
    holt_node_facts:put({?MODULE, stay, Type}, {Actor, Stay}).

-spec last_look(store()) -> holt_occupancy:look().
last_look(Store) ->
    holt_entity_store:use_locally(Store, last_look, [], none).

%% Each active entity asks about once a second, so the answer is kept.
-spec cluster(#member{}, holt_occupancy:look()) -> [actor()].
cluster(#member{actor = Actor}, none) ->
    [Actor];
cluster(#member{actor = Actor}, {_Began, [{Actor, _Until}]}) ->
    [Actor];
cluster(#member{type = Type, actor = Actor, cluster_of = ClusterOf}, _Look) ->
    Change = {Actor, holt_news:changed_ms(Type)},
    Now = holt_deadline:now_ms(),
    case holt_node_facts:get({?MODULE, cluster, Type}) of
        {Change, Until, Actors} when Now < Until ->
            Actors;
        _NoneOrOutdated ->
            Actors = [Actor | ClusterOf(Type)],
            ok = holt_node_facts:put({?MODULE, cluster, Type}, {Change, Now + ?CLUSTER_MS, Actors}),
            Actors
    end.
