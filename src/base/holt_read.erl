%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reading many names: slice by slice, through match specifications.
%%
%% The native code gives names in slices, and no call of it takes long; it decodes small
%% values, where somebody looks at them, and large ones are decoded here.  A match
%% specification is compiled once and run over each slice:
%%
%% ```
%%   holt_nif:next --> [{Key, Pid, Value}] | {mixed, _} --> decoded --> match_spec_run --> results
%%   holt_nif:read, when the specification names its keys
%% '''
%%
%% What comes or goes while somebody reads may be there or not.
-module(holt_read).

-export([lookup/2, encoded/2, pids/3, some/4, one/3, values/3, fold/4, list/2]).
-export([match/4, count_match/4, matching/3, select/2, count_select/2]).
-export([living_holder/2, has_exited/1]).
%% Of a map
-export([entry/2, pairs/1, fold_pairs/3]).

%% More entries than any key has.
-define(ALL, (1 bsl 40)).

-record(spec, {
    compiled :: ets:comp_match_spec(),
    %% The keys that it can match, when it names them.
    keys :: all | [term()],
    reads_values :: boolean()
}).

-type spec() :: #spec{}.

-type name() :: {Key :: term(), pid(), Value :: term()}.
-type invalid() :: {invalid, holt_error:cause()}.

%% @doc Who has this key, and with which value?
-spec lookup(atom(), Key :: term()) -> [{pid(), Value :: term()}] | invalid().
lookup(Name, Key) ->
    case holt_nif:read(Name, Key) of
        {mixed, Found} -> decode(Name, Found);
        many -> rows(Name, Key, terms, all, ?ALL);
        Other -> Other
    end.

%% @doc Returns the same entries, with their values as they are stored.
-spec encoded(atom(), Key :: term()) -> [{pid(), Value :: binary()}] | invalid().
encoded(Name, Key) ->
    case holt_nif:lookup(Name, Key) of
        many -> rows(Name, Key, bytes, all, ?ALL);
        Other -> Other
    end.

%% @doc Returns the processes that have a duplicate key, including those that have just exited.
-spec pids(atom(), Key :: term(), all | own) -> [pid()] | invalid().
pids(Name, Key, Whose) ->
    rows(Name, Key, pids, Whose, ?ALL).

%% @doc Returns the values of one process under a key.
-spec values(atom(), Key :: term(), pid()) -> [Value :: term()] | invalid().
values(Name, Key, Pid) ->
    Entries =
        case holt_nif:rows_of(Name, Key, Pid) of
            {mixed, Found} -> decode(Name, Found);
            many -> lookup(Name, Key);
            Other -> Other
        end,
    case Entries of
        {invalid, Cause} -> {invalid, Cause};
        _ -> [Value || {Holder, Value} <- Entries, Holder =:= Pid]
    end.

%% @doc At most Max of those who have a duplicate key, all or those of this member.
-spec some(atom(), Key :: term(), all | own, Max :: non_neg_integer()) ->
    [{pid(), Value :: term()}] | invalid().
some(Name, Key, Whose, Max) ->
    rows(Name, Key, terms, Whose, Max).

%% @doc This process, if it has a duplicate key.
-spec one(atom(), Key :: term(), pid()) -> [{pid(), Value :: term()}] | invalid().
one(Name, Key, Pid) ->
    case holt_nif:entry(Name, Key, Pid) of
        {mixed, Found} -> decode(Name, Found);
        Other -> Other
    end.

%% @doc All names, or those whose key begins so; or the keys alone.
-spec list(atom(), terms | {terms, binary()}) -> [name()] | invalid();
          (atom(), keys) -> [Key :: term()] | invalid().
list(Name, Filter) ->
    answer(slices(names(Name, Filter), fun(Slice, List) -> Slice ++ List end, [], 0)).

%% @doc Fold over all names, bare of their values or not, or those whose key begins so.
-spec fold(atom(), terms | bare | {terms, binary()}, fun((name(), Acc) -> Acc), Acc) ->
    {ok, Acc} | invalid().
fold(Name, Filter, Fun, Acc) ->
    slices(names(Name, Filter), fun(Slice, A) -> lists:foldl(Fun, A, Slice) end, Acc, 0).

%% @doc Who has this key, with a value of this form?
-spec match(atom(), Key :: term(), Pattern :: term(), Guards :: term()) ->
    [{pid(), Value :: term()}] | invalid().
match(Name, Key, Pattern, Guards) ->
    case lookup(Name, Key) of
        {invalid, Cause} -> {invalid, Cause};
        Found -> matching(Found, Pattern, Guards)
    end.

%% @doc How many have?
-spec count_match(atom(), Key :: term(), Pattern :: term(), Guards :: term()) ->
    non_neg_integer() | invalid().
count_match(Name, Key, '_', []) ->
    holt_nif:count_key(Name, Key);
count_match(Name, Key, Pattern, Guards) ->
    case match(Name, Key, Pattern, Guards) of
        {invalid, Cause} -> {invalid, Cause};
        Found -> length(Found)
    end.

%% @doc The pairs of which the second element is of this form.
-spec matching([{First, Second}], Pattern :: term(), Guards :: term()) ->
    [{First, Second}] | {invalid, holt_error:cause()}.
matching(Pairs, Pattern, Guards) ->
    case compile([{{'_', Pattern}, Guards, ['$_']}]) of
        {ok, Compiled} ->
            ets:match_spec_run(Pairs, Compiled);
        {error, Words} ->
            case compile([{{'_', Pattern}, [], ['$_']}]) of
                {ok, _} -> {invalid, {bad_guards, Words}};
                {error, Why} -> {invalid, {bad_pattern, Why}}
            end
    end.

%% @doc What a match specification of clauses `{{Key, Pid, Value}, Guards, Body}' says of all
%% names.
-spec select(atom(), term()) -> [term()] | invalid().
select(Name, Spec) ->
    run(Name, Spec, fun(Results, Acc) -> Results ++ Acc end, []).

