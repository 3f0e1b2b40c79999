%% SPDX-License-Identifier: Apache-2.0
%% @doc A database that takes 10 ms for each row, and a node's calls at a multiple of what one
%% connection to it can take.  The calls arrive at that rate whether or not earlier ones return.
-module(holt_ct_load).

-export([slow_down/1, reset/1, stored/1]).
-export([child_spec/1, start_link/1, set_factor/1, finish/0, results/0]).

-define(E, holt_ct_entity).
-define(ROW_MS, 10).
-define(ENTITIES, 600).
-define(TIMEOUT_MS, 2000).

slow_down(Db) ->
    Function = io_lib:format(
        "CREATE OR REPLACE FUNCTION lag() RETURNS trigger"
        " AS 'BEGIN PERFORM pg_sleep(~f); RETURN NEW; END' LANGUAGE plpgsql",
        [?ROW_MS / 1000]
    ),
    {ok, _} = holt_ct_postgres:sql(Db, iolist_to_binary(Function)),
    {ok, _} = holt_ct_postgres:sql(Db, <<
        "CREATE TRIGGER lag BEFORE INSERT OR UPDATE ON holt_store"
        " FOR EACH ROW EXECUTE FUNCTION lag()"
    >>),
    ok.

reset(Db) ->
    {ok, _} = holt_ct_postgres:sql(Db, <<"DROP TABLE holt_store">>),
    [{ok, _} = holt_ct_postgres:sql(Db, Statement) || Statement <- holt_store_postgres:schema()],
    ok.

%% Returns how many increments and alarms the rows have.
stored(Db) ->
    {ok, Rows} = holt_ct_postgres:sql(Db, <<"SELECT data FROM holt_store">>),
    States = [State || [Data] <- Rows, {ok, #{state := State}} <- [holt_entity_row:decode(Data)]],
    Sum = fun(Key) -> lists:sum([maps:get(Key, State, 0) || State <- States]) end,
    {Sum(load), Sum(alarm)}.

child_spec(Factor) ->
    #{id => ?MODULE, start => {?MODULE, start_link, [Factor]}}.

start_link(Factor) ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    ok = set_factor(Factor),
    {ok, spawn_link(fun() -> loop(holt_deadline:new(0), 0) end)}.

set_factor(Factor) ->
    true = ets:insert(?MODULE, {factor, Factor}),
    ok.

%% Ends the load, and waits for its calls.
finish() ->
    ok = set_factor(0),
    holt_ct:await_equal(0, fun() -> count(running, 0) end),
    ok.

%% Counts the calls by their result, and the increments as `added' or `unsure'.
results() ->
    maps:without([factor, running], maps:from_list(ets:tab2list(?MODULE))).

loop(Due, Number) ->
    timer:sleep(holt_deadline:left(Due)),
    Factor = ets:lookup_element(?MODULE, factor, 2),
    count(running, Factor),
    [spawn(fun() -> call({node(), Number, N}) end) || N <- lists:seq(1, Factor)],
    loop(Due + ?ROW_MS, Number + 1).

call(Seed) ->
    Request =
        case erlang:phash2({request, Seed}, 10) of
            0 -> {alarm, 100};
            1 -> {set, flag, on};
            _ -> {add, load}
        end,
    Id = {load, erlang:phash2(Seed, ?ENTITIES)},
    Result =
        try holt_entity:call(?E, Id, Request, ?TIMEOUT_MS) of
            _Reply -> ok
        catch
            exit:{{Kind, _}, _} -> Kind;
            exit:{Why, _} -> Why;
            error:badarg -> not_started
        end,
    count(Result, 1),
    case Request of
        {add, _} when Result =:= ok -> count(added, 1);
        {add, _} when Result =:= timeout; Result =:= outcome_unknown -> count(unsure, 1);
        _ -> ok
    end,
    count(running, -1).

count(Key, Step) ->
    ets:update_counter(?MODULE, Key, Step, {Key, 0}).
