%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Refuses a query that would miss rows from before a change of `index/1'.  Runs in the caller.
%%
%% A type's first query by field on a node takes a <em>sample</em>: it runs `index/1' for the first
%% page of rows, and keeps the names of the fields that are not `nil'.  The first query that names
%% such a field asks the store which of those rows have it.  A field that has passed is not checked
%% again.  One that has failed is, by each query, so a `reindex' on any node ends the refusal.
%%
%% Only the existence of fields is compared, since their values may depend on settings.  A row
%% without any fields is in no result, not even as `nil', so it lacks every field.
-module(holt_entity_coverage).

-export([check/2, sampled_query/1, accept_failed/1]).
%% For other nodes
-export([accept/2]).

-define(PAGE, 100).
-define(ACCEPT_MS, 5000).

-type config() :: holt_entity_pages:config().
-type name() :: holt_entity_index:name().
%% `any' stands for the fields of a row as a whole.
-type field() :: name() | any.
-type sample() :: [{holt_store:key(), DataHash :: binary(), [field(), ...]}].

%% @doc Checks the fields that a query names, each with the term that the caller has used for it.
-spec check(config(), [{name(), Given :: term()}]) -> ok | {exit, {needs_reindex, Given :: term()}}.
check(_Config, []) ->
    ok;
check(Config, [{First, _} | _] = Named) ->
    %% A `load/1' that queries would otherwise take a sample within the sample, and fail `reindex'.
    IsExempt = holt_entity_scan:is_used(Config) orelse holt_entity_stored:is_converting(),
    case IsExempt orelse lacking(Config, Named) of
        true -> ok;
        none -> ok;
        any -> {exit, {needs_reindex, proplists:get_value(First, Named)}};
        Name -> {exit, {needs_reindex, proplists:get_value(Name, Named)}}
    end.

%% @doc Returns the query for the rows of a sample.
-spec sampled_query(keys | data) -> holt_store:query().
sampled_query(Read) ->
    holt_entity_query:all(Read, ?PAGE).

