%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Covers this node's takeovers of rows with signatures ({@link holt_signature}).
%%
%% A statement may run late, so its signatures are looked at after its answer, and written then if
%% they have ended.  That round trip is rare: one statement at a time renews those of all types
%% beside its own work.
-module(holt_postgres_signer).

-export([offer/3, renew_during/2, cover/1]).

-export_type([signing/0]).

%% A statement renews the signatures that end within this time.
-define(MARGIN_MS, 2500).
%% The size of the largest statement.
-define(SIGNATURES_MAX, 128).

-type handle() :: holt_postgres_query:handle().
-type signature() :: holt_signature:signature().
%% The copies for which a statement takes rows, and the name of the process that renews.
%% `anonymous': a user's store calls this one, and its query function may work in no other process.
-type signing() :: {Renewer :: atom(), [{signature(), Copy :: pid()}]} | anonymous.

%% @doc Notes the signature that the next copies of a type will usually have.
-spec offer(handle(), Type :: module(), signature() | none) -> ok.
offer(#{scope := Scope}, Type, Signature) ->
    holt_node_facts:put({?MODULE, Type}, {Scope, Signature}).

%% @doc Runs statements that may take rows over, and meanwhile renews their signatures if need be.
-spec renew_during(fun(() -> Result), handle()) -> Result.
renew_during(Take, Handle) ->
    Renewal = start_renewal(Handle),
    Result = Take(),
    ok = await(Renewal),
    Result.

%% @doc Returns when the table has signatures that cover the handle's takeovers until now.
-spec cover(handle()) -> ok | {error, term()}.
cover(#{signing := anonymous, kind := Kind} = Handle) ->
    sign(ending([holt_signature:anonymous(Kind)], 0, Handle), Handle);
cover(#{signing := {_Renewer, Copies}} = Handle) ->
    {Signatures, Pids} = lists:unzip(Copies),
    %% A copy that was killed may have a successor here, which its signature does not concern.
    _ = lists:all(fun erlang:is_process_alive/1, Pids) orelse holt_postgres_witness:doubt(Handle),
    sign(ending(Signatures, 0, Handle), Handle).

-spec ending([signature()], WithinMs :: non_neg_integer(), handle()) -> [signature()].
ending(Signatures, Ms, Handle) ->
    Valid = valid(Handle),
    Then = holt_deadline:new(Ms),
    lists:usort([Signature || Signature <- Signatures, maps:get(Signature, Valid, Then) =< Then]).

-spec valid(handle()) -> #{signature() => UntilMs :: integer()}.
valid(#{scope := Scope}) ->
    case holt_node_facts:get({?MODULE, valid, Scope}) of
        none -> #{};
        Valid -> Valid
    end.

%% The link gives the renewal the time limit of its statement.
-spec start_renewal(handle()) -> Monitor :: reference() | none.
start_renewal(#{signing := anonymous}) ->
    none;
start_renewal(#{signing := {Renewer, Copies}} = Handle) ->
    case ending([Signature || {Signature, _Pid} <- Copies], ?MARGIN_MS, Handle) of
        [] ->
            none;
        Needed ->
            {_, Monitor} = spawn_opt(fun() -> renew(Renewer, Needed, Handle) end, [link, monitor]),
            Monitor
    end.

-spec await(Monitor :: reference() | none) -> ok.
await(none) ->
    ok;
await(Monitor) ->
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    end.

%% The name keeps the renewals to one connection of the pool.
-spec renew(Renewer :: atom(), Needed :: [signature()], handle()) -> ok | {error, term()}.
renew(Renewer, Needed, Handle) ->
    try register(Renewer, self()) of
        true -> sign(lists:sublist(lists:uniq(Needed ++ offered(Handle)), ?SIGNATURES_MAX), Handle)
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
    case write(Signatures, Handle) of
        {ok, AreStored} ->
            ok = holt_postgres_witness:note_support(AreStored, Handle),
            Kept = maps:filter(fun(_Signature, Until) -> Until > Began end, valid(Handle)),
            Signed = maps:from_keys(Signatures, Began + holt_signature:valid_ms()),
            holt_node_facts:put({?MODULE, valid, Scope}, maps:merge(Kept, Signed));
        {error, Reason} ->
            {error, Reason}
    end.

%% A table that is partitioned by kind may serve the entities and yet take no signature.
-spec write([signature(), ...], handle()) -> {ok, AreStored :: boolean()} | {error, term()}.
write(Signatures, Handle) ->
    {Size, Values} = holt_postgres_sql:padded([[Signature] || Signature <- Signatures]),
    case holt_postgres_query:send(Handle, {sign, Size}, Values) of
        {ok, Rows} ->
            {ok, length(Rows) =:= length(Signatures)};
        {error, Reason} ->
            case holt_postgres_error:cause_in_shared(Reason) of
                all_kinds -> {error, Reason};
                _OfThisKind -> {ok, false}
            end
    end.
