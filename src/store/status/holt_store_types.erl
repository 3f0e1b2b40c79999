%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads and writes the marks of {@link holt_type_mark}, for several types of one table.
%%
%% The store check does that when a type starts.  A lone node loads entities before that check has
%% ended, and a first row would make the type look known.  So {@link admit/1} does the same before
%% a load, unless this node has seen the type's mark.
-module(holt_store_types).

-export([read/1, check/2, admit/1, own_mark/1]).

-export_type([read/0]).

-type store() :: holt_entity_store:store().
-type stray() :: {stray_rows, Kinds :: [binary(), ...]}.
-type read() :: {ok, holt_type_mark:found()} | {error, term()}.
%% Runs a feature of the store.
-type use() :: fun((store(), Feature :: atom(), [term()]) -> term()).

%% @doc Reads all marks of the table, and which kinds have rows.
-spec read([store()]) -> read().
read([]) -> {ok, #{}};
read(Stores) -> read(fun holt_entity_store:use/3, Stores).

-spec read(use(), [store(), ...]) -> {ok, holt_type_mark:found()} | (Failure :: tuple()).
read(Use, Stores) ->
    Store = holt_entity_store:most_patient(Stores),
    case Use(Store, type_marks, [lists:usort(lists:map(fun kind/1, Stores))]) of
        {ok, Marks, WithRows} ->
            lists:foreach(fun({Kind, _Bytes}) -> note_known(Kind, Store) end, Marks),
            Decoded = [{Kind, holt_type_mark:decode(Bytes)} || {Kind, Bytes} <- Marks],
            All = maps:merge(maps:from_keys(WithRows, none), maps:from_list(Decoded)),
            Rows = maps:from_keys(WithRows, true),
            {ok, maps:map(fun(Kind, Mark) -> {Mark, is_map_key(Kind, Rows)} end, All)};
        Failure ->
            Failure
    end.

%% @doc Returns for each type whether it may run, and marks those that may.
-spec check(read(), [store()]) -> [holt_store_identity:table()].
check({error, Reason}, Stores) ->
    [{failed, Reason} || _ <- Stores];
check({ok, Found}, Stores) ->
    Table = fun
        (ok) -> ok;
        ({stray_rows, _Kinds} = Stray) -> {unfit, Stray};
        ({error, Reason}) -> {failed, Reason}
    end,
    lists:map(Table, mark(fun holt_entity_store:use/3, Found, Stores)).

%% @doc Returns `ok' if a type may take rows.  It sends its statements from the calling process.
-spec admit(store()) -> ok | holt_entity_store:failure().
admit(Store) ->
    Use = fun holt_entity_store:use_here/3,
    case holt_node_facts:get(known_key(kind(Store), Store)) =:= true orelse read(Use, [Store]) of
        true ->
            ok;
        {ok, Found} ->
            case mark(Use, Found, [Store]) of
                [{stray_rows, _Kinds} = Stray] -> {rejected, Stray};
                [OkOrFailure] -> OkOrFailure
            end;
        Failure ->
            Failure
    end.

-spec mark(use(), holt_type_mark:found(), [store()]) -> [ok | stray() | (Failure :: tuple())].
mark(Use, Found, Stores) ->
    Running = lists:map(fun kind/1, Stores),
    Release = fun
        (kind, Kind) -> lists:member(Kind, Running);
        (What, Name) -> has(What, Name)
    end,
    Verdicts = [holt_type_mark:judge(type(Store), Found, Release) || Store <- Stores],
    Written = write(Use, lists:append([Marks || {ok, Marks} <- Verdicts]), Stores),
    Result = fun
        ({stray, Kinds}, _Store) -> {stray_rows, Kinds};
        ({ok, [_ | _]}, _Store) when Written =/= ok -> Written;
        ({ok, _Marks}, Store) -> note_known(kind(Store), Store)
    end,
    lists:zipwith(Result, Verdicts, Stores).

%% The order keeps two nodes from a deadlock.
-spec write(use(), [{Kind :: binary(), holt_type_mark:mark()}], [store()]) ->
    ok | (Failure :: tuple()).
write(_Use, [], _Stores) ->
    ok;
write(Use, Marks, Stores) ->
    Rows = [{Kind, holt_type_mark:encode(Mark)} || {Kind, Mark} <- lists:ukeysort(1, Marks)],
    Use(holt_entity_store:most_patient(Stores), mark_types, [Rows]).

%% @doc Returns a type's kind and mark, as the feature `mark_types' takes them.
-spec own_mark(store()) -> {Kind :: binary(), binary()}.
own_mark(Store) ->
    #{kind := Kind, mark := Mark} = type(Store),
    {Kind, holt_type_mark:encode(Mark)}.

-spec kind(store()) -> binary().
kind(Store) ->
    map_get(kind, holt_entity_store:identity(Store)).

-spec note_known(Kind :: binary(), store()) -> ok.
note_known(Kind, Store) ->
    holt_node_facts:put(known_key(Kind, Store), true).

-spec known_key(Kind :: binary(), store()) -> tuple().
known_key(Kind, Store) ->
    {?MODULE, holt_entity_store:monitor(Store), Kind}.

%%--------------------------------------------------------------------
%% This node's code

-spec type(store()) -> holt_type_mark:type().
type(Store) ->
    #{type := Module, kind := Kind, is_named := IsNamed} = holt_entity_store:identity(Store),
    Application =
        case application:get_application(Module) of
            {ok, Name} -> atom_to_binary(Name);
            undefined -> <<>>
        end,
    Mark = holt_type_mark:new(atom_to_binary(Module), Application, is_in_test_file(Module)),
    #{kind => Kind, mark => Mark, is_named => IsNamed}.

%% A run of some test files does not define the modules of the others.  The module is missing
%% during a recompile.
-spec is_in_test_file(module()) -> boolean().
is_in_test_file(Module) ->
    try proplists:get_value(source, Module:module_info(compile), "") of
        Source -> is_list(Source) andalso lists:suffix("_test.exs", Source)
    catch
        error:undef -> false
    end.

%% A module may keep its name and cease to be an entity type.  Only marks that have rows get here,
%% which bounds the new atoms.
-spec has(module | application, Name :: binary()) -> boolean().
has(What, Name) ->
    try binary_to_atom(Name) of
        Atom when What =:= module ->
            code:ensure_loaded(Atom) =:= {module, Atom} andalso
                erlang:function_exported(Atom, init, 1);
        Atom ->
            application:get_key(Atom, vsn) =/= undefined
    catch
        error:_NoAtom -> false
    end.
