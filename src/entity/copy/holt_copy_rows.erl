%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Copies and verifies the rows of one type for {@link holt_copy}, a page at a time.
%%
%% The rows keep their bytes, so those without a state, and those that this code cannot decode, are
%% copied too.  The copy leaves a digest, which a second reading of each store has to give again.
-module(holt_copy_rows).

-export([act/2, use/4, ask/2, fail/1]).

-export_type([job/0]).

-include_lib("kernel/include/logger.hrl").

%% A page grows to so many rows, as long as it has fewer bytes than one write may have.
-define(ROWS_MAX, 256).
-define(BYTES_MAX, (2 bsl 20)).
-define(PROGRESS_MS, 5000).

-type job() :: #{
    config := holt_entity_pages:config(),
    source := holt_entity_store:store(),
    target := holt_entity_store:store(),
    states => non_neg_integer(),
    digest => binary(),
    stamp => binary() | none
}.
-type side() :: source | target.
-type rows() :: [holt_store:row()].

-record(scan, {
    side :: side(),
    %% What the log says about the rows so far.
    verb :: string(),
    position = none :: holt_store:position() | none,
    limit = 4 :: pos_integer(),
    count = 0 :: non_neg_integer(),
    digest = erlang:md5_init() :: term(),
    log_at = holt_deadline:new(?PROGRESS_MS) :: holt_deadline:deadline()
}).

