%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads a map or supervisor of release 0.1.0 by rpc.  This module relies on that release's
%% internals, which cannot change.  Its functions raise if the member stops or does not answer.
-module(holt_import_source).

-export([root/2, watch/1, head/1, log/2, read/3, view/1, given/1, call/4, rpc/4, attempt/1]).

-export_type([changes/0, cursor/0]).

%% Encoded values or child records, by key.
-type changes() :: #{term() => binary() | deleted}.
-type cursor() :: non_neg_integer() | none.
-type member() :: holt_nif:member().

-define(CALL_MS, 3000).
-define(BATCH, 500).

%% @doc Returns the root of an old member that is of this instance's type and admits it.
-spec root(member(), holt_options:config()) -> pid() | undefined.
root({_, Node} = Member, #{name := Name, keys := Keys}) ->
    Count = map_get(Keys, #{map => size, children => children_count}),
    try
        %% This fails at once for holtd, which serves no rpc.
        _ = call(Member, holt_nif, Count, []),
        true = holt_legacy:is_old(Member),
        {ok, Members} = call(Member, holt_members, load, []),
        true = rpc(Node, holt_members, is_member, [{Name, node()}, Members]),
        call(Member, holt_instance, root, [])
    catch
        error:Reason when Reason =/= {erpc, timeout} -> undefined
    end.

%% @doc Turns on the change log of a member, old or new.  It stays on after a first subscription.
-spec watch(member()) -> ok.
watch({Name, Node}) ->
    Ref = make_ref(),
    Ask = fun(What) -> gen_server:call({holt_events:process_name(Name), Node}, What, ?CALL_MS) end,
    ok = Ask({subscribe, Ref, self(), entries, {key, Ref}, none, false}),
    ok = Ask({unsubscribe, Ref}).

%% @doc Returns the end of the change log.
-spec head(member()) -> cursor().
head(Member) ->
    call(Member, holt_nif, head, []).

%% @doc Returns the last change of each key since the cursor, unless the log has overflowed.
-spec log(member(), cursor()) -> {changes(), cursor()} | missed.
log(_Member, none) -> missed;
log(Member, From) -> log(Member, From, head(Member), #{}).

-spec log(member(), cursor(), cursor(), changes()) -> {changes(), cursor()} | missed.
log(_Member, From, Head, Changes) when From >= Head ->
    {Changes, From};
log(Member, From, Head, Changes) ->
    case call(Member, holt_nif, changes, [From, ?BATCH]) of
        {missed, _, _} -> missed;
        {Batch, Next} -> log(Member, Next, Head, lists:foldl(fun logged/2, Changes, Batch))
    end.

-spec logged(holt_nif:change(), changes()) -> changes().
logged({unregistered, _, Key, _, _, _}, Changes) -> Changes#{Key => deleted};
logged({_, _, Key, _, Value, _}, Changes) -> Changes#{Key => Value};
logged(_Membership, Changes) -> Changes.

%% @doc Returns `some' changes since the cursor or, without a usable cursor, `all' entries.
-spec read(member(), map | children, cursor()) -> {some | all, changes(), cursor()}.
read({Name, Node} = Member, Type, Cursor) ->
    case log(Member, Cursor) of
        missed ->
            Head = head(Member),
            {all, scan(Member, Type, 0, #{}), Head};
        {Changes, Next} when Type =:= map; Changes =:= #{} ->
            {some, Changes, Next};
        {Changes, Next} ->
            Ids = maps:keys(Changes),
            Found = rpc(Node, lists, zipwith, [fun holt_nif:child_get/2, [Name || _ <- Ids], Ids]),
            {some, maps:from_list(lists:zip(Ids, lists:map(fun record/1, Found))), Next}
    end.

-spec record(tuple() | none) -> binary() | deleted.
record(none) -> deleted;
record({ended, _, _, _, _, _, _}) -> deleted;
record({_, Value, _, _, _, _, _}) -> Value.

-spec scan(member(), map | children, non_neg_integer() | done, changes()) -> changes().
scan(_Member, _Type, done, Entries) ->
    Entries;
scan(Member, map, Cursor, Entries) ->
    {Pairs, Next} = call(Member, holt_nif, pairs, [Cursor, all]),
    scan(Member, map, Next, maps:merge(Entries, maps:from_list(Pairs)));
scan(Member, children, Cursor, Entries) ->
    {Records, Next} = call(Member, holt_nif, children, [Cursor]),
    Pairs = [{Id, Value} || {Id, State, Value} <- Records, State =/= ended],
    scan(Member, children, Next, maps:merge(Entries, maps:from_list(Pairs))).

%% @doc Returns the incarnations that a member knows, and the members that it sees, less daemons.
-spec view(member()) -> {[holt_nif:actor()], [member()]}.
view({_, Node} = Member) ->
    #{actors := Actors} = call(Member, holt_nif, info, []),
    Hidden = rpc(Node, erlang, nodes, [hidden]),
    Seen = [M || {_, At} = M <- call(Member, holt_nif, members, []), not lists:member(At, Hidden)],
    {[Actor || #{actor := Actor} <- Actors], Seen}.

%% @doc Returns the `meta' option that a member was started with.
-spec given(member()) -> [{term(), term()}].
given(Member) ->
    maps:get(meta, element(2, call(Member, sys, get_state, []))).

%% @doc Calls a function on the member's node, with the member's name as the first argument.
-spec call(member(), module(), atom(), [term()]) -> term().
call({Name, Node}, Module, Function, Arguments) ->
    rpc(Node, Module, Function, [Name | Arguments]).

%% @doc Calls a function on a connected node.
-spec rpc(node(), module(), atom(), [term()]) -> term().
rpc(Node, Module, Function, Arguments) ->
    holt_remote:is_linked(Node) orelse error({erpc, noconnection}),
    case erpc:call(Node, Module, Function, Arguments, ?CALL_MS) of
        {invalid, Cause} -> error(Cause);
        Result -> Result
    end.

%% @doc Runs a function that calls an old node, and returns what it raises.
-spec attempt(fun(() -> Result)) -> Result | {failed, term()}.
attempt(Fun) ->
    try
        Fun()
    catch
        _:Reason -> {failed, Reason}
    end.
