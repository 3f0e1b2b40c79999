%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Covers this node's takeovers of rows with signatures ({@link holt_signature}).
%%
%% A statement may run late, so its signatures are looked at after its answer, and written then if
%% they have ended.  That round trip is rare: one statement at a time renews those of all types
%% beside its own work.
-module(holt_postgres_signer).

-export([offer/3, start_renewal/1, stay_visible/1, cover/1, cover/2, has_signed/1, write/2]).
-export([announce/2, mark_hosts/2]).

-export_type([signing/0, renewal/0]).

%% A statement renews the signatures that end within this time.
-define(MARGIN_MS, 2500).
%% A save renews them once they have ended this long ago, well within the minute that they are kept.
-define(UNSIGNED_MS, 20000).
%% The size of the largest statement.
-define(SIGNATURES_MAX, 128).

-type handle() :: holt_postgres_query:handle().
-type signature() :: holt_signature:signature().
%% The name and time limit of the process that renews.
-type renewer() :: {Name :: atom(), Ms :: pos_integer()}.
%% The copies for which a statement takes rows.
%% `anonymous': a user's store calls this one, and its query function may work in no other process.
-type signing() :: {renewer(), [{signature(), Copy :: pid()}]} | anonymous.
-opaque renewal() :: pid() | none.

%% @doc Notes the signature that the next copies of a type will usually have.
-spec offer(handle(), Type :: module(), signature() | none) -> ok.
offer(#{scope := Scope}, Type, Signature) ->
    holt_node_facts:put({?MODULE, Type}, {Scope, Signature}).

%% @doc Renews the handle's signatures in the background, if they end soon.
-spec start_renewal(handle()) -> renewal().
start_renewal(#{signing := anonymous}) ->
    none;
start_renewal(#{signing := {Renewer, _Copies}} = Handle) ->
    case ending(?MARGIN_MS, Handle) of
        [] -> none;
        Needed -> spawn(fun() -> renew(Renewer, Needed, Handle) end)
    end.

%% @doc Signs in the background if this node has not done so for a while.  A node whose entities are
%% all active takes no row, and {@link holt_entity_signers} must still find it.
-spec stay_visible(handle()) -> ok.
stay_visible(#{signing := anonymous}) ->
    ok;
stay_visible(#{signing := {Renewer, _Copies}} = Handle) ->
    Ends = maps:values(valid(Handle)),
    case Ends =/= [] andalso holt_deadline:left(lists:max(Ends) + ?UNSIGNED_MS) =:= 0 of
        true ->
            _ = spawn(fun() -> renew(Renewer, [], Handle) end),
            ok;
        false ->
            ok
    end.

%% @doc Returns when the table has signatures that cover the handle's takeovers until now.
-spec cover(handle()) -> ok | {error, term()}.
cover(Handle) ->
    cover(none, Handle).

%% @doc Like {@link cover/1}.  It waits for the renewal only if a signature has ended.
-spec cover(renewal(), handle()) -> ok | {error, term()}.
cover(Renewal, Handle) ->
    _ = has_lost_copy(Handle) andalso holt_postgres_witness:doubt(Handle),
    case ending(0, Handle) of
        [] ->
            ok;
        _Ended ->
            ok = await(Renewal),
            sign(ending(0, Handle), Handle)
    end.

%% @doc Returns whether the table may still show a signature of this node.
-spec has_signed(handle()) -> boolean().
has_signed(#{scope := Scope} = Handle) ->
    IsKept = fun(Until) -> holt_deadline:left(Until + holt_signature:kept_ms()) > 0 end,
    Announced = [Ms || Ms <- [holt_node_facts:get({?MODULE, announced, Scope})], Ms =/= none],
    lists:any(IsKept, Announced ++ maps:values(valid(Handle))).

%% A copy that was killed may have a successor here, which its signature does not concern.
-spec has_lost_copy(handle()) -> boolean().
has_lost_copy(#{signing := anonymous}) ->
    false;
has_lost_copy(#{signing := {_Renewer, Copies}}) ->
    lists:any(fun({_Signature, Pid}) -> not is_process_alive(Pid) end, Copies).

-spec ending(WithinMs :: non_neg_integer(), handle()) -> [signature()].
ending(Ms, Handle) ->
    Valid = valid(Handle),
    Then = holt_deadline:new(Ms),
    [Signature || Signature <- needed(Handle), maps:get(Signature, Valid, Then) =< Then].

-spec needed(handle()) -> [signature()].
needed(#{signing := anonymous, kind := Kind}) ->
    [holt_signature:anonymous(Kind)];
needed(#{signing := {_Renewer, Copies}}) ->
    lists:usort([Signature || {Signature, _Pid} <- Copies]).

-spec valid(handle()) -> #{signature() => UntilMs :: integer()}.
valid(#{scope := Scope}) ->
    case holt_node_facts:get({?MODULE, valid, Scope}) of
        none -> #{};
        Valid -> Valid
    end.

-spec await(renewal()) -> ok.
await(none) ->
    ok;
await(Renewal) ->
    Monitor = monitor(process, Renewal),
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    end.

%% The name keeps the renewals to one connection of the pool.  A failure needs no report, since the
%% load that finds its signature ended writes it again.
-spec renew(renewer(), Needed :: [signature()], handle()) -> ok.
renew({Name, Ms}, Needed, Handle) ->
    try register(Name, self()) of
        true ->
            Signatures = lists:sublist(lists:uniq(Needed ++ offered(Handle)), ?SIGNATURES_MAX),
            _ = holt_deadline:within(fun() -> sign(Signatures, Handle) end, Ms),
            ok
    catch
        error:badarg -> ok
    end.

-spec offered(handle()) -> [signature()].
offered(#{scope := Scope}) ->
    [
        Signature
     || {Type, _OrphanMs} <- holt_nif:instances(),
        {Its, Signature} <- [holt_node_facts:get({?MODULE, Type})],
        Its =:= Scope,
        Signature =/= none
    ].

%% Two processes that sign at once may forget each other's entries, which costs only a statement.
-spec sign([signature()], handle()) -> ok | {error, term()}.
sign([], _Handle) ->
    ok;
sign(Signatures, #{scope := Scope} = Handle) ->
    Began = holt_deadline:now_ms(),
    case write(Handle, Signatures) of
        {ok, AreStored} ->
            ok = holt_postgres_witness:note_support(AreStored, Handle),
            Lasts = AreStored orelse lacks_signatures(Handle),
            holt_node_facts:put({?MODULE, valid, Scope}, renewed(Lasts, Signatures, Began, Handle));
        {error, Reason} ->
            {error, Reason}
    end.

%% After a refusal that may pass, the next load or save signs again.
-spec renewed(Lasts :: boolean(), [signature()], BeganMs :: integer(), handle()) -> map().
renewed(true, Signatures, Began, Handle) ->
    Kept = maps:filter(fun(_Signature, Until) -> Until > Began end, valid(Handle)),
    maps:merge(Kept, maps:from_keys(Signatures, Began + holt_signature:valid_ms()));
renewed(false, Signatures, Began, _Handle) ->
    maps:from_keys(Signatures, Began - ?UNSIGNED_MS).

%% A trigger that pauses all writes gives the same errors as a table that takes no signature.  But
%% that table has had none lately, so no other node relies on them.
-spec lacks_signatures(handle()) -> boolean().
lacks_signatures(#{quoted_table := Table} = Handle) ->
    Sql = <<
        "SELECT token FROM ", Table/binary,
        " WHERE kind = '$holt_nodes' AND lease_until > now() - interval '1 day' LIMIT 1"
    >>,
    holt_postgres_query:send_text(Handle, Sql, []) =:= {ok, []}.

%% @doc Stores up to 128 announcements of {@link holt_occupancy}.  A table that takes none shows no
%% stranger either.
-spec announce(handle(), [{Kind :: binary(), holt_nif:actor()}, ...]) -> ok | {error, term()}.
announce(#{scope := Scope} = Handle, Hosts) ->
    case write(Handle, [holt_signature:announcement(Kind, Host) || {Kind, Host} <- Hosts]) of
        {ok, true} -> holt_node_facts:put({?MODULE, announced, Scope}, holt_deadline:now_ms());
        {ok, false} -> ok;
        {error, Reason} -> {error, Reason}
    end.

%% @doc Stores up to 128 marks of {@link holt_task_marks}.
-spec mark_hosts(handle(), [{Kind :: binary(), holt_nif:actor()}, ...]) -> ok | {error, term()}.
mark_hosts(Handle, Marks) ->
    case write(Handle, [holt_signature:task_mark(Kind, Host) || {Kind, Host} <- Marks]) of
        {ok, _AreStored} -> ok;
        {error, Reason} -> {error, Reason}
    end.

%% @doc Stores up to 128 signatures.
%%
%% A table that is partitioned by kind may serve the entities and yet take no signature.  The other
%% nodes find that out too, and check their tokens.  They cannot know of a failure that passes.
-spec write(handle(), [signature(), ...]) -> {ok, AreStored :: boolean()} | {error, term()}.
write(Handle, Signatures) ->
    {Size, Values} = holt_postgres_sql:padded([[Signature] || Signature <- Signatures]),
    case holt_postgres_query:send(Handle, {sign, Size}, Values) of
        {ok, Rows} ->
            {ok, length(Rows) =:= length(Signatures)};
        {error, Reason} ->
            case holt_postgres_error:is_of_schema(Reason) of
                true -> {ok, false};
                false -> {error, Reason}
            end
    end.