%% @doc Follows a `reindex' that has reported rows.  Those may never get their fields, and must not
%% stop all queries.  It names its own fields, since other members may run another `index/1'.
-spec accept_failed(config()) -> ok.
accept_failed(#{name := Type} = Config) ->
    Fields = fields_of(take_sample(Config)),
    Others = holt_entity_names:member_nodes(Type) -- [node()],
    _ = holt_remote:multicall(Others, ?MODULE, accept, [Type, Fields], ?ACCEPT_MS),
    accept(Type, Fields).

%% @private
-spec accept(module(), [field()]) -> ok.
accept(Type, Fields) ->
    case holt_entity_config:find(Type) of
        #{} = Config -> remember(passed, Fields ++ (passed(Config) -- Fields), Config);
        {invalid, _} -> ok
    end.

-spec lacking(config(), [{name(), term()}, ...]) -> field() | none.
lacking(Config, [{First, _} | _] = Named) ->
    Fields = [any | lists:usort([Name || {Name, _Given} <- Named])] -- passed(Config),
    Sampled = [Its || Fields =/= [], Its <- sampled_fields(Config), lists:member(Its, Fields)],
    case lists:search(fun(Field) -> lacks(Field, First, Config) end, Sampled) of
        {value, Field} -> Field;
        false -> none
    end.

%% If the rows in doubt have changed since the sample, a new one decides.  Where that happens twice,
%% the query goes on, and the next one looks again.
-spec lacks(field(), Named :: name(), config()) -> boolean().
lacks(Field, Named, #{name := Type} = Config) ->
    Verdict =
        case compare(Field, Named, sample(Config), Config) of
            changed -> compare(Field, Named, take_sample(Config), Config);
            Certain -> Certain
        end,
    _ = Verdict =:= complete andalso accept(Type, [Field]),
    Verdict =:= lacking.

%% A row may have been saved or deleted between the sample and the store's answer.
-spec compare(field(), Named :: name(), sample(), config()) -> complete | lacking | changed.
compare(Field, Named, Sample, Config) ->
    Expected = [{Key, Hash} || {Key, Hash, Fields} <- Sample, lists:member(Field, Fields)],
    case not_selected(condition(Field, Named), Expected, Config) of
        [] ->
            complete;
        Rows ->
            case lists:any(fun(Row) -> is_unchanged(Row, Config) end, Rows) of
                true -> lacking;
                false -> changed
            end
    end.

%% No rank is above that of `nil'.
-spec condition(field(), Named :: name()) -> holt_store:condition().
condition(any, Named) -> {Named, '<=', holt_index_text:rank(nil)};
condition(Name, _Named) -> {Name, '<', holt_index_text:rank(nil)}.

%% New rows may have pushed some of the sample out of a full page.
-spec not_selected(holt_store:condition(), [Row], config()) -> [Row] when
    Row :: {holt_store:key(), DataHash :: binary()}.
not_selected(_Condition, [], _Config) ->
    [];
not_selected(Condition, Rows, Config) ->
    {Last, _Hash} = lists:last(Rows),
    Query = (sampled_query(keys))#{where := [Condition], last_key => Last},
    Keys = [Key || #{key := Key} <- holt_entity_pages:select(Config, Query)],
    [
        Row
     || {Key, _} = Row <- Rows,
        not lists:member(Key, Keys),
        length(Keys) < ?PAGE orelse Key < lists:last(Keys)
    ].

-spec is_unchanged({holt_store:key(), DataHash :: binary()}, config()) -> boolean().
is_unchanged({Key, Hash}, #{store := Store}) ->
    Data = holt_entity_pages:answer(holt_entity_store:call_repeatedly(Store, peek, [Key])),
    is_binary(Data) andalso erlang:md5(Data) =:= Hash.

%%--------------------------------------------------------------------
%% The sample

-spec sampled_fields(config()) -> [field()].
sampled_fields(Config) ->
    case recall(fields, Config) of
        {ok, Fields} -> Fields;
        error -> fields_of(take_sample(Config))
    end.

-spec sample(config()) -> sample().
sample(Config) ->
    case recall(sample, Config) of
        {ok, Sample} -> Sample;
        error -> take_sample(Config)
    end.

%% A state that this node cannot index is left out, as `reindex' leaves it.  So are the rows that
%% a slow `load/1' leaves no time for.
-spec take_sample(config()) -> sample().
take_sample(#{store_ms := Ms} = Config) ->
    Query = sampled_query(data),
    Rows = holt_entity_pages:select(Config, Query),
    Deadline = holt_deadline:new(Ms),
    Sample = [
        {Key, erlang:md5(Data), [any | [Name || {Name, Is} <- maps:to_list(Fields), Is =/= nil]]}
     || #{key := Key, data := Data} = Row <- Rows,
        holt_deadline:left(Deadline) > 0,
        #{id := Id, stored := Stored} <- holt_entity_pages:entry(Config, Query, Row),
        {ok, Fields} <- [holt_entity_stored:fields(Config, Id, Stored)]
    ],
    ok = remember(sample, Sample, Config),
    ok = remember(fields, fields_of(Sample), Config),
    Sample.

-spec fields_of(sample()) -> [field()].
fields_of(Sample) ->
    lists:usort(lists:append([Fields || {_Key, _Hash, Fields} <- Sample])).

%%--------------------------------------------------------------------
%% What this node knows

%% If two callers add a field at once, one of them is checked again.
-spec passed(holt_entity_config:config()) -> [field()].
passed(Config) ->
    case recall(passed, Config) of
        {ok, Fields} -> Fields;
        error -> []
    end.

-spec remember(passed | fields | sample, term(), holt_entity_config:config()) -> ok.
remember(What, Value, #{name := Type} = Config) ->
    holt_node_facts:put({{?MODULE, What}, Type}, {epoch(Config), Value}).

-spec recall(passed | fields | sample, holt_entity_config:config()) -> {ok, term()} | error.
recall(What, #{name := Type} = Config) ->
    Epoch = epoch(Config),
    case holt_node_facts:get({{?MODULE, What}, Type}) of
        {Epoch, Value} -> {ok, Value};
        _NoneOrEarlier -> error
    end.

%% A new start of the type, or a reload of its module, may bring another `index/1'.
-spec epoch(holt_entity_config:config()) -> term().
epoch(#{name := Type, incarnation := Incarnation}) ->
    {Incarnation, erlang:module_loaded(Type) andalso Type:module_info(md5)}.