%% @doc Of how many names it says true.
-spec count_select(atom(), term()) -> non_neg_integer() | invalid().
count_select(Name, Spec) ->
    run(Name, Spec, fun(Results, Acc) -> Acc + length([true || true <- Results]) end, 0).

%%--------------------------------------------------------------------
%% For callers that may have killed a name's holder

%% @doc Returns the holder of a unique name, once it has taken the caller's exit signals.
-spec living_holder(atom(), Key :: term()) -> pid() | undefined | invalid().
living_holder(Name, Key) ->
    case holt_nif:whereis(Name, Key) of
        Holder when node(Holder) =:= node() ->
            case is_process_alive(Holder) of
                true -> Holder;
                false -> holt_nif:whereis(Name, Key)
            end;
        Other ->
            Other
    end.

%% @doc Returns whether a process is a local one that has exited.  Unlike the test in the native
%% code, this one waits for the signals that the caller has sent to it.
-spec has_exited(pid()) -> boolean().
has_exited(Pid) ->
    node(Pid) =:= node() andalso not is_process_alive(Pid).

%%--------------------------------------------------------------------
%% Of a map

%% @doc The value of a key.
-spec entry(atom(), Key :: term()) -> {ok, Value :: term()} | error | invalid().
entry(Name, Key) ->
    case holt_nif:get(Name, Key) of
        {Value} -> {ok, Value};
        none -> error;
        {Binary, encoded} -> {ok, holt_value:decode(Name, Binary)};
        {invalid, Cause} -> {invalid, Cause}
    end.

%% @doc All entries.
-spec pairs(atom()) -> [{Key :: term(), Value :: term()}] | invalid().
pairs(Name) ->
    answer(slices(of_map(Name), fun(Slice, List) -> Slice ++ List end, [], 0)).

%% @doc Fold over all entries.
-spec fold_pairs(atom(), fun(({Key :: term(), Value :: term()}, Acc) -> Acc), Acc) ->
    {ok, Acc} | invalid().
fold_pairs(Name, Fun, Acc) ->
    slices(of_map(Name), fun(Slice, A) -> lists:foldl(Fun, A, Slice) end, Acc, 0).

