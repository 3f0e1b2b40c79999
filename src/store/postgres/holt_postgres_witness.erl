%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps what this node has last seen of a table's signatures ({@link holt_signature}).  They
%% come with each poll, and with a check of a token if the polls are far apart.
%%
%% A node renews the same signatures again and again, all in one transaction.  So a statement
%% returns those of each transaction as a <em>batch</em>, with the time that the last of them has
%% left.  It is given the hashes of the batches of the previous look, and leaves out their contents:
%%
%% ```
%%   [Hash:64  LeftMs:64  Size:32  [SignatureSize:32 Signature]...]...
%% '''
-module(holt_postgres_witness).

-export([last/1, is_recent/2, prepare/1, note/4, doubt/1, note_support/2, signers/1]).
-export([look/2, last_hosts/1, task_hosts/2]).

-export_type([question/0]).

-define(RECENT_MS, 1250).
%% It concerns every entity.
-define(UNKNOWN, <<>>).

-type handle() :: holt_postgres_query:handle().
%% When the statement began, and what it has found for one kind.
-type look() :: {BeganMs :: integer(), holt_signature:seen()}.
-type batches() :: #{Hash :: binary() => [holt_signature:signature()]}.
%% Statements run concurrently, so each keeps the batches that it has named.
-opaque question() :: {BeganMs :: integer(), batches()}.

-spec last(handle()) -> look() | none.
last(#{scope := Scope, kind := Kind}) ->
    holt_node_facts:get({?MODULE, Scope, Kind}).

-spec is_recent(handle(), Kind :: binary()) -> boolean().
is_recent(Handle, Kind) ->
    case last(Handle#{kind := Kind}) of
        {BeganMs, _Seen} -> holt_deadline:left(BeganMs + ?RECENT_MS) > 0;
        none -> false
    end.

%% @doc Returns the parameter of a statement that is about to read the signatures.
-spec prepare(handle()) -> {Parameter :: binary(), question()}.
prepare(#{scope := Scope}) ->
    Known =
        case holt_node_facts:get({?MODULE, Scope, batches}) of
            none -> #{};
            Batches -> Batches
        end,
    {iolist_to_binary(maps:keys(Known)), {holt_deadline:now_ms(), Known}}.

%% @doc Takes the signatures that a statement has just returned.  Their time counts from now, since
%% the statement may have run at any moment until now.
-spec note(handle(), Kinds :: [binary()], question(), Answer :: binary()) -> ok.
note(#{scope := Scope}, Kinds, {BeganMs, Known}, Answer) ->
    Now = holt_deadline:now_ms(),
    {Found, Batches} = decode(Answer, Known, Now),
    ok = holt_node_facts:put({?MODULE, Scope, batches}, Batches),
    Seen = own_doubts(Scope, Now) ++ Found,
    ByKind = maps:groups_from_list(fun({Signature, _}) -> holt_signature:kind(Signature) end, Seen),
    Hosts = holt_signature:hosts(Found),
    Publish = fun(Kind) ->
        Announced = {BeganMs, maps:get(Kind, Hosts, [])},
        ok = holt_node_facts:put({?MODULE, Scope, hosts, Kind}, Announced),
        OfKind = maps:get(any, ByKind, []) ++ maps:get(Kind, ByKind, []),
        holt_node_facts:put({?MODULE, Scope, Kind}, {BeganMs, OfKind})
    end,
    Marks = [Its || {Kind, Its} <- maps:to_list(ByKind), holt_signature:is_task_kind(Kind)],
    ok = holt_node_facts:put({?MODULE, Scope, task_marks}, lists:append(Marks)),
    lists:foreach(Publish, Kinds).

%% @doc Reads the signatures now.  No row has the empty kind and key.
-spec look(handle(), Kinds :: [binary()]) -> ok | {error, term()}.
look(Handle, Kinds) ->
    {Known, Question} = prepare(Handle),
    case holt_postgres_query:send(Handle, {token_and_signatures, 1}, [<<>>, <<>>, Known]) of
        {ok, [[<<>>, Answer, _]]} -> note(Handle, Kinds, Question, Answer);
        Other -> holt_postgres_query:failure(Other)
    end.

-spec last_hosts(handle()) -> holt_occupancy:look().
last_hosts(#{scope := Scope, kind := Kind}) ->
    holt_node_facts:get({?MODULE, Scope, hosts, Kind}).

%% @doc Returns the hosts whose marks the last look has shown, and are at most this old.
-spec task_hosts(handle(), WithinMs :: pos_integer()) -> {ok, [holt_nif:actor()]}.
task_hosts(#{scope := Scope, kind := Kind}, Ms) ->
    After = holt_deadline:now_ms() - Ms,
    case holt_node_facts:get({?MODULE, Scope, task_marks}) of
        none -> {ok, []};
        Marks -> {ok, holt_signature:task_hosts(Kind, Marks, After)}
    end.

-spec decode(Answer :: binary(), Known :: batches(), NowMs :: integer()) ->
    {holt_signature:seen(), batches()}.
decode(Answer, Known, Now) ->
    Found = [
        {Hash, Now + LeftMs, contents(Bytes, Hash, Known)}
     || <<Hash:8/binary, LeftMs:64/signed, Size:32, Bytes:Size/binary>> <= Answer
    ],
    Seen = [{Signature, UntilMs} || {_, UntilMs, Batch} <- Found, Signature <- Batch],
    {Seen, maps:from_list([{Hash, Batch} || {Hash, _, Batch} <- Found])}.

%% The statement searches the parameter at every offset, and so may find a hash that was not named.
-spec contents(binary(), Hash :: binary(), Known :: batches()) -> [holt_signature:signature()].
contents(<<>>, Hash, Known) -> maps:get(Hash, Known, [?UNKNOWN]);
contents(Bytes, _Hash, _Known) -> [Signature || <<Size:32, Signature:Size/binary>> <= Bytes].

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
    case holt_postgres_query:send(Handle, {token_and_signatures, 1}, [<<>>, <<>>, <<>>]) of
        {ok, [[<<>>, Answer, _]]} ->
            {Seen, _Batches} = decode(Answer, #{}, 0),
            {ok, holt_signature:signers(Kind, Seen, 0)};
        Other ->
            holt_postgres_query:failure(Other)
    end.
