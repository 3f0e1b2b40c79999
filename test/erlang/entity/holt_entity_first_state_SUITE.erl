%% SPDX-License-Identifier: Apache-2.0
%% @doc The option `save_init'.  This module is the entity, whose first state is a new code.
-module(holt_entity_first_state_SUITE).

-include_lib("stdlib/include/assert.hrl").

-compile([export_all, nowarn_export_all]).

all() ->
    [
        code_outlasts_passivation,
        cast_stores_the_code_that_it_has_seen,
        continuation_of_init_follows_the_save,
        only_calls_and_casts_store_it,
        without_the_option_a_read_leaves_no_row
    ].

init_per_testcase(Case, Config) ->
    _ = holt_ct_local:set_up(Config),
    true = register(observer(), self()),
    {ok, Type} = holt_entity:start_link(?MODULE, #{
        store => holt_ct_sqlite:store(holt_ct_sqlite:new_path(Config)),
        save_init => Case =/= without_the_option_a_read_leaves_no_row,
        settle_ms => 1
    }),
    true = unlink(Type),
    [{type, Type} | Config].

end_per_testcase(_Case, Config) ->
    ok = gen_server:stop(proplists:get_value(type, Config)),
    holt_ct_local:tear_down().

code_outlasts_passivation(_Config) ->
    Code = call(a, code),
    ?assertEqual({ok, Code}, holt_entity:peek(?MODULE, a)),
    ok = holt_entity:stop(?MODULE, a),
    ?assertEqual(Code, call(a, code)).

cast_stores_the_code_that_it_has_seen(_Config) ->
    ok = holt_entity:cast(?MODULE, a, mail),
    Code = holt_ct_local:received(mailed),
    ok = holt_entity:stop(?MODULE, a),
    ?assertEqual(Code, call(a, code)).

%% The handler's failure would take an unstored code with it.
continuation_of_init_follows_the_save(_Config) ->
    ?assertExit({{crashed, _}, _}, call(mails_at_once, crash)),
    Code = holt_ct_local:received(mailed),
    ?assertEqual(Code, call(mails_at_once, code)).

only_calls_and_casts_store_it(_Config) ->
    _ = call(deleted, code),
    _ = [ok = holt_entity:delete(?MODULE, Id) || Id <- [deleted, unknown]],
    ok = call(deletes_itself, delete),
    ?assertEqual(error, holt_entity:peek(?MODULE, peeked)),
    ?assertMatch({[], _}, holt_entity:list(?MODULE, #{})).

without_the_option_a_read_leaves_no_row(_Config) ->
    _ = call(a, code),
    ?assertMatch({[], _}, holt_entity:list(?MODULE, #{})).

call(Id, Request) ->
    holt_entity:call(?MODULE, Id, Request, 30000).

observer() ->
    first_state_observer.

%%--------------------------------------------------------------------
%% The entity

init(mails_at_once) -> {ok, erlang:unique_integer(), {continue, mail}};
init(_Id) -> {ok, erlang:unique_integer()}.

handle_call(code, _From, Code) -> {reply, Code, Code};
handle_call(crash, _From, _Code) -> error(broken);
handle_call(delete, _From, Code) -> {reply, holt_entity:delete(?MODULE, holt_entity:id()), Code}.

handle_cast(mail, Code) ->
    observer() ! {mailed, Code},
    {noreply, Code}.

handle_continue(mail, Code) ->
    handle_cast(mail, Code).
