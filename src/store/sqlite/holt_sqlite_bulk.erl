%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The statements for many rows at once.  Each call of a driver changes threads twice, which
%% costs more than a small row does.
%%
%% The rows are a `VALUES' list, whose length is a power of two, so that few statements have to stay
%% prepared.  The rows that fill it have no kind.
-module(holt_sqlite_bulk).

-export([run/3]).

-export_type([name/0]).

-define(GIVEN_ROW, " WHERE kind = column1 AND key = column2").

-type name() :: acquire | token | insert | update | update_indexed.

%% @doc Takes rows that begin with a kind and a key, and returns the columns of those that matched.
-spec run(holt_sqlite_driver:db(), name(), [[holt_sqlite_driver:parameter()]]) ->
    #{{Kind :: binary(), holt_store:key()} => holt_sqlite_driver:row()}.
run(_Db, _Name, []) ->
    #{};
run(Db, Name, [First | _] = Rows) ->
    Size = 1 bsl ceil(math:log2(length(Rows))),
    Width = length(First),
    Row = iolist_to_binary(["(", lists:join(",", lists:duplicate(Width, "?")), ")"]),
    Given = ["(VALUES ", lists:join($,, lists:duplicate(Size, Row)), ")"],
    Parameters = lists:append(Rows) ++ lists:duplicate((Size - length(Rows)) * Width, -1),
    Found = holt_sqlite_driver:query(Db, sql(Name, Given), Parameters),
    maps:from_list([{{Kind, Key}, Columns} || [Kind, Key | Columns] <- Found]).

-spec sql(name(), Given :: iodata()) -> iodata().
sql(acquire, Given) ->
    [
        ["UPDATE holt_store SET token = token + 1 WHERE rowid IN"],
        [" (SELECT holt_store.rowid FROM ", Given, " CROSS JOIN holt_store" ?GIVEN_ROW ")"],
        " RETURNING kind, key, token, data"
    ];
sql(token, Given) ->
    ["SELECT kind, key, token FROM ", Given, " CROSS JOIN holt_store" ?GIVEN_ROW];
sql(insert, Given) ->
    [
        "INSERT INTO holt_store (kind, key, token, data, due, id, ranks) SELECT column1, column2,",
        " last + 1, column4, nullif(column5, -1), nullif(column6, -1), nullif(column7, -1)",
        [" FROM ", Given, ", holt_tokens WHERE column1 <> -1"],
        " ON CONFLICT (kind, key) DO NOTHING RETURNING kind, key, token"
    ];
sql(update, Given) ->
    update("", Given);
sql(update_indexed, Given) ->
    update(", id = column6, ranks = nullif(column7, -1)", Given).

-spec update(SetMore :: string(), Given :: iodata()) -> iodata().
update(SetMore, Given) ->
    [
        ["UPDATE holt_store SET token = token + 1, data = column4, due = nullif(column5, -1)"],
        [SetMore, " FROM ", Given, ?GIVEN_ROW " AND token = column3 RETURNING kind, key, token"]
    ].
