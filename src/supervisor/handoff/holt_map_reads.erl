%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notes what each process has read from the maps, so that {@link holt_settling} can tell
%% whether a child has missed a write.
%%
%% A process keeps the mark of its first read of each key in its dictionary, which costs later reads
%% one lookup.  A start function, or a process that a child has started, may be gone when the marks
%% are needed.  Its marks are therefore also entered in a table, under the child's keeper.
%%
%% The marks also tell which of its writes rest on a read: see {@link holt_map_access}.  One mark
%% for a whole map is too coarse for that, so a process also keeps the hashes of the keys that it
%% misses while a map may lack the cluster's entries.
-module(holt_map_reads).

%% For the process that reads
-export([note_key/2, note_all/1, note_miss/2, note_all_missed/1, renew/2, basis/2]).
-export([has_noted_all/1]).
%% For keepers, and their check
-export([reset/2, of_child/3, of_process/1, maps/1, has_missed/1, of_key/3]).

-export_type([read/0]).

-define(READS, '$holt_reads').
%% Beyond so many keys of a map, one mark stands for all of it.
-define(KEYS_MAX, 8).

-define(MISSES, '$holt_misses').
%% Beyond so many misses in a map, every key counts as missed.
-define(MISSES_MAX, 1024).

-type scope() :: {key, term()} | all.
-type mark() :: non_neg_integer().
-type read() :: {Map :: atom(), scope(), mark()}.
-type config() :: holt_children:config().
%% The table and the keeper under which a process also enters its marks.
-type keeper() :: {ets:tid(), pid()} | none.
-type misses() :: #{Hash :: non_neg_integer() => []} | all.
-type notes() :: {keeper(), #{Map :: atom() => #{scope() => mark()}}}.

%% @doc Notes that the calling process is about to read a key.
-spec note_key(Map :: term(), Key :: term()) -> ok.
note_key(Map, Key) ->
    note(Map, {key, Key}).

%% @doc Notes that the calling process is about to read the whole map.
-spec note_all(Map :: term()) -> ok.
note_all(Map) ->
    note(Map, all).

%% @doc Returns whether {@link note_all/1} has nothing left to do.
-spec has_noted_all(Map :: term()) -> boolean().
has_noted_all(Map) ->
    case get(?READS) of
        {_, #{Map := #{all := _}}} -> true;
        _ -> false
    end.

-spec note(Map :: term(), scope()) -> ok.
note(Map, Scope) ->
    case get(?READS) of
        {_, #{Map := #{all := _}}} -> ok;
        {_, #{Map := #{Scope := _}}} -> ok;
        {_, #{Map := Marks}} = Notes when map_size(Marks) >= ?KEYS_MAX -> add(Map, all, Notes);
        {_, #{}} = Notes -> add(Map, Scope, Notes);
        _FirstRead -> add(Map, Scope, {keeper(), #{}})
    end.

-spec add(Map :: term(), scope(), notes()) -> ok.
add(Map, Scope, {Keeper, Maps}) ->
    case mark(Map, Scope) of
        {invalid, _} ->
            ok;
        Mark ->
            Marks = maps:get(Map, Maps, #{}),
            _ = put(?READS, {Keeper, Maps#{Map => Marks#{Scope => Mark}}}),
            enter(Keeper, {Map, Scope, Mark})
    end.

%% The map for a registry's metadata starts with the first write, and is empty until then.
-spec mark(Map :: term(), scope()) -> mark() | holt_nif:invalid().
mark(Map, {key, Key}) ->
    case holt_nif:key_mark(Map, Key) of
        {invalid, no_instance} when is_atom(Map) -> 0;
        Mark -> Mark
    end;
mark(Map, all) ->
    holt_nif:map_mark(Map).

%% @doc Notes that the calling process has not found a key.
-spec note_miss(Map :: atom(), Key :: term()) -> ok.
note_miss(Map, Key) ->
    Hash = erlang:phash2(Key),
    case misses(Map) of
        all -> ok;
        #{Hash := _} -> ok;
        Hashes when map_size(Hashes) >= ?MISSES_MAX -> set_misses(Map, all);
        Hashes -> set_misses(Map, Hashes#{Hash => []})
    end.

%% @doc Notes that the calling process is about to learn which keys a map lacks.
-spec note_all_missed(Map :: atom()) -> ok.
note_all_missed(Map) ->
    case misses(Map) of
        all -> ok;
        _Some -> set_misses(Map, all)
    end.

-spec misses(Map :: term()) -> misses().
misses(Map) ->
    case get(?MISSES) of
        #{Map := Misses} -> Misses;
        _ -> #{}
    end.

-spec set_misses(Map :: atom(), misses()) -> ok.
set_misses(Map, Misses) ->
    _ =
        case get(?MISSES) of
            undefined -> put(?MISSES, #{Map => Misses});
            Maps -> put(?MISSES, Maps#{Map => Misses})
        end,
    ok.

%% @doc Returns what the calling process has read under a key.
-spec basis(Map :: term(), Key :: term()) -> holt_nif:basis().
basis(Map, Key) ->
    case get(?READS) of
        {_, #{Map := #{all := _}}} -> basis_by(misses(Map), Key);
        {_, #{Map := #{{key, Key} := _}}} -> read;
        _ -> none
    end.

-spec basis_by(misses(), Key :: term()) -> read | maybe_read.
basis_by(all, _Key) ->
    read;
basis_by(Hashes, Key) ->
    case map_size(Hashes) > 0 andalso is_map_key(erlang:phash2(Key), Hashes) of
        true -> read;
        false -> maybe_read
    end.

%% @doc Takes a new mark of a key whose current state the calling process knows, because it has
%% deleted the key or reads it again.  A deleted key would otherwise look like a peer's change.
-spec renew(Map :: term(), Key :: term()) -> ok.
renew(Map, Key) ->
    Scope = {key, Key},
    _ = [
        remove(Table, Keeper, Map, Scope)
     || {Keeper, #{reads := Table}} <- [holt_lineage:current_keeper()]
    ],
    case get(?READS) of
        {_, #{Map := #{Scope := _}}} = Notes -> add(Map, Scope, Notes);
        _NotRead -> ok
    end.

%%--------------------------------------------------------------------
%% The table

%% The child's own process needs no table.  `$ancestors' finds most others without a search.
-spec keeper() -> keeper().
keeper() ->
    case {holt_lineage:current_keeper(), get('$ancestors'), get('$callers')} of
        {{Keeper, _}, [Keeper, _Supervisor], _} -> none;
        {{Keeper, #{reads := Table}}, _, _} -> {Table, Keeper};
        {none, _, [_ | _] = Callers} -> keeper_of(lists:last(Callers));
        {none, undefined, _} -> keeper_of(self());
        {none, _, _} -> none
    end.

-spec keeper_of(pid() | term()) -> keeper().
keeper_of(Pid) ->
    case is_pid(Pid) andalso holt_lineage:child_of(Pid) of
        #{supervisor := Name, keeper := Keeper} ->
            {map_get(reads, holt_children:config(Name)), Keeper};
        _ ->
            none
    end.

%% A child may start any number of readers, so its rows are bounded as one process's marks are.  A
%% keeper deletes its rows before it exits, so a row that comes later is deleted here.
-spec enter(keeper(), read()) -> ok.
enter(none, _Read) ->
    ok;
enter({Table, Keeper}, {Map, Scope, _} = Read) ->
    try
        Scopes = [Each || {_, {Of, Each, _}} <- ets:lookup(Table, Keeper), Of =:= Map],
        case lists:member(all, Scopes) orelse lists:member(Scope, Scopes) of
            true -> true;
            false when length(Scopes) < ?KEYS_MAX -> ets:insert(Table, {Keeper, Read});
            false -> ets:insert(Table, {Keeper, {Map, all, mark(Map, all)}})
        end,
        _ = is_process_alive(Keeper) orelse ets:delete(Table, Keeper),
        ok
    catch
        %% The table ends with its instance.
        error:badarg -> ok
    end.

-spec remove(ets:tid(), Keeper :: pid(), Map :: term(), scope()) -> ok.
remove(Table, Keeper, Map, Scope) ->
    try
        Rows = [Row || {_, {M, S, _}} = Row <- ets:lookup(Table, Keeper), {M, S} =:= {Map, Scope}],
        lists:foreach(fun(Row) -> ets:delete_object(Table, Row) end, Rows)
    catch
        error:badarg -> ok
    end.

%%--------------------------------------------------------------------
%% For keepers, and their check

%% @doc Forgets what the last process of the calling keeper has read.  The next one gets a state
%% that comes from these maps, if it gets one by handoff.
-spec reset(config(), Inherited :: [Map :: atom()] | term()) -> ok.
reset(#{reads := Table}, Inherited) ->
    _ = erase(?READS),
    _ = erase(?MISSES),
    try
        true = ets:delete(Table, self()),
        _ = [
            enter({Table, self()}, {Map, all, Mark})
         || is_list(Inherited), Map <- Inherited, Mark <- [mark(Map, all)], is_integer(Mark)
        ],
        ok
    catch
        error:badarg -> ok
    end.

%% @doc Returns what a keeper's child has read, given its processes.
-spec of_child(config(), Keeper :: pid(), Tops :: [pid()]) -> [read()].
of_child(#{reads := Table}, Keeper, Tops) ->
    Entered =
        try
            [Read || {_, Read} <- ets:lookup(Table, Keeper)]
        catch
            error:badarg -> []
        end,
    Pids = [Pid || Top <- Tops, node(Top) =:= node(), Pid <- holt_keepers:tree(Top)],
    Entered ++ lists:flatmap(fun of_process/1, Pids).

%% @doc Returns what a local process has read itself.
-spec of_process(pid()) -> [read()].
of_process(Pid) ->
    [
        {Map, Scope, Mark}
     || {dictionary, Entries} <- [process_info(Pid, dictionary)],
        {?READS, {_, Maps}} <- Entries,
        {Map, Marks} <- maps:to_list(Maps),
        {Scope, Mark} <- maps:to_list(Marks)
    ].

-spec maps([read()]) -> [Map :: atom()].
maps(Reads) ->
    lists:usort([Map || {Map, _, _} <- Reads]).

%% @doc Returns those of the reads that include a key.
-spec of_key([read()], Map :: term(), Key :: term()) -> [read()].
of_key(Reads, Map, Key) ->
    [Read || {Of, Scope, _} = Read <- Reads, Of =:= Map, lists:member(Scope, [all, {key, Key}])].

%% @doc Returns whether a peer has changed any of that since.
-spec has_missed([read()]) -> boolean().
has_missed(Reads) ->
    lists:any(fun is_outdated/1, Reads).

-spec is_outdated(read()) -> boolean().
is_outdated({Map, {key, Key}, Mark}) ->
    holt_nif:has_missed(Map, Key, Mark) =:= true;
is_outdated({Map, all, Mark}) ->
    Current = mark(Map, all),
    is_integer(Current) andalso Current =/= Mark.
