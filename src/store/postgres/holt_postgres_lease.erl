%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Renews the polling leases of several entity types in one table, with one statement.  See
%% {@link holt_entity_leasing}.
%%
%% The row of a lease has the kind `$holt_pollers', and the type's kind as its key.  Its data are
%% the members of the cluster that holds it, as actors of 8 bytes, the writer first.
-module(holt_postgres_lease).

-export([renew/2]).

-define(KIND, <<"$holt_pollers">>).

-type claim() :: holt_store_features:claim().

%% @doc Returns for each claim whether the lease was free or that of its cluster.
-spec renew(holt_postgres_query:handle(), [{holt_postgres_query:handle(), claim()}, ...]) ->
    {ok, [boolean()]} | {error, term()}.
renew(Handle, Claims) ->
    Given = [[Kind, Members, Known, Ms] || {#{kind := Kind}, {Members, Known, Ms}} <- Claims],
    {Size, Values} = holt_postgres_sql:padded(Given),
    case holt_postgres_query:send(Handle, {pollers, Size}, [?KIND | Values]) of
        {ok, Rows} -> {ok, [lists:member([Kind], Rows) || [Kind | _] <- Given]};
        {error, Reason} -> {error, Reason}
    end.
