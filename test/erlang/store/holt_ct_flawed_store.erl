%% SPDX-License-Identifier: Apache-2.0
%% @doc A store in an ordered ETS table, which keeps the contract except for its option `flaw'.
-module(holt_ct_flawed_store).

-behaviour(holt_store).

-compile([export_all, nowarn_export_all]).

-define(MISSING, #{token => 0, data => none, due => none, fields => none, until => 0}).

init(#{flaw := ignores_kind} = Options, _Context) -> {ok, Options#{kind => any}};
init(Options, #{kind := Kind}) -> {ok, Options#{kind => Kind}}.

child_specs(#{flaw := child_fails}) -> [#{id => pool, start => {erlang, exit, [refused]}}];
child_specs(_Handle) -> [#{id => pool, start => {gen_event, start_link, [{local, ?MODULE}]}}].

acquire(#{flaw := acquire_raises}, _Key, _Ms) ->
    error(closed);
acquire(#{flaw := Flaw} = Handle, Key, Ms) ->
    Now = os:system_time(millisecond),
    case {row(Handle, Key), Ms} of
        {#{token := 0}, none} when Flaw =:= empty_for_missing -> {ok, 0, <<>>};
        {#{token := 0}, none} -> {ok, 0, none};
        {#{until := Until}, _} when Until > Now, Flaw =/= lease_is_free -> {error, held};
        {Row, none} -> take(Handle, Key, Row);
        {Row, _} -> take(Handle, Key, Row#{until := Now + Ms})
    end.

take(#{flaw := acquire_keeps_token} = Handle, Key, #{data := Data} = Row) ->
    {ok, store(Handle, Key, Row), Data};
take(Handle, Key, #{data := Data} = Row) ->
    {ok, store(Handle, Key, with_next_token(Handle, Row)), Data}.

save(#{flaw := truncates} = Handle, Key, Token, <<Data:65535/binary, _, _/binary>>, Due) ->
    save(Handle, Key, Token, Data, Due);
save(#{flaw := save_clears_index} = Handle, Key, Token, Data, Due) ->
    save(Handle, Key, Token, Data, Due, #{fields => none});
save(Handle, Key, Token, Data, Due) ->
    save(Handle, Key, Token, Data, Due, #{}).

save(#{rows := Rows, kind := Kind, flaw := Flaw} = Handle, Key, Token, Data, Due, Index) ->
    fenced(save, Handle, Key, Token, fun(Row) ->
        Next = with_next_token(Handle, maps:merge(Row#{data := Data, due := Due}, Index)),
        IsFirst =
            case Row of
                #{token := 0} when Flaw =:= no_lock -> timer:sleep(20) =:= ok;
                #{token := 0} -> ets:insert_new(Rows, {{Kind, Key}, Next});
                #{} -> true
            end,
        case IsFirst of
            true -> {ok, store(Handle, Key, Next)};
            false -> {error, fenced}
        end
    end).

renew(#{flaw := Flaw} = Handle, Key, Token, Ms) ->
    Now = os:system_time(millisecond),
    fenced(renew, Handle, Key, Token, fun
        (_Row) when Ms =:= none -> ok;
        (#{until := Until}) when Until =< Now, Flaw =/= revives_lease -> {error, fenced};
        (Row) -> store(Handle, Key, Row#{until := Now + Ms}), ok
    end).

delete(Handle, Key, Token) ->
    fenced(delete, Handle, Key, Token, fun(_Row) -> remove(Handle, Key) end).

due(Handle, Now, After, Max) ->
    Alarms = lists:sort([{Due, Key} || {Key, #{due := Due}} <- rows(Handle), Due =< Now]),
    {ok, lists:sublist([Alarm || Alarm <- Alarms, follows(Handle, Alarm, After)], Max)}.

list(Handle, After, Max) ->
    Later = [{Key, Due} || {Key, #{due := Due}} <- rows(Handle), follows(Handle, Key, After)],
    {ok, lists:sublist(Later, Max)}.

peek(#{flaw := peek_acquires} = Handle, Key) -> {ok, element(3, acquire(Handle, Key, none))};
peek(Handle, Key) -> {ok, map_get(data, row(Handle, Key))}.

batch(#{flaw := sorts_batch} = Handle, Operation, Calls) ->
    batch(Handle#{flaw := none}, Operation, lists:sort(Calls));
batch(Handle, Operation, Calls) ->
    [apply(?MODULE, Operation, [Handle | Call]) || Call <- Calls].

release(#{flaw := release_fails}) -> done;
release(_Handle) -> ok.

put_probe(Handle, Key) ->
    1 = store(Handle#{kind := probes}, Key, #{token => 1}),
    ok.

find_probe(#{flaw := finds_any_probe}, _Key) -> {ok, true};
find_probe(Handle, Key) -> {ok, row(Handle#{kind := probes}, Key) =/= ?MISSING}.

delete_probe(Handle, Key) ->
    remove(Handle#{kind := probes}, Key).

select(#{flaw := ignores_where} = Handle, #{where := [_ | _]} = Query) ->
    select(Handle, Query#{where := []});
select(Handle, #{where := Where, order_by := Order, 'after' := After, limit := Max}) ->
    Matches = lists:sort([
        {{Rank, Key}, Row#{key => Key, rank => Rank, version => Token}}
     || {Key, #{fields := #{} = Fields, token := Token} = Row} <- rows(Handle),
        lists:all(fun({Name, Test, Given}) -> meets(Test, rank(Name, Fields), Given) end, Where),
        Rank <- [iolist_to_binary([rank(Name, Fields) || {_, Name} <- [Order]])]
    ]),
    Later =
        case Order of
            {desc, _} -> [R || {At, R} <- lists:reverse(Matches), After =:= none orelse At < After];
            _ -> [R || {At, R} <- Matches, At > After]
        end,
    {ok, lists:sublist(Later, Max)}.

reindex(#{flaw := Flaw} = Handle, Updates) ->
    IsCurrent = fun({Key, Version, _}) ->
        map_get(token, row(Handle, Key)) =:= Version orelse Flaw =:= ignores_version
    end,
    {Current, Changed} = lists:partition(IsCurrent, Updates),
    [store(Handle, Key, maps:merge(row(Handle, Key), Index)) || {Key, _, Index} <- Current],
    {ok, [{Key, changed} || {Key, _, _} <- Changed]}.

%%--------------------------------------------------------------------

fenced(Operation, #{flaw := Flaw} = Handle, Key, Token, Then) ->
    case row(Handle, Key) of
        #{token := Token} = Row -> Then(Row);
        Row when Flaw =:= {unfenced, Operation}; {Flaw, Token} =:= {upserts, 0} -> Then(Row);
        _ -> {error, fenced}
    end.

with_next_token(#{flaw := counts_per_row}, #{token := Token} = Row) -> Row#{token := Token + 1};
with_next_token(_Handle, Row) -> Row#{token := erlang:unique_integer([positive, monotonic])}.

follows(#{flaw := repeats_cursor}, Item, After) -> Item >= After;
follows(_Handle, Item, After) -> Item > After.

rank(Name, Fields) -> holt_store:rank(maps:get(Name, Fields, nil)).

meets(in, Rank, Ranks) -> lists:member(Rank, Ranks);
meets('<=', Rank, Bound) -> Rank =< Bound;
meets(Test, Rank, Bound) -> erlang:Test(Rank, Bound).

row(Handle, Key) ->
    proplists:get_value(Key, rows(Handle), ?MISSING).

rows(#{rows := Rows, kind := Kind}) ->
    [{Key, Row} || [Key, Row] <- ets:match(Rows, {{Kind, '$1'}, '$2'})].

store(#{rows := Rows, kind := Kind}, Key, #{token := Token} = Row) ->
    true = ets:insert(Rows, {{Kind, Key}, Row}),
    Token.

remove(#{rows := Rows, kind := Kind}, Key) ->
    true = ets:delete(Rows, {Kind, Key}),
    ok.
