%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Records the fields that a `reindex' has given to all rows ({@link holt_field_mark}).  Runs
%% in the caller.
%%
%% The fields become pending before the members are asked for theirs.  So a member that lacks one
%% is either asked, or starts later and removes it from the mark.  They are asked again at the end,
%% since an unconnected node shows only while it uses the table.
-module(holt_entity_backfill).

-export([around/2]).

-define(ASK_MS, 5000).

-type config() :: holt_entity_pages:config().
-type name() :: holt_entity_index:name().
-type result() :: ok | {error, holt_entity:not_reindexed()}.
%% Keeps these fields from counting.
-type obstacle() :: {{older_members, node()} | {unconnected_nodes, pos_integer()}, [name(), ...]}.

%% @doc Runs a sweep that indexes all rows.  The rows that it reports may never get their fields,
%% and must not stop all queries.
-spec around(fun(() -> result()), config()) -> result().
around(Sweep, #{store := Store} = Config) ->
    #{fields := Fields} = holt_entity_store:identity(Store),
    Mark = holt_entity_coverage:mark(Config),
    case Mark =/= none andalso Fields -- holt_field_mark:complete(Mark) of
        [_ | _] = Added -> add(Added, Sweep, Config);
        _NoneToAdd -> Sweep()
    end.

-spec add([name(), ...], fun(() -> result()), config()) -> result().
add(Added, Sweep, Config) ->
    <<Ticket:64, _/binary>> = erlang:md5(term_to_binary({make_ref(), os:system_time()})),
    Begun = update(fun(Mark) -> holt_field_mark:begin_reindex(Added, Ticket, Mark) end, Config),
    Before = obstacles(Added, Config),
    Swept = Sweep(),
    Obstacles = Before ++ obstacles(Added, Config),
    Counted = Added -- lists:append([Fields || {_Why, Fields} <- Obstacles]),
    Tickets = maps:with(Counted, holt_field_mark:pending(Begun)),
    _ = update(fun(Mark) -> holt_field_mark:end_reindex(Tickets, Mark) end, Config),
    %% This read also allows for a node of 0.11.0 that has come and gone.
    Lacking = Added -- holt_field_mark:complete(or_empty(holt_entity_coverage:mark(Config))),
    case Lacking of
        [] -> Swept;
        [_ | _] -> {error, why([Why || {Why, _Fields} <- Obstacles], Lacking)}
    end.

-spec update(fun((Mark) -> Mark), config()) -> Mark when Mark :: holt_field_mark:mark().
update(Change, #{store := Store}) ->
    Found = holt_entity_pages:answer(holt_store_fields:update(Change, Store)),
    or_empty(holt_store_fields:mark(Found)).

-spec or_empty(Mark | none) -> Mark when Mark :: holt_field_mark:mark().
or_empty(none) -> #{};
or_empty(Mark) -> Mark.

%% A connected node may save before it is seen as a member, so all are asked.  Silence counts only
%% for a member, or for a lost one that has used the table lately.  A node that cannot be asked, as
%% from a release task, is no obstacle if the roster shows that it has this node's fields.
-spec obstacles([name(), ...], config()) -> [obstacle()].
obstacles(Added, #{supervisor := Sup, host := Host} = Config) ->
    ok = holt_orders:await_ready(Sup),
    {Signers, Unknown} = holt_entity_signers:find_with_other_fields(Config),
    Members = Signers ++ holt_entity_remote:hosts(Sup),
    Nodes = lists:usort(Members ++ nodes()) -- [node()],
    OfMembers = [
        {{older_members, Node}, Lacking}
     || {Node, List} <- holt_store_fields:lists_of(Host, Nodes, ?ASK_MS),
        List =/= silent orelse lists:member(Node, Members),
        [_ | _] = Lacking <- [lacking(Added, List)]
    ],
    OfMembers ++ [{{unconnected_nodes, Unknown}, Added} || Unknown > 0].

%% No added field is in the first list.
-spec lacking(Added :: [name()], holt_field_mark:list_of_node() | silent) -> [name()].
lacking(Added, Fields) when is_list(Fields) -> Added -- Fields;
lacking(Added, _FirstOrSilent) -> Added.

-spec why([{atom(), term()}], Lacking :: [name(), ...]) -> holt_entity:not_reindexed().
why(Obstacles, Lacking) ->
    case {lists:usort([Node || {older_members, Node} <- Obstacles]), Obstacles} of
        {[_ | _] = Nodes, _} -> {older_members, Nodes};
        {[], [Unconnected | _]} -> Unconnected;
        {[], []} -> {fields_dropped, Lacking}
    end.
