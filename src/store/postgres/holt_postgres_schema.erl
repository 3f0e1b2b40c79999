%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The SQL that creates and upgrades the table of {@link holt_store_postgres}.
-module(holt_postgres_schema).

-export([create/2, upgrade/1, index/4]).

%% They are nullable and have no default, so adding them rewrites no row.
-define(OF_VERSION_2, ["fields jsonb", "id text", "updated_at timestamptz"]).

-spec create(Table :: binary(), Version :: 1 | 2) -> [binary()].
create(Table, Version) ->
    Create = [
        ["CREATE TABLE ", Table, " (\n"],
        "  kind text NOT NULL,\n",
        "  key bytea NOT NULL,\n",
        "  token bigint GENERATED ALWAYS AS IDENTITY,\n",
        "  data bytea NOT NULL DEFAULT '',\n",
        "  due_ms bigint,\n",
        "  lease_until timestamptz,\n",
        [["  ", Column, ",\n"] || Version =:= 2, Column <- ?OF_VERSION_2],
        "  PRIMARY KEY (kind, key)\n)"
    ],
    Index = ["CREATE INDEX ON ", Table, " (kind, due_ms, key) WHERE due_ms IS NOT NULL"],
    [iolist_to_binary(Create), iolist_to_binary(Index)].

-spec upgrade(Table :: binary()) -> [binary()].
upgrade(Table) ->
    Additions = [["ADD COLUMN IF NOT EXISTS ", Column] || Column <- ?OF_VERSION_2],
    [iolist_to_binary(["ALTER TABLE ", Table, " ", lists:join(", ", Additions)])].

%% @doc The planner needs the statistics of the expressions, and ignores those of a partial index.
-spec index(Table :: binary(), Name :: binary(), Fields :: [binary()], Concurrently :: boolean()) ->
    [binary()].
index(Table, Name, Fields, Concurrently) ->
    Create = [
        ["CREATE INDEX ", ["CONCURRENTLY " || Concurrently], $", Name, "\" ON ", Table, " (kind"],
        [[", ", holt_postgres_select:rank(Field)] || Field <- Fields],
        ", key)"
    ],
    [iolist_to_binary(Create), <<"ANALYZE ", Table/binary>>].
