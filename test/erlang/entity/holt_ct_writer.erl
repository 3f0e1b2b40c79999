%% SPDX-License-Identifier: Apache-2.0
%% @doc Entities of holt_ct_entity on the test's node, with a PostgreSQL server whose statements the
%% test can hold.
-module(holt_ct_writer).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

-define(E, holt_ct_entity).

%% The test gets these events of entities as `{event, Event, Id, Measurements}'.
set_up(Events, Config) ->
    ok = holt_ct_sqlite:set_up(Config),
    ok = application:set_env(holt, default, false),
    Me = self(),
    Handler = fun([_, _, Event], Values, #{id := Id}) -> Me ! {event, Event, Id, Values} end,
    ok = application:set_env(holt, telemetry, {Handler, [[holt, entity, E] || E <- Events]}),
    {ok, _} = application:ensure_all_started(holt),
    ok = holt_ct_postgres:fault(none),
    {ok, _} = sql(Config, <<"DROP TABLE holt_store">>),
    [{ok, _} = sql(Config, Statement) || Statement <- holt_store_postgres:schema()],
    {ok, _} = holt_ct_postgres:start_pool(map_get(port, db(Config))),
    Config.

tear_down() ->
    ok = holt_ct_postgres:fault(none),
    [gen_server:stop(Pid) || Pid <- [whereis('holt.holt_ct_entity.entities')], is_pid(Pid)],
    [unlink(Pid) andalso holt_ct:kill(Pid) || Pid <- [whereis(holt_ct_postgres)], is_pid(Pid)],
    ok = application:stop(holt),
    application:unset_env(holt, telemetry),
    application:unset_env(holt, default).

%%--------------------------------------------------------------------
%% Statements

%% From now on each statement of an entity waits for an order, except the insert of a placeholder
%% and those that only read.
hold() ->
    Me = self(),
    Hold = fun(Sql, _, Run) ->
        IsOfEntity = self() =/= Me andalso not holt_ct_postgres:is_upkeep(Sql),
        case IsOfEntity andalso binary:match(Sql, [<<"UPDATE">>, <<"DELETE">>]) of
            {_, _} -> obey(Me, Run);
            _ -> Run()
        end
    end,
    ok = holt_ct_postgres:fault({through, Hold}).

obey(Test, Run) ->
    Test ! {held, self()},
    receive
        run -> Run();
        lose_reply -> {ok, _} = Run(), {error, closed};
        io_error -> {error, [{code, <<"58030">>}]};
        {answer, Result} -> Result
    end.

held() ->
    Pid = held(30000),
    ?assert(is_pid(Pid)),
    Pid.

held(Ms) ->
    receive
        {held, Pid} -> Pid
    after Ms -> none
    end.

release(Statement) ->
    Statement ! run.

release_all() ->
    ok = holt_ct_postgres:fault(none),
    _ = sys:get_state(holt_entity_store:writer(store())),
    [release(Pid) || Pid <- processes(), is_statement(Pid)].

is_statement(Pid) ->
    process_info(Pid, initial_call) =:= {initial_call, {holt_writer, perform, 2}}.

count_statements() ->
    Count = counters:new(1, []),
    Counted = fun(Sql, _, Run) ->
        IsPoll = holt_ct_postgres:is_poll(Sql) orelse holt_ct_postgres:is_upkeep(Sql),
        IsPoll orelse is_check(Sql) orelse counters:add(Count, 1, 1),
        Run()
    end,
    ok = holt_ct_postgres:fault({through, Counted}),
    Count.

is_check(Sql) ->
    binary:match(Sql, <<"found.token">>) =/= nomatch andalso
        binary:match(Sql, <<"UPDATE">>) =:= nomatch.

waiting(Operation, Class) ->
    holt_entity_store:queued([Operation], [Class], store()).

%%--------------------------------------------------------------------
%% Calls

start(Options) ->
    Defaults = #{store => holt_ct_postgres:store(#{}), settle_ms => 1, store_ms => 30000},
    {ok, Pid} = holt_entity:start_link(?E, maps:merge(holt_ct_sqlite:over(Defaults), Options)),
    unlink(Pid).

call(Id, Request) -> holt_entity:call(?E, Id, Request, 30000).

async(Id, Request) -> async(Id, Request, 30000).
async(Id, Request, Options) -> spawn_call(fun() -> holt_entity:call(?E, Id, Request, Options) end).
async_delete(Id) -> spawn_call(fun() -> holt_entity:delete(?E, Id) end).

%% Returns when the entity has handled the call, and the writer has its job.
handled(Id, Request) ->
    Me = self(),
    Call = async(Id, fun(From, State) ->
        Me ! {handling, self()},
        ?E:handle_call(Request, From, State)
    end),
    _ = receive {handling, Entity} -> sys:get_state(Entity) end,
    _ = sys:get_state(holt_entity_store:writer(store())),
    Call.

spawn_call(Fun) ->
    spawn_monitor(fun() ->
        try Fun() of
            Reply -> exit({result, Reply})
        catch
            exit:{Why, {holt_entity, _, _}} -> exit({result, {failed, Why}})
        end
    end).

results(Calls) ->
    [
        receive
            {'DOWN', Monitor, _, _, Reason} -> element(2, {result, _} = Reason)
        end
     || {_, Monitor} <- Calls
    ].

store() -> map_get(store, holt_entity_config:find(?E)).
db(Config) -> proplists:get_value(db, Config).
sql(Config, Sql) -> holt_ct_postgres:sql(db(Config), Sql).
stored(Config, Id) -> map_get(state, row(Config, Id)).

row(Config, Id) ->
    Pieces = pieces(holt_ct_sqlite:path(), Config, holt_entity_key:encode(Id)),
    {ok, Row} = holt_entity_row:decode(iolist_to_binary(Pieces)),
    Row.

%% The driver's time for a value grows with the square of its size, and it gives up after 5 s.  So
%% one statement returns the row in pieces.
pieces(none, Config, Key) ->
    Select = <<
        "SELECT substring(data FROM start FOR 131072) "
        "FROM holt_store, generate_series(1, length(data), 131072) AS start "
        "WHERE key = $1 ORDER BY start"
    >>,
    {ok, [_ | _] = Pieces} = holt_ct_postgres:sql(db(Config), Select, [Key]),
    Pieces;
pieces(Path, _Config, Key) ->
    holt_ct_sqlite:sql(Path, "SELECT data FROM holt_store WHERE key = ?", [{blob, Key}]).

%% The casts in an entity's row, by their receivers.
unsent(Config, Id) ->
    Parcels = holt_stored_casts:parcels(map_get(outbox, row(Config, Id))),
    maps:from_list([{Receiver, Parcel} || #{receiver := Receiver} = Parcel <- Parcels]).

rows(Config) ->
    rows(holt_ct_sqlite:path(), Config).

rows(none, Config) ->
    {ok, [[Count]]} = sql(Config, <<"SELECT count(*) FROM holt_store WHERE lease_until IS NULL">>),
    Count;
rows(Path, _Config) ->
    hd(hd(holt_ct_sqlite:sql(Path, "SELECT count(*) FROM holt_store"))).