%% @doc Reading `versions' fails on a table that cannot store the index.
-spec act(holt_copy_plan:action(), job()) -> job().
act({check_empty, Type, Why}, #{config := #{index := HasIndex}, target := Target} = Job) ->
    Read = map_get(HasIndex, #{true => versions, false => data}),
    First = (holt_entity_query:all(data, 1))#{read := Read},
    expect([], ask(target, fun() -> holt_entity_store:select(Target, First) end), {Why, Type}),
    Job;
act({clear, _Type, Mark}, Job) ->
    ok = analyze(source, Job),
    ok = analyze(target, Job),
    _Digest = each_page(target, clear, [Mark], Job),
    Job;
act({fence, _Type, Mark}, #{source := Source} = Job) ->
    _ = [each_page(source, fence, [Mark], Job) || holt_entity_store:has(fence, Source)],
    Job;
act({copy, _Type, Mark}, Job) ->
    ok = use(target, mark_types, [marks(Job)], Job),
    Stamp = stamp(Job),
    Copy = fun(Rows) ->
        ok = write([copied(Row, Job) || Row <- Rows], Mark, Job),
        states(Rows, Job)
    end,
    {Digest, States} = scan(#scan{side = source, verb = "copied"}, Copy, 0, Job),
    ok = analyze(target, Job),
    Job#{stamp => Stamp, digest => Digest, states => States};
act({verify, Type}, #{digest := Digest} = Job) ->
    expect(Digest, digest(target, "verified in the target", Job), {target_differs, Type}),
    expect(Digest, digest(source, "verified in the source", Job), {source_changed, Type}),
    Job;
act({check_unchanged, Type}, #{stamp := Stamp} = Job) ->
    expect(Stamp, stamp(Job), {source_changed, Type}),
    Job;
act({count, _Type}, Job) ->
    Count = fun(Rows) -> states(Rows, Job) end,
    {_Digest, States} = scan(#scan{side = source, verb = "counted"}, Count, 0, Job),
    Job#{states => States}.

-spec marks(job()) -> [{Kind :: binary(), Mark :: binary()}].
marks(#{source := Source, target := Target}) ->
    Found =
        case holt_entity_store:has(type_marks, Source) of
            true -> ask(source, fun() -> holt_store_fields:read(Source) end);
            false -> none
        end,
    lists:sort([holt_store_types:own_mark(Target), holt_store_fields:of_copy(Found, Target)]).

-spec expect(Expected :: term(), Found :: term(), holt_entity:not_copied()) -> ok.
expect(Same, Same, _Why) -> ok;
expect(_Expected, _Found, Why) -> fail(Why).

-spec analyze(side(), job()) -> ok.
analyze(Side, Job) ->
    Store = map_get(Side, Job),
    _ = [holt_entity_store:use(Store, analyze, []) || holt_entity_store:has(analyze, Store)],
    ok.

%% A store without a stamp bars every writer.
-spec stamp(job()) -> binary() | none.
stamp(#{config := #{features := #{stamp := _}}} = Job) -> each_page(source, stamp, [], Job);
stamp(_Job) -> none.

%% Runs a feature for one range of keys after another, and returns a digest of its results.
-spec each_page(side(), stamp | fence | clear, Arguments :: list(), job()) -> binary().
each_page(Side, Feature, Arguments, Job) ->
    Next = fun Next(After, Digest) ->
        case use(Side, Feature, Arguments ++ [After], Job) of
            {Last, Number} -> Next(Last, erlang:md5([Digest, <<Number:64>>, Last]));
            done -> Digest
        end
    end,
    Next(<<>>, <<>>).

%%--------------------------------------------------------------------
%% Reading

-spec digest(side(), Verb :: string(), job()) -> binary().
digest(Side, Verb, Job) ->
    {Digest, 0} = scan(#scan{side = Side, verb = Verb}, fun(_Rows) -> 0 end, 0, Job),
    Digest.

%% Returns the digest of all rows, and the sum of the function's results.
%%
%% A placeholder means the same as no row.  PostgreSQL shows it without data, and other stores with.
-spec scan(#scan{}, fun((rows()) -> Sum), Sum, job()) -> {binary(), Sum} when
    Sum :: non_neg_integer().
scan(#scan{side = Side, limit = Limit} = Scan, Visit, Sum, Job) ->
    case ask(Side, fun() -> read_page(Scan, map_get(Side, Job)) end) of
        [] ->
            {erlang:md5_final(Scan#scan.digest), Sum};
        too_large ->
            scan(Scan#scan{limit = max(1, Limit div 8)}, Visit, Sum, Job);
        Page ->
            Placeholder = holt_entity_row:placeholder(),
            Rows = [Row || #{data := Data} = Row <- Page, Data =/= none, Data =/= Placeholder],
            Visited = Visit(Rows),
            scan(report(advance(Page, Rows, Scan), Job), Visit, Sum + Visited, Job)
    end.

%% A page may time out because its rows are much larger than the earlier ones.
-spec read_page(#scan{}, holt_entity_store:store()) -> {ok, rows() | too_large} | {error, term()}.
read_page(#scan{limit = Limit, position = After}, Store) ->
    case holt_entity_store:select(Store, (holt_entity_query:all(data, Limit))#{'after' := After}) of
        {error, timeout} when Limit > 1 -> {ok, too_large};
        Result -> Result
    end.

-spec advance(Page :: rows(), WithData :: rows(), #scan{}) -> #scan{}.
advance(Page, Rows, #scan{limit = Limit, count = Count, digest = Digest} = Scan) ->
    #{key := Last} = lists:last(Page),
    Bytes = [
        [term_to_binary({Key, Due, byte_size(Data)}), Data]
     || #{key := Key, due := Due, data := Data} <- Rows
    ],
    Fitting = 1 + Limit * ?BYTES_MAX div (1 + iolist_size(Bytes)),
    Scan#scan{
        position = {<<>>, Last},
        limit = lists:min([2 * Limit, Fitting, ?ROWS_MAX]),
        count = Count + length(Rows),
        digest = erlang:md5_update(Digest, Bytes)
    }.

-spec report(#scan{}, job()) -> #scan{}.
report(#scan{log_at = At, count = Count, verb = Verb} = Scan, #{config := #{name := Type}}) ->
    case holt_deadline:left(At) of
        0 ->
            Arguments = [holt_error:name(Type), Count, Verb],
            ?LOG_NOTICE("holt: copy_all of ~ts: ~b rows ~s", Arguments, holt_log:meta(Type, #{})),
            Scan#scan{log_at = holt_deadline:new(?PROGRESS_MS)};
        _Early ->
            Scan
    end.

-spec states(rows(), job()) -> non_neg_integer().
states(Rows, #{config := Config}) ->
    length([Data || #{data := Data} <- Rows, holt_entity_pages:decode(Config, Data) =/= none]).

%%--------------------------------------------------------------------
%% Writing

-spec copied(holt_store:row(), job()) -> holt_store_features:copied().
copied(#{key := Key, data := Data, due := Due}, #{config := #{index := false}}) ->
    {Key, Data, Due, none};
copied(#{key := Key, data := Data, due := Due}, #{config := Config, target := Target}) ->
    case holt_entity_key:decode(Key) of
        {ok, Id} ->
            {Key, Data, Due, holt_entity_store:index(Key, fields(Config, Id, Data), Target)};
        error ->
            {Key, Data, Due, #{id => <<>>, fields => none}}
    end.

%% One broken state must not keep all others from moving.
-spec fields(holt_entity_pages:config(), Id :: term(), Data :: binary()) ->
    holt_entity_index:fields() | none.
fields(Config, Id, Data) ->
    case holt_entity_stored:or_logged(holt_entity_reindex:fields(Config, Id, Data), Config, Id) of
        [Fields] -> Fields;
        [] -> none
    end.

-spec write([holt_store_features:copied()], holt_copy_plan:mark(), job()) -> ok.
write([], _Mark, _Job) ->
    ok;
write(Rows, Mark, Job) ->
    case length(Rows) > 1 andalso iolist_size([Data || {_, Data, _, _} <- Rows]) > ?BYTES_MAX of
        true -> write_halves(Rows, Mark, Job);
        false -> written(try_to_use(target, import, [Mark, Rows], Job), Rows, Mark, Job)
    end.

-spec write_halves([holt_store_features:copied()], holt_copy_plan:mark(), job()) -> ok.
write_halves(Rows, Mark, Job) ->
    {First, Second} = lists:split(length(Rows) div 2, Rows),
    ok = write(First, Mark, Job),
    write(Second, Mark, Job).

%% An error does not say which of the rows the target has refused.
-spec written(Result :: term(), [holt_store_features:copied()], holt_copy_plan:mark(), job()) -> ok.
written({ok, HasMark}, _Rows, _Mark, #{config := #{name := Type}}) ->
    expect(true, HasMark, {interrupted, Type});
written({error, Reason}, [{Key, _, _, _} | Others] = Rows, Mark, #{config := Config} = Job) ->
    case {holt_store_error:is_of_row(Reason), Others, holt_entity_key:decode(Key)} of
        {true, [_ | _], _} -> write_halves(Rows, Mark, Job);
        {true, [], {ok, Id}} -> fail({state_refused, {map_get(name, Config), Id, Reason}});
        _OfNoEntity -> fail({target_error, Reason})
    end.

%%--------------------------------------------------------------------
%% Failures

%% @doc Returns the result of a store's feature, or ends the copy.
-spec use(side(), Feature :: atom(), Arguments :: list(), job()) -> term().
use(Side, Feature, Arguments, Job) ->
    answer(Side, try_to_use(Side, Feature, Arguments, Job)).

-spec try_to_use(side(), Feature :: atom(), Arguments :: list(), job()) -> term().
try_to_use(Side, Feature, Arguments, Job) ->
    Use = fun() -> holt_entity_store:use_repeatedly(map_get(Side, Job), Feature, Arguments) end,
    holt_copy_patience:repeat(Side, Use).

%% @doc Like {@link use/4}, for any operation on a store.
-spec ask(side(), Operation :: fun(() -> term())) -> term().
ask(Side, Operation) ->
    answer(Side, holt_copy_patience:repeat(Side, Operation)).

-spec answer(side(), Result :: term()) -> term().
answer(_Side, ok) -> ok;
answer(_Side, {ok, Answer}) -> Answer;
answer(source, {error, Reason}) -> fail({source_error, Reason});
answer(target, {error, Reason}) -> fail({target_error, Reason}).

-spec fail(holt_entity:not_copied()) -> no_return().
fail(Why) ->
    throw({not_copied, Why}).