%%--------------------------------------------------------------------
%% Internal

-spec rows(atom(), Key :: term(), terms | bytes | pids, all | own, Max :: non_neg_integer()) ->
    [term()] | invalid().
rows(Name, Key, What, Whose, Max) ->
    Read = fun(Left, Slice) ->
        decoded(Name, holt_nif:rows(Name, Key, What, Whose, Left, Slice))
    end,
    read_rows(Read, Max, [start], []).

%% Both lists have the latest first.  A slice marks a place only while one of its rows is left.
-spec read_rows(Read, Max :: non_neg_integer(), Slices, Parts :: [[term()]]) -> [term()] | invalid()
when
    Read :: fun((non_neg_integer(), start | binary()) -> term()), Slices :: [start | binary()].
read_rows(Read, Max, [Slice | Earlier] = Slices, Parts) ->
    case Read(Max, Slice) of
        {invalid, Cause} ->
            {invalid, Cause};
        lost ->
            read_rows(Read, Max, Earlier, Parts);
        {Rows, Next} when Next =:= done; length(Rows) =:= Max ->
            lists:foldl(fun erlang:'++'/2, Rows, Parts);
        {Rows, Next} ->
            read_rows(Read, Max - length(Rows), [Next | Slices], [Rows | Parts])
    end.

%% Slice by slice, as the native code gives them from a cursor on.
-type next() :: fun((Cursor :: non_neg_integer()) -> slice([tuple()])).
-type slice(Entries) :: {Entries, pos_integer() | done} | invalid().

-spec names(atom(), holt_nif:filter()) -> next().
names(Name, Filter) ->
    fun(Cursor) -> decoded(Name, holt_nif:next(Name, Cursor, Filter)) end.

-spec of_map(atom()) -> next().
of_map(Name) ->
    fun(Cursor) -> decoded(Name, holt_nif:pairs(Name, Cursor, terms)) end.

-spec slices(next(), fun(([tuple()], Acc) -> Acc), Acc, non_neg_integer()) ->
    {ok, Acc} | invalid().
slices(Next, Fun, Acc, Cursor) ->
    case Next(Cursor) of
        {invalid, Cause} -> {invalid, Cause};
        {Slice, done} -> {ok, Fun(Slice, Acc)};
        {Slice, More} -> slices(Next, Fun, Fun(Slice, Acc), More)
    end.

