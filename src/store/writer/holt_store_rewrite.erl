%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The trial ({@link holt_store_trial}) for a custom store, which expects no row of holt's own.
%% It saves the refused row without the change, with the entity's token.
%%
%% The writer's token for such a store therefore comes with the stored data.  A `peek' might read
%% a cache, and a load might take the row from a newer copy.
%%
%% A constraint on the id refuses the rewrite too.  Such a row is blamed once other entities' saves
%% have succeeded between its trials twice.  Once may be the gap between two outages.
-module(holt_store_rewrite).

-export([perform/2, run/3]).

-export_type([token/0]).

%% Outlasts the pause before a refused cast is repeated.
-define(REFUSAL_MS, 60000).

-type token() :: {holt_store:token(), Stored :: binary() | none}.
-type call() :: holt_entity_store:call().
-type result() :: holt_entity_store:result().

%% @doc Runs {@link holt_entity_store:perform/2} with such tokens.
-spec perform(holt_store:operation(), [call(), ...]) -> [result(), ...].
perform(Operation, [{Store, _} | _] = Given) ->
    Calls = [{Store, encoded(Arguments)} || {_, Arguments} <- Given],
    Began = erlang:unique_integer([monotonic]),
    Results = holt_entity_store:perform(Operation, lists:map(fun without_data/1, Calls)),
    case {Operation, lists:keymember(ok, 1, Results)} of
        {save, true} -> ok = holt_node_facts:put(last_save(Store), Began);
        _ -> ok
    end,
    lists:zipwith(fun with_data/2, Results, Calls).

-spec encoded([term(), ...]) -> [term(), ...].
encoded([Key, Token, Row, Due]) ->
    Encoded = holt_writer_row:indexed(holt_writer_row:to_binary(Row), holt_writer_row:index(Row)),
    [Key, Token, Encoded, Due];
encoded(Arguments) ->
    Arguments.

-spec without_data(call()) -> call().
without_data({Store, [Key, {Token, _Stored} | Rest]}) -> {Store, [Key, Token | Rest]};
without_data(Load) -> Load.

-spec with_data(result(), call()) -> result().
with_data({ok, Token, Data}, {_Store, [_Key, none]}) ->
    {ok, {Token, Data}, Data};
with_data({ok, Token, Bytes}, {_Store, [_Key, _Token, Row, _Due]}) ->
    {ok, {Token, holt_writer_row:to_binary(Row)}, Bytes};
with_data({in_doubt, Token, Failure}, {_Store, [_Key, {_Token, Stored} | _]}) ->
    {in_doubt, {Token, Stored}, Failure};
with_data(Result, _Call) ->
    Result.

%% @doc Rewrites one row.  Returns `ok' if that is refused while the store takes other rows.
-spec run(holt_store:key(), token(), holt_entity_store:store()) -> result().
run(Key, {_, Stored} = Token, Store) ->
    {Data, Due} = holt_entity_store:trial_row(Stored, Store),
    [Result] = perform(save, [{Store, [Key, Token, Data, Due]}]),
    case holt_store_error:cause(Result) =:= row andalso is_refused_alone(Key, Stored, Store) of
        true -> ok;
        false -> Result
    end.

%% A save that began before the last refusal may have run before the outage.  If the row has changed
%% since, that refusal was of an earlier outage.
-spec is_refused_alone(holt_store:key(), binary() | none, holt_entity_store:store()) -> boolean().
is_refused_alone(Key, Stored, Store) ->
    Row = {refused_row, holt_entity_store:monitor(Store), {Key, erlang:phash2(Stored)}},
    Gaps =
        case {holt_conditions:find(Row), holt_node_facts:get(last_save(Store))} of
            {{ok, {Refused, Count}}, Saved} when is_integer(Saved), Saved > Refused -> Count + 1;
            {{ok, {_Refused, 1}}, _NoSaveSince} -> 1;
            _ -> 0
        end,
    ok = holt_conditions:note(Row, {erlang:unique_integer([monotonic]), Gaps}, ?REFUSAL_MS),
    Gaps >= 2.

-spec last_save(holt_entity_store:store()) -> tuple().
last_save(Store) ->
    {?MODULE, holt_entity_store:monitor(Store)}.
