%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps what this node has last seen of a table's signatures ({@link holt_signature}).  They
%% come with each poll, and with a check of a token if the polls are far apart.
-module(holt_postgres_witness).

-export([last/1, is_recent/2, note/4, doubt/1, note_support/2, signers/1]).

-define(RECENT_MS, 1250).
%% It concerns every entity.
-define(UNKNOWN, <<>>).

-type handle() :: holt_postgres_query:handle().
%% When the statement began, and what it has found for one kind.
-type look() :: {BeganMs :: integer(), holt_signature:seen()}.

-spec last(handle()) -> look() | none.
last(#{scope := Scope, kind := Kind}) ->
    holt_node_facts:get({?MODULE, Scope, Kind}).

-spec is_recent(handle(), Kind :: binary()) -> boolean().
is_recent(Handle, Kind) ->
    case last(Handle#{kind := Kind}) of
        {BeganMs, _Seen} -> holt_deadline:left(BeganMs + ?RECENT_MS) > 0;
        none -> false
    end.

%% @doc Takes the signatures that a statement has just returned.  Their time counts from now, since
%% the statement may have run at any moment until now.
-spec note(handle(), Kinds :: [binary()], BeganMs :: integer(), [Found]) -> ok when
    Found :: {LeftMs :: integer(), holt_signature:signature()}.
note(#{scope := Scope}, Kinds, BeganMs, Found) ->
    Now = holt_deadline:now_ms(),
    Seen = own_doubts(Scope, Now) ++ [{Signature, Now + Ms} || {Ms, Signature} <- Found],
    ByKind = maps:groups_from_list(fun({Signature, _}) -> holt_signature:kind(Signature) end, Seen),
    Publish = fun(Kind) ->
        OfKind = maps:get(any, ByKind, []) ++ maps:get(Kind, ByKind, []),
        holt_node_facts:put({?MODULE, Scope, Kind}, {BeganMs, OfKind})
    end,
    lists:foreach(Publish, Kinds).

-spec own_doubts(Scope :: term(), NowMs :: integer()) -> holt_signature:seen().
own_doubts(Scope, Now) ->
    IsSupported = holt_node_facts:get({?MODULE, Scope, is_supported}),
    case {IsSupported, holt_node_facts:get({?MODULE, Scope, doubt})} of
        {true, none} -> [];
        {true, UntilMs} -> [{?UNKNOWN, UntilMs}];
        _FalseOrUnknown -> [{?UNKNOWN, Now}]
    end.

%% @doc Notes that a statement of this node may take, or have taken, the row of a local copy.
-spec doubt(handle()) -> ok.
doubt(#{scope := Scope}) ->
    holt_node_facts:put({?MODULE, Scope, doubt}, holt_deadline:new(holt_signature:valid_ms())).

%% @doc Notes whether the table has taken this node's signatures.  If not, it has no other's either.
-spec note_support(boolean(), handle()) -> ok.
note_support(IsSupported, #{scope := Scope} = Handle) ->
    _ = IsSupported orelse doubt(Handle),
    holt_node_facts:put({?MODULE, Scope, is_supported}, IsSupported).

%% @doc Reads the table for {@link holt_signature:signers/3}.  No row has the empty kind and key.
-spec signers(handle()) -> {ok, [holt_nif:actor()]} | {error, term()}.
signers(#{kind := Kind} = Handle) ->
    case holt_postgres_query:send(Handle, {token_and_signatures, 1}, [<<>>, <<>>]) of
        {ok, Rows} ->
            Seen = [{Signature, LeftMs} || [<<>>, Signature, LeftMs] <- Rows],
            {ok, holt_signature:signers(Kind, Seen, 0)};
        {error, Reason} ->
            {error, Reason}
    end.
