%% SPDX-License-Identifier: Apache-2.0
%% @doc Stores entities in a replicated map. It takes no options.
%%
%% Every node of the entity type holds all states in memory. A save returns once a second node
%% has it, or at once on a node that is alone or whose peers are still receiving the map. A `holtd'
%% counts only while no other node has the map. An activation waits until its node has the entity's
%% last save, however far that node lags. The state survives the crash of one node at a time and
%% rolling deploys. A netsplit or a frozen node can lose acknowledged changes, and stopping all
%% nodes loses everything; use {@link holt_store_sqlite} or {@link holt_store_postgres} where that
%% matters.
%%
%% When nodes that were not connected have each created a state for one id, the state created first
%% stays, unless it was deleted. The changes to the other are discarded, logged and counted.
%%
%% The map stores no index. A query by field runs `index/1' on every state, for each page.
%%
%% The map cannot grant a lease, so {@link holt_singleton} refuses it.
-module(holt_store_map).

-compile({parse_transform, holt_doc}).

-behaviour(holt_store).

-include("holt_badarg.hrl").

-export([init/2, child_specs/1, acquire/3, save/5, renew/4, delete/3, due/4, release/1]).
-export([list/3, peek/2, rows/3, peek_keys/3, classify/2, holt_features/1, start_link/1]).

