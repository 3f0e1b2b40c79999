%% SPDX-License-Identifier: Apache-2.0
%% @doc Starts, fills and queries the type holt_ct_lot, on version 2 of the table.
-module(holt_ct_lots).

-compile([export_all, nowarn_export_all]).

-define(LOT, holt_ct_lot).

set_up(Config) ->
    _ = holt_ct_writer:set_up([], Config),
    migrate(Config, holt_store_postgres:schema(#{from => 1, version => 2})),
    Config.

tear_down() ->
    ok = holt_ct_postgres:fault(none),
    stop(),
    holt_ct_writer:tear_down().

migrate(Config, Statements) ->
    [sql(Config, Statement) || Statement <- Statements].

sql(Config, Sql) ->
    {ok, Rows} = holt_ct_writer:sql(Config, iolist_to_binary(Sql)),
    Rows.

%% Replaces the running type.  The poller leaves the rows that a test has planted alone.
start(Options) ->
    stop(),
    Defaults = #{
        store => holt_ct_postgres:store(#{}),
        index => [status, price, title, migrated, loaded, d, v, w],
        settle_ms => 1,
        store_ms => 30000,
        poll_ms => 600000
    },
    {ok, Pid} = holt_entity:start_link(?LOT, maps:merge(holt_ct_sqlite:over(Defaults), Options)),
    unlink(Pid).

stop() ->
    [gen_server:stop(Pid) || Pid <- [whereis('holt.holt_ct_lot.entities')], is_pid(Pid)].

call(Id, Request) ->
    holt_entity:call(?LOT, Id, Request, 30000).

%% Saves the states at once, so that they share statements.
put_all(Pairs) ->
    Test = self(),
    Put = fun(Id, State) ->
        put('$callers', [Test]),
        call(Id, {put, State})
    end,
    Calls = [holt_ct_writer:spawn_call(fun() -> Put(Id, State) end) || {Id, State} <- Pairs],
    [ok] = lists:usort(holt_ct_writer:results(Calls)).

%% Returns all pages of a listing, which are short so that cursors are needed.
listed(Options) ->
    Add = fun(Listed, Earlier) -> [Listed | Earlier] end,
    lists:reverse(holt_entity:fold(?LOT, Add, [], maps:merge(#{limit => 3}, Options))).

%% Returns the ids that meet the tests, and checks that they are counted.
found(Where) ->
    Ids = listed(#{where => Where}),
    {Same, Same} = {length(Ids), holt_entity:count(?LOT, #{where => Where})},
    lists:sort(Ids).

explained(Module, Function, Arguments) ->
    try apply(Module, Function, Arguments) of
        Result -> error({returned, Result})
    catch
        error:badarg:Stack -> erl_error:format_exception(error, badarg, Stack)
    end.