-spec run(atom(), term(), fun(([term()], Acc) -> Acc), Acc) -> Acc | invalid().
run(Name, Terms, Fun, Acc) ->
    case spec(Terms) of
        {ok, #spec{keys = all, reads_values = ReadsValues} = Spec} ->
            Each = fun(Slice, A) -> Fun(run(Slice, Spec), A) end,
            Filter = filter(ReadsValues, holt_sieve:new(Terms)),
            answer(slices(names(Name, Filter), Each, Acc, 0));
        {ok, #spec{keys = Keys} = Spec} ->
            case holt_nif:count(Name) of
                {invalid, Cause} -> {invalid, Cause};
                _ -> Fun(run(lists:append([entries(Name, Key, Spec) || Key <- Keys]), Spec), Acc)
            end;
        {invalid, Cause} ->
            {invalid, Cause}
    end.

-spec run([tuple()], spec()) -> [term()].
run(Names, #spec{compiled = Compiled}) ->
    ets:match_spec_run(Names, Compiled).

-spec filter(ReadsValues :: boolean(), Sieve :: binary() | none) -> holt_nif:filter().
filter(true, none) -> terms;
filter(false, none) -> bare;
filter(true, Sieve) -> {sieve, terms, Sieve};
filter(false, Sieve) -> {sieve, bare, Sieve}.

%% Nobody has what is no key.
-spec entries(atom(), term(), spec()) -> [{term(), pid(), Value :: term()}].
entries(Name, Key, #spec{reads_values = ReadsValues}) ->
    Result =
        case ReadsValues of
            true -> lookup(Name, Key);
            false -> encoded(Name, Key)
        end,
    case Result of
        {invalid, _} -> [];
        Found -> [{Key, Pid, Value} || {Pid, Value} <- Found]
    end.

-spec spec(term()) -> {ok, spec()} | {invalid, holt_error:cause()}.
spec(Terms) ->
    case are_clauses(Terms) of
        true ->
            case compile(Terms) of
                {ok, Compiled} ->
                    {ok, #spec{
                        compiled = Compiled,
                        keys = keys(Terms),
                        reads_values = lists:any(fun reads_value/1, Terms)
                    }};
                {error, Words} ->
                    {invalid, {bad_spec, Words}}
            end;
        false ->
            {invalid, {bad_spec, "each clause must be {{Key, Pid, Value}, Guards, Body}"}}
    end.

-spec answer({ok, Result} | invalid()) -> Result | invalid().
answer({ok, Result}) -> Result;
answer(Invalid) -> Invalid.

-spec decoded(atom(), {[term()] | {mixed, [tuple()]}, Next} | Other) -> {[term()], Next} | Other.
decoded(Name, {{mixed, Entries}, Next}) -> {decode(Name, Entries), Next};
decoded(_Name, Slice) -> Slice.

-spec decode(atom(), [tuple()]) -> [tuple()].
decode(Name, [{Key, Pid, Binary, encoded} | Rest]) ->
    [{Key, Pid, holt_value:decode(Name, Binary)} | decode(Name, Rest)];
decode(Name, [{PidOrKey, Binary, encoded} | Rest]) when is_binary(Binary) ->
    [{PidOrKey, holt_value:decode(Name, Binary)} | decode(Name, Rest)];
decode(Name, [Entry | Rest]) ->
    [Entry | decode(Name, Rest)];
decode(_Name, []) ->
    [].

-spec compile(term()) -> {ok, ets:comp_match_spec()} | {error, Words :: string()}.
compile(Spec) ->
    try
        {ok, ets:match_spec_compile(Spec)}
    catch
        error:badarg -> {error, words(Spec)}
    end.

%% What the runtime system says of it.
-spec words(term()) -> string().
words(Spec) ->
    try erlang:match_spec_test({}, Spec, table) of
        {error, Errors} -> hd([Text || {error, Text} <- Errors] ++ [""]);
        _ -> ""
    catch
        error:_ -> ""
    end.

-spec are_clauses(term()) -> boolean().
are_clauses([{{_Key, _Pid, _Value}, _Guards, _Body} | Rest]) -> are_clauses(Rest);
are_clauses(Rest) -> Rest =:= [].

-spec keys([tuple()]) -> all | [term()].
keys(Spec) ->
    Keys = [Key || {{Key, _, _}, _, _} <- Spec],
    case lists:all(fun is_ground/1, Keys) of
        true -> lists:uniq(Keys);
        false -> all
    end.

%% Whether a pattern matches itself alone; of maps that is not said.
-spec is_ground(term()) -> boolean().
is_ground('_') -> false;
is_ground(Atom) when is_atom(Atom) -> not holt_sieve:is_variable(Atom);
is_ground([Head | Tail]) -> is_ground(Head) andalso is_ground(Tail);
is_ground(Tuple) when is_tuple(Tuple) -> is_ground(tuple_to_list(Tuple));
is_ground(Term) -> not is_map(Term).

-spec reads_value(tuple()) -> boolean().
reads_value({{Key, Pid, Value}, Guards, Body}) ->
    case holt_sieve:is_variable(Value) of
        true -> occurs(Value, [Key, Pid, Guards, Body]);
        false -> Value =/= '_'
    end orelse occurs('$_', [Guards, Body]) orelse occurs('$$', [Guards, Body]).

-spec occurs(atom(), term()) -> boolean().
occurs(Atom, Atom) -> true;
occurs(Atom, [Head | Tail]) -> occurs(Atom, Head) orelse occurs(Atom, Tail);
occurs(Atom, Tuple) when is_tuple(Tuple) -> occurs(Atom, tuple_to_list(Tuple));
occurs(Atom, Map) when is_map(Map) -> occurs(Atom, maps:to_list(Map));
occurs(_, _) -> false.