%% An entry is `Key => {Token, Due, Data}'.  Each save issues a new token, so a copy is fenced as
%% soon as another copy's write has reached its node.
-type handle() :: #{
    type := module(),
    name := atom(),
    conflicts := atom(),
    loads := atom(),
    supervisor := atom(),
    timeout := integer(),
    options := map(),
    is_sandbox => true,
    %% The process of the entity for which an operation runs.
    copy => pid()
}.

%% @private
-spec init(map(), holt_store:context()) -> {ok, handle()} | {error, holt_store:refusal()}.
init(_Options, #{use := lease}) ->
    {error, {bad_option, store, ?MODULE, "a store that grants leases, like holt_store_postgres"}};
init(Options, _Context) when map_size(Options) > 0 ->
    {error, {unknown_option, hd(maps:keys(Options))}};
init(_Options, #{name := Type, timeout := Ms, members := Given}) ->
    Name = state_name(Type),
    {ok, #{members := Members}} = holt_options:parse(Given#{name => Type}),
    Own = Given#{
        name => Name,
        members => members(Members),
        %% The entity type enforces its own limit, which may differ between releases.
        value_bytes_max => 16777216
    },
    Options = holt_node_filter:with_default_deny(Own),
    {ok, #{
        type => Type,
        name => Name,
        conflicts => holt_store_map_conflicts:process_name(Name),
        loads => holt_store_map_trust:table(Name),
        supervisor => holt_parts:name(Type, processes),
        timeout => Ms,
        options => Options
    }}.

%% @private
-spec holt_features(handle()) -> holt_store_features:features().
holt_features(#{name := Name}) ->
    (holt_map_copy:features())#{
        store => ?MODULE,
        description => map,
        row_bytes_max => 16000000,
        replica => Name,
        scan => fun ?MODULE:rows/3,
        peek_keys => fun ?MODULE:peek_keys/3,
        is_complete => fun holt_store_map_peers:is_complete/1,
        await_late_writes => fun holt_store_map_copies:await_findable/2
    }.

-spec state_name(atom()) -> atom().
state_name(Type) ->
    holt_atom:derive("", Type, ".state").

-spec members(Members) -> Members when Members :: auto | [holt_nif:member()].
members(auto) -> auto;
members(Members) -> [{state_name(Type), Node} || {Type, Node} <- Members].

%% @private
-spec child_specs(handle()) -> [supervisor:child_spec()].
child_specs(#{type := Type, name := Name} = Handle) ->
    {Loads, Conflicts} = {holt_store_map_loads, holt_store_map_conflicts},
    %% The last process waits up to 30 s for an heir when it stops.
    [
        #{id => ?MODULE, start => {?MODULE, start_link, [Handle]}, type => supervisor},
        #{id => Loads, start => {Loads, start_link, [Handle]}},
        #{id => Conflicts, start => {Conflicts, start_link, [Type, Name]}, shutdown => 40000}
    ].

%% @private
-spec start_link(handle()) -> {ok, pid()} | {error, term()}.
start_link(#{name := Name, options := Options}) ->
    ok = holt_store_map_clock:reset(Name),
    holt_crdt:start_link(Options).

%% @private
-spec acquire(handle(), holt_store:key(), none) ->
    {ok, holt_store:token(), binary() | none} | {error, term()}.
acquire(#{timeout := Ms} = Handle, Key, none) ->
    Deadline = holt_deadline:new(Ms * 9 div 10),
    case await_complete(Handle) of
        ok ->
            Awaited = holt_store_map_loads:await_last_save(Handle, Key, Deadline),
            load(unless_barred(Awaited, Handle), Handle, Key);
        Error ->
            Error
    end.

-spec unless_barred(ok | {error, term()}, handle()) -> ok | {error, term()}.
unless_barred(Result, #{name := Name}) ->
    case holt_map_copy:barrier(Name) of
        none -> Result;
        Why -> {error, Why}
    end.

-spec load(Awaited :: ok | {error, term()}, handle(), holt_store:key()) ->
    {ok, holt_store:token(), binary() | none} | {error, term()}.
load(ok, #{conflicts := Conflicts} = Handle, Key) ->
    ok = holt_store_map_conflicts:catch_up(Conflicts),
    read(Handle, Key);
load(Error, _Handle, _Key) ->
    Error.

-spec await_complete(handle()) -> ok | {error, not_synchronized}.
await_complete(Handle) ->
    await(fun() -> holt_store_map_peers:is_complete(Handle) end, Handle).

-spec await(fun(() -> boolean()), handle()) -> ok | {error, not_synchronized}.
await(IsSynchronized, #{timeout := Ms}) ->
    Try = fun() ->
        case IsSynchronized() of
            true -> ok;
            false -> again
        end
    end,
    holt_deadline:poll(Try, holt_deadline:new(Ms * 9 div 10), {error, not_synchronized}).

-spec read(handle(), holt_store:key()) ->
    {ok, holt_store:token(), binary() | none} | {error, term()}.
read(#{name := Name}, Key) ->
    %% After a pause, a peer that has closed its connection gets time to bring a successor's saves.
    _ = [timer:sleep(Ms) || Ms <- [holt_heartbeat:waking_ms()], Ms > 0],
    case ?ANSWER(holt_map_access:get_stored(Name, Key), [Name, Key]) of
        {ok, {Token, _Due, Data}} -> {ok, Token, Data};
        {ok, Other} -> {error, {bad_entry, Other}};
        error -> {ok, 0, none}
    end.

%% @private
-spec save(handle(), holt_store:key(), holt_store:token(), binary(), holt_store:due()) ->
    {ok, holt_store:token()} | {error, term()}.
save(#{name := Name} = Handle, Key, Token, Data, Due) ->
    Next = next_token(Name, Key, Token),
    Put = fun() -> holt_store_map_clock:put(Name, Key, {Next, Due, Data}) end,
    case write(Handle, Key, Token, Put) of
        ok -> {ok, Next};
        Error -> Error
    end.

-spec next_token(Map :: atom(), holt_store:key(), holt_store:token()) -> holt_store:token().
next_token(Name, Key, 0) ->
    Deleted = holt_store_map_tombstones:token(Name, Key),
    Founded = holt_store_map_clock:founded(Name),
    holt_store_map_token:first(Deleted, Founded, os:system_time(nanosecond));
next_token(_Name, _Key, Token) ->
    holt_store_map_token:next(Token, os:system_time(nanosecond)).

%% @private
%% While this node joins or wakes, the state that fences the token may be on its way.
-spec renew(handle(), holt_store:key(), holt_store:token(), none) -> ok | {error, term()}.
renew(#{name := Name, timeout := Ms} = Handle, Key, Token, none) ->
    IsCurrent = fun() ->
        not is_joining(Name) andalso holt_waking:await_map(Name, Ms * 9 div 10) =:= ok
    end,
    case await(IsCurrent, Handle) of
        ok -> check_token(Handle, Key, Token);
        Error -> Error
    end.

-spec is_joining(Map :: atom()) -> boolean().
is_joining(Name) ->
    Sources = holt_nif:restoring(Name),
    is_integer(Sources) andalso Sources > 0.

%% Another token may belong to a state that is about to be discarded.
-spec check_token(handle(), holt_store:key(), holt_store:token()) -> ok | {error, term()}.
check_token(#{conflicts := Conflicts} = Handle, Key, Token) ->
    case compare_token(Handle, Key, Token) of
        {error, fenced} ->
            ok = holt_store_map_conflicts:catch_up(Conflicts),
            compare_token(Handle, Key, Token);
        Result ->
            Result
    end.

-spec compare_token(handle(), holt_store:key(), holt_store:token()) -> ok | {error, term()}.
compare_token(Handle, Key, Token) ->
    case read(Handle, Key) of
        {ok, Token, _} -> ok;
        {ok, _, _} -> {error, fenced};
        Error -> Error
    end.

%% @private
-spec delete(handle(), holt_store:key(), holt_store:token()) -> ok | {error, term()}.
delete(#{name := Name} = Handle, Key, Token) ->
    Delete = fun() ->
        case holt_store_map_tombstones:add(Name, Key, Token) of
            ok -> ?ANSWER(holt_map_access:delete_stored(Name, Key), [Name, Key]);
            Error -> Error
        end
    end,
    write(Handle, Key, Token, Delete).

%% The write of an entity that was killed may run after its successor's, which this node need not
%% have yet. It would then have the later token, and replace a save that was acknowledged. A write
%% that passes here has taken its token while its entity was alive.
-spec write(handle(), holt_store:key(), holt_store:token(), fun(() -> ok | {error, term()})) ->
    ok | {error, term()}.
write(Handle, Key, Token, Write) ->
    Renewed = unless_barred(renew(Handle, Key, Token, none), Handle),
    case {Renewed, has_exited(Handle)} of
        {ok, false} -> replicate(Write(), Handle);
        {ok, true} -> {error, fenced};
        {Error, _} -> Error
    end.

-spec has_exited(handle()) -> boolean().
has_exited(#{copy := Pid}) -> not is_process_alive(Pid);
has_exited(_OfNoEntity) -> false.

-spec replicate(Written :: ok | {error, term()}, handle()) -> ok | {error, term()}.
replicate(ok, #{timeout := Ms} = Handle) ->
    holt_store_map_copies:await_save(Handle, Ms);
replicate(Error, _Handle) ->
    Error.

%% @private
-spec due(handle(), integer(), holt_store:alarm(), non_neg_integer()) -> {ok, [holt_store:alarm()]}.
due(#{conflicts := Conflicts}, Now, After, Max) ->
    Read = fun(Index) -> holt_store_map_index:due(Now, After, Max, Index) end,
    {ok, holt_store_map_conflicts:read_index(Conflicts, Read)}.

%% @private
-spec list(handle(), holt_store:key(), pos_integer()) ->
    {ok, [{holt_store:key(), holt_store:due()}]} | {error, term()}.
list(Handle, After, Max) ->
    case await_complete(Handle) of
        ok -> peek_keys(Handle, After, Max);
        Error -> Error
    end.

%% @private
-spec peek_keys(handle(), holt_store:key(), pos_integer()) ->
    {ok, [{holt_store:key(), holt_store:due()}]}.
peek_keys(#{conflicts := Conflicts}, After, Max) ->
    Read = fun(Index) -> holt_store_map_index:list(After, Max, Index) end,
    {ok, holt_store_map_conflicts:read_index(Conflicts, Read)}.

%% @private
%% Is {@link list/3} with the data.  A row that was deleted in between has none.
-spec rows(handle(), holt_store:key(), pos_integer()) -> {ok, [holt_store:row()]} | {error, term()}.
rows(Handle, After, Max) ->
    Row = fun({Key, Due}) ->
        {ok, _Token, Data} = read(Handle, Key),
        #{key => Key, due => Due, rank => <<>>, data => Data}
    end,
    case list(Handle, After, Max) of
        {ok, Keys} -> {ok, lists:map(Row, Keys)};
        Error -> Error
    end.

%% @private
-spec peek(handle(), holt_store:key()) -> {ok, binary() | none} | {error, term()}.
peek(Handle, Key) ->
    case load(await_complete(Handle), Handle, Key) of
        {ok, _Token, Data} -> {ok, Data};
        Error -> Error
    end.

%% @private
%% A load waits for a lagging replica as long as its callers do.
-spec classify(handle(), Reason :: term()) -> holt_store:error_class().
classify(_Handle, replica_behind) -> transient;
classify(_Handle, Barrier) when Barrier =:= copying; Barrier =:= moved -> rejected;
classify(_Handle, _Reason) -> unknown.

%% @private
%% The entity's successor waits for its last save.  A store that wraps this one may call this.
-spec release(handle()) -> ok.
release(_Handle) ->
    ok.
